/* Shared by pipe.c (one pipe), pipe_set.c (pipes and their connections), pipe_in.c and pipe_out.c (messages). */
#ifndef TF_NODE_MESH_PIPE_INTERNAL_H
#define TF_NODE_MESH_PIPE_INTERNAL_H

#include "node/mesh/flow.h"
#include "node/mesh/pipe.h"
#include "node/mesh/pipe_buffer.h"
#include "node/rpc/service.h"
#include "node/rpc/source.h"

#define TF_PIPE_WINDOW 32768u      /* the initial credit */
#define TF_PIPE_GROWTH (64u << 20) /* additional credit for all pipes of a connection */

/* A data message that the link has not confirmed. */
typedef struct tf_pipe_mark {
    uint64_t seq; /* in the link, of its first segment */
    tf_time sent_at;
    bool is_set;
} tf_pipe_mark;

/* The pipes of one connection. It exists from the first pipe until the connection ends. */
typedef struct tf_pipe_group {
    tf_pipe_mark older; /* when it is confirmed, the newest takes its place */
    tf_pipe_mark newest;
    tf_time withdrawn_at; /* when a service was last withdrawn */
    tf_map flows;         /* pipes by flow id */
    uint64_t flows_opened;
    tf_conn *conn;
    tf_list_node in_groups;
    tf_list pipes;
    tf_list due;           /* have changed since the last visit, or have a message that found no room */
    tf_list_node last_due; /* during a visit, marks the end of those that were due when it began */
    size_t count;
    size_t growth;
    bool is_metered; /* this node sends on a metered route of the connection, as of the last visit */
} tf_pipe_group;

struct tf_pipes {
    tf_pipe_service hooks;
    tf_time sweep_at; /* the next search for idle flows */
    uint64_t dropped; /* datagrams that overflowed or expired in the queues of flows */
    tf_rpc *rpc;
    tf_pipe_admit *admit;
    void *ctx;
    tf_list all;
    tf_list groups;
    tf_pipe_group waiting; /* those without a connection yet */
    size_t count;
    bool closing; /* see tf_pipes_flush */
};

struct tf_pipe {
    tf_object object;
    tf_watch remote;  /* the peer's object; its local is TF_LOCAL_NONE unless held */
    tf_local promise; /* of the unanswered `pipe` call */
    tf_time patience;
    tf_time give_up_at; /* 0 until it has had to wait for a connection */
    uint64_t sent;
    uint64_t send_limit;
    uint64_t received;
    uint64_t answered;      /* `received` when data was last sent */
    uint64_t receive_limit; /* as announced */
    uint64_t tuned_offset;  /* input consumed at tuned_at */
    tf_time tuned_at;
    tf_flow flow;
    tf_source source;
    size_t window; /* reserved; at least the buffered input plus the unused credit */
    tf_awaited answer;
    tf_pipes *pipes;
    tf_pipe_group *group; /* NULL: its connection has ended, or none came */
    tf_pipe_owner owner;  /* ready is NULL once the handle is freed */
    tf_list_node in_all;
    tf_list_node in_group;
    tf_list_node in_due;
    tf_list_node in_ready;
    tf_pipe_buffer input;
    tf_pipe_buffer output;
    tf_pipe_info info; /* without room */
    bool accepted;
    bool check_only;
    bool output_ended;
    bool end_sent;
    bool relays_due;
    bool uplink_due;
    tf_pipe_uplink uplink; /* as reported to the peer */
    tf_pipe_uplink peer_uplink;
    tf_relay_tags relays; /* of a circuit; they travel from the acceptor to the opener */
    uint8_t service[TF_CHANNEL_NAME_MAX];
    uint8_t code[TF_REFUSAL_CODE_MAX];
    uint8_t text[TF_REFUSAL_MESSAGE_MAX];
};

/* -- pipe.c -- */
TF_MUST_CHECK tf_err tf_pipe_new(tf_pipe **out, tf_pipes *pipes, const tf_pipe_request *request);
void tf_pipe_destroy(tf_pipe *pipe);
void tf_pipe_notify(tf_pipe *pipe);
/* Makes the next visit of the connection look at the pipe. */
void tf_pipe_schedule(tf_pipe *pipe);
void tf_pipe_reorder(tf_pipe *pipe, tf_priority priority);
/* Drops the peer's object, or the promise for it. */
void tf_pipe_release(tf_pipe *pipe);
/* Sets FAILED and schedules an abort. Does nothing if the state is final. */
void tf_pipe_fail(tf_pipe *pipe, tf_slice code, tf_slice text);
/* Nothing more is sent. Sets DONE unless it has failed, and destroys the pipe if its handle was freed. */
void tf_pipe_finish(tf_pipe *pipe);

/* -- pipe_set.c -- */
/* Moves the pipe to a connection, or with NULL to the waiting ones. TF_ERR_LIMIT_ITEMS, TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_pipe_join(tf_pipe *pipe, tf_conn *conn);
void tf_pipe_leave(tf_pipe *pipe);

/* -- pipe_in.c -- */
extern const tf_object_kind tf_pipe_kind;
TF_MUST_CHECK tf_err tf_pipe_requested(const tf_call *call);
void tf_pipe_answered(tf_awaited *awaited, const tf_router_event *event);

/* -- pipe_out.c -- */
extern const tf_source_kind tf_pipe_source_kind;
/* Sends the messages that need no turn, and wakes the sources of the pipes that have data. An error ends the
 * connection. */
TF_MUST_CHECK tf_err tf_pipe_group_send(tf_pipe_group *group);

#endif
