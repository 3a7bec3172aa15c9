#include "node/sys/named_uri.h"

#include <xxhash.h>

#include "node/sys/relays.h"
#include "node/sys/uri_dial.h"

static const tf_node_id name_marker = {"twofold: this is a member name"};

const char *tf_uri_member_name(const tf_uri *uri)
{
    const tf_uri_via *slot = &uri->alternatives[0];
    return uri->via_count > 0 && tf_node_id_eq(&slot->node, &name_marker) ? slot->address.host : NULL;
}

tf_node_id tf_named_member_id(tf_slice name, const tf_node_id *relay)
{
    tf_node_id id = {{0}};
    XXH128_canonical_t digest;
    XXH128_canonicalFromHash(&digest, XXH3_128bits_withSeed(name.data, name.len, XXH3_64bits(relay, sizeof(*relay))));
    memcpy(id.bytes + sizeof(id.bytes) - sizeof(digest), &digest, sizeof(digest));
    return id;
}

void tf_uri_set_member_name(tf_uri *uri, tf_slice name)
{
    tf_uri_via slot = {.node = name_marker};
    memcpy(slot.address.host, name.data, name.len);
    uri->node = tf_named_member_id(name, &uri->via[0].node);
    uri->alternatives[0] = slot;
}

void tf_uri_to_member(tf_uri *uri, tf_slice name)
{
    const tf_relay_list relays = tf_uri_get_relays(uri);
    const tf_uri_link_options link = tf_uri_get_link_options(uri);
    size_t room = tf_uri_has_proxy(uri) ? TF_URI_PROXY_SLOT : TF_URI_VIA_MAX;
    uri->via_count = relays.count < room ? relays.count : room;
    memcpy(uri->via, relays.items, uri->via_count * sizeof(uri->via[0]));
    uri->alternative_count = 0;
    uri->has_datagram = false;
    uri->stream = uri->datagram = (tf_endpoint){.port = 0};
    tf_uri_set_link_options(uri, link);
    tf_uri_set_member_name(uri, name);
}

void tf_uri_drop_further_addresses(tf_uri *uri)
{
    size_t count = 0;
    for (size_t i = 0; i < uri->via_count; i++) {
        size_t at = 0;
        while (at < count && !tf_node_id_eq(&uri->via[at].node, &uri->via[i].node)) {
            at++;
        }
        if (at == count) {
            uri->via[count++] = uri->via[i];
        }
    }
    uri->via_count = count;
}

void tf_uri_pin_member(tf_uri *uri, const tf_node_id *key)
{
    uri->node = *key;
    memset(&uri->alternatives[0], 0, sizeof(uri->alternatives[0]));
    tf_uri_drop_further_addresses(uri);
}
