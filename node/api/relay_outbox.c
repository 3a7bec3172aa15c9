#include "node/api/relay_outbox.h"

#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "node/api/error.h"

#define REFUSED_MAX 1024u /* the send queues bound the others */

typedef struct entry {
    tf_list_node in_outbox;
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

static void forget(tf_outbox *outbox, entry *e)
{
    *(e->code[0] == '\0' ? &outbox->queued : &outbox->refused) -= 1;
    tf_list_remove(&e->in_outbox);
    free(e);
}

void tf_outbox_init(tf_outbox *outbox)
{
    *outbox = (tf_outbox){.queued = 0};
    tf_list_init(&outbox->sends);
}

void tf_outbox_clear(tf_outbox *outbox)
{
    entry *next = entry_at(outbox, outbox->sends.head.next);
    for (entry *e = next; e != NULL; e = next) {
        next = entry_at(outbox, e->in_outbox.next);
        forget(outbox, e);
    }
}

void tf_outbox_add(tf_outbox *outbox, const char *channel, const tf_remote_send_args *send)
{
    entry *e = calloc(1, sizeof(*e));
    if (e != NULL) { /* otherwise a retry is queued again, and the relay discards the copy */
        e->cookie = send->cookie;
        e->digest = digest_of(channel, send);
        tf_list_append(&outbox->sends, &e->in_outbox);
        outbox->queued++;
    }
}

bool tf_outbox_settle(tf_outbox *outbox, const tf_node_event *event)
{
    EACH_ENTRY(e, outbox)
    {
        if (e->cookie != event->cookie) {
            continue;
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
    return false;
}

tf_err tf_outbox_take(tf_outbox *outbox, const char *channel, const tf_remote_send_args *send, uint64_t *cookie)
{
    *cookie = 0;
    if (tf_list_is_empty(&outbox->sends)) {
        return TF_OK;
    }
    const XXH128_hash_t digest = digest_of(channel, send);
    EACH_ENTRY(e, outbox)
    {
        if (XXH128_isEqual(e->digest, digest)) {
            const bool is_unknown = strcmp(e->code, "unknown") == 0;
            *cookie = e->code[0] == '\0' ? e->cookie : 0;
            forget(outbox, e);
            return is_unknown
                       ? tf_fail_code(TF_ERR_PEER_REFUSED, "unknown",
                                      "the earlier attempt may have been stored; another one could be a duplicate")
                       : TF_OK;
        }
    }
    return TF_OK;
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
