/* A group's relay and members, and a record of their messages. */
#ifndef TF_TESTS_SIM_GROUP_GROUP_H
#define TF_TESTS_SIM_GROUP_GROUP_H

#include "tests/sim/fleet/shell.h"

#define NAMES 4u
#define MEMBERS_MAX 8u /* with former ones */
#define MESSAGES_MAX 1024u
#define EVERYONE NAMES
#define EACH_MEMBER(m, g)                                                                                              \
    member *m = (g)->members;                                                                                          \
    (m) < (g)->members + (g)->member_count;                                                                            \
    (m)++

typedef struct group group;

/* What a member knows of another's removal. */
typedef struct removal {
    tf_time heard_at; /* 0: not yet */
    bool was_off;     /* the removed machine, at that time */
} removal;

typedef struct member {
    group *group;
    unsigned index;
    unsigned name;
    tf_time added_at;
    machine machine;
    shell shell;
    sim_interface *modem;
    sim_wire *uplink;
    process writer;
    tf_node *client; /* the writer's; NULL before its first message */
    tf_peer *local;
    bool has_joined;
    bool is_removed; /* or replaced */
    bool is_lost;    /* cut off for good; only the audit sees its store */
    removal removals[MEMBERS_MAX];
} member;

/* Its body begins with its index. */
typedef struct message {
    const member *writer;
    unsigned to; /* a name, or EVERYONE */
    size_t size;
    tf_time sent_at;
    tf_time settled_at; /* the end of the round in which a current member had it; 0: none yet */
    bool is_stored[MEMBERS_MAX];
} message;

struct group {
    machine relay;
    sim_interface *internet;
    member members[MEMBERS_MAX];
    unsigned member_count;
    message messages[MESSAGES_MAX];
    uint32_t message_count;
    unsigned keepers;    /* the first so many names */
    bool keeps_sessions; /* no session between current members may end */
};

/* group.c */
void group_init(group *g);
void group_clear(group *g);
/* These two wait for the relay to run. */
void group_remove(member *m);
void group_invite_successor(member *m, bool replaces);
void group_set_partition(const member *m, bool is_cut_off);
/* It stops without notice, and has lost its connections and NAT mappings when it wakes. */
void group_set_asleep(const member *m, bool is_asleep);

/* writer.c */
void writer_init(member *m);
void writer_clear(member *m);
void writer_publish(member *m, unsigned to);
/* Enough large messages for a second source to leap over them. */
void writer_publish_file(member *m, unsigned to);

/* audit.c */
void audit_log(void *ctx, const char *line);
/* Runs the world until the group has converged, and checks every store. */
void audit_round(group *g);
/* The same after a sleep without other faults, which leaves only seconds. */
void audit_wake(group *g);
/* The reader must soon have all its messages, although the writer sleeps. */
void audit_delivery(const member *writer, member *reader);
/* Runs the world until the writer's status says that a keeper has its messages. */
void audit_handover(member *writer);

#endif
