/* The faults that the relay is known to have. Each entry is a test that is skipped while the fault exists, and fails once
 * it is gone. Delete the entry then. */
#include "tests/sim/fleet/findings.h"

const expected_failure expected_failures[] = {
    {.name = "unread_topic_fills_a_small_card",
     .shown_by = BIT(SMALL_CARDS) | BIT(CAMERA),
     .signatures = {{STAYS_FULL, .all = BIT(AT_VEHICLE) | BIT(SMALL_CARDS) | BIT(HAD_CAMERA)}}},
    {.name = "unread_topic_evicts_queued_messages",
     .shown_by = BIT(SMALL_MQTT) | BIT(CAMERA) | BIT(AGENT_SLEEPS),
     .signatures = {{NOT_DELIVERED, .all = BIT(AT_VEHICLE) | BIT(CAMERA) | BIT(BEYOND_RETENTION)}}},
    {.name = NULL},
};
