#include "node/runtime/spooler.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/base/refusal.h"
#include "node/runtime/enrollment.h"
#include "node/runtime/node_api.h"
#include "node/runtime/peer.h"
#include "node/store/log/log_file.h"
#include "node/sys/clocks.h"
#include "node/sys/json_text.h"
#include "node/sys/local_relay.h"
#include "node/sys/named_uri.h"

#define TRAFFIC_FILE "traffic"

/* A spool for a named member belongs to the name, whichever key has it. */
static tf_node_id owner_at(const tf_target *uri, const tf_node_id *relay)
{
    const char *member = tf_target_member_name(uri);
    return member != NULL ? tf_named_member_id(tf_slice_str(member), relay) : *relay;
}

static size_t list_equivalents(const tf_node *node, const tf_target *uri, tf_node_id out[TF_URI_OR_MAX + 1])
{
    const char *member = tf_target_member_name(uri);
    size_t count = member != NULL ? uri->via_count - 1 : uri->alternative_count;
    for (size_t i = 0; i < count; i++) {
        out[i] = owner_at(uri, member != NULL ? &uri->via[i + 1].node : &uri->alternatives[i].node);
    }
    const tf_node_id *former = tf_node_former_relay(node, member != NULL ? &uri->via[0].node : &uri->node);
    const tf_node_id placeholder = tf_local_relay_placeholder(uri->local_port);
    if (uri->local_port != 0) { /* the next run may start before that relay */
        former = &placeholder;
    }
    if (former != NULL) {
        out[count++] = owner_at(uri, former);
    }
    return count;
}

static tf_node_id placeholder_of(const tf_target *uri)
{
    tf_address address;
    const bool is_literal = tf_endpoint_literal(&uri->stream, &address) == TF_OK;
    const bool is_here = is_literal ? tf_address_is_loopback(&address) : strcmp(uri->stream.host, "localhost") == 0;
    return is_here && uri->via_count == 0 ? tf_local_relay_placeholder(uri->stream.port) : (tf_node_id){{0}};
}

static tf_spool_stats stats_of(const tf_spool_part *part)
{
    tf_spool_stats stats;
    tf_spool_get_stats(part->spool, &stats);
    return stats;
}

static tf_err open_part(tf_spooler *spooler, const char *folder, tf_slice channel, char why[TF_WHY_MAX])
{
    tf_node_id alternatives[TF_URI_OR_MAX + 2];
    tf_node_id previous;
    const tf_spooler_config *given = spooler->config;
    tf_spool_part *part = &spooler->parts[spooler->count++];
    const bool is_top = strcmp(folder, ".") == 0;
    (void)snprintf(part->folder, sizeof(part->folder), "%s", folder);
    if (asprintf(&part->path, is_top ? "%s" : "%s/%s", given->dir->path, folder) < 0) {
        part->path = NULL;
    }
    tf_err err =
        part->path != NULL ? tf_disk_files_new_at(&part->disk, given->dir->fd, folder, tf_edge_mem()) : TF_ERR_NOMEM;
    if (err != TF_OK) {
        return tf_why_failed(err == TF_ERR_NOMEM ? err : TF_ERR_IO, "cannot open", why);
    }
    tf_disk_files_overwrite_in_place(part->disk, ".");
    tf_disk_files_overwrite_in_place(part->disk, TF_LOG_FOLDER);
    const tf_spool_owner owner = {.identity = *tf_node_get_id(given->node),
                                  .relay = given->uri->node,
                                  .channel = channel,
                                  .alternatives = alternatives,
                                  .alternative_count = list_equivalents(given->node, given->uri, alternatives),
                                  .as_local = placeholder_of(given->uri),
                                  .is_relay_unknown = tf_local_relay_is_awaited(given->uri),
                                  .takes_over = given->takes_over};
    tf_spool_config config = {.files = tf_disk_files_get(part->disk),
                              .mem = tf_edge_mem(),
                              .rand = tf_edge_rand(),
                              .bytes_max = given->bytes_max,
                              .owner = owner,
                              .boot = tf_clocks_boot(),
                              .is_locked = given->is_borrowed || is_top};
    err = tf_spool_open(&part->spool, &config, why);
    const uint16_t port = given->uri->local_port;
    if (err == TF_ERR_PEER_REFUSED && port != 0 && tf_local_relay_find_previous(port, &previous)) {
        alternatives[config.owner.alternative_count++] = owner_at(given->uri, &previous);
        err = tf_spool_open(&part->spool, &config, why);
    }
    spooler->damaged += err == TF_OK ? stats_of(part).damaged : 0;
    return err;
}

static void close_part(tf_spooler *spooler, size_t index)
{
    tf_spool_part *part = &spooler->parts[index];
    tf_spool_close(part->spool);
    tf_disk_files_free(part->disk);
    free(part->path);
    *part = spooler->parts[--spooler->count];
}

static tf_err open_parts(tf_spooler *spooler, tf_slice channel, char why[TF_WHY_MAX])
{
    char below[TF_SPOOL_FOLDER_MAX];
    const tf_spool_dir *dir = spooler->config->dir;
    const tf_spool_summary top = tf_spool_dir_summarize(dir, ".");
    const bool is_at_top = tf_slice_eq(tf_slice_str(top.channel), channel);
    if (tf_spool_dir_has(dir, tf_spool_dir_folder_of(channel, below), ".") || errno != ENOENT) {
        tf_err err = tf_spool_dir_check_spelling(dir, channel, why);
        err = err != TF_OK ? err : open_part(spooler, below, channel, why);
        return err == TF_OK && is_at_top ? open_part(spooler, ".", channel, why) : err;
    }
    if (is_at_top || !spooler->config->makes_subdirectory) {
        return open_part(spooler, ".", channel, why);
    }
    tf_err err = tf_spool_dir_make(dir, below, why);
    if (err != TF_OK) {
        return err;
    }
    err = open_part(spooler, below, channel, why);
    if (err != TF_OK) { /* on a full disk, half a spool would keep the program from starting again */
        tf_spool_dir_remove(dir, channel);
    }
    return err;
}

tf_err tf_spooler_open(tf_spooler *spooler, const tf_spooler_config *config, tf_slice channel, char why[TF_WHY_MAX])
{
    *spooler = (tf_spooler){.config = config};
    const tf_err err = open_parts(spooler, channel, why);
    if (err != TF_OK) {
        tf_spooler_close(spooler);
    } else if (spooler->count == 2 && stats_of(&spooler->parts[1]).waiting == 0) {
        close_part(spooler, 1);
    } else if (spooler->count == 2 && stats_of(&spooler->parts[0]).waiting == 0) {
        close_part(spooler, 0);
    }
    return err;
}

void tf_spooler_close(tf_spooler *spooler)
{
    while (spooler->count > 0) {
        close_part(spooler, spooler->count - 1);
    }
}

void tf_spooler_suspend(tf_spooler *spooler, bool is_stale)
{
    spooler->is_stale = is_stale;
    for (size_t i = 0; i < spooler->count; i++) {
        if (!is_stale) {
            tf_spool_shrink(spooler->parts[i].spool);
        }
        tf_disk_files_suspend(spooler->parts[i].disk);
    }
}

tf_err tf_spooler_resume(tf_spooler *spooler, tf_slice channel, char why[TF_WHY_MAX])
{
    tf_spooler fresh;
    for (size_t i = 0; i < spooler->count && !spooler->is_stale; i++) {
        if (!tf_disk_files_resume(spooler->parts[i].disk, spooler->config->dir->fd, spooler->parts[i].folder)) {
            tf_spooler_suspend(spooler, true);
        }
    }
    if (!spooler->is_stale) {
        return TF_OK;
    }
    const tf_err err = tf_spooler_open(&fresh, spooler->config, channel, why);
    if (err == TF_OK) {
        tf_spool_continue(tf_spooler_out(&fresh), tf_spooler_out(spooler));
        fresh.damaged = fresh.damaged > spooler->damaged ? fresh.damaged : spooler->damaged;
        tf_spooler_close(spooler);
        *spooler = fresh;
    }
    return err;
}

void tf_spooler_unlock(const tf_spooler *spooler)
{
    for (size_t i = 0; i < spooler->count; i++) {
        (void)tf_disk_files_set_locked(spooler->parts[i].disk, false);
    }
}

bool tf_spooler_relock(const tf_spooler *spooler)
{
    bool is_current = true;
    for (size_t i = 0; is_current && i < spooler->count; i++) {
        const tf_spool_part *part = &spooler->parts[i];
        const bool can_reopen = tf_spool_dir_is_accessible(spooler->config->dir, part->folder);
        is_current = tf_disk_files_set_locked(part->disk, can_reopen && !spooler->config->is_borrowed) &&
                     tf_spool_catch_up(part->spool, can_reopen);
    }
    return is_current;
}

tf_spool_stats tf_spooler_get_stats(const tf_spooler *spooler)
{
    tf_spool_stats stats = stats_of(&spooler->parts[0]);
    if (spooler->count == 2) {
        const tf_spool_stats more = stats_of(&spooler->parts[1]);
        stats.waiting += more.waiting;
        stats.unsynced += more.unsynced;
        stats.bytes += more.bytes;
    }
    return stats;
}

tf_err tf_spooler_put(const tf_spooler *spooler, const tf_spool_message *message, bool at_once)
{
    return tf_spool_put(tf_spooler_in(spooler), message, tf_edge_wall_ms(), at_once && spooler->count == 1);
}

tf_err tf_spooler_note(tf_spooler *spooler, bool durably)
{
    const bool is_first_done = spooler->count == 2 && stats_of(&spooler->parts[0]).waiting == 0;
    const tf_err err = tf_spool_note(tf_spooler_out(spooler), durably || is_first_done);
    if (err == TF_OK && is_first_done) {
        close_part(spooler, 0);
    }
    return err;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

static tf_traffic load_traffic(const tf_spool_part *part)
{
    const tf_files files = tf_disk_files_get(part->disk);
    tf_file *file = NULL;
    char text[4] = "";
    size_t len = 0;
    const bool is_empty = stats_of(part).waiting == 0;
    const tf_err err = is_empty ? files.table->remove(files.ctx, TRAFFIC_FILE)
                                : tf_files_open(&files, TRAFFIC_FILE, TF_FILE_READ, &file);
    if (err != TF_OK) {
        return (tf_traffic){0};
    }
    if (!is_empty) {
        (void)tf_files_read(&files, file, 0, text, sizeof(text), &len);
        tf_files_close(&files, file);
    }
    (void)files.table->sync_dir(files.ctx, ""); /* for the removal, or the rename of a process that was killed */
    if (len != sizeof(text) || text[0] < '0' || text[0] >= '0' + (int)TF_PRIORITY_COUNT) {
        return (tf_traffic){0};
    }
    return (tf_traffic){.priority = (tf_priority)(text[0] - '0'), .unmetered_only = text[2] == '1'};
}

tf_traffic tf_spooler_load_traffic(const tf_spooler *spooler)
{
    tf_traffic traffic = load_traffic(&spooler->parts[0]);
    if (spooler->count == 2) {
        traffic.unmetered_only |= load_traffic(&spooler->parts[1]).unmetered_only;
    }
    return traffic;
}

tf_err tf_spooler_save_traffic(const tf_spooler *spooler, tf_traffic traffic, char why[TF_WHY_MAX])
{
    const char text[] = {(char)('0' + traffic.priority), ' ', traffic.unmetered_only ? '1' : '0', '\n'};
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < spooler->count; i++) {
        const tf_files files = tf_disk_files_get(spooler->parts[i].disk);
        tf_file *file = NULL;
        err = tf_files_open(&files, TRAFFIC_FILE ".new", TF_FILE_ANY, &file);
        err = err != TF_OK ? err : tf_files_write(&files, file, 0, tf_slice_of(text, sizeof(text)));
        err = err != TF_OK ? err : tf_files_sync(&files, file);
        tf_files_close(&files, file);
        err = err != TF_OK ? err : files.table->rename(files.ctx, TRAFFIC_FILE ".new", TRAFFIC_FILE);
        err = err != TF_OK ? err : files.table->sync_dir(files.ctx, "");
    }
    const bool is_removed = err == TF_ERR_CLOSED; /* the messages can still be sent from memory */
    return err == TF_OK || is_removed ? TF_OK : tf_why_failed(err, "cannot write the file `" TRAFFIC_FILE "`", why);
}

void tf_spooler_attach(const tf_spooler *spooler, tf_remote *channel)
{
    const tf_spool_progress *progress = tf_spool_get_progress(tf_spooler_out(spooler));
    tf_remote_set_last_ack(channel, progress->ack_seq, progress->ack_ms);
}

/* What is in flight when a link dies can end as `unknown`. So the window starts small, and grows with each ack only
 * while there is a backlog. */
bool tf_spooler_set_window(const tf_spooler *spooler, const tf_peer *peer)
{
    const uint64_t most = tf_peer_window(peer);
    const uint64_t wanted = TF_MAX_IN_FLIGHT + spooler->extra;
    tf_spool_set_window(tf_spooler_out(spooler), wanted < most ? wanted : most);
    const tf_target *found = tf_peer_target(peer);
    if (spooler->config->uri->local_port != 0 && !spooler->is_stale) { /* a later run may name this relay by its URI */
        const tf_node_id owner = owner_at(found, found->via_count > 0 ? &found->via[0].node : &found->node);
        for (size_t i = 0; i < spooler->count; i++) {
            tf_spool_add_relay(spooler->parts[i].spool, &owner);
        }
    }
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
    tf_spool_done(tf_spooler_out(spooler), number);
    tf_spool_get_stats(tf_spooler_out(spooler), &stats);
    const uint64_t backlog = stats.waiting + stats.unsynced;
    if (++spooler->extra > backlog) {
        spooler->extra = backlog;
    }
    if (event->type == TF_EVENT_ACK && !event->duplicate) {
        tf_spool_set_last_ack(tf_spooler_out(spooler), event->seq, event->timestamp_ms, tf_edge_wall_ms());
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
    char path[TF_SPOOL_FOLDER_MAX + sizeof(TF_SPOOL_REFUSED_FILE)];
    (void)snprintf(path, sizeof(path), "%s/" TF_SPOOL_REFUSED_FILE, spooler->parts[0].folder);
    tf_spool_dir_follow(spooler->config->dir);
    const int fd = openat(spooler->config->dir->fd, path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "a");
    if (file != NULL && prepare(file, spooler->config->bytes_max != 0 ? spooler->config->bytes_max : TF_SPOOL_BYTES)) {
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
    const tf_files files = tf_disk_files_get(spooler->parts[0].disk);
    const bool ok = file != NULL && fflush(file) == 0 && !ferror(file) && fdatasync(fileno(file)) == 0 &&
                    files.table->sync_dir(files.ctx, "") == TF_OK;
    const int error = errno;
    if (file != NULL) {
        (void)fclose(file);
    }
    errno = error;
    return ok;
}
