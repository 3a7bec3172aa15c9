#include "node/sys/named_uri.h"

#include <xxhash.h>

#include "node/sys/relays.h"
#include "node/sys/target.h"

const char *tf_target_member_name(const tf_target *uri)
{
    return uri->via_count > 0 && uri->member[0] != '\0' ? uri->member : NULL;
}

tf_node_id tf_named_member_id(tf_slice name, const tf_node_id *relay)
{
    tf_node_id id = {{0}};
    XXH128_canonical_t digest;
    XXH128_canonicalFromHash(&digest, XXH3_128bits_withSeed(name.data, name.len, XXH3_64bits(relay, sizeof(*relay))));
    memcpy(id.bytes + sizeof(id.bytes) - sizeof(digest), &digest, sizeof(digest));
    return id;
}

void tf_target_set_member_name(tf_target *uri, tf_slice name)
{
    memmove(uri->member, name.data, name.len);
    uri->member[name.len] = '\0';
    uri->node = tf_named_member_id(name, &uri->via[0].node);
}

void tf_target_to_member(tf_target *uri, tf_slice name)
{
    const tf_relay_list relays = tf_target_get_relays(uri);
    uri->via_count = relays.count < TF_URI_VIA_MAX ? relays.count : TF_URI_VIA_MAX;
    memcpy(uri->via, relays.items, uri->via_count * sizeof(uri->via[0]));
    uri->alternative_count = 0;
    uri->has_datagram = false;
    uri->stream = uri->datagram = (tf_endpoint){.port = 0};
    tf_target_set_member_name(uri, name);
}

void tf_target_drop_further_addresses(tf_target *uri)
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

void tf_target_pin_member(tf_target *uri, const tf_node_id *key)
{
    uri->node = *key;
    uri->member[0] = '\0';
    tf_target_drop_further_addresses(uri);
}
