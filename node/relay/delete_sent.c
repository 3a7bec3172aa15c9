#include "node/relay/delete_sent.h"

#include <stdlib.h>

#include "node/bridge/deleter.h"
#include "node/mqtt/front.h"
#include "node/relay/bridging.h"
#include "node/runtime/inspect.h"

typedef struct deleting {
    const tf_front_host *host;
    tf_deleter *deleter; /* NULL: the setting is off */
} deleting;

static uint64_t first_owed(const void *host, tf_slice channel)
{
    return tf_mqtt_front_first_owed(host, channel);
}

static tf_err reload(void *front, bool is_accepted)
{
    (void)is_accepted; /* either way, the host has the configuration in force */
    deleting *d = front;
    const tf_front_host *host = d->host;
    if (!host->config->store.deletes_sent || tf_node_inspect(host->node).store->table->sharing != NULL) {
        tf_deleter_free(d->deleter);
        d->deleter = NULL;
        return TF_OK;
    }
    if (d->deleter == NULL) {
        d->deleter = tf_deleter_new(&(tf_deleter_config){tf_bridging_readers(host), first_owed});
    }
    return d->deleter != NULL ? TF_OK : TF_ERR_NOMEM;
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    deleting *d = *front = malloc(sizeof(*d));
    if (d == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "when_full", why);
    }
    *d = (deleting){.host = host};
    return reload(d, true);
}

static void free_front(void *front)
{
    deleting *d = front;
    tf_deleter_free(d->deleter);
    free(d);
}

static json_t *status(const void *front, tf_slice match, uint64_t limit)
{
    (void)match, (void)limit;
    const deleting *d = front;
    if (d->deleter == NULL) {
        return json_null();
    }
    tf_deleter_status s = tf_deleter_get_status(d->deleter);
    return json_pack("{sI ss}", "deleted", (json_int_t)s.deleted, "reason", s.obstacle);
}

static bool metrics(const void *front, struct evbuffer *out)
{
    const deleting *d = front;
    bool is_on = d != NULL && d->deleter != NULL;
    return tf_metrics_put(out, "twofold_store_sent_deleted_total", "Pushed messages that were deleted to make room.",
                          is_on, is_on ? (int64_t)tf_deleter_get_status(d->deleter).deleted : 0);
}

const tf_front_kind tf_delete_sent_front = {.name = "delete_sent",
                                            .needs = &tf_bridging_front,
                                            .start = start,
                                            .reload = reload,
                                            .status = status,
                                            .metrics = metrics,
                                            .free = free_front};
