#include "node/api/relay_outbox.h"

#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "node/api/error.h"
#include "node/base/chain.h"
#include "node/sys/edge_mem.h"

#define REFUSED_MAX 1024u /* the send queues bound the others */

typedef struct entry {
    tf_list_node in_outbox;
    tf_chain same_hash; /* the lower half of the digest */
    uint64_t cookie;
    XXH128_hash_t digest;
    char code[TF_REFUSAL_CODE_MAX + 1]; /* "": queued */
} entry;

static entry *entry_at(const tf_outbox *outbox, tf_list_node *node)
{
    return node == &outbox->sends.head ? NULL : TF_CONTAINER(node, entry, in_outbox);
}

#define EACH_ENTRY(e, outbox)                                                                                          \
    for (entry * (e) = entry_at(outbox, (outbox)->sends.head.next); (e) != NULL;                                       \
         (e) = entry_at(outbox, (e)->in_outbox.next))

static XXH128_hash_t digest_of(const char *channel, const tf_remote_send_args *send)
{
    XXH128_hash_t parts[] = {XXH3_128bits(channel, strlen(channel)),
                             XXH3_128bits(send->client_id.data, send->client_id.len),
                             XXH3_128bits(send->body.data, send->body.len)};
    return XXH3_128bits(parts, sizeof(parts));
}

static entry *find_digest(const tf_outbox *outbox, XXH128_hash_t digest)
{
    for (tf_chain *at = tf_chain_first(&outbox->by_digest, digest.low64); at != NULL; at = at->next) {
        entry *e = TF_CONTAINER(at, entry, same_hash);
        if (XXH128_isEqual(e->digest, digest)) {
            return e;
        }
    }
    return NULL;
}

static void forget(tf_outbox *outbox, entry *e)
{
    *(e->code[0] == '\0' ? &outbox->queued : &outbox->refused) -= 1;
    (void)tf_map_remove(&outbox->by_cookie, e->cookie);
    tf_chain_remove(&outbox->by_digest, e->digest.low64, &e->same_hash);
    tf_list_remove(&e->in_outbox);
    free(e);
}

void tf_outbox_init(tf_outbox *outbox)
{
    *outbox = (tf_outbox){.queued = 0};
    tf_list_init(&outbox->sends);
    tf_map_init(&outbox->by_cookie, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    tf_map_init(&outbox->by_digest, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
}

void tf_outbox_clear(tf_outbox *outbox)
{
    entry *next = entry_at(outbox, outbox->sends.head.next);
    for (entry *e = next; e != NULL; e = next) {
        next = entry_at(outbox, e->in_outbox.next);
        forget(outbox, e);
    }
    tf_map_clear(&outbox->by_cookie);
    tf_map_clear(&outbox->by_digest);
}

void tf_outbox_add(tf_outbox *outbox, const char *channel, const tf_remote_send_args *send)
{
    entry *e = calloc(1, sizeof(*e));
    if (e == NULL) { /* a retry is then queued again, and the relay discards the copy */
        return;
    }
    e->cookie = send->cookie;
    e->digest = digest_of(channel, send);
    tf_list_append(&outbox->sends, &e->in_outbox);
    outbox->queued++;
    if (tf_map_put(&outbox->by_cookie, e->cookie, (uintptr_t)e) != TF_OK ||
        tf_chain_add(&outbox->by_digest, e->digest.low64, &e->same_hash) != TF_OK) {
        forget(outbox, e);
    }
}

bool tf_outbox_settle(tf_outbox *outbox, const tf_node_event *event)
{
    entry *e = (entry *)(uintptr_t)tf_map_value(&outbox->by_cookie, event->cookie);
    if (e == NULL) {
        return false;
    }
    if (event->type == TF_EVENT_REFUSED && outbox->refused < REFUSED_MAX && event->code.len > 0) {
        (void)snprintf(e->code, sizeof(e->code), "%.*s", (int)event->code.len, (const char *)event->code.data);
        outbox->queued--;
        outbox->refused++;
    } else {
        outbox->forgotten += event->type == TF_EVENT_REFUSED ? 1 : 0;
        forget(outbox, e);
    }
    return true;
}

tf_err tf_outbox_take(tf_outbox *outbox, const char *channel, const tf_remote_send_args *send, uint64_t *cookie)
{
    *cookie = 0;
    entry *e = tf_list_is_empty(&outbox->sends) ? NULL : find_digest(outbox, digest_of(channel, send));
    if (e == NULL) {
        return TF_OK;
    }
    const bool is_unknown = strcmp(e->code, "unknown") == 0;
    *cookie = e->code[0] == '\0' ? e->cookie : 0;
    forget(outbox, e);
    return is_unknown ? tf_fail_code(TF_ERR_PEER_REFUSED, "unknown",
                                     "the earlier attempt may have been stored; another one could be a duplicate")
                      : TF_OK;
}

tf_err tf_outbox_check(const tf_outbox *outbox)
{
    const char *code = "refused";
    EACH_ENTRY(e, outbox)
    {
        code = e->code[0] != '\0' ? e->code : code;
    }
    const size_t count = outbox->refused + outbox->forgotten;
    return count == 0
               ? TF_OK
               : tf_fail_code(TF_ERR_PEER_REFUSED, code,
                              "messages that were refused after their publish had returned: %zu (%s)", count, code);
}
