/* Each request has its own port with all rights, and makes the same calls as a client. */
#include "node/relay/manage.h"

#include <stdlib.h>

#include "node/base/name.h"
#include "node/relay/release.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/loop.h"
#include "node/runtime/node_api.h"

#define PROMISE 1u

typedef enum action { TRIM, CLOSE, DELETE, REFILL, FORGET_KEYS, ACTIONS } action;

static const struct {
    const char *name;
    const char *method;
    const char *parameter; /* a number, or NULL */
} actions[ACTIONS] = {[TRIM] = {"trim", "trim", "before"},
                      [CLOSE] = {"close", "close", NULL},
                      [DELETE] = {"delete", "delete", NULL},
                      [REFILL] = {"refill", "refill", NULL},
                      [FORGET_KEYS] = {"forget-keys", "forget_keys", "older_than_ms"}};

typedef enum stage { NEW, OPENING, OPEN, CALLING, DONE } stage;

typedef struct job {
    tf_node *node;
    tf_http_call *call;
    tf_port *port;
    tf_err error; /* of the port */
    tf_timer timer;
    stage stage;
    action action;
    uint64_t number;
    tf_channel *channel;
    uint64_t first;           /* after a trim */
    char refusal[TF_WHY_MAX]; /* "": none */
    char name[TF_CHANNEL_NAME_MAX + 1];
} job;

/* -- the port ------------------------------------------------------------------------------------------------------ */

static void wake(tf_port *port)
{
    job *j = tf_port_owner(port);
    tf_timer_set(&j->timer, 0);
}

static tf_err reach(tf_port *port, stage next)
{
    job *j = tf_port_owner(port);
    j->stage = next;
    wake(port);
    return TF_OK;
}

static tf_err opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept)
{
    (void)promise, (void)result;
    job *j = tf_port_owner(port);
    j->channel = channel;
    *kept = true;
    return reach(port, OPEN);
}

static tf_err answered(tf_port *port, tf_local promise, tf_slice data)
{
    (void)promise;
    job *j = tf_port_owner(port);
    tf_result_trim trim;
    if (j->action == TRIM && tf_result_trim_read(data, &trim) == TF_OK) {
        j->first = trim.first;
    }
    return reach(port, DONE);
}

static tf_err refused(tf_port *port, tf_local promise, const tf_result_refusal *refusal)
{
    (void)promise;
    job *j = tf_port_owner(port);
    (void)tf_why(j->refusal, "%s was refused: %.*s: %.*s", actions[j->action].name, (int)refusal->code.len,
                 (const char *)refusal->code.data, (int)refusal->message.len, (const char *)refusal->message.data);
    return reach(port, DONE);
}

static const tf_port_binding binding = {.wake = wake, .opened = opened, .answered = answered, .refused = refused};

/* -- the steps ----------------------------------------------------------------------------------------------------- */

static tf_err call_method(const job *j, const tf_port_call *call)
{
    uint8_t args[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_wr_init(&w, args, sizeof(args));
    if (j->action == TRIM) {
        tf_args_trim_write(&w, &(tf_args_trim){j->number});
    } else if (j->action == FORGET_KEYS) {
        tf_args_forget_keys_write(&w, j->number);
    } else if (j->action == REFILL) {
        tf_args_name_write(&w, &(tf_args_name){.name = tf_slice_str(j->name)});
    } else {
        tf_args_none_write(&w);
    }
    TF_ASSERT(tf_wr_ok(&w));
    return tf_hub_manage(call, tf_slice_str(actions[j->action].method), tf_slice_of(args, tf_wr_len(&w)));
}

static tf_err advance(job *j)
{
    const tf_port_call call = {tf_local_hub_enter(j->node), j->port, j->channel, .promise = PROMISE};
    if (j->stage == NEW) {
        j->stage = OPENING;
        return tf_hub_open(&call, &(tf_args_open){.channel = tf_slice_str(j->name), .existing_only = true});
    }
    if (j->stage == OPEN) {
        j->stage = CALLING;
        return call_method(j, &call);
    }
    bool more = false;
    const tf_err err = tf_port_serve(j->port, &more);
    if (more) {
        wake(j->port);
    }
    return err;
}

static tf_http_reply report(const job *j)
{
    if (j->refusal[0] != '\0') {
        return tf_reply_refused(j->refusal);
    }
    json_t *first = j->action == TRIM ? json_integer((json_int_t)j->first) : NULL;
    return tf_front_json_reply("200 OK", json_pack("{sb so*}", "ok", true, "first", first));
}

static void on_timer(void *ctx)
{
    job *j = ctx;
    if (j->stage == DONE) {
        tf_http_answer(j->call, report(j));
        return;
    }
    const tf_err err = j->error != TF_OK ? j->error : advance(j);
    if (err != TF_OK) {
        tf_http_answer(j->call, tf_reply_refused(tf_err_text(err)));
    }
}

/* A change that the hub has accepted is still committed. */
static void release(void *state)
{
    job *j = state;
    (void)tf_local_hub_enter(j->node);
    tf_port_free(j->port);
    tf_timer_stop(&j->timer);
    free(j);
}

/* -- the route ----------------------------------------------------------------------------------------------------- */

/* Returns what is wrong, or NULL. */
static const char *read_request(job *j, const tf_http_request *request)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    const tf_slice name = tf_http_parameter(request, "channel", room);
    if (!tf_channel_name_is_valid(name)) {
        return "channel: expected the name of a channel";
    }
    memcpy(j->name, name.data, name.len);
    const tf_slice wanted = tf_http_parameter(request, "action", room);
    while (j->action < ACTIONS && !tf_slice_eq(wanted, tf_slice_str(actions[j->action].name))) {
        j->action++;
    }
    if (j->action == ACTIONS) {
        return "action: expected trim, close, delete, refill or forget-keys";
    }
    const char *parameter = actions[j->action].parameter;
    if (parameter != NULL && !tf_request_number(request, parameter, &j->number)) {
        return "expected a number in before for trim, and in older_than_ms for forget-keys";
    }
    j->stage = j->action == REFILL ? OPEN : NEW; /* a refill also takes a channel that is already deleted */
    return NULL;
}

tf_http_reply tf_manage_serve(const tf_front_host *host, const tf_http_request *request)
{
    job wanted = {.node = host->node, .call = request->call};
    const char *problem = read_request(&wanted, request);
    if (problem != NULL) {
        return tf_reply_bad_request(problem);
    }
    job *j = malloc(sizeof(*j));
    if (j == NULL) {
        return tf_reply_refused(tf_err_text(TF_ERR_NOMEM));
    }
    *j = wanted;
    tf_timer_init(&j->timer, j->node, on_timer, j);
    const tf_port_config config = {.id = *tf_node_get_id(j->node),
                                   .all_rights = true,
                                   .max_message = TF_MESSAGE_MAX,
                                   .error = &j->error,
                                   .owner = j};
    tf_hub *hub = tf_local_hub_enter(j->node); /* before the clock is read, which must not go back */
    j->error = tf_port_new(&j->port, hub, tf_edge_now(), &binding, &config);
    tf_timer_set(&j->timer, 0);
    return tf_http_later(release, j);
}
