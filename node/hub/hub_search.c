/* Stores read ahead, so the search goes back in windows and reads each one forwards. */
#include "node/hub/hub_search.h"

#include "node/hub/claim.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"

/* Of one call, for which the caller's other requests wait. */
#define MESSAGES_MAX 32768u
#define BYTES_MAX ((uint64_t)16 << 20)

/* Of the first request in a port's queue. */
typedef struct tf_port_search {
    tf_position position; /* when it began */
    uint64_t channel;
    uint64_t start; /* of the window */
    uint64_t at;
    uint64_t end;
    uint64_t messages;
    uint64_t bytes;
    bool is_last_window;
    size_t count;
    size_t settled; /* the marks of earlier windows */
    tf_bridge_mark marks[TF_PUSH_MARKS_MAX];
    uint8_t encoded[TF_PUSH_MARKS_MAX * TF_PUSH_MARK_BYTES];
} search;

uint64_t tf_hub_search_origin(const tf_node_id *key)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(key->bytes, sizeof(key->bytes)));
    return tf_rd_u64(&r);
}

void tf_hub_search_free(tf_port *port)
{
    tf_free(port->hub->config.mem, port->search, sizeof(search));
    port->search = NULL;
}

static void examine(const tf_port *port, const tf_push_search *args, const tf_stored *message)
{
    search *s = port->search;
    s->bytes += tf_stored_bytes(message);
    if (!tf_node_id_eq(&message->origin, &port->config.id) &&
        (s->position.generation == 0 || tf_hub_search_origin(&message->origin) != s->position.origin)) {
        return;
    }
    tf_bridge_mark mark = tf_bridge_id_mark(message->client_id);
    s->is_last_window = s->is_last_window || (args->until != 0 && mark.hash == args->until);
    if (mark.seq != 0 && mark.seq >= args->low && mark.seq <= args->high) {
        memmove(s->marks + s->settled + 1, s->marks + s->settled, (s->count - s->settled) * sizeof(mark));
        s->marks[s->settled] = mark;
        s->count++;
    }
}

/* False: the page is complete. */
static bool next_window(search *s, const tf_push_search *args, uint64_t first, size_t room)
{
    s->is_last_window = s->is_last_window || s->start <= first;
    if (s->is_last_window || s->count >= args->limit || s->count == room || s->messages >= MESSAGES_MAX ||
        s->bytes >= BYTES_MAX) {
        return false;
    }
    uint64_t size = args->limit + s->messages;
    if (size > room - s->count) {
        size = room - s->count;
    }
    s->settled = s->count;
    s->end = s->start;
    s->at = s->start = s->end - first > size ? s->end - size : first;
    s->messages += size;
    return true;
}

/* False: it waits for the store. */
static bool scan(const tf_port *port, const tf_push_search *args, const tf_store_channel *stored)
{
    const tf_store *store = &port->hub->store;
    search *s = port->search;
    size_t fit = port->config.max_message / 2 / TF_PUSH_MARK_BYTES;
    while (s->at < s->end || next_window(s, args, stored->first, fit < TF_PUSH_MARKS_MAX ? fit : TF_PUSH_MARKS_MAX)) {
        tf_stored message;
        tf_store_presence presence = store->table->read(store->ctx, stored->number, s->at, &message);
        if (presence == TF_STORE_LATER) {
            return false;
        }
        if (presence == TF_STORE_HERE) {
            examine(port, args, &message);
        }
        s->at++;
    }
    return true;
}

static tf_err answer(const tf_port_call *call)
{
    search *s = call->port->search;
    tf_writer w;
    tf_wr_init(&w, s->encoded, sizeof(s->encoded));
    for (size_t i = 0; i < s->count; i++) {
        tf_push_mark_write(&w, s->marks[i]);
    }
    tf_result_position result = {tf_claim_answer(&s->position, false), tf_slice_of(w.start, tf_wr_len(&w)),
                                 s->is_last_window ? 0 : s->start};
    tf_wr_init(&w, call->hub->rpc.scratch, call->hub->rpc.scratch_size);
    tf_result_position_write(&w, &result);
    tf_hub_search_free(call->port);
    return tf_hub_list_send(call, tf_slice_of(w.start, tf_wr_len(&w)));
}

tf_err tf_hub_search(const tf_port_call *call, tf_hub_request *request, const tf_position *position)
{
    const tf_push_search *args = &request->search;
    tf_port *port = call->port;
    tf_store_channel stored;
    if (tf_hub_find_stored(call->hub, request->open.channel, &stored) != TF_OK) {
        stored = (tf_store_channel){.first = 1};
    }
    if (!request->has_begun || port->search->channel != stored.number || port->search->end > stored.head + 1) {
        tf_hub_search_free(port);
        port->search = tf_alloc(call->hub->config.mem, sizeof(search));
        if (port->search == NULL) {
            return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
        }
        port->search->position = *position;
        port->search->channel = stored.number;
        port->search->start = args->before != 0 && args->before <= stored.head ? args->before : stored.head + 1;
        request->has_begun = true;
    }
    request->is_waiting = !scan(port, args, &stored);
    return request->is_waiting ? TF_OK : answer(call);
}
