#include "node/runtime/spooler.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "node/base/refusal.h"
#include "node/runtime/enrollment.h"
#include "node/runtime/node_api.h"
#include "node/sys/json_text.h"
#include "node/sys/local_relay.h"
#include "node/sys/named_uri.h"
#include "node/sys/secret_file.h"

/* A spool for a named member belongs to the name, whichever key has it. */
static size_t list_equivalents(const tf_node *node, const tf_target *uri, tf_node_id out[TF_URI_OR_MAX + 1])
{
    const char *member = tf_target_member_name(uri);
    size_t count = member != NULL ? uri->via_count - 1 : uri->alternative_count;
    for (size_t i = 0; i < count; i++) {
        out[i] = member != NULL ? tf_named_member_id(tf_slice_str(member), &uri->via[i + 1].node)
                                : uri->alternatives[i].node;
    }
    const tf_node_id *former = tf_node_former_relay(node, member != NULL ? &uri->via[0].node : &uri->node);
    const tf_node_id placeholder = tf_local_relay_placeholder(uri->local_port);
    if (uri->local_port != 0) { /* the next run may start before that relay */
        former = &placeholder;
    }
    if (former != NULL) {
        out[count++] = member != NULL ? tf_named_member_id(tf_slice_str(member), former) : *former;
    }
    return count;
}

tf_err tf_spooler_open(tf_spooler *spooler, const tf_node *node, const tf_target *uri, tf_slice channel,
                       bool takes_over, char why[TF_WHY_MAX])
{
    tf_node_id alternatives[TF_URI_OR_MAX + 1];
    tf_err err = tf_directory_make(spooler->dir, why);
    if (err != TF_OK) {
        return err;
    }
    err = tf_disk_files_new(&spooler->disk, spooler->dir, tf_edge_mem());
    if (err != TF_OK) {
        (void)tf_why(why, "cannot open: %s", strerror(errno));
        return err;
    }
    spooler->files = tf_disk_files_get(spooler->disk);
    const tf_spool_config config = {.files = spooler->files,
                                    .mem = tf_edge_mem(),
                                    .rand = tf_edge_rand(),
                                    .bytes_max = spooler->bytes_max,
                                    .owner = {.identity = *tf_node_get_id(node),
                                              .relay = uri->node,
                                              .channel = channel,
                                              .alternatives = alternatives,
                                              .alternative_count = list_equivalents(node, uri, alternatives),
                                              .takes_over = takes_over}};
    return tf_spool_open(&spooler->spool, &config, why);
}

void tf_spooler_close(tf_spooler *spooler)
{
    tf_spool_close(spooler->spool);
    tf_disk_files_free(spooler->disk);
    spooler->spool = NULL;
    spooler->disk = NULL;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

static const char *traffic_path(const tf_spooler *spooler, char out[TF_PATH_MAX])
{
    (void)snprintf(out, TF_PATH_MAX, "%s/traffic", spooler->dir);
    return out;
}

tf_traffic tf_spooler_load_traffic(const tf_spooler *spooler)
{
    char path[TF_PATH_MAX];
    char text[4] = "";
    tf_spool_stats stats;
    tf_traffic traffic = {0};
    tf_spool_get_stats(spooler->spool, &stats);
    if (stats.waiting == 0) {
        (void)unlink(traffic_path(spooler, path));
        return traffic;
    }
    const int fd = open(traffic_path(spooler, path), O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return traffic;
    }
    if (read(fd, text, sizeof(text)) == sizeof(text) && text[0] >= '0' && text[0] < '0' + (int)TF_PRIORITY_COUNT) {
        traffic = (tf_traffic){.priority = (tf_priority)(text[0] - '0'), .unmetered_only = text[2] == '1'};
    }
    (void)close(fd);
    return traffic;
}

tf_err tf_spooler_save_traffic(const tf_spooler *spooler, tf_traffic traffic, char why[TF_WHY_MAX])
{
    char path[TF_PATH_MAX];
    const char text[] = {(char)('0' + traffic.priority), ' ', traffic.unmetered_only ? '1' : '0', '\n'};
    return tf_secret_file_replace(traffic_path(spooler, path), tf_slice_of(text, sizeof(text)), why);
}

void tf_spooler_attach(const tf_spooler *spooler, tf_remote *channel)
{
    const tf_spool_progress *progress = tf_spool_get_progress(spooler->spool);
    tf_remote_set_last_ack(channel, progress->ack_seq, progress->ack_ms);
}

/* What is in flight when a link dies can end as `unknown`. So the window starts small, and grows with each ack only
 * while there is a backlog. */
bool tf_spooler_set_window(const tf_spooler *spooler, const tf_peer *peer)
{
    const uint64_t most = tf_peer_window(peer);
    const uint64_t wanted = TF_MAX_IN_FLIGHT + spooler->extra;
    tf_spool_set_window(spooler->spool, wanted < most ? wanted : most);
    return most > 0;
}

tf_remote_send_args tf_spooler_args(const tf_spool_message *message, uint64_t cookie)
{
    const int64_t ago_ms = message->sent_ms == 0 ? 0 : tf_edge_wall_ms() - message->sent_ms;
    return (tf_remote_send_args){.client_id = message->client_id,
                                 .meta = message->meta,
                                 .body = message->body,
                                 .expires_ms = message->expires_ms,
                                 .was_sent = message->sent_ms != 0,
                                 .sent_ago = ago_ms < 0 ? TF_NEVER : (tf_time)ago_ms * TF_MS, /* the clock went back */
                                 .cookie = cookie};
}

void tf_spooler_answered(tf_spooler *spooler, uint64_t number, const tf_node_event *event)
{
    tf_spool_stats stats;
    tf_spool_done(spooler->spool, number);
    tf_spool_get_stats(spooler->spool, &stats);
    const uint64_t backlog = stats.waiting + stats.unsynced;
    if (++spooler->extra > backlog) {
        spooler->extra = backlog;
    }
    if (event->type == TF_EVENT_ACK && !event->duplicate) {
        tf_spool_set_last_ack(spooler->spool, event->seq, event->timestamp_ms);
    }
}

/* -- refused messages ---------------------------------------------------------------------------------------------- */

bool tf_spooler_is_refusal_of_one(tf_slice code)
{
    const tf_refusal refusal = tf_refusal_find(code);
    return refusal == TF_REFUSAL_MESSAGE_TOO_LARGE || refusal == TF_REFUSAL_CLIENT_ID_CONFLICT ||
           refusal == TF_REFUSAL_INVALID_MESSAGE || refusal == TF_REFUSAL_BAD_REQUEST ||
           tf_slice_eq(code, tf_slice_str("unknown"));
}

static bool prepare(FILE *file, uint64_t limit)
{
    char last = '\n';
    const off_t size = lseek(fileno(file), 0, SEEK_END);
    if (size < 0 || (size > 0 && pread(fileno(file), &last, 1, size - 1) != 1)) {
        return false;
    }
    if ((uint64_t)size >= limit) {
        errno = EFBIG;
        return false;
    }
    return last == '\n' || fputc('\n', file) != EOF; /* a crash may have cut the last line */
}

FILE *tf_spooler_open_refused(const tf_spooler *spooler)
{
    char path[TF_PATH_MAX + sizeof(TF_SPOOL_REFUSED_FILE)];
    (void)snprintf(path, sizeof(path), "%s/" TF_SPOOL_REFUSED_FILE, spooler->dir);
    const int fd = open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "a");
    if (file != NULL && prepare(file, spooler->bytes_max != 0 ? spooler->bytes_max : TF_SPOOL_BYTES)) {
        return file;
    }
    const int error = errno;
    if (file != NULL) {
        (void)fclose(file);
    } else if (fd >= 0) {
        (void)close(fd);
    }
    errno = error;
    return NULL;
}

void tf_spooler_append_refused(FILE *file, const tf_spool_message *message, tf_slice code)
{
    if (file == NULL) {
        return;
    }
    (void)fputs("{\"v\":1", file);
    tf_put_bytes_field(file, "code", code);
    tf_put_bytes_field(file, "client_id", message->client_id);
    tf_put_bytes_field(file, "meta", message->meta);
    tf_put_bytes_field(file, "body", message->body);
    (void)fputs("}\n", file);
}

bool tf_spooler_close_refused(const tf_spooler *spooler, FILE *file)
{
    const bool ok = file != NULL && fflush(file) == 0 && !ferror(file) && fdatasync(fileno(file)) == 0 &&
                    spooler->files.table->sync_dir(spooler->files.ctx, "") == TF_OK;
    const int error = errno;
    if (file != NULL) {
        (void)fclose(file);
    }
    errno = error;
    return ok;
}
