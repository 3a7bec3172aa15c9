#include "node/runtime/names.h"

#include <stdio.h>

#include "node/runtime/known_keys.h"
#include "node/runtime/node_internal.h"

struct tf_names {
    tf_node *node;
    tf_list watches;
    tf_timer review; /* so that many changes cost one pass */
};

/* A member's pipe for one caller. */
typedef struct watch {
    tf_list_node in_watches;
    tf_names *names;
    tf_pipe *pipe;
    tf_caller_record caller; /* what the member relies on */
    bool has_caller;
    size_t service_len;
    uint8_t service[TF_CHANNEL_NAME_MAX]; /* the line that is being read */
} watch;

/* False: the key is neither configured nor enrolled. */
static bool describe(const tf_node *node, const tf_node_id *id, tf_caller_record *out)
{
    const tf_known_key *known = tf_node_find_key(node, id);
    if (known == NULL || known->kind == TF_KNOWN_CALLER) {
        return false;
    }
    *out = (tf_caller_record){.id = *id};
    (void)snprintf(out->name, sizeof(out->name), "%s",
                   tf_peer_name_is_valid(tf_slice_str(known->name)) ? known->name : "");
    (void)snprintf(out->groups, sizeof(out->groups), "%s", known->groups);
    return true;
}

/* The peer's name, or else its id. */
static tf_log_field log_key(const tf_node *node, const char *field, const tf_node_id *id)
{
    const char *name = tf_node_log_peer(node, id).name;
    return name != NULL && name[0] != '\0' ? tf_log_str(field, name) : tf_log_node(field, id);
}

static bool introduce(void *ctx, const tf_node_id *caller, const tf_node_id *member, tf_caller_record *out)
{
    const tf_node *node = ((tf_names *)ctx)->node;
    TF_LOG_ABOUT(node, caller, TF_LOG_INFO, "circuit_opened", log_key(node, "member", member));
    return describe(node, caller, out) && out->groups[0] != '\0';
}

/* -- the key of a name --------------------------------------------------------------------------------------------- */

static void resolve(void *ctx, tf_pipe *pipe, const char *name)
{
    const tf_node *node = ((tf_names *)ctx)->node;
    const tf_node_id asker = tf_pipe_get_info(pipe).peer;
    const tf_known_key *known = tf_node_find_name(node, tf_slice_str(name));
    tf_caller_record record;
    char text[TF_PEER_NAME_MAX + 32];
    size_t written = 0;
    if (!describe(node, &asker, &record)) {
        tf_pipe_abort(pipe, tf_slice_str("forbidden"),
                      tf_slice_str("only its enrolled and configured peers may use names"));
    } else if (known == NULL) {
        (void)snprintf(text, sizeof(text), "it has no peer named \"%s\"", name);
        tf_pipe_abort(pipe, tf_slice_str("not_found"), tf_slice_str(text));
    } else if (tf_pipe_write(pipe, tf_slice_of(known->id.bytes, TF_NODE_ID_LEN), &written) != TF_OK) {
        tf_pipe_abort(pipe, tf_slice_str("overloaded"), tf_slice_str("the relay is out of memory"));
    } else {
        tf_pipe_end(pipe);
        tf_pipe_free(pipe);
    }
}

/* -- watches ------------------------------------------------------------------------------------------------------- */

static void end_watch(watch *w, const char *code, const char *text)
{
    tf_node *node = w->names->node;
    tf_pipe_abort(w->pipe, tf_slice_str(code), tf_slice_str(text));
    tf_list_remove(&w->in_watches);
    tf_free(node->mem, w, sizeof(*w));
    node->awake = true;
}

static bool has_group(const char *groups, tf_slice wanted)
{
    tf_slice list = tf_slice_str(groups);
    bool found = false;
    for (tf_slice group; !found && tf_groups_next(&list, &group);) {
        found = tf_slice_eq(group, wanted);
    }
    return found;
}

/* False: the watch was ended. The member learns only whether what it states is true. */
static bool verify(watch *w)
{
    tf_caller_record now;
    bool holds = describe(w->names->node, &w->caller.id, &now) && strcmp(now.name, w->caller.name) == 0;
    tf_slice list = tf_slice_str(w->caller.groups);
    for (tf_slice group; holds && tf_groups_next(&list, &group);) {
        holds = has_group(now.groups, group);
    }
    if (!holds) {
        end_watch(w, TF_CIRCUIT_WITHDRAWN, "the caller was removed, or has lost its name or a group");
    }
    return holds;
}

static void log_service(const watch *w)
{
    const tf_node *node = w->names->node;
    const tf_node_id member = tf_pipe_get_info(w->pipe).peer;
    TF_LOG_ABOUT(node, &member, TF_LOG_INFO, "service_reported", log_key(node, "caller", &w->caller.id),
                 tf_log_bytes("service", tf_slice_of(w->service, w->service_len)));
}

/* False: a line is not the name of a service. */
static bool read_services(watch *w)
{
    for (tf_slice bytes; (bytes = tf_pipe_peek(w->pipe)).len > 0; tf_pipe_consume(w->pipe, bytes.len)) {
        for (size_t i = 0; i < bytes.len; i++) {
            if (bytes.data[i] != '\n' && w->service_len < sizeof(w->service)) {
                w->service[w->service_len++] = bytes.data[i];
                continue;
            }
            if (bytes.data[i] != '\n' || !tf_channel_name_is_valid(tf_slice_of(w->service, w->service_len))) {
                return false;
            }
            log_service(w);
            w->service_len = 0;
        }
    }
    return true;
}

static void on_watch(void *user, tf_pipe *pipe)
{
    watch *w = user;
    size_t written = 0;
    tf_err err = w->has_caller ? TF_OK : tf_circuit_take_caller(pipe, &w->caller);
    if (err == TF_OK && !w->has_caller) {
        w->has_caller = true;
        if (!verify(w)) {
            return;
        }
        err = tf_pipe_write(pipe, tf_slice_str(TF_WATCH_CONFIRMED), &written);
    }
    const tf_pipe_info info = tf_pipe_get_info(pipe);
    if (err == TF_OK ? !read_services(w) : err != TF_ERR_AGAIN) {
        end_watch(w, "aborted", "the relay cannot use this watch");
    } else if (info.input_ended || info.state == TF_PIPE_FAILED) {
        end_watch(w, "aborted", "the watch has ended");
    }
}

static void start_watch(void *ctx, tf_pipe *pipe)
{
    tf_names *names = ctx;
    watch *w = tf_alloc(names->node->mem, sizeof(*w));
    if (w == NULL) {
        tf_pipe_abort(pipe, tf_slice_str("overloaded"), tf_slice_str("the relay is out of memory"));
        return;
    }
    *w = (watch){.names = names, .pipe = pipe};
    tf_list_append(&names->watches, &w->in_watches);
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){on_watch, w});
    on_watch(w, pipe);
}

static void on_review(void *ctx)
{
    tf_list_node *head = &((tf_names *)ctx)->watches.head;
    for (tf_list_node *at = head->next; at != head;) {
        watch *w = TF_CONTAINER(at, watch, in_watches);
        at = at->next;
        (void)(w->has_caller && verify(w));
    }
}

void tf_names_review(tf_names *names)
{
    if (!tf_list_is_empty(&names->watches) && !tf_timer_is_set(&names->review)) {
        tf_timer_set(&names->review, tf_edge_now());
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_names *tf_names_new(tf_node *node)
{
    tf_names *names = tf_alloc(node->mem, sizeof(*names));
    if (names != NULL) {
        names->node = node;
        tf_list_init(&names->watches);
        tf_timer_init(&names->review, node, on_review, names);
    }
    return names;
}

tf_circuit_directory tf_names_directory(tf_names *names)
{
    return (tf_circuit_directory){.introduce = introduce, .resolve = resolve, .watch = start_watch, .ctx = names};
}

void tf_names_free(tf_names *names)
{
    if (names == NULL) {
        return;
    }
    for (tf_list_node *first; (first = tf_list_first(&names->watches)) != NULL;) {
        end_watch(TF_CONTAINER(first, watch, in_watches), "aborted", TF_SHUTDOWN_REASON);
    }
    tf_timer_stop(&names->review);
    tf_free(names->node->mem, names, sizeof(*names));
}
