/* The kinds of traffic, and a record of every message that was published. A body starts with its message's number,
 * except that a clearing of a retained value is empty. */
#ifndef TF_TESTS_SIM_FLEET_LEDGER_H
#define TF_TESTS_SIM_FLEET_LEDGER_H

#include "tests/sim/fleet/plan.h"

#define MESSAGES_MAX 400000u
#define OVERHEAD 200u /* more than a message's metadata and client id, which max_bytes counts too */
#define LIFETIME HOUR /* of the messages that expire */

typedef enum direction { UP, DOWN, LOCAL } direction;

typedef enum stream_id {
    ALARM,
    POSITION,
    SPEED,
    DEBUG,
    ENGINE,
    TIRES,
    PHOTO,
    COUNTER,
    COMMAND,
    RECALL,
    ORDER, /* the broker publishes it */
    CABIN,
    FRAME,
    VIDEO,
    SCAN,
    TRACE,
    MARK, /* a few messages among the video */
    DOOR, /* this and the rest are retained */
    TRUNK,
    LIMIT,
    UNLOCK,
    STREAM_COUNT
} stream_id;

#define IS_RETAINED(id) ((id) >= DOOR)
#define IS_RECORDED(id) ((id) == VIDEO || (id) == MARK || (id) == PHOTO)
#define RETAINED_TOPICS 2u /* in one channel */

typedef enum channel_id {
    ALARMS,
    DATA,
    MERGED,
    IMAGES,
    VIDEOS,
    COUNTERS,
    COMMANDS,
    LOCAL_TOPICS,
    CHANNEL_COUNT
} channel_id;

typedef struct stream {
    const char *topic; /* on the vehicle; going up, its first level is the last one of the depot's channel */
    direction direction;
    channel_id channel;
    uint8_t qos;
    bool expires;
    bool fills_shift; /* it also flows before and after its incident */
    uint32_t size;
    tf_time period;
    circumstances only_in; /* 0: always, for every vehicle */
} stream;

extern const stream streams[STREAM_COUNT];

typedef struct message {
    stream_id stream;
    unsigned name;    /* of the vehicle that it is from or for */
    unsigned vehicle; /* the index of the one that published it; 0 if it goes down */
    uint32_t size;    /* 0: a clearing */
    tf_time sent_at;
    tf_time acked_at;         /* 0: it was not */
    int64_t clock_error_ms;   /* of its vehicle, when it was published or acked; the larger */
    tf_time booted_at;        /* likewise */
    bool is_of_informed_boot; /* that boot has reached the depot or NTP */
    bool is_written_off;      /* it need not arrive any more */
    bool is_before_restore;
    bool is_in_copy; /* of its vehicle's card, for a ROLLBACK or a CLONE */
    /* The rest is the audit's. */
    unsigned seen_in;   /* the number of the last reading that had it */
    unsigned held_in;   /* the last audit that saw it on a vehicle */
    unsigned stored_in; /* the last audit that saw it at the depot */
    unsigned store;     /* of a command: the vehicle's store in which it was seen */
} message;

typedef struct ledger {
    message *messages; /* by number, from 1 */
    uint32_t last;
} ledger;

/* Returns the body, which is valid until the next call. */
tf_slice ledger_add(ledger *l, const message *m);
/* The number of the message with this body. Any other body fails the run. */
uint32_t ledger_identify(const ledger *l, tf_slice body);
/* Valid until the next call. */
const char *ledger_describe(const ledger *l, uint32_t number);

#endif
