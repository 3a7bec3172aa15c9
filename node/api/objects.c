/* Objects, calls and answers without structs. */
#include "node/api/error.h"
#include "node/base/name.h"
#include "node/runtime/node_api.h"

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

tf_err tf_object_call(tf_node *node, tf_local object, const char *method, const void *args, size_t len,
                      tf_local *promise)
{
    const tf_node_message call = {.target = object, .method = tf_slice_str(method), .args = tf_slice_of(args, len)};
    return explain(tf_node_send(node, &call, promise),
                   "the object must be held, and the method must have 1 to 64 bytes of UTF-8");
}

static tf_err answer(tf_node *node, const tf_answer *resolution)
{
    return explain(tf_node_resolve(node, resolution, 1), "the promise is unknown or already answered");
}

tf_err tf_promise_answer(tf_node *node, tf_local promise, const void *data, size_t len)
{
    return answer(node, &(tf_answer){.promise = promise, .kind = TF_RESOLUTION_DATA, .data = tf_slice_of(data, len)});
}

tf_err tf_promise_answer_object(tf_node *node, tf_local promise, tf_local object)
{
    if (object == TF_LOCAL_NONE) {
        return tf_fail(TF_ERR_USAGE, "no such object");
    }
    return answer(node, &(tf_answer){.promise = promise, .kind = TF_RESOLUTION_OBJECT, .object = {.local = object}});
}

tf_err tf_promise_reject(tf_node *node, tf_local promise, const char *code, const char *text)
{
    return explain(tf_node_reject(node, promise, tf_slice_str(code), tf_slice_str(text)),
                   "the promise must be unanswered, and the code must have 1 to 64 bytes");
}
