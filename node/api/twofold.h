/* The calls of libtwofold that take text and options by name. */
#ifndef TF_NODE_API_TWOFOLD_H
#define TF_NODE_API_TWOFOLD_H

TF_PUBLIC_BEGIN

typedef struct tf_relay tf_relay; /* a blocking client */
typedef struct tf_event tf_event; /* a message, an ack or any other event */

/* Options are an array of names and values that ends with a NULL name, or NULL for none. Values are text: "yes" or
 * "no", a count, a size such as "4MiB", or a duration such as "1m30s". In names, "-" and "_" are the same. */
typedef const char *const *tf_options_list;
#define TF_OPTIONS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* Timeouts are in milliseconds. */
#define TF_FOREVER -1

#define TF_ERR_GAP TF_ERR_PEER_SEQ
enum { TF_EVENT_CALLED = 30, TF_EVENT_DROPPED = 31 };

/* The last failure, on this thread, of a function in this part: a stable code such as "timeout", "usage" or
 * "forbidden", and one printable line. Never NULL. */
const char *tf_error_code(void);
const char *tf_error_text(void);

/* -- Blocking client ----------------------------------------------------------------------------------------------- */

TF_MUST_CHECK tf_err tf_relay_connect(tf_relay **out, const char *uri, tf_options_list options, int timeout_ms);
TF_MUST_CHECK tf_err tf_relay_publish(tf_relay *relay, const char *channel, const void *body, size_t len,
                                      tf_options_list options, int timeout_ms);
TF_MUST_CHECK tf_err tf_relay_subscribe(tf_relay *relay, const char *name, tf_options_list options, int timeout_ms);
TF_MUST_CHECK tf_err tf_relay_next(tf_relay *relay, const tf_event **message, int timeout_ms);
TF_MUST_CHECK tf_err tf_relay_confirm(tf_relay *relay, int timeout_ms);
tf_err tf_relay_unsubscribe(tf_relay *relay, const char *name, int timeout_ms);
TF_MUST_CHECK tf_err tf_relay_call(tf_relay *relay, const char *object, const char *method, const void *args,
                                   size_t len, int timeout_ms);
const tf_event *tf_relay_result(const tf_relay *relay);
const tf_peer *tf_relay_peer(const tf_relay *relay);
void tf_relay_interrupt(tf_relay *relay);
tf_err tf_relay_close(tf_relay *relay, int timeout_ms);

/* -- Nodes --------------------------------------------------------------------------------------------------------- */

/* Creates a node, to be freed with tf_node_free.
 *   identity   the key file, created if missing. Default: the key of `remote`, else the default key of the commands
 *   remote     a URI or a remote's name, used only to select the key
 *   store      a directory for the node's own channels. Default: memory
 *   exclusive  yes: peers accept only one running instance of this identity
 *   log        error, warn, info or debug: log to stderr
 * The keys of a relay's [limits] section, such as keepalive and max_message, are options too. */
TF_MUST_CHECK tf_err tf_node_open(tf_node **out, tf_options_list options);
/* Changes a limit of a running node. */
TF_MUST_CHECK tf_err tf_node_set(tf_node *node, const char *name, const char *value);
/* "id" or "uri". Valid until this thread next calls a tf_node_text, tf_peer_text or tf_route_text. */
const char *tf_node_text(const tf_node *node, const char *name);

/* Starts to dial a URI or a remote's name.
 *   routes             both (default), stream or datagram
 *   connect_timeout    for the first connection; default: never
 *   stop_when_refused  yes (default): TF_EVENT_CONNECT_FAILED when the peer refuses this node's key
 *   max_in_flight, retry_limit, join, relay */
TF_MUST_CHECK tf_err tf_node_add_peer(tf_node *node, const char *uri, tf_options_list options, tf_peer **out);

TF_MUST_CHECK tf_err tf_node_bind(tf_node *node, const char *address);
tf_local tf_event_reference(const tf_event *event, size_t index);
/* Like tf_node_run. TF_ERR_AGAIN: a signal handler ran. */
tf_err tf_node_wait(tf_node *node, int timeout_ms);
/* The next event, or NULL. It is valid until the next tf_node_pull, tf_node_wait, tf_node_run or tf_node_timeout. */
const tf_event *tf_node_pull(tf_node *node);
/* For loops that can watch only pipes: see the manual. */
int tf_node_notify(tf_node *node);

/* Opens a channel for sending. Options: create (yes), priority (high, normal, low), metered (yes). */
TF_MUST_CHECK tf_err tf_peer_channel(tf_peer *peer, const char *name, tf_options_list options, tf_remote **out);
/* Queues a send. Options: id, meta (text), meta_hex (any bytes), ttl (a duration), expires_ms (since 1970).
 * TF_ERR_AGAIN: wait for TF_EVENT_ROOM. */
TF_MUST_CHECK tf_err tf_remote_publish(tf_remote *channel, const void *body, size_t len, tf_options_list options,
                                       uint64_t cookie);
/* Subscribes to a channel or pattern, with a new handle. Its events carry the cookie.
 *   start    new (default), first, last, a seq, a duration ago, or a date
 *   durable  the name of a position that the peer stores
 *   echo     yes (default) or no: receive this node's own sends */
TF_MUST_CHECK tf_err tf_peer_follow(tf_peer *peer, const char *name, tf_options_list options, uint64_t cookie,
                                    tf_sub **out);

TF_MUST_CHECK tf_err tf_sub_confirm_name(tf_sub *sub, const char *channel, uint64_t seq);

/* Objects; they are a tf_local. Calls arrive as TF_EVENT_CALLED (object, method, data, promise, sender). */
TF_MUST_CHECK tf_err tf_object_new(tf_node *node, tf_local *object);
TF_MUST_CHECK tf_err tf_object_publish(tf_peer *peer, const char *name, tf_local object);
void tf_object_withdraw(tf_peer *peer, const char *name);
TF_MUST_CHECK tf_err tf_object_lookup(tf_peer *peer, const char *name, uint64_t cookie);
TF_MUST_CHECK tf_err tf_object_call(tf_node *node, tf_local object, const char *method, const void *args, size_t len,
                                    tf_local *promise);
TF_MUST_CHECK tf_err tf_promise_answer(tf_node *node, tf_local promise, const void *data, size_t len);
TF_MUST_CHECK tf_err tf_promise_answer_object(tf_node *node, tf_local promise, tf_local object);
TF_MUST_CHECK tf_err tf_promise_reject(tf_node *node, tf_local promise, const char *code, const char *text);

/* Events. The type is a TF_EVENT_ constant; the text field "type" is its name in lower case, such as "ack".
 * Numbers: cookie seq first head epoch timestamp_ms expires_ms duplicate retryable retry_after_ms resumed hard err
 *          object promise rejected status
 * Text or bytes: type channel body meta id client_id sender code text name method data route state
 * A field that an event lacks is 0 or empty. An unknown name gives 0 or NULL. */
int tf_event_type(const tf_event *event);
tf_peer *tf_event_peer(const tf_event *event);
tf_remote *tf_event_remote(const tf_event *event);
tf_local_channel *tf_event_local_channel(const tf_event *event);
uint64_t tf_event_number(const tf_event *event, const char *field);
const void *tf_event_bytes(const tf_event *event, const char *field, size_t *len);
const char *tf_event_text(const tf_event *event, const char *field);

/* A peer. Numbers: connected routes unacked sessions waiting_ms. Text: id, waiting (the cause: "unreachable",
 * "wrong_host", "refused", "no_answer" or ""), waiting_code, waiting_text. */
uint64_t tf_peer_number(const tf_peer *peer, const char *field);
const char *tf_peer_text(const tf_peer *peer, const char *field);
/* Its routes, from 0 to "routes" - 1. Numbers: agreed carries metered rtt_us loss_ppm sent_bytes received_bytes.
 * Text: kind state interface local remote. */
uint64_t tf_route_number(const tf_peer *peer, unsigned route, const char *field);
const char *tf_route_text(const tf_peer *peer, unsigned route, const char *field);

TF_PUBLIC_END

#endif
