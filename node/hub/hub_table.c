#include "node/hub/hub_table.h"

#include "node/hub/hub_commit.h"
#include "node/hub/hub_internal.h"
#include "node/hub/trims.h"

bool tf_hub_has_table(const tf_hub *hub, tf_slice name)
{
    tf_store_channel stored;
    return hub->has_store && hub->store.table->channel_find(hub->store.ctx, name, &stored) == TF_OK;
}

bool tf_hub_is_shared(const tf_hub *hub)
{
    return hub->sharing != NULL;
}

tf_key_tenure tf_hub_key_tenure(const tf_hub *hub)
{
    const bool can_tell = hub->sharing != NULL && hub->sharing->key_tenure != NULL;
    return can_tell ? hub->sharing->key_tenure(hub->store.ctx) : TF_KEY_HELD;
}

int64_t tf_hub_store_time(const tf_hub *hub, int64_t wall_ms)
{
    return hub->sharing != NULL ? hub->sharing->now_ms(hub->store.ctx) : wall_ms;
}

tf_err tf_hub_table_send(const tf_port_call *call, const tf_args_send *args, tf_reserve_use reserve)
{
    call->channel->reserve = reserve;
    uint64_t sends = call->hub->stats.sends;
    tf_err err = tf_hub_send(call, args);
    call->hub->stats.sends = sends;
    return err;
}

void tf_hub_table_trim(const tf_port_call *call, uint64_t epoch, uint64_t before, int64_t keys_ms)
{
    tf_channel *channel = call->channel;
    if (channel->deleted || channel->epoch != epoch || before <= channel->first ||
        !tf_hub_trim(call->hub, channel, before)) {
        return;
    }
    channel->trim->epoch = epoch; /* the new epoch may lack the snapshot that allows this trim */
    tf_pending *forget = keys_ms > 0 ? tf_hub_pending_new(call->hub, NULL, TF_STORE_FORGET, channel, 0) : NULL;
    if (forget != NULL) {
        forget->timestamp_ms = keys_ms;
        tf_hub_gather(call->hub, forget);
    }
}

void tf_hub_senders_are_known(tf_hub *hub, tf_slice table, uint64_t next)
{
    const bool has_moved = hub->senders.next != next;
    hub->senders.table = table;
    hub->senders.next = next;
    if (has_moved && hub->senders.is_awaited) {
        hub->senders.is_awaited = false;
        tf_hub_wake_waiting(hub);
    }
}

bool tf_hub_awaits_sender(tf_hub *hub, const tf_node_id *key)
{
    tf_store_channel table;
    if (hub->sharing == NULL || hub->senders.next == 0) {
        return false;
    }
    const tf_roster *roster = tf_hub_rights_roster(hub->rights);
    if ((roster != NULL && tf_roster_next(roster, key, NULL) != NULL) ||
        hub->store.table->channel_find(hub->store.ctx, hub->senders.table, &table) != TF_OK ||
        table.head < hub->senders.next) {
        return false;
    }
    hub->senders.is_awaited = true;
    return true;
}

void tf_hub_tables_wake(tf_hub *hub)
{
    for (tf_list_node *at = hub->ports.head.next; at != &hub->ports.head; at = at->next) {
        tf_port *port = TF_CONTAINER(at, tf_port, in_ports);
        if (!port->config.for_tables) {
            return;
        }
        tf_port_wake(port);
    }
}
