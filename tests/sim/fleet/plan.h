/* What happens in a fleet's life. It follows from the seed alone, whatever the relays do.
 *
 * A life is a series of shifts. In each, the devices publish for a minute while some incidents overlap. Then the faults
 * end, the fleet settles, and the operator audits it. */
#ifndef TF_TESTS_SIM_FLEET_PLAN_H
#define TF_TESTS_SIM_FLEET_PLAN_H

#include "tests/sim/fleet/world.h"

#define BUSY_TIME MINUTE
#define SHIFTS_MAX 16u
#define NAMES_MAX 12u

/* X(name, percent of shifts). The first list strikes one vehicle of the shift, and the second concerns all. */
#define VEHICLE_INCIDENTS(X)                                                                                           \
    X(PHOTOS, 20)       /* it sends 200 kB a second */                                                                 \
    X(CAMERA, 15)       /* local QoS 0 frames that nobody reads */                                                     \
    X(AGENT_SLEEPS, 25) /* its subscriber is offline */                                                                \
    X(RESTART, 15)      /* a stop, kill or power cut */                                                                \
    X(OUTAGE, 12)       /* of all its uplinks */                                                                       \
    X(DEAD_ROUTE, 10)   /* TCP, UDP or one uplink */                                                                   \
    X(SLOW_ROUTE, 25)   /* the same, throttled */                                                                      \
    X(CLOCK_AHEAD, 7)                                                                                                  \
    X(CLOCK_BEHIND, 7)                                                                                                 \
    X(MAY_NOT_WRITE, 8)   /* a reload of the depot withdraws its right */                                              \
    X(CLOSED_CHANNEL, 35) /* the same for its video alone, until the traffic ends */                                   \
    X(LONG_OUTAGE, 30)    /* of its uplinks or the broker, during which written limits are reached */                  \
    X(RENAME, 15)         /* of its bridge's section, or back */                                                       \
    X(NEW_KEY, 20)        /* with a ticket that replaces the old one; the store stays */                               \
    X(ROLLBACK, 6)        /* to an image of its card */                                                                \
    X(WIPE, 5)            /* of its store; the key stays */                                                            \
    X(REINVITE, 5)        /* the same, with a ticket for another group */                                              \
    X(REPLACE, 6)         /* by a new computer */                                                                      \
    X(REMOVE, 6)          /* and later a new computer with its name */                                                 \
    X(CLONE, 6)           /* a copy of its card runs too */
#define FLEET_INCIDENTS(X)                                                                                             \
    X(RESTORE, 12)       /* of the depot, from a backup */                                                             \
    X(ENROLLMENT, 0)     /* the first shift */                                                                         \
    X(STORM, 10)         /* kills, disk faults and broken links everywhere, many a second */                           \
    X(RELOAD, 15)        /* of every relay, with a harmless change */                                                  \
    X(FLOOD, 10)         /* of short messages from one vehicle */                                                      \
    X(REFUSED_TOPIC, 10) /* the broker refuses a topic of one vehicle */                                               \
    X(BROKER_DOWN, 8)                                                                                                  \
    X(BROKER_RESETS, 15) /* its connections end in the middle of each large message */                                 \
    X(DEPOT_RESTART, 12) /* of one relay */                                                                            \
    X(DEPOT_REFUSES, 10) /* its store is full or unavailable */                                                        \
    X(DEPOT_CLOCK_AHEAD, 4)                                                                                            \
    X(DEPOT_CLOCK_BEHIND, 4)                                                                                           \
    X(GUEST_BARRED, 12)   /* a reload withdraws a subscriber's right */                                                \
    X(RELAY_UNLISTED, 15) /* one of two relays withdraws its address */                                                \
    X(LINGERING, 20)      /* the other incidents outlast the traffic by half an hour */                                \
    X(PARKED_HOURS, 12)   /* all vehicles are then switched off or suspended */                                        \
    X(PARKED_WEEKS, 6)
/* X(name, percent of lives) */
#define SETUPS(X)                                                                                                      \
    X(TWO_RELAYS, 40)  /* on a shared store */                                                                         \
    X(SMALL_DEPOT, 20) /* a small disk, with max_bytes for each vehicle */                                             \
    X(SMALL_CARDS, 15)                                                                                                 \
    X(SHARED_CARDS, 35) /* less small, but another program writes to them */                                           \
    X(SHORT_QUEUES, 20) /* max_count and max_age for what vehicles push */                                             \
    X(SMALL_MQTT, 40)   /* max_bytes for their local topics */                                                         \
    X(OLD_MQTT, 40)     /* subscribers and the broker speak 3.1.1 */                                                   \
    X(ONE_UPLINK, 25)                                                                                                  \
    X(UNMETERED, 50)                                                                                                   \
    X(BOND, 40)                                                                                                        \
    X(COMPRESS, 35)                                                                                                    \
    X(NARROW, 12) /* without one of these three, the uplinks are fast and steady */                                    \
    X(CELLULAR, 15)                                                                                                    \
    X(SATELLITE, 8)                                                                                                    \
    X(NO_LIMITS, 75) /* no file has a limit or keep_unread for the channels that the devices use */
/* What the checks add to describe a finding. */
#define FACTS(X)                                                                                                       \
    X(HAD_FLOOD, 0) /* at any time so far, as are the next five */                                                     \
    X(HAD_CAMERA, 0)                                                                                                   \
    X(CLOCK_WAS_AHEAD, 0)                                                                                              \
    X(CLOCK_WAS_BEHIND, 0)                                                                                             \
    X(DEPOT_CLOCK_WAS_AHEAD, 0)                                                                                        \
    X(DEPOT_CLOCK_WAS_BEHIND, 0)                                                                                       \
    X(DEPOT_WAS_FULL, 0) /* in this shift */                                                                           \
    X(AT_VEHICLE, 0)                                                                                                   \
    X(AT_DEPOT, 0)                                                                                                     \
    X(AT_BROKER, 0)                                                                                                    \
    X(EXPIRES, 0) /* this and the rest: of the message */                                                              \
    X(BEFORE_RESTORE, 0)
#define CIRCUMSTANCES(X) VEHICLE_INCIDENTS(X) FLEET_INCIDENTS(X) SETUPS(X) FACTS(X)

#define AS_ENUM(name, percent) name,
typedef enum circumstance { CIRCUMSTANCES(AS_ENUM) CIRCUMSTANCE_COUNT } circumstance;
#define INCIDENT_COUNT TWO_RELAYS

/* A set of them. */
typedef uint64_t circumstances;
static_assert(CIRCUMSTANCE_COUNT <= 64, "a set is one word");
#define BIT(circumstance) (UINT64_C(1) << (circumstance))
#define HAS(set, circumstance) (((set) & BIT(circumstance)) != 0)
#define OF_ONE_VEHICLE (BIT(RESTORE) - 1)
#define ANY_INCIDENT (BIT(INCIDENT_COUNT) - 1)
#define POOR_LINKS (BIT(NARROW) | BIT(CELLULAR) | BIT(SATELLITE))
#define PARKED (BIT(PARKED_HOURS) | BIT(PARKED_WEEKS))
#define WRONG_CLOCK (BIT(CLOCK_AHEAD) | BIT(CLOCK_BEHIND) | BIT(DEPOT_CLOCK_AHEAD) | BIT(DEPOT_CLOCK_BEHIND))
#define DEPOT_CLOCK_WAS_WRONG (BIT(DEPOT_CLOCK_WAS_AHEAD) | BIT(DEPOT_CLOCK_WAS_BEHIND))
/* A shift has at most one of these, or REMOVE and RESTORE. */
#define CHANGES_STORE                                                                                                  \
    (BIT(ROLLBACK) | BIT(WIPE) | BIT(REINVITE) | BIT(REPLACE) | BIT(REMOVE) | BIT(CLONE) | BIT(RESTORE) | BIT(NEW_KEY))
/* On a shared card, a vehicle records video throughout a shift with one of these. */
#define WITH_VIDEO (BIT(CLOSED_CHANNEL) | BIT(RENAME) | BIT(NEW_KEY))

/* After one of these, a vehicle may have been unable to reach the depot. */
#define INTERRUPTS                                                                                                     \
    (CHANGES_STORE | PARKED | BIT(RESTART) | BIT(OUTAGE) | BIT(ENROLLMENT) | BIT(STORM) | BIT(DEPOT_RESTART) |         \
     BIT(DEPOT_REFUSES))

typedef struct incident {
    tf_time from;     /* since the start of the shift */
    tf_time to;       /* TF_NEVER: it outlasts the parking */
    unsigned variant; /* a random number */
} incident;

typedef struct shift {
    circumstances incidents;
    incident details[INCIDENT_COUNT];
    unsigned focus; /* selects the vehicle */
    tf_time parking;
} shift;

/* Beside the incidents that set a clock. */
typedef struct plan_clocks {
    bool vehicles_lack_battery; /* each boot resumes the time of the last shutdown */
    sim_clock_sources vehicles;
    sim_clock_sources depot;
    bool has_wrong_sender; /* see sender.c */
} plan_clocks;

typedef struct plan {
    uint64_t seed;
    circumstances setup;
    plan_clocks clocks;
    unsigned vehicles; /* the uses of the image's ticket */
    unsigned surplus;  /* further vehicles that compete for them */
    shift shifts[SHIFTS_MAX];
    unsigned shift_count;
    bool has_readers; /* see readers.c */
} plan;

/* `is_month`: one relay and ten vehicles, which have a shift on every second of 30 days. `has_readers`: one relay
 * with a large disk. */
void plan_make(plan *p, uint64_t seed, bool is_month, bool has_readers);
/* Leaves only this shift, after an enrollment without faults. */
void plan_keep_shift(plan *p, unsigned number);
/* Takes names that are separated by commas. 0: one is unknown. */
circumstances plan_parse(const char *names);
/* Valid until the next call. */
const char *plan_describe(circumstances set);

#endif
