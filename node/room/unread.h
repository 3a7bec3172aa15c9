/* Lists the readers that messages wait for: programs and MQTT sessions, and in channels with keep_unread also bridges. It
 * uses only what the store has in memory, and works with a shared store too. */
#ifndef TF_ROOM_UNREAD_H
#define TF_ROOM_UNREAD_H

#include "node/room/keep_for.h"

typedef enum tf_unread_state {
    TF_UNREAD_AWAY,      /* as far as this relay knows */
    TF_UNREAD_ELSEWHERE, /* a session that another relay has */
    TF_UNREAD_STALLED,   /* a connected session that acknowledges nothing */
    TF_UNREAD_FORBIDDEN, /* it lacks the right to read */
    TF_UNREAD_MOVED,     /* a subscriber that has a newer pattern */
    TF_UNREAD_READING
} tf_unread_state;

/* One reader's messages in the channels of one retention policy. */
typedef struct tf_unread_reader {
    uint64_t key; /* the same in every survey */
    tf_claim_kind kind;
    char description[TF_WHY_MAX];
    /* What an operator needs to release it: */
    char name[TF_CURSOR_NAME_MAX + 1];     /* of the cursor or bridge, the hash of a pattern's, or a session's id */
    char pattern[TF_CHANNEL_NAME_MAX + 1]; /* of a subscription, or its only channel */
    tf_node_id owner;
    /* The channel in which it is furthest behind: */
    char channel[TF_CHANNEL_NAME_MAX + 1];
    uint64_t seq;
    uint64_t distance; /* from there to the end */
    tf_unread_state state;

    uint64_t channels;
    uint64_t messages;
    uint64_t bytes;       /* an estimate of all that follows its position, also if that is for others */
    int64_t stored_by_ms; /* its oldest message has at most this timestamp */
    uint64_t max_age_ms;  /* at which retention deletes its messages; 0: never */
    double limit_ratio;   /* the largest part that it has used of another limit that deletes them */
    uint64_t held_bytes;  /* the part of `bytes` that would be deleted for space without it */
    uint64_t kept_age_ms; /* a max_age that it holds back; 0: none */
    double kept_ratio;    /* the largest part that it has used of another limit that it holds back */
    bool has_keep_unread; /* it holds the channel. Where that is only the default, a sparse session does not count. */
    bool is_unprotected;  /* keep_for lets messages go that it has not read */
} tf_unread_reader;

/* It starts zeroed. */
typedef struct tf_unread {
    tf_unread_reader *readers; /* those with keep_unread first, and then by their distance */
    size_t count;
    size_t capacity;
    uint64_t messages;       /* of each channel's slowest reader */
    uint64_t read_bytes;     /* that no reader holds, in the channels that give way for space */
    uint64_t without_reader; /* channels with a written keep_unread that have messages, but no durable reader */
    char first_without_reader[TF_CHANNEL_NAME_MAX + 1];
    tf_name_set unmatched; /* the names of keep_for that read nothing */
    uint64_t work;         /* the channels, patterns and claims that the survey has looked at */
} tf_unread;

/* Replaces the content. False: out of memory, and it is incomplete. */
bool tf_unread_survey(tf_unread *unread, const tf_room_config *config);
void tf_unread_clear(tf_unread *unread);

#endif
