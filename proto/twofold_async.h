/* libtwofold's asynchronous client: a connection to one relay, with its own thread.
 *
 *     tf_async *client;
 *     const tf_event *event;
 *     tf_async_open(&client, "local", &(tf_async_request){.cookie = 1});
 *     tf_async_publish(client, "news", "hello", 5, &(tf_async_request){.cookie = 2, .timeout_ms = 5000});
 *     tf_async_close(client, 5000);
 *     while ((event = tf_async_pull(client, TF_FOREVER)) != NULL) { ... }
 *     tf_async_free(client);
 *
 * Requests
 *   A function that takes a tf_async_request copies its arguments and returns at once. After TF_OK, exactly one outcome
 *   with its cookie follows: TF_EVENT_DONE or TF_EVENT_FAILED. After any other result there is none, and tf_error_code
 *   tells why. A failure concerns only that request.
 *
 * Threads
 *   Any number of threads may use a client, but only one at a time may pull. No function may be called from a signal
 *   handler, or in the child of a fork.
 *
 * Later releases may add options, fields and types of events. Ignore unknown types; they are never outcomes. */
#ifndef TWOFOLD_ASYNC_H
#define TWOFOLD_ASYNC_H

#include "proto/twofold.h"

TF_PUBLIC_BEGIN

typedef struct tf_async tf_async;

/* Its layout never changes. */
typedef struct tf_async_request {
    uint64_t cookie; /* above 0, and different from that of every request whose outcome has not been pulled */
    int timeout_ms;  /* 0 or TF_FOREVER: none */
    tf_options_list options;
} tf_async_request;

enum {
    TF_EVENT_DONE = 40,    /* cookie, and the fields that its function names */
    TF_EVENT_FAILED = 41,  /* cookie, code, text; sent: 1 if the message may yet be stored, or the call may have run */
    TF_EVENT_STOPPED = 42, /* the last event. code, text and sent, unless it follows a close that finished all work */
    TF_EVENT_WARNING = 43  /* code, and a text to log */
};

/* == Connection ==================================================================================================== */

/* Starts a client, with the URI and options of tf_relay_connect. The outcome, with the node's "id", comes when the relay
 * is reached. If that request fails, the client stops. If the relay refuses a key that it has
 * accepted before, the client keeps dialling, unless stop_when_refused is yes.
 *   wait      no (default with a spool): the outcome comes without the relay
 *   warnings  yes: also report TF_EVENT_WARNING
 * A relay "local" that does not run is an error, unless there is a timeout or the client does not wait.
 *
 * These events have the cookie 0:
 *   TF_EVENT_CONNECTED     a route works
 *   TF_EVENT_DISCONNECTED  text. No route works, or the cause of that has changed. The client keeps dialling.
 *                          code: "wrong_host" if another key answers, "unauthorized" after a refusal, or else empty
 *   TF_EVENT_WARNING       code "outage": no route has worked for 2 s; once for each cause except "wrong_host".
 *                          code "unfinished": see tf_sub_overdue
 *   TF_EVENT_REFUSED       channel, client_id, code, text. A message was refused after its outcome: it was spooled, or
 *                          had timed out. sent: it stays in the spool, or may be stored. Without a channel, an answer
 *                          could not be sent (code "failed") or a served name was lost; that fails no flush or close */
TF_MUST_CHECK tf_err tf_async_open(tf_async **out, const char *uri, const tf_async_request *request);

/* Takes the next event, which is valid until the next pull. NULL: the timeout has passed, a signal handler has run, or
 * TF_EVENT_STOPPED was pulled. If that has the code "no_memory", earlier events may be missing. */
const tf_event *tf_async_pull(tf_async *client, int timeout_ms);
/* For an event loop: a pipe that receives a byte when events arrive. Then pull with a timeout of 0 until the result is
 * NULL. The program may read the pipe, but must not close it. */
int tf_async_fd(const tf_async *client);

/* Fails a request with "cancelled", unless it has ended. An open subscription, server or object is closed instead. */
void tf_async_cancel(tf_async *client, uint64_t cookie);
/* Is done when the relay has answered all earlier publishes, or when the spool is empty. It fails if a TF_EVENT_REFUSED
 * has come since the last flush, or if a refusal holds up the spool. */
TF_MUST_CHECK tf_err tf_async_flush(tf_async *client, const tf_async_request *request);
/* Refuses new requests, ends subscriptions and servers with "closed", and lets publishes, confirmations, calls and
 * answers finish. TF_EVENT_STOPPED follows: with "timeout" if some did not, or with a refusal that no flush has
 * reported. Messages that stay in a spool are no failure. A further call can shorten the timeout.
 *
 * While a TF_EVENT_CALLED is unanswered, new publishes, flushes, calls and exports are still accepted. Calls that wait
 * for a named object's handler are rejected with "draining". */
void tf_async_close(tf_async *client, int timeout_ms);
/* Waits for a close that has begun, or else stops at once, and frees the client. No thread may use it any more. */
void tf_async_free(tf_async *client);

/* == Channels ====================================================================================================== */

/* Publishes with the options of tf_peer_send. The outcome has the fields of TF_EVENT_ACK. With a spool, it comes when the
 * message is on the local disk, and "seq" is 0.
 *
 * A channel's messages keep the order of their calls. They wait in the client while there is no route or no room. Beyond
 * 64 MiB for one channel, or 1 GiB for all, they fail with "overloaded".
 *   wait_for_room  yes: it takes its place beyond those limits too, up to 2 GiB for all. Publish more after a
 *                  TF_EVENT_ROOM with its cookie, or after its outcome if that comes first */
TF_MUST_CHECK tf_err tf_async_publish(tf_async *client, const char *channel, const void *body, size_t len,
                                      const tf_async_request *request);

/* Subscribes with the options of tf_peer_follow. The timeout applies until the one TF_EVENT_SUBSCRIBED. Then come
 * TF_EVENT_ACTIVITY and TF_EVENT_GAP, and the outcome when the subscription ends. A pattern reports a deleted or
 * forbidden channel as a gap, and continues. Such a gap, and one with the code "epoch", has 0 for "first" and "seq".
 * After the failure "taken_over", discard the messages that the program has not taken; the successor gets them.
 *
 * After tf_async_cancel, it is done once its confirmations are stored or no route works. Messages that were taken can
 * still be finished, until the session ends or another subscriber takes over. */
TF_MUST_CHECK tf_err tf_async_subscribe(tf_async *client, const char *name, const tf_async_request *request);
/* Reports that the program has taken the subscription's oldest `count` messages and gaps. Delivery pauses while 512 KiB
 * are not taken, so a program can pull all events at once and queue them for its consumers. */
void tf_async_taken(tf_async *client, uint64_t cookie, size_t count);
/* The library hands out no expired message. A program that queues messages can ask again with their "deadline", from any
 * thread. Steps of the clock do not affect the answer. False for 0: no expiry, or a relay of release 0.8. */
bool tf_deadline_has_passed(uint64_t deadline);
/* Like tf_sub_confirm_name and tf_sub_done. A durable subscription's message has the number "history", which stands for
 * its subscription, channel and epoch. Once any of those has ended, these have no effect. */
tf_err tf_async_confirm(tf_async *client, uint64_t history, uint64_t seq);
tf_err tf_async_done(tf_async *client, uint64_t history, uint64_t seq);

/* == Objects ======================================================================================================= */

/* Each reference that an event has in "object" or tf_event_reference is held, until a tf_async_drop for it. References to
 * the same object have the same number. */

/* Calls the object that has this name, like tf_peer_call. The outcome has "data" and "references", or "object". With a
 * NULL method, that is the named object itself. Calls to one target keep their order, and have the limits of a channel.
 * A call is never repeated, and never starts after its timeout. After a failure without "sent", it has not started, or
 * its handler has rejected it. "failed" has "sent", since the handler may have done part of its work. */
TF_MUST_CHECK tf_err tf_async_call(tf_async *client, const char *name, const char *method, const tf_payload *args,
                                   const tf_async_request *request);
TF_MUST_CHECK tf_err tf_async_call_object(tf_async *client, tf_local object, const char *method, const tf_payload *args,
                                          const tf_async_request *request);
/* Calls that were submitted earlier can still use the reference. */
void tf_async_drop(tf_async *client, tf_local reference);

/* Serves an object under a name, in this and every later session. The timeout applies until the one TF_EVENT_PUBLISHED,
 * and the outcome comes when serving ends. Each TF_EVENT_CALLED has cookie, promise, method, data, references and
 * timeout_ms (what remains of it; 0: none). If the write right is withdrawn later, the request stays open, and the name
 * is served again once the right is back and the name is free.
 *   concurrency  unanswered calls, from 1 to 1024. Default: 16. Up to 1024 more, or 16 MiB, wait in the client */
TF_MUST_CHECK tf_err tf_async_serve(tf_async *client, const char *name, const tf_async_request *request);
/* Likewise serves an object without a name or a timeout. *object can be passed in a payload at once. TF_EVENT_DROPPED
 * comes whenever its last holder has gone. tf_async_cancel revokes and deletes it. */
TF_MUST_CHECK tf_err tf_async_export(tf_async *client, const tf_async_request *request, tf_local *object);
/* Gives up *object. It is deleted, and its request is done, once it has no holder. */
void tf_async_release(tf_async *client, tf_local object);
/* Like tf_object_revoke. It also rejects the calls that wait in the client. */
TF_MUST_CHECK tf_err tf_async_revoke(tf_async *client, tf_local object, bool hard, const char *code, const char *text);

/* Each TF_EVENT_CALLED needs one of these. If an answer is invalid or cannot be sent, the caller gets "failed". Use
 * that code also for a nested request's failure, whose own code would say that this call never started. */
void tf_async_answer(tf_async *client, uint64_t promise, const tf_payload *answer);
void tf_async_answer_object(tf_async *client, uint64_t promise, tf_local object);
void tf_async_reject(tf_async *client, uint64_t promise, const char *code, const char *text);

/* -- for bindings that build such a client on a tf_node themselves ------------------------------------------------- */

/* A binding that queues a send passes the option "deadline" beside "expires_ms": the same moment in microseconds of
 * CLOCK_BOOTTIME. A step of the wall clock during the wait then changes nothing. */

/* The arguments of one tf_peer_send. Its layout never changes. */
typedef struct tf_batch_item {
    const void *body;
    size_t len;
    tf_options_list options;
    uint64_t cookie;
} tf_batch_item;
/* Like tf_peer_send, but the messages share one sync of a spool. The result applies to the first *handled of them, at
 * least one; pass the others again. */
TF_MUST_CHECK tf_err tf_peer_send_batch(tf_peer *peer, const char *channel, const tf_batch_item *items, size_t count,
                                        size_t *handled);

/* A takeover discards the messages that wait in the node. After this call, its TF_EVENT_ENDED also passes a pause, so
 * that a program can discard those in its own buffer. */
void tf_sub_expedite_takeover(tf_sub *sub);
/* For a warning after tf_sub_done: the seq of an unfinished message that has held the position 100 messages back for a
 * minute, or does so while the program closes. It reports one for each channel, and otherwise 0. */
uint64_t tf_sub_overdue(tf_sub *sub, const char *channel, bool is_closing);

TF_PUBLIC_END

#endif
