/* Objects, calls and answers without structs. */
#include "node/api/error.h"
#include "node/api/text_calls.h"
#include "node/base/name.h"
#include "node/runtime/node_api.h"
#include "node/runtime/node_objects.h"
#include "node/runtime/peer.h"

static tf_err check_name(const char *name)
{
    return tf_channel_name_is_valid(tf_slice_str(name)) ? TF_OK : tf_fail_name("object name", name);
}

/* Records err, with an explanation for TF_ERR_USAGE. */
static tf_err explain(tf_err err, const char *usage)
{
    return err == TF_ERR_USAGE ? tf_fail(err, "%s", usage) : tf_fail_if(err);
}

tf_err tf_object_new(tf_node *node, tf_local *object)
{
    return tf_fail_if(node == NULL || object == NULL ? TF_ERR_USAGE : tf_node_export_events(node, object));
}

tf_err tf_object_publish(tf_peer *peer, const char *name, tf_local object)
{
    tf_err err = check_name(name);
    return err != TF_OK ? err : explain(tf_peer_publish(peer, tf_slice_str(name), object), "no such object or peer");
}

void tf_object_withdraw(tf_peer *peer, const char *name)
{
    tf_peer_withdraw(peer, tf_slice_str(name));
}

tf_err tf_object_lookup(tf_peer *peer, const char *name, uint64_t cookie)
{
    tf_err err = check_name(name);
    return err != TF_OK ? err : tf_fail_if(tf_peer_lookup(peer, tf_slice_str(name), cookie));
}

tf_err tf_object_revoke(tf_node *node, tf_local object, bool hard, const char *code, const char *text)
{
    return explain(tf_node_revoke_for_good(node, object, hard, tf_slice_str(code), tf_slice_str(text)),
                   "the object must be this node's and not revoked yet, the code must have 1 to 64 bytes, and the text "
                   "at most 256");
}

/* Fills in the arguments and references of *out, which then borrows `room`. */
static tf_err read_payload(const tf_node *node, const tf_payload *payload, tf_mention room[TF_REFS_PER_MESSAGE],
                           tf_node_message *out)
{
    if (node == NULL || payload == NULL) {
        return tf_fail_if(node == NULL ? TF_ERR_USAGE : TF_OK);
    }
    if (payload->reference_count > TF_REFS_PER_MESSAGE) {
        return tf_fail(TF_ERR_USAGE, "a payload has at most %u references", TF_REFS_PER_MESSAGE);
    }
    for (size_t i = 0; i < payload->reference_count; i++) {
        if (payload->references == NULL || !tf_node_can_pass(node, payload->references[i])) {
            return tf_fail(TF_ERR_USAGE, "reference %zu is neither an object of this node nor held", i);
        }
        room[i] = (tf_mention){payload->references[i], TF_REF_OBJECT}; /* the router knows which ones are promises */
    }
    out->args = tf_slice_of(payload->data, payload->len);
    out->refs = room;
    out->ref_count = payload->reference_count;
    return TF_OK;
}

static tf_time timeout_of(int timeout_ms)
{
    return timeout_ms < 0 ? TF_NEVER : (tf_time)timeout_ms * TF_MS;
}

tf_err tf_object_call_with(tf_node *node, tf_local object, const char *method, const tf_payload *args, int timeout_ms,
                           tf_local *promise)
{
    tf_mention room[TF_REFS_PER_MESSAGE];
    tf_node_message call = {.target = object, .method = tf_slice_str(method)};
    tf_err err = read_payload(node, args, room, &call);
    return err != TF_OK ? err
                        : explain(tf_node_send_within(node, &call, timeout_of(timeout_ms), promise),
                                  "the object must be held, and the method must have 1 to 64 bytes of UTF-8");
}

tf_err tf_object_call(tf_node *node, tf_local object, const char *method, const void *args, size_t len,
                      tf_local *promise)
{
    return tf_object_call_with(node, object, method, &(tf_payload){.data = args, .len = len}, TF_FOREVER, promise);
}

tf_err tf_peer_call_message(tf_peer *peer, const char *name, const tf_peer_message *message, tf_local *promise)
{
    tf_err err = check_name(name);
    return err != TF_OK
               ? err
               : explain(tf_peer_start_call(peer, message, promise), "the method must have 1 to 64 bytes of UTF-8");
}

tf_err tf_peer_call(tf_peer *peer, const char *name, const char *method, const tf_payload *args, int timeout_ms,
                    tf_local *promise)
{
    tf_mention room[TF_REFS_PER_MESSAGE];
    tf_peer_message message = {tf_slice_str(name), {.method = tf_slice_str(method)}, timeout_of(timeout_ms), false};
    tf_err err = read_payload(peer != NULL ? tf_peer_node(peer) : NULL, args, room, &message.call);
    return err != TF_OK ? err : tf_peer_call_message(peer, name, &message, promise);
}

static tf_err answer(tf_node *node, const tf_answer *resolution)
{
    return explain(tf_node_resolve(node, resolution, 1), "the promise is unknown or already answered");
}

tf_err tf_promise_answer_with(tf_node *node, tf_local promise, const tf_payload *payload)
{
    tf_mention room[TF_REFS_PER_MESSAGE];
    tf_node_message read = {0};
    tf_err err = read_payload(node, payload, room, &read);
    const tf_answer data = {promise, TF_RESOLUTION_DATA, .data = read.args, .refs = read.refs,
                            .ref_count = read.ref_count};
    return err != TF_OK ? err : answer(node, &data);
}

tf_err tf_promise_answer(tf_node *node, tf_local promise, const void *data, size_t len)
{
    return tf_promise_answer_with(node, promise, &(tf_payload){.data = data, .len = len});
}

tf_err tf_promise_answer_object(tf_node *node, tf_local promise, tf_local object)
{
    if (node == NULL || !tf_node_can_pass(node, object)) {
        return tf_fail(TF_ERR_USAGE, "no such object");
    }
    return answer(node, &(tf_answer){.promise = promise, .kind = TF_RESOLUTION_OBJECT, .object = {.local = object}});
}

tf_err tf_promise_reject(tf_node *node, tf_local promise, const char *code, const char *text)
{
    return explain(tf_node_reject(node, promise, tf_slice_str(code), tf_slice_str(text)),
                   "the promise must be unanswered, and the code must have 1 to 64 bytes");
}
