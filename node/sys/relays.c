#include "node/sys/relays.h"

tf_relay_list tf_target_get_relays(const tf_target *uri)
{
    tf_relay_list list;
    tf_relay_list_of_uri(&list, uri);
    return list;
}

void tf_target_set_relays(tf_target *uri, const tf_relay_list *list)
{
    uri->has_datagram = uri->has_datagram && tf_node_id_eq(&uri->node, &list->items[0].node);
    uri->node = list->items[0].node;
    uri->stream = list->items[0].address;
    uri->datagram = uri->has_datagram ? uri->datagram : uri->stream;
    uri->alternative_count = list->count - 1;
    memset(uri->alternatives, 0, sizeof(uri->alternatives));
    memcpy(uri->alternatives, &list->items[1], uri->alternative_count * sizeof(tf_uri_via));
    uri->member[0] = '\0';
}

tf_relay_list tf_relay_list_of(const tf_relay_list *list, const tf_node_id *id)
{
    tf_relay_list found = {.count = 0};
    for (size_t i = 0; i < list->count; i++) {
        if (tf_node_id_eq(&list->items[i].node, id)) {
            found.items[found.count++] = list->items[i];
        }
    }
    return found;
}

bool tf_relay_list_eq(const tf_relay_list *a, const tf_relay_list *b)
{
    bool same = a->count == b->count;
    for (size_t i = 0; same && i < a->count; i++) {
        same = tf_node_id_eq(&a->items[i].node, &b->items[i].node) &&
               tf_endpoint_eq(&a->items[i].address, &b->items[i].address);
    }
    return same;
}

size_t tf_target_relay_ids(const tf_target *uri, tf_node_id out[TF_URI_RELAYS_MAX])
{
    size_t count = 1;
    out[0] = uri->node;
    for (size_t i = 0; i < uri->alternative_count; i++) {
        size_t at = 0;
        while (at < count && !tf_node_id_eq(&out[at], &uri->alternatives[i].node)) {
            at++;
        }
        out[at] = uri->alternatives[i].node;
        count += at == count ? 1 : 0;
    }
    return count;
}

bool tf_target_has_relay(const tf_target *uri, const tf_node_id *id)
{
    bool found = tf_node_id_eq(&uri->node, id);
    for (size_t i = 0; !found && i < uri->alternative_count; i++) {
        found = tf_node_id_eq(&uri->alternatives[i].node, id);
    }
    return found;
}

bool tf_targets_share_relay(const tf_target *a, const tf_target *b)
{
    bool found = tf_target_has_relay(b, &a->node);
    for (size_t i = 0; !found && i < a->alternative_count; i++) {
        found = tf_target_has_relay(b, &a->alternatives[i].node);
    }
    return found;
}
