/* Keeps the change that the mirror's store refused, and retries it from memory. A store shows that it has room again
 * only by accepting a write, and fetching a message for each attempt would fill the link. */
#include "node/mesh/mirror_internal.h"

#define KEPT_BYTES_MAX ((size_t)16 << 20) /* per home */
#define KEPT_FOR (3600 * TF_SECOND)       /* the home may since have deleted a message that never fits */

void tf_mirror_keep_refused(const tf_pending *pending)
{
    tf_mirror *mirror = tf_mirror_of(pending->channel);
    tf_home *home = mirror->call.home;
    mirror->is_kept_refused = true;
    if (mirror->kept != NULL || home->kept_bytes >= KEPT_BYTES_MAX) {
        return;
    }
    mirror->kept = tf_alloc(home->rpc->mem, pending->size);
    if (mirror->kept != NULL) {
        memcpy(mirror->kept, pending, pending->size);
        home->kept_bytes += pending->size;
        mirror->kept_until = home->rpc->now + KEPT_FOR;
    }
}

void tf_mirror_drop_kept(tf_mirror *mirror)
{
    tf_home *home = mirror->call.home;
    if (mirror->kept != NULL) {
        home->kept_bytes -= mirror->kept->size;
        tf_free(home->rpc->mem, mirror->kept, mirror->kept->size);
    }
    mirror->kept = NULL;
    mirror->is_kept_refused = false;
}

tf_err tf_mirror_retry_kept(tf_mirror *mirror)
{
    tf_home *home = mirror->call.home;
    if (mirror->is_kept_refused && mirror->kept == NULL && home->kept_bytes >= KEPT_BYTES_MAX) {
        tf_home_retry(home, TF_MIRROR_RETRY); /* other channels are testing the store */
        return TF_OK;
    }
    if (mirror->is_kept_refused && mirror->kept != NULL && home->rpc->now < mirror->kept_until) {
        tf_err err = tf_hub_copy_retry(home->hub, mirror->kept);
        mirror->is_kept_refused = err != TF_OK;
        return err;
    }
    tf_mirror_drop_kept(mirror);
    return TF_ERR_CLOSED;
}
