/* Shared by the parts of backlog.h. Only backlog.c moves cursors, backlog_read.c owns the readers, and backlog_save.c
 * decides when records are written. */
#ifndef TF_NODE_MQTT_BACKLOG_INTERNAL_H
#define TF_NODE_MQTT_BACKLOG_INTERNAL_H

#include "node/mqtt/backlog.h"

typedef struct tf_mqtt_cursor {
    tf_list_node in_backlog;
    tf_list_node in_all;
    tf_mqtt_backlog *backlog;
    tf_mqtt_feed *feed;
    uint64_t next;
    uint64_t last;
    uint64_t online_from;          /* QoS 0 is skipped before it */
    tf_list flights;               /* by seq; all are before `next` */
    size_t due;                    /* flights to send again */
    struct tf_mqtt_reader *reader; /* NULL: none; for backlog_read.c */
} tf_mqtt_cursor;

typedef struct tf_mqtt_readers {
    tf_list all; /* the least recently used first */
    size_t count;
    tf_list ready;   /* this and the next: backlogs */
    tf_list starved; /* all readers wait for the store */
    size_t work;     /* since the last run */
    tf_time retry_at;
} tf_mqtt_readers;

typedef struct tf_mqtt_saves {
    tf_list changed; /* this and the next: backlogs */
    tf_list to_save;
    size_t durable_count;
    tf_time checkpoint_at;
    bool is_cut;        /* a checkpoint has begun */
    bool feeds_are_due; /* their positions must be written */
} tf_mqtt_saves;

struct tf_mqtt_backlogs {
    tf_mqtt_broker *broker;
    tf_mqtt_feeds *feeds;
    tf_list cursors;
    tf_mqtt_readers readers;
    tf_mqtt_saves saves;
};

/* -- backlog.c ----------------------------------------------------------------------------------------------------- */

static inline tf_mqtt_cursor *tf_mqtt_cursor_next(const tf_mqtt_backlog *backlog, const tf_mqtt_cursor *after)
{
    tf_list_node *node = after == NULL ? backlog->cursors.head.next : after->in_backlog.next;
    return node == &backlog->cursors.head ? NULL : TF_CONTAINER(node, tf_mqtt_cursor, in_backlog);
}

static inline bool tf_mqtt_cursor_has_unread(const tf_mqtt_cursor *at)
{
    return at->next <= at->last;
}

static inline bool tf_mqtt_cursor_is_behind(const tf_mqtt_cursor *at)
{
    return tf_mqtt_cursor_has_unread(at) || at->due > 0;
}

/* The seq that a cursor which is behind needs next. */
uint64_t tf_mqtt_cursor_wanted(const tf_mqtt_cursor *at);
/* Takes the next stored message. False: the backlog has no room, so offer it again. */
bool tf_mqtt_cursor_offer(tf_mqtt_cursor *at, const tf_activity *activity);
/* The messages before `next` cannot be read. */
void tf_mqtt_cursor_skip(tf_mqtt_cursor *at, uint64_t next, tf_gap_reason reason);
/* Frees it if it says no more than its feed. One with a reader stays until its backlog's turn. */
void tf_mqtt_cursor_tidy(tf_mqtt_cursor *at);
void tf_mqtt_backlog_update_lagging(tf_mqtt_backlog *backlog);
bool tf_mqtt_backlog_has_debt(const tf_mqtt_backlog *backlog);

/* -- backlog_read.c ------------------------------------------------------------------------------------------------ */

void tf_mqtt_readers_init(tf_mqtt_readers *readers);
tf_time tf_mqtt_readers_run(tf_mqtt_backlogs *backlogs);
void tf_mqtt_readers_wake_all(tf_mqtt_backlogs *backlogs);
/* The backlog gives up its turn, and is about to close its readers. */
void tf_mqtt_readers_leave(tf_mqtt_backlog *backlog);
/* A cursor without a reader is fine. */
void tf_mqtt_reader_close(tf_mqtt_cursor *at);

/* -- backlog_save.c ------------------------------------------------------------------------------------------------ */

void tf_mqtt_saves_init(tf_mqtt_saves *saves);
tf_time tf_mqtt_saves_run(tf_mqtt_backlogs *backlogs);
/* The feeds' positions must be written: at once, or in the next run. */
void tf_mqtt_saves_touch_feeds(tf_mqtt_backlogs *backlogs, bool is_urgent);

#endif
