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

    {.name = "times_stay_ahead_of_a_corrected_clock",
     .shown_by = BIT(CLOCK_AHEAD),
     .signatures = {{WRONG_TIME, .all = BIT(CLOCK_WAS_AHEAD)}}},
    {.name = "expiry_depends_on_both_clocks",
     .shown_by = BIT(CLOCK_BEHIND),
     .signatures = {{NOT_STORED, .all = BIT(EXPIRES), .any = WRONG_CLOCK},
                    {NOT_DELIVERED, .all = BIT(EXPIRES), .any = WRONG_CLOCK},
                    {EXPIRED_DELIVERED, .any = WRONG_CLOCK}}},
    {.name = "tickets_outlive_a_corrected_clock",
     .shown_by = BIT(DEPOT_CLOCK_AHEAD) | BIT(RESTART),
     .signatures = {{EXPIRED_TICKET_ADMITS, .all = BIT(DEPOT_CLOCK_WAS_AHEAD)}}},
    {.name = "clock_step_ends_mqtt_sessions",
     .shown_by = BIT(CLOCK_BEHIND) | BIT(AGENT_SLEEPS) | BIT(PARKED_HOURS),
     .signatures = {{SESSION_LOST, .all = BIT(AT_VEHICLE), .any = BIT(CLOCK_AHEAD) | BIT(CLOCK_WAS_BEHIND)},
                    {SESSION_LOST, .all = BIT(AT_DEPOT), .any = BIT(DEPOT_CLOCK_AHEAD) | BIT(DEPOT_CLOCK_WAS_BEHIND)}}},
    {.name = "parking_ends_mqtt_sessions",
     .shown_by = BIT(PARKED_WEEKS),
     .signatures = {{SESSION_LOST, .all = BIT(AT_VEHICLE) | BIT(PARKED_WEEKS)}}},

    {.name = "unread_topic_evicts_queued_messages",
     .shown_by = BIT(SMALL_MQTT) | BIT(CAMERA) | BIT(AGENT_SLEEPS),
     .signatures = {{NOT_DELIVERED, .all = BIT(AT_VEHICLE) | BIT(CAMERA) | BIT(BEYOND_RETENTION)}}},
    {.name = "refused_topic_blocks_the_broker_bridge",
     .shown_by = BIT(REFUSED_TOPIC),
     .signatures = {{LATE, .all = BIT(AT_BROKER) | BIT(REFUSED_TOPIC)}}},
    {.name = NULL},
};
