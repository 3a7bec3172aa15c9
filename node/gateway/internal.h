/* The gateway's shared types. README.md maps the files. */
#ifndef TF_NODE_GATEWAY_INTERNAL_H
#define TF_NODE_GATEWAY_INTERNAL_H

#include "node/front/listeners.h"
#include "node/gateway/gateway.h"
#include "node/gateway/join_core.h"
#include "node/http/websocket.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"

#define TF_GW_HEARTBEAT (30 * TF_SECOND)
#define TF_GW_IDLE (60 * TF_SECOND)
#define TF_GW_METADATA_MAX 8192u
#define TF_GW_FRAME_LIMIT_MIN 1024
#define TF_GW_REPLAY_BATCH 100u
#define TF_GW_OUTPUT_ROOM ((size_t)64 << 10) /* subscriptions pause at this much unwritten output */
#define TF_GW_WATERMARK_SIZE 40u
#define TF_GW_FULL "the limit [gateway] connections is reached"
#define TF_GW_FOREIGN_ORIGIN "guests from this origin are not allowed; see [websocket] origins"

enum {
    TF_GW_CLOSE_POLICY = 1008,
    TF_GW_CLOSE_TOO_BIG = 1009,
    TF_GW_CLOSE_INTERNAL = 1011,
    TF_GW_CLOSE_RESTART = 1012,
    TF_GW_CLOSE_TLS = 1015, /* only logged */
    TF_GW_CLOSE_BAD_REQUEST = 4400,
    TF_GW_CLOSE_UNAUTHORIZED = 4401,
    TF_GW_CLOSE_FORBIDDEN = 4403,
    TF_GW_CLOSE_TIMEOUT = 4408,
    TF_GW_CLOSE_OVERFLOW = 4503
};

/* Why the relay refused or closed a connection. Each cause has a counter, and a rate limit in the log. */
typedef enum tf_gw_cause {
    TF_GW_CAUSE_NONE,
    TF_GW_CAUSE_BAD_REQUEST,
    TF_GW_CAUSE_NOT_FOUND,
    TF_GW_CAUSE_TLS,
    TF_GW_CAUSE_TIMEOUT,
    TF_GW_CAUSE_FULL,
    TF_GW_CAUSE_HANDSHAKES,
    TF_GW_CAUSE_DRAINING,
    TF_GW_CAUSE_ORIGIN,
    TF_GW_CAUSE_TOKEN_MISSING,
    TF_GW_CAUSE_TOKEN_INVALID,
    TF_GW_CAUSE_TOKEN_EXPIRED,
    TF_GW_CAUSE_AUDIENCE,
    TF_GW_CAUSE_DENIED,
    TF_GW_CAUSE_FORBIDDEN,
    TF_GW_CAUSE_OVERFLOW,
    TF_GW_CAUSE_INTERNAL,
    TF_GW_CAUSES
} tf_gw_cause;

typedef enum tf_gw_form { TF_GW_FORM_OTHERS, TF_GW_FORM_OWN, TF_GW_FORM_SET, TF_GW_FORMS } tf_gw_form;

/* The latest activity, encoded once per form for all subscribers. */
typedef struct tf_gw_encoded {
    uint64_t channel;
    uint64_t epoch;
    uint64_t seq;
    char *forms[TF_GW_FORMS];
} tf_gw_encoded;

typedef struct tf_gateway {
    tf_gw_encoded encoded;
    const tf_front_host *host;
    tf_hub *hub;
    tf_users *users;
    tf_listeners listeners;
    tf_list open;      /* connections in TF_GW_OPEN */
    tf_list transient; /* all others, oldest first; limited by `handshakes` */
    tf_list handovers; /* WebSockets that other front ends have adopted */
    size_t transient_count;
    size_t websocket_count; /* in TF_GW_HELLO or TF_GW_OPEN, or handed over; limited by `connections` */
    uint64_t refusals[TF_GW_CAUSES];
    uint64_t failed_joins;
    uint32_t window;
    bool draining;
    uint8_t input[16 * TF_SOCKET_RECORD];
} tf_gateway;

typedef enum tf_gw_state { TF_GW_HTTP, TF_GW_HELLO, TF_GW_OPEN, TF_GW_CLOSING } tf_gw_state;

typedef struct tf_gw_conn {
    tf_list_node in_gateway;
    tf_gateway *gateway;
    tf_socket socket;
    struct event *turn;
    struct evbuffer *head; /* of the HTTP request */
    tf_ws *ws;
    tf_caller caller;
    char *origin;  /* NULL: no such header */
    json_t *query; /* members of hello that the query has given, until the hello */
    uint64_t received;
    tf_time since; /* accepted, or began to close */
    tf_time heard_at;
    tf_time spoke_at;
    tf_time pinged_at;
    tf_address address;
    tf_gw_state state;
    tf_gw_cause cause; /* set just before a close whose code does not tell the cause */
    bool is_head;      /* the method of the HTTP request */
    bool is_phoenix;
    bool is_handed_over; /* it is freed at the end of the turn, without its socket */
    bool lost_join;      /* the relay has ended a join, and asked the client to join again */
    bool paused;         /* a message waits, or the output is long */
    bool in_turn;
    bool woken;
    char forwarded_for[48]; /* as the request claims; for the log */
} tf_gw_conn;

typedef struct tf_gw_position {
    uint64_t watermark;
    uint64_t epoch;
    bool has_watermark;
    bool has_epoch;
    bool is_new;  /* the watermark "new" */
    bool is_last; /* the watermark "last", which belongs to no epoch */
    bool is_invalid;
} tf_gw_position;

/* A join with what its two protocols need. */
typedef struct tf_gw_join {
    tf_join core; /* first */
    tf_gw_conn *conn;
    json_t *ref;    /* this and the next two: Phoenix only */
    char *push_to;  /* see tf_gw_address */
    char *reply_to; /* of the phx_join */
    tf_gw_position position;
    const char *position_problem; /* reported after the welcome */
    uint64_t last;                /* the seq of the last activity */
    size_t max_frame;             /* a message that needs a larger frame becomes a gap */
    struct evbuffer *batch;       /* activities of the next activitySet */
    size_t batch_count;
    bool uses_sets;
} tf_gw_join;

/* Where and in which form a request is answered. */
typedef struct tf_gw_request {
    tf_gw_conn *conn;
    tf_gw_join *join;     /* NULL before hello */
    const char *reply_to; /* NULL: no Phoenix reply */
    tf_slice client_id;
    tf_slice source; /* the text that the request was parsed from, while it is being dispatched */
    bool is_post;    /* postActivity */
} tf_gw_request;

static inline const tf_config_gateway *tf_gw_config(const tf_gateway *gateway)
{
    return &gateway->host->config->gateway;
}

/* -- gateway.c ----------------------------------------------------------------------------------------------------- */

/* Adds the connection to, or removes it from, the lists and counts of its state. */
void tf_gw_enlist(tf_gw_conn *conn);
void tf_gw_delist(tf_gw_conn *conn);

/* -- report.c ------------------------------------------------------------------------------------------------------ */

/* Counts and logs a connection that the relay closes with an HTTP status or a close code. */
void tf_gw_report_close(const tf_gw_conn *conn, uint16_t code, const char *reason);
json_t *tf_gw_status(const void *front, tf_slice match, uint64_t limit);
bool tf_gw_metrics(const void *front, struct evbuffer *out);

/* -- conn.c, request.c --------------------------------------------------------------------------------------------- */

void tf_gw_conn_accept(void *gateway, int fd, const tf_address *address);
void tf_gw_conn_free(tf_gw_conn *conn);
void tf_gw_conn_wake(tf_gw_conn *conn);
void tf_gw_conn_enter(tf_gw_conn *conn, tf_gw_state state);
/* Starts to close. A code other than 0 is logged and drops the sends that the hub has not accepted. */
void tf_gw_conn_close(tf_gw_conn *conn, uint16_t code, const char *reason);
void tf_gw_conn_out_of_memory(tf_gw_conn *conn);
/* Collects the HTTP head, and then upgrades or refuses the connection. */
void tf_gw_request_feed(tf_gw_conn *conn, tf_slice bytes);

/* -- handover.c ---------------------------------------------------------------------------------------------------- */

/* Offers an upgraded connection to a front end. `early` is the input after the HTTP head. False: out of memory. */
bool tf_gw_handover(tf_gw_conn *conn, const tf_front *front, uint8_t *early, size_t len);
/* Lets those connections outlive the gateway. */
void tf_gw_handovers_release(tf_gateway *gateway);

/* -- access.c ------------------------------------------------------------------------------------------------------ */

/* `origin` is NULL if the request had no such header. */
bool tf_gw_origin_is_allowed(const tf_gateway *gateway, const char *origin);
/* Returns NULL, or why the client is not authorized. An empty token asks for admission as a guest. */
const char *tf_gw_authenticate(tf_gw_conn *conn, tf_slice token);
/* Closes the connection if its credentials are no longer accepted. */
void tf_gw_check_credentials(tf_gw_conn *conn);
void tf_gw_unauthorized(tf_gw_conn *conn, const char *code, const char *reason);

/* -- native.c, phoenix.c ------------------------------------------------------------------------------------------- */

void tf_gw_native_message(tf_gw_conn *conn, tf_slice text);
/* Handles a native frame on a join of either binding. */
void tf_gw_native_frame(tf_gw_request *request, const json_t *frame);
/* Refuses a malformed frame, and names its client id if possible. `frame` may be NULL. */
void tf_gw_native_refuse(tf_gw_request *request, const json_t *frame, const char *problem);
void tf_gw_heartbeat(const tf_gw_request *request, json_t *nonce);
bool tf_gw_protocol_is_known(const json_t *protocol);
/* False: offer the message again in a later turn. */
bool tf_gw_phoenix_message(tf_gw_conn *conn, tf_slice text);

/* -- join.c -------------------------------------------------------------------------------------------------------- */

extern const tf_join_handlers tf_gw_join_handlers;

/* The member `maxFrameBytes` of a hello or join. SIZE_MAX: it is absent. 0: it is invalid. */
size_t tf_gw_frame_limit(const json_t *parameters);
/* `parameters` is the hello or the payload of the join. Call tf_join_open next. NULL: out of memory; the connection is
 * closing. */
tf_gw_join *tf_gw_join_new(tf_gw_conn *conn, const json_t *parameters);
/* Iterates over a connection's joins; start with NULL. */
tf_gw_join *tf_gw_join_next(const tf_gw_conn *conn, const tf_gw_join *after);
void tf_gw_join_sync(tf_gw_join *join, tf_gw_position position);

/* -- send.c -------------------------------------------------------------------------------------------------------- */

/* Validates and queues a text frame, a binary frame or the payload of postActivity. */
void tf_gw_send(tf_gw_request *request, const json_t *frame);
/* Takes the client id from a frame or the payload of postActivity. False: it has an invalid one. */
bool tf_gw_send_read_id(tf_gw_request *request, const json_t *frame);
/* Refuses and counts a send that does not reach the hub. */
void tf_gw_send_refuse(const tf_gw_request *request, tf_refusal refusal, const char *message);
size_t tf_gw_text_max(const tf_gw_join *join);

/* -- output.c; json_t arguments that are not const are consumed ---------------------------------------------------- */

/* The start of a Phoenix message, `[join_ref,ref,topic,`, from an array of the three. For free(). */
char *tf_gw_address(json_t *three);
void tf_gw_write(tf_gw_conn *conn, const tf_slice *parts, size_t count);
void tf_gw_push(const tf_gw_join *join, const char *event, const char *payload);
void tf_gw_reply(tf_gw_conn *conn, const char *address, bool ok, json_t *response);
void tf_gw_reply_error(tf_gw_conn *conn, const char *address, const char *reason);
/* Sends a native frame, which Phoenix wraps in a push. join may be NULL on the native endpoint. */
void tf_gw_frame(tf_gw_conn *conn, const tf_gw_join *join, json_t *frame);
void tf_gw_frame_text(tf_gw_conn *conn, const tf_gw_join *join, const char *frame);
const char *tf_gw_code(tf_refusal refusal);
/* Each of these completes a request. */
void tf_gw_done(const tf_gw_request *request);
void tf_gw_ack(const tf_gw_request *request, const tf_result_ack *ack);
void tf_gw_error(const tf_gw_request *request, const char *code, const char *message);
void tf_gw_refuse(const tf_gw_request *request, const tf_result_refusal *refusal, tf_slice waiting_for);

/* -- activity.c, position.c ---------------------------------------------------------------------------------------- */

/* TF_ERR_LIMIT_BYTES: it needs a frame above the join's limit. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_gw_activity_deliver(tf_join *core, const tf_activity *activity);
/* Sends the activitySet that has been collected, if any. */
void tf_gw_activity_flush(tf_join *core);
void tf_gw_encoded_clear(tf_gw_encoded *encoded);

/* From the members `watermark` and `epoch`. */
tf_gw_position tf_gw_position_read(const json_t *object);
const char *tf_gw_watermark(uint64_t seq, char out[TF_GW_WATERMARK_SIZE]);
json_t *tf_gw_hex(uint64_t value);

#endif
