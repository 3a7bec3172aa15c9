#include "node/hub/takeover.h"

#include "node/hub/hub_cursor.h"
#include "node/hub/hub_internal.h"
#include "node/hub/readers.h"

/* A store with the small limit on cursors needs all of them for positions. */
static bool is_recorded(const tf_port *port, tf_slice durable)
{
    const tf_hub *hub = port->hub;
    return hub->sharing != NULL && hub->sharing->changed_hidden_next != NULL &&
           tf_store_cursor_limit(&hub->store) > TF_CURSORS_PER_CHANNEL &&
           tf_readers_kind_at(port, durable) == TF_READER_PROGRAM;
}

/* It is positive as an int64_t, and never 0. */
static uint64_t process_of(const tf_port *port)
{
    return (port->config.instance & (UINT64_MAX >> 2)) + 1;
}

/* Without a record, all but the hash is 0. */
static tf_active_subscriber find(const tf_hub *hub, uint64_t channel, const tf_node_id *owner, tf_slice durable)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    const uint64_t hash = tf_reader_hash(owner, durable);
    tf_store_cursor cursor = {0};
    if (!tf_hidden_cursor_find(&hub->store, channel, tf_cursor_name_active(hash, name), &cursor)) {
        return (tf_active_subscriber){.reader_hash = hash};
    }
    return tf_active_subscriber_decode(hash, &cursor);
}

static tf_pending *put(tf_hub *hub, const tf_channel *channel, tf_active_subscriber record)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    const tf_store_cursor cursor = tf_active_subscriber_encode(record, name);
    return tf_hub_cursor_put(hub, NULL, &(tf_store_channel){.name = tf_channel_name(channel)}, &cursor);
}

tf_pending *tf_takeover_begin(const tf_port_call *call, tf_slice durable, tf_active_subscriber *own, bool is_pending)
{
    if (!is_recorded(call->port, durable)) {
        return NULL;
    }
    const tf_active_subscriber last =
        is_pending ? *own : find(call->hub, call->channel->number, &call->port->config.id, durable);
    if (last.process == process_of(call->port)) {
        *own = last;
        return NULL;
    }
    const tf_active_subscriber record = {.reader_hash = last.reader_hash,
                                         .process = process_of(call->port),
                                         .replaced = last.process,
                                         .turn = last.turn + 1};
    tf_pending *change = put(call->hub, call->channel, record);
    *own = change != NULL ? record : (tf_active_subscriber){0};
    return change;
}

/* A failover of the database can bring back an earlier turn. Of two records with the same turn, the stored one wins. */
bool tf_takeover_check(tf_port *port, uint64_t channel, tf_slice durable, tf_active_subscriber *own)
{
    if (own->process == 0) {
        return false;
    }
    const tf_active_subscriber stored = find(port->hub, channel, &port->config.id, durable);
    if (stored.turn == 0) {
        own->turn = 1; /* the cursor was deleted, so the turns start again */
    }
    if (stored.process == own->process || stored.turn < own->turn) {
        return false;
    }
    port->successor = stored.process;
    return true;
}

/* A replaced process may subscribe again on purpose, and then sends no epoch. Its pattern also sends none for a channel
 * that is new to it, and may do so before the process has learned of the takeover. Only a peer keeps its instance when
 * it reconnects. */
bool tf_takeover_rejects(const tf_port_call *call, const tf_args_subscribe *args)
{
    tf_port *port = call->port;
    if (port->conn == NULL || !is_recorded(port, args->durable)) {
        return false;
    }
    const tf_active_subscriber stored = find(call->hub, call->channel->number, &port->config.id, args->durable);
    if (stored.replaced == process_of(port)) {
        port->successor = args->has_epoch ? stored.process : 0;
        return args->has_epoch;
    }
    return port->watchers != NULL && port->successor != 0 && stored.process == port->successor;
}

void tf_takeover_note_deletion(tf_hub *hub, const tf_pending *deletion)
{
    const tf_channel *channel = deletion->channel;
    if (deletion->is_rewind || channel->deleted) {
        return;
    }
    const tf_active_subscriber stored =
        find(hub, channel->number, &deletion->origin, tf_hub_pending_client_id(deletion));
    if (stored.turn != 0) { /* if that fails, the record stays until the name is used and deleted again */
        (void)put(hub, channel, (tf_active_subscriber){.reader_hash = stored.reader_hash});
    }
}
