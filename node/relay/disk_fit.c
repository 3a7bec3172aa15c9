#include "node/relay/disk_fit.h"

#include "node/mqtt/disk_fit.h"
#include "node/relay/bridging.h"
#include "node/relay/policy.h"

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    return tf_disk_fit_start(front, host, (tf_disk_fit_relay){tf_relay_mqtt_defaults, tf_bridging_readers(host)}, why);
}

const tf_front_kind tf_disk_fit_front = {.name = "disk_fit",
                                         .needs = &tf_bridging_front,
                                         .start = start,
                                         .reload = tf_disk_fit_reload,
                                         .free = tf_disk_fit_free};
