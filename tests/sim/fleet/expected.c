/* The faults that the relay is known to have. Each entry is a test that is skipped while the fault exists, and fails once
 * it is gone. Delete the entry then. */
#include "tests/sim/fleet/findings.h"

const expected_failure expected_failures[] = {
    {.name = "restored_depot_is_not_refilled",
     .shown_by = BIT(RESTORE),
     .signatures = {{NOT_STORED, .all = BIT(AT_DEPOT) | BIT(BEFORE_RESTORE)}}},
    {.name = "depot_is_not_told_of_trimmed_messages",
     .shown_by = BIT(SHORT_QUEUES) | BIT(FLOOD) | BIT(OUTAGE),
     .signatures = {{LOSS_NOT_REPORTED, .all = BIT(AT_DEPOT) | BIT(SHORT_QUEUES)}}},
    {.name = "keys_of_one_vehicle_fill_the_depot",
     .shown_by = BIT(TWO_RELAYS) | BIT(SMALL_DEPOT) | BIT(FLOOD),
     .signatures = {{STAYS_FULL, .all = BIT(AT_DEPOT) | BIT(SMALL_DEPOT) | BIT(HAD_FLOOD)},
                    {LATE, .all = BIT(DEPOT_WAS_FULL) | BIT(SMALL_DEPOT) | BIT(HAD_FLOOD)}}},
    {.name = "clone_goes_unnoticed", .shown_by = BIT(CLONE), .signatures = {{CLONE_UNNOTICED, .all = BIT(CLONE)}}},

    {.name = "unread_topic_evicts_queued_messages",
     .shown_by = BIT(SMALL_MQTT) | BIT(CAMERA) | BIT(AGENT_SLEEPS),
     .signatures = {{NOT_DELIVERED, .all = BIT(AT_VEHICLE) | BIT(CAMERA) | BIT(BEYOND_RETENTION)}}},
    {.name = "refused_topic_blocks_the_broker_bridge",
     .shown_by = BIT(REFUSED_TOPIC),
     .signatures = {{LATE, .all = BIT(AT_BROKER) | BIT(REFUSED_TOPIC)}}},
    {.name = NULL},
};
