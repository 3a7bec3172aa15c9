#include "node/relay/enrollment/rollback.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/relay/enrollment/enrollment.h"
#include "node/runtime/inspect.h"
#include "node/sys/data_dir.h"
#include "proto/wire.h"

#define FILE_LEN (TF_SHARED_STORE_ID_LEN + 8)
#define LISTED_MAX 10u /* tickets that fit into a line of the log */

struct tf_rollback {
    const tf_front_host *host;
    const tf_store *store;
    tf_registry_listener listener;
    uint64_t seen;
    tf_data_path path;
};

static tf_slice store_id(const tf_rollback *r)
{
    return tf_slice_of(r->store->table->sharing->id(r->store->ctx), TF_SHARED_STORE_ID_LEN);
}

static void load(tf_rollback *r)
{
    uint8_t bytes[FILE_LEN];
    tf_reader reader;
    tf_rd_init(&reader, tf_data_read(r->path.text, bytes, sizeof(bytes)));
    if (tf_slice_eq(tf_rd_bytes(&reader, TF_SHARED_STORE_ID_LEN), store_id(r))) {
        r->seen = tf_rd_u64(&reader);
    }
}

/* It is not synced, and may fail: an old value can only cost a warning. */
static void save(const tf_rollback *r)
{
    uint8_t bytes[FILE_LEN];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_wr_bytes(&w, store_id(r));
    tf_wr_u64(&w, r->seen);
    const int fd = open(r->path.text, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) {
        return;
    }
    if (write(fd, bytes, FILE_LEN) != FILE_LEN) {
        (void)unlink(r->path.text);
    }
    (void)close(fd);
}

static void warn(const tf_front_host *host)
{
    char ids[LISTED_MAX * TF_INVITATION_ID_TEXT_MAX] = "";
    char id[TF_INVITATION_ID_TEXT_MAX];
    tf_registry_invitation invitation;
    size_t count = 0;
    const int64_t now_ms = tf_registry_node_now_ms(host->registry);
    for (const tf_row *at = NULL;
         tf_registry_next_invitation(tf_registry_node_rows(host->registry), now_ms, &at, &invitation); count++) {
        const size_t len = strlen(ids);
        (void)snprintf(ids + len, sizeof(ids) - len, "%s%s", count > 0 ? "," : "",
                       tf_invitation_id_text(invitation.id, id));
    }
    TF_LOG(host->log, TF_LOG_WARN, "registry_restored", NULL, tf_log_str("reason", TF_RESTORE_WARNING),
           tf_log_uint("open_tickets", count), tf_log_str("invitations", ids));
}

static void on_settled(void *ctx)
{
    tf_rollback *r = ctx;
    tf_store_channel channel;
    const tf_err err = r->store->table->channel_find(r->store->ctx, tf_slice_str(TF_REGISTRY_TABLE), &channel);
    const uint64_t head = err == TF_OK ? channel.head : 0;
    if (err == TF_ERR_IO || head == r->seen || tf_registry_node_problem(r->host->registry) != NULL) {
        return;
    }
    if (head < r->seen) {
        warn(r->host);
    }
    r->seen = head;
    save(r);
}

tf_rollback *tf_rollback_new(const tf_front_host *host)
{
    tf_rollback *r = malloc(sizeof(*r));
    if (r != NULL) {
        *r = (tf_rollback){
            .host = host, .store = tf_node_inspect(host->node).store, .listener = {.settled = on_settled, .ctx = r}};
        r->path = tf_data_path_of(host->data, TF_REGISTRY_SEEN_FILE);
        load(r);
        tf_registry_node_listen(host->registry, &r->listener);
    }
    return r;
}

void tf_rollback_free(tf_rollback *rollback)
{
    if (rollback != NULL) {
        tf_list_remove(&rollback->listener.in_list);
        free(rollback);
    }
}
