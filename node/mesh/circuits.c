/* The services and timers of circuits. */
#include <xxhash.h>

#include "node/mesh/circuit_internal.h"

uint64_t tf_circuits_hash(const tf_circuits *circuits, const void *bytes, size_t len)
{
    return XXH3_64bits_withSeed(bytes, len, circuits->rpc->hash_key);
}

void tf_circuits_arm(tf_circuits *circuits, tf_circuit_timer *timer, tf_circuit_delay delay, tf_circuit_alarm *alarm)
{
    static const tf_time delays[TF_DELAY_COUNT] = {
        [TF_DELAY_GRACE] = TF_CIRCUIT_GRACE, [TF_DELAY_DRAIN] = TF_CIRCUIT_DRAIN,   [TF_DELAY_THROTTLE] = 20 * TF_MS,
        [TF_DELAY_FALLBACK] = 500 * TF_MS,   [TF_DELAY_LOOKUP] = TF_LOOKUP_TIMEOUT, [TF_DELAY_IDLE] = TF_LOOKUP_AGE};
    timer->at = tf_time_add(circuits->rpc->now, delays[delay]);
    timer->alarm = alarm;
    tf_list_remove(&timer->node);
    tf_list_append(&circuits->timers[delay], &timer->node);
}

static tf_time first_due(const tf_list *timers)
{
    return tf_list_is_empty(timers) ? TF_NEVER : TF_CONTAINER(timers->head.next, tf_circuit_timer, node)->at;
}

static void fire(tf_circuits *circuits, tf_list *timers, tf_time until)
{
    while (!tf_list_is_empty(timers) && first_due(timers) <= until) {
        tf_circuit_timer *timer = TF_CONTAINER(timers->head.next, tf_circuit_timer, node);
        tf_list_remove(&timer->node);
        timer->alarm(circuits, timer);
    }
}

static void tick(tf_service *service)
{
    tf_circuits *circuits = TF_CONTAINER(service, tf_circuits, service);
    for (size_t i = 0; i < TF_DELAY_COUNT; i++) {
        fire(circuits, &circuits->timers[i], circuits->rpc->now);
    }
}

static tf_time deadline(const tf_service *service)
{
    const tf_circuits *circuits = (const void *)service;
    tf_time first = tf_list_is_empty(&circuits->ready) ? TF_NEVER : circuits->rpc->now;
    for (size_t i = 0; i < TF_DELAY_COUNT; i++) {
        first = tf_time_min(first, first_due(&circuits->timers[i]));
    }
    return first;
}

bool tf_circuits_run(tf_circuits *circuits, tf_time now)
{
    bool worked = !tf_list_is_empty(&circuits->ready);
    tf_pipe_handler handler;
    tf_hub_clock(circuits->rpc, now);
    for (tf_pipe *pipe; (pipe = tf_pipe_next_ready(&circuits->ready, &handler)) != NULL;) {
        handler.ready(handler.user, pipe);
    }
    return worked;
}

tf_err tf_circuits_new(tf_circuits **out, const tf_circuits_config *config)
{
    tf_rpc *rpc = config->rpc;
    tf_circuits *circuits = tf_alloc(rpc->mem, sizeof(*circuits));
    if (circuits == NULL) {
        return TF_ERR_NOMEM;
    }
    *circuits = (tf_circuits){.service = {.tick = tick, .deadline = deadline}, .config = *config, .rpc = rpc};
    tf_map_init(&circuits->by_conn, rpc->mem, rpc->hash_key);
    tf_map_init(&circuits->accounts, rpc->mem, rpc->hash_key);
    tf_map_init(&circuits->lookups, rpc->mem, rpc->hash_key);
    tf_list_init(&circuits->peers);
    tf_list_init(&circuits->neighbours);
    tf_list_init(&circuits->ready);
    for (size_t i = 0; i < TF_DELAY_COUNT; i++) {
        tf_list_init(&circuits->timers[i]);
    }
    tf_list_append(&rpc->clients, &circuits->service.in_clients);
    *out = circuits;
    return TF_OK;
}

void tf_circuits_free(tf_circuits *circuits)
{
    if (circuits == NULL) {
        return;
    }
    tf_rpc *rpc = circuits->rpc;
    for (tf_list_node *node; (node = tf_list_first(&circuits->peers)) != NULL;) {
        tf_err err = tf_circuits_set_roles(circuits, rpc->now, TF_CONTAINER(node, tf_circuit_peer, in_peers)->conn, 0);
        TF_ASSERT(err == TF_OK);
    }
    /* Without peers, everything that remains after one more run is waiting for a timeout. */
    (void)tf_circuits_run(circuits, rpc->now);
    for (size_t i = 0; i < TF_DELAY_COUNT; i++) {
        fire(circuits, &circuits->timers[i], TF_NEVER);
    }
    tf_map_clear(&circuits->by_conn);
    tf_map_clear(&circuits->accounts);
    tf_map_clear(&circuits->lookups);
    tf_list_remove(&circuits->service.in_clients);
    tf_free(rpc->mem, circuits, sizeof(*circuits));
}

tf_circuits_stats tf_circuits_get_stats(const tf_circuits *circuits)
{
    return circuits->stats;
}

static unsigned role_for(tf_circuit_service service)
{
    static const unsigned roles[] = {
        [TF_SERVICE_CONNECT] = TF_CIRCUIT_CALLER,  [TF_SERVICE_TRANSIT] = TF_CIRCUIT_TRANSIT,
        [TF_SERVICE_ACCEPT] = TF_CIRCUIT_RELAY,    [TF_SERVICE_LOOKUP] = TF_CIRCUIT_TRANSIT,
        [TF_SERVICE_INTRODUCE] = TF_CIRCUIT_RELAY, [TF_SERVICE_WATCH] = TF_CIRCUIT_NAMES,
        [TF_SERVICE_RESOLVE] = TF_CIRCUIT_CALLER};
    return roles[service];
}

static void ask_directory(const tf_circuits *circuits, bool has_role, tf_pipe *pipe, const tf_circuit_name *name)
{
    const tf_circuit_directory *directory = &circuits->config.directory;
    if (!has_role || directory->ctx == NULL) {
        tf_pipe_abort(pipe, LIT("forbidden"), LIT("this key may not ask the relay about its peers"));
    } else if (name->service == TF_SERVICE_WATCH) {
        directory->watch(directory->ctx, pipe);
    } else if (circuits->per_peer == 0) {
        tf_pipe_abort(pipe, LIT("forbidden"), TF_CIRCUITS_TURNED_OFF);
    } else {
        directory->resolve(directory->ctx, pipe, name->peer);
    }
}

static void on_new_pipe(void *user, tf_pipe *pipe)
{
    tf_circuits *circuits = user;
    tf_circuit_name name;
    if (pipe->group == NULL || !tf_circuit_name_read(pipe->info.service, &name)) {
        tf_pipe_free(pipe);
        return;
    }
    tf_circuit_peer *peer = tf_circuits_find_peer(circuits, pipe->group->conn, role_for(name.service));
    if (name.service == TF_SERVICE_WATCH || name.service == TF_SERVICE_RESOLVE) {
        ask_directory(circuits, peer != NULL, pipe, &name);
    } else if (peer != NULL && name.service == TF_SERVICE_LOOKUP) {
        tf_lookup_accept(peer, pipe);
    } else {
        tf_circuit_accept(circuits, peer, pipe, &name);
    }
}

tf_refusal tf_circuits_admit(tf_circuits *circuits, const tf_conn *conn, tf_slice service, tf_pipe_owner *owner)
{
    tf_circuit_name name;
    if (!tf_circuit_name_read(service, &name)) {
        return TF_REFUSAL_NOT_FOUND;
    }
    bool ends_here = name.service == TF_SERVICE_ACCEPT || name.service == TF_SERVICE_INTRODUCE;
    unsigned role = role_for(name.service);
    /* A caller is refused later, by an abort, which can say why. */
    if (role != TF_CIRCUIT_CALLER && tf_circuits_find_peer(circuits, conn, role) == NULL) {
        return TF_REFUSAL_FORBIDDEN;
    }
    *owner =
        ends_here ? circuits->config.incoming : (tf_pipe_owner){.ready = &circuits->ready, {on_new_pipe, circuits}};
    return TF_REFUSAL_NONE;
}

tf_err tf_circuits_open_pipe(tf_circuits *circuits, tf_conn *conn, const tf_circuit_name *name,
                             const tf_pipe_owner *owner, tf_pipe **out)
{
    uint8_t text[TF_CHANNEL_NAME_MAX];
    tf_pipe_request request = {
        .peer = *tf_conn_peer(conn), .conn = conn, .service = tf_circuit_name_write(name, text), .owner = *owner};
    return tf_pipes_open(circuits->config.pipes, circuits->rpc->now, &request, out);
}

tf_err tf_circuits_open(tf_circuits *circuits, tf_time now, tf_conn *conn, const tf_node_id *member,
                        const tf_pipe_owner *owner, tf_pipe **out)
{
    tf_circuit_name name = {.member = *member, .service = TF_SERVICE_CONNECT};
    return tf_circuits_ask(circuits, now, conn, &name, owner, out);
}

tf_err tf_circuits_ask(tf_circuits *circuits, tf_time now, tf_conn *conn, const tf_circuit_name *name,
                       const tf_pipe_owner *owner, tf_pipe **out)
{
    tf_hub_clock(circuits->rpc, now);
    return tf_circuits_open_pipe(circuits, conn, name, owner, out);
}

bool tf_circuit_put_caller(tf_pipe *pipe, const tf_caller_record *record)
{
    uint8_t bytes[TF_CALLER_RECORD_MAX];
    size_t written = 0;
    tf_slice encoded = tf_caller_record_write(record, bytes);
    return tf_pipe_write(pipe, encoded, &written) == TF_OK && written == encoded.len;
}

/* The first block of a pipe's input is large enough for a whole record. */
tf_err tf_circuit_take_caller(tf_pipe *pipe, tf_caller_record *out)
{
    size_t len = 0;
    tf_err err = tf_caller_record_read(tf_pipe_peek(pipe), out, &len);
    tf_pipe_consume(pipe, len);
    return err;
}
