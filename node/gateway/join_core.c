/* The life of a join, and its binding to a hub port: open the channel, subscribe, start, end. */
#include "node/gateway/join_internal.h"
#include "node/sys/edge_mem.h"

static void wake(const tf_join *join)
{
    join->caller->handlers->wake(join->caller);
}

tf_port_call tf_join_call(const tf_join *join, const void *cookie)
{
    return (tf_port_call){
        .hub = join->caller->hub, .port = join->port, .channel = join->channel, .promise = (uintptr_t)cookie};
}

void tf_join_note(tf_join *join, tf_err err)
{
    if (err != TF_OK) {
        join->error = err;
        wake(join);
    }
}

static void start(tf_join *join, uint64_t head, bool can_read)
{
    join->state = join->state == TF_JOIN_ASKING ? TF_JOIN_READY : join->state;
    wake(join);
    if (!join->has_started) {
        join->has_started = true;
        join->caller->handlers->started(join, head, can_read);
    }
}

static void end(tf_join *join, tf_refusal refusal, tf_slice message)
{
    join->state = TF_JOIN_ENDED;
    join->caller->handlers->ended(join, refusal, message);
}

static void end_as_deleted(tf_join *join)
{
    char text[64];
    (void)snprintf(text, sizeof(text), "the %s was deleted", join->caller->handlers->noun);
    end(join, TF_REFUSAL_CHANNEL_NOT_FOUND, tf_slice_str(text));
}

static bool is_read_only(const tf_join *join)
{
    return tf_token_is_read_only(join->caller->login.claims);
}

static bool check_scope(tf_join *join)
{
    char text[64];
    bool allowed = tf_token_allows(join->caller->login.claims, tf_slice_str(join->name));
    if (!allowed) {
        (void)snprintf(text, sizeof(text), "the token does not cover this %s", join->caller->handlers->noun);
        end(join, TF_REFUSAL_FORBIDDEN, tf_slice_str(text));
    }
    return allowed;
}

/* -- the port binding ---------------------------------------------------------------------------------------------- */

static tf_join *join_of(const tf_port *port)
{
    return tf_port_owner(port);
}

static void on_wake(tf_port *port)
{
    wake(join_of(port));
}

static bool takes_output(const tf_port *port)
{
    const tf_join *join = join_of(port);
    return join->state != TF_JOIN_ENDED && join->caller->handlers->has_room(join->caller);
}

static bool window_is_full(const tf_port *port)
{
    const tf_caller *caller = join_of(port)->caller;
    size_t in_flight = 0;
    for (const tf_join *join = NULL; (join = tf_caller_next_join(caller, join)) != NULL;) {
        in_flight += join->port == NULL ? 0 : tf_port_in_flight(join->port);
    }
    return !tf_join_sends_fit_window(join_of(port), in_flight, tf_port_in_flight(port));
}

/* G7: clients do not report which refusals they have seen, so only their resends lift the order guard. */
static uint64_t all_sent(const tf_port *port)
{
    (void)port;
    return UINT64_MAX;
}

static tf_err on_opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept)
{
    (void)promise;
    tf_join *join = join_of(port);
    join->channel = channel;
    join->max_body = result->max_body;
    join->max_in_flight = result->max_in_flight;
    join->state = join->state == TF_JOIN_ASKING ? TF_JOIN_OPENED : join->state;
    *kept = true;
    wake(join);
    return TF_OK;
}

static tf_err on_acked(tf_port *port, const tf_port_ack *acks, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        tf_join_sends_acked(&acks[i]);
    }
    on_wake(port);
    return TF_OK;
}

static tf_err on_refused(tf_port *port, tf_local promise, const tf_result_refusal *refusal)
{
    tf_join *join = join_of(port);
    tf_refusal code = tf_refusal_find(refusal->code);
    if (promise != (uintptr_t)join) {
        tf_join_sends_refused(promise, refusal);
    } else if (code == TF_REFUSAL_FORBIDDEN && join->channel != NULL && !join->has_started && !is_read_only(join)) {
        start(join, 0, false); /* it could open but not subscribe, so it has only the write right */
    } else {
        end(join, code, refusal->message);
    }
    wake(join);
    return TF_OK;
}

static void on_abandoned(tf_port *port, tf_local promise)
{
    (void)promise;
    tf_join_note(join_of(port), TF_ERR_CLOSED);
}

static tf_err on_bind(tf_port *port, tf_subscription *subscription, tf_local sink)
{
    (void)sink;
    join_of(port)->subscription = subscription;
    return TF_OK;
}

static void on_unbind(tf_port *port, tf_subscription *subscription)
{
    (void)subscription;
    join_of(port)->subscription = NULL;
}

static tf_err on_subscribed(tf_port *port, tf_subscription *subscription, tf_local promise,
                            const tf_result_subscribe *result)
{
    (void)subscription, (void)promise;
    tf_join *join = join_of(port);
    join->replay_end = result->head;
    start(join, result->head, true);
    return TF_OK;
}

static tf_err on_activity(tf_port *port, tf_subscription *subscription, tf_port_delivery *delivery, size_t *cost)
{
    (void)subscription;
    tf_join *join = join_of(port);
    *cost = 0;
    return join->caller->handlers->message(join, &delivery->activity);
}

static tf_err on_gap(tf_port *port, tf_subscription *subscription, const tf_port_gap *gap, size_t *cost)
{
    (void)subscription;
    tf_join *join = join_of(port);
    *cost = 0;
    join->caller->handlers->gap(join, gap);
    if (gap->reason == TF_GAP_EPOCH) {
        join->replay_end = join->channel->head;
    }
    return TF_OK;
}

static tf_err on_ended(tf_port *port, tf_subscription *subscription, const tf_ended *ended)
{
    (void)subscription;
    if (tf_slice_eq(ended->reason, tf_slice_str("deleted"))) {
        end_as_deleted(join_of(port));
    } else {
        end(join_of(port), TF_REFUSAL_FORBIDDEN, tf_slice_str("the read right was withdrawn"));
    }
    return TF_OK;
}

static const tf_port_binding binding = {.wake = on_wake,
                                        .has_room = takes_output,
                                        .window_is_full = window_is_full,
                                        .sent = all_sent,
                                        .opened = on_opened,
                                        .acked = on_acked,
                                        .refused = on_refused,
                                        .abandoned = on_abandoned,
                                        .bind = on_bind,
                                        .unbind = on_unbind,
                                        .subscribed = on_subscribed,
                                        .activity = on_activity,
                                        .gap = on_gap,
                                        .ended = on_ended};

/* -- joins --------------------------------------------------------------------------------------------------------- */

void tf_join_open(tf_join *join, tf_caller *caller, tf_slice name)
{
    *join = (tf_join){.caller = caller};
    memcpy(join->name, name.data, name.len);
    tf_join_sends_init(join);
    tf_list_append(&caller->joins, &join->in_caller);
    caller->join_count++;
    tf_args_open args = {.channel = tf_slice_str(join->name), .existing_only = is_read_only(join)};
    tf_port_config config = {.id = caller->login.user->id,
                             .instance = caller->instance,
                             .standing = caller->standing,
                             .max_message = TF_MESSAGE_MAX,
                             .rates = &caller->login.user->rates,
                             .error = &join->error,
                             .owner = join};
    if (check_scope(join)) {
        tf_err err = tf_port_new(&join->port, caller->hub, tf_edge_now(), &binding, &config);
        tf_port_call call = tf_join_call(join, join);
        tf_join_note(join, err != TF_OK ? err : tf_hub_open(&call, &args));
    }
}

void tf_join_subscribe(tf_join *join, uint64_t next, bool echo)
{
    tf_port_call call = tf_join_call(join, join);
    tf_args_subscribe args = {.from.kind = TF_FROM_NEW, .echo = echo, .limit = UINT64_MAX};
    if (join->subscription != NULL) {
        tf_hub_unsubscribe(join->subscription);
    }
    if (next != 0) {
        args.from = (tf_from){.kind = TF_FROM_SEQ, .value = next};
        args.epoch = join->channel->epoch;
        args.has_epoch = args.epoch != TF_EPOCH_UNKNOWN;
    }
    join->state = TF_JOIN_ASKING;
    tf_join_note(join, tf_hub_subscribe(&call, &args));
}

uint64_t tf_join_latest_seq(const tf_join *join)
{
    const tf_channel *channel = join->channel;
    return channel->head >= channel->first ? channel->head : channel->head + 1;
}

void tf_join_free(tf_join *join)
{
    tf_port_free(join->port);
    tf_join_sends_clear(join);
    tf_list_remove(&join->in_caller);
    join->caller->join_count--;
    wake(join); /* its share of the window is free */
    join->caller->handlers->release(join);
}

static bool is_working(const tf_join *join)
{
    return join->error == TF_OK && join->state != TF_JOIN_ENDED;
}

/* The hub ends a subscription whose right or channel is gone. A join without one rests on the write right alone. */
static void check_writer(tf_join *join)
{
    if (join->channel->deleted) {
        end_as_deleted(join);
    } else if (!tf_port_may_send(join->port, join->channel) || is_read_only(join)) {
        end(join, TF_REFUSAL_FORBIDDEN, tf_slice_str("the write right was withdrawn"));
    }
}

static tf_time run(tf_join *join, tf_time now)
{
    bool more = false;
    if (is_working(join) && join->state == TF_JOIN_OPENED) {
        join->caller->handlers->opened(join);
    }
    if (is_working(join)) {
        tf_join_note(join, tf_port_serve(join->port, &more));
        join->caller->handlers->flush(join);
    }
    if (more) {
        wake(join);
    }
    if (is_working(join) && join->state == TF_JOIN_READY && join->subscription == NULL && join->sends.in_flight == 0) {
        check_writer(join);
    }
    if (is_working(join) && join->overflowed && join->sends.in_flight == 0) {
        end(join, TF_REFUSAL_UNAVAILABLE, tf_slice_str("too many refused sends; rejoin and resend them in order"));
    }
    if (is_working(join)) {
        return tf_join_sends_run(join, now);
    }
    if (join->state != TF_JOIN_ENDED) {
        end(join, TF_REFUSAL_INTERNAL, tf_slice_str(tf_err_text(join->error)));
    }
    tf_join_free(join);
    return TF_NEVER;
}

/* -- callers ------------------------------------------------------------------------------------------------------- */

void tf_caller_init(tf_caller *caller, const tf_join_handlers *handlers, tf_hub *hub, uint32_t window)
{
    *caller = (tf_caller){.handlers = handlers, .hub = hub, .instance = tf_rand_u64(tf_edge_rand()), .window = window};
    tf_list_init(&caller->joins);
}

tf_join *tf_caller_next_join(const tf_caller *caller, const tf_join *after)
{
    tf_list_node *next = after == NULL ? caller->joins.head.next : after->in_caller.next;
    return next == &caller->joins.head ? NULL : TF_CONTAINER(next, tf_join, in_caller);
}

void tf_caller_clear(tf_caller *caller, tf_users *users)
{
    for (tf_join *join; (join = tf_caller_next_join(caller, NULL)) != NULL;) {
        tf_join_free(join);
    }
    tf_login_release(&caller->login, users);
}

tf_time tf_caller_run(tf_caller *caller, tf_time now)
{
    tf_time deadline = TF_NEVER;
    for (tf_join *join = tf_caller_next_join(caller, NULL), *next = NULL; join != NULL; join = next) {
        next = tf_caller_next_join(caller, join);
        deadline = tf_time_min(deadline, run(join, now));
    }
    tf_list_node *first = tf_list_first(&caller->joins);
    if (first != NULL) { /* joins take turns at the shared window and output */
        tf_list_remove(first);
        tf_list_append(&caller->joins, first);
    }
    return deadline;
}

void tf_caller_abandon(tf_caller *caller)
{
    for (tf_join *join = NULL; (join = tf_caller_next_join(caller, join)) != NULL;) {
        join->state = TF_JOIN_ENDED;
    }
}

void tf_caller_check_scope(tf_caller *caller, const tf_users *users)
{
    caller->standing = tf_login_standing(&caller->login, users);
    for (tf_join *join = NULL; (join = tf_caller_next_join(caller, join)) != NULL;) {
        if (check_scope(join) && join->port != NULL) {
            tf_port_set_standing(join->port, tf_edge_now(), caller->standing);
        }
    }
}

bool tf_caller_takes_input(const tf_caller *caller)
{
    for (const tf_join *join = NULL; (join = tf_caller_next_join(caller, join)) != NULL;) {
        if (join->state != TF_JOIN_READY) {
            return false;
        }
    }
    return !tf_join_sends_are_full(caller);
}
