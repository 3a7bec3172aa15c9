#include "node/runtime/spools.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "node/base/list.h"
#include "node/base/name.h"
#include "node/runtime/peer.h"
#include "node/runtime/peer_send.h"
#include "node/runtime/spooler.h"
#include "node/sys/secret_file.h"

#define SUFFIX ".spool"
#define TRASH "removed"              /* a spool gets this name first, so that a crash leaves no part of one */
#define DIR_MAX (TF_PATH_MAX - 256u) /* leaves room for a channel's directory and its files */
#define PAUSE_MAX (60 * TF_SECOND)   /* between retries after a refusal; each sends at most one message */

/* The spool of one channel. */
typedef struct lane {
    tf_list_node in_spools;
    tf_spooler spooler;
    tf_remote *channel; /* open while messages wait */
    tf_traffic traffic;
    size_t in_flight;
    tf_time pause;    /* before the last retry; 0: no refusal since the last answer */
    tf_time retry_at; /* 0: it is not held up */
    int64_t since_ms; /* none of the sends in flight is older */
    bool is_in_doubt; /* those that were refused may be stored */
    uint64_t damaged; /* messages that are lost, until that is reported */
    char name[TF_CHANNEL_NAME_MAX + 1];
    char dir[TF_PATH_MAX];
} lane;

struct tf_spools {
    tf_peer *peer;
    tf_target uri;
    uint64_t bytes_max;
    int lock;
    tf_list lanes; /* least recently used first */
    size_t count;
    bool wants_room;
    bool has_room;
    bool is_locked_out; /* the peer refuses this node, or is another one; reported */
    char text[TF_WHY_MAX];
    char dir[DIR_MAX];
};

static lane *lane_at(const tf_spools *spools, tf_list_node *node)
{
    return node == &spools->lanes.head ? NULL : TF_CONTAINER(node, lane, in_spools);
}

#define EACH_LANE(l, spools)                                                                                           \
    for (lane * (l) = lane_at(spools, (spools)->lanes.head.next); (l) != NULL;                                         \
         (l) = lane_at(spools, (l)->in_spools.next))

static size_t waiting_in(const lane *l)
{
    tf_spool_stats stats;
    tf_spool_get_stats(l->spooler.spool, &stats);
    return stats.waiting;
}

static lane *find(const tf_spools *spools, tf_slice name)
{
    EACH_LANE(l, spools)
    {
        if (tf_slice_eq(tf_slice_str(l->name), name)) {
            return l;
        }
    }
    return NULL;
}

/* -- directories --------------------------------------------------------------------------------------------------- */

static const char *path_in(char out[TF_PATH_MAX], const char *dir, const char *name)
{
    (void)snprintf(out, TF_PATH_MAX, "%.*s/%.32s", (int)TF_PATH_MAX - 64, dir, name);
    return out;
}

static void replace_all(char *text, char from, char to)
{
    while ((text = strchr(text, from)) != NULL) {
        *text++ = to;
    }
}

static tf_err save_traffic(lane *l, tf_traffic traffic, char why[TF_WHY_MAX])
{
    if (traffic.priority == l->traffic.priority && traffic.unmetered_only == l->traffic.unmetered_only) {
        return TF_OK;
    }
    tf_err err = tf_spooler_save_traffic(&l->spooler, traffic, why);
    if (err == TF_OK) {
        l->traffic = traffic;
    }
    return err;
}

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status, (void)kind, (void)walk;
    return remove(path);
}

static void remove_directory(const tf_spools *spools, const lane *l)
{
    char path[TF_PATH_MAX];
    if (access(path_in(path, l->dir, TF_SPOOL_REFUSED_FILE), F_OK) == 0) {
        return;
    }
    (void)nftw(path_in(path, spools->dir, TRASH), remove_entry, 2, FTW_DEPTH | FTW_PHYS);
    if (rename(l->dir, path) == 0) {
        tf_sync_parent(path);
        (void)nftw(path, remove_entry, 2, FTW_DEPTH | FTW_PHYS);
    }
}

/* -- lanes --------------------------------------------------------------------------------------------------------- */

/* After a failure, the next process sends some messages again, and the relay discards the copies. */
static void note_progress(const lane *l, bool durably)
{
    tf_err ignored = tf_spool_note(l->spooler.spool, durably);
    (void)ignored;
}

static void close_lane(tf_spools *spools, lane *l)
{
    note_progress(l, true);
    tf_spooler_close(&l->spooler);
    tf_remote_free(l->channel);
    tf_list_remove(&l->in_spools);
    spools->count--;
    free(l);
}

static bool make_room(tf_spools *spools)
{
    if (spools->count < TF_SPOOLS_MAX) {
        return true;
    }
    EACH_LANE(l, spools)
    {
        if (waiting_in(l) == 0 && l->damaged == 0) {
            note_progress(l, true);
            remove_directory(spools, l);
            close_lane(spools, l);
            return true;
        }
    }
    return false;
}

static tf_err open_lane(tf_spools *spools, tf_slice name, lane **out, char why[TF_WHY_MAX])
{
    char reason[TF_WHY_MAX] = "out of memory";
    tf_spool_stats stats;
    if (!make_room(spools)) {
        (void)tf_why(why, "%u channels have messages waiting, which is the limit", TF_SPOOLS_MAX);
        return TF_ERR_LIMIT_ITEMS;
    }
    lane *l = calloc(1, sizeof(*l));
    tf_err err = TF_ERR_NOMEM;
    if (l != NULL) {
        memcpy(l->name, name.data, name.len);
        (void)snprintf(l->dir, sizeof(l->dir), "%s/%s" SUFFIX, spools->dir, l->name);
        replace_all(l->dir + strlen(spools->dir) + 1, '/', '+');
        l->spooler = (tf_spooler){.dir = l->dir, .bytes_max = spools->bytes_max};
        err = tf_spooler_open(&l->spooler, tf_peer_node(spools->peer), &spools->uri, name, false, reason);
    }
    if (err != TF_OK) {
        (void)tf_why(why, "channel %.*s: %s", (int)name.len, (const char *)name.data, reason);
        if (l != NULL) {
            tf_spooler_close(&l->spooler);
        }
        free(l);
        return err == TF_ERR_AGAIN || err == TF_ERR_PEER_REFUSED ? TF_ERR_USAGE : err;
    }
    tf_spool_get_stats(l->spooler.spool, &stats);
    l->damaged = stats.damaged;
    l->traffic = tf_spooler_load_traffic(&l->spooler);
    tf_list_append(&spools->lanes, &l->in_spools);
    spools->count++;
    *out = l;
    return TF_OK;
}

/* Opening a name again asks the peer again, if it has refused or deleted the channel. */
static tf_err open_channel(const tf_spools *spools, lane *l)
{
    tf_remote *channel = NULL;
    tf_err err = tf_remote_open(spools->peer, tf_slice_str(l->name), &channel);
    if (err != TF_OK) {
        return err;
    }
    tf_remote_free(l->channel);
    l->channel = channel;
    tf_spooler_attach(&l->spooler, channel);
    return tf_remote_set_traffic(channel, &l->traffic);
}

static void hold_up(lane *l, tf_time now)
{
    l->pause = tf_time_max(TF_SECOND, tf_time_min(2 * l->pause, PAUSE_MAX));
    l->retry_at = now + l->pause;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err take_lock(tf_spools *spools, char why[TF_WHY_MAX])
{
    char path[TF_PATH_MAX];
    if (access(path_in(path, spools->dir, TF_SPOOL_STATE_FILE), F_OK) == 0) {
        return tf_why(why, "it is the spool of a single channel, which only `twofold pub --spool` can use");
    }
    spools->lock = open(path_in(path, spools->dir, "lock"), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (spools->lock >= 0 && flock(spools->lock, LOCK_EX | LOCK_NB) == 0) {
        return TF_OK;
    }
    return errno == EWOULDBLOCK ? tf_why(why, "in use by another connection")
                                : tf_why_failed(TF_ERR_IO, "cannot lock", why);
}

static tf_err open_lanes(tf_spools *spools, char why[TF_WHY_MAX])
{
    DIR *dir = opendir(spools->dir);
    if (dir == NULL) {
        return tf_why_failed(TF_ERR_IO, "cannot list", why);
    }
    tf_err err = TF_OK;
    for (struct dirent *entry; err == TF_OK && (entry = readdir(dir)) != NULL;) {
        const char *suffix = strrchr(entry->d_name, '.');
        const tf_slice name = tf_slice_of(entry->d_name, suffix != NULL ? (size_t)(suffix - entry->d_name) : 0);
        lane *l = NULL;
        replace_all(entry->d_name, '+', '/');
        if (suffix == NULL || strcmp(suffix, SUFFIX) != 0 || !tf_channel_name_is_valid(name)) {
            continue;
        }
        err = open_lane(spools, name, &l, why);
        if (err == TF_OK && waiting_in(l) > 0 && open_channel(spools, l) != TF_OK) {
            hold_up(l, tf_edge_now());
        } else if (err == TF_OK && waiting_in(l) == 0 && l->damaged == 0) {
            remove_directory(spools, l);
            close_lane(spools, l);
        }
    }
    (void)closedir(dir);
    return err;
}

tf_err tf_spools_open(tf_peer *peer, const tf_target *uri, const char *dir, uint64_t bytes_max, char why[TF_WHY_MAX])
{
    char absolute[TF_PATH_MAX]; /* the program may change its working directory */
    tf_err err = tf_directory_make(dir, why);
    if (err != TF_OK) {
        return err;
    }
    if (realpath(dir, absolute) == NULL || strlen(absolute) >= DIR_MAX) {
        return tf_why(why, "the path is too long, or cannot be resolved");
    }
    tf_spools *spools = calloc(1, sizeof(*spools));
    if (spools == NULL) {
        (void)tf_why(why, "out of memory");
        return TF_ERR_NOMEM;
    }
    spools->peer = peer;
    spools->uri = *uri;
    spools->bytes_max = bytes_max;
    spools->lock = -1;
    memcpy(spools->dir, absolute, strlen(absolute) + 1);
    tf_list_init(&spools->lanes);
    tf_client_set_user(tf_peer_client(peer), spools);
    err = take_lock(spools, why);
    err = err != TF_OK ? err : open_lanes(spools, why);
    if (err != TF_OK) {
        tf_spools_close(spools);
    }
    return err;
}

tf_spools *tf_peer_spools(const tf_peer *peer)
{
    return tf_peer_client(peer) != NULL ? tf_client_user(tf_peer_client(peer)) : NULL;
}

tf_spools *tf_remote_spools(const tf_remote *channel)
{
    return channel != NULL ? tf_client_user(channel->client) : NULL;
}

void tf_spools_close(tf_spools *spools)
{
    if (spools == NULL) {
        return;
    }
    for (lane *l = lane_at(spools, spools->lanes.head.next), *next = NULL; l != NULL; l = next) {
        next = lane_at(spools, l->in_spools.next);
        close_lane(spools, l);
    }
    if (spools->lock >= 0) {
        (void)close(spools->lock);
    }
    tf_client_set_user(tf_peer_client(spools->peer), NULL);
    tf_wipe(&spools->uri, sizeof(spools->uri)); /* a proxy's password */
    free(spools);
}

tf_spools_stats tf_spools_get_stats(const tf_spools *spools)
{
    tf_spools_stats stats = {0};
    if (spools == NULL) {
        return stats;
    }
    EACH_LANE(l, spools)
    {
        const size_t waiting = waiting_in(l);
        stats.waiting += waiting;
        stats.unsent += waiting - l->in_flight;
        stats.refused += l->retry_at != 0 || spools->is_locked_out ? waiting : 0;
    }
    return stats;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

static tf_err write_message(const tf_spools *spools, lane *l, const tf_spool_message *message, char why[TF_WHY_MAX])
{
    tf_spool *spool = l->spooler.spool;
    const bool is_sent_at_once = tf_spooler_set_window(&l->spooler, spools->peer) && l->pause == 0;
    tf_err err = tf_spool_put(spool, message, tf_edge_wall_ms(), is_sent_at_once);
    err = err != TF_OK ? err : tf_spool_sync(spool);
    if (err != TF_OK) {
        tf_spool_drop_unsynced(spool);
        (void)tf_why(why, "channel %s: %s", l->name,
                     err == TF_ERR_AGAIN ? "it is full"
                     : err == TF_ERR_IO  ? strerror(tf_spool_errno(spool))
                                         : tf_err_text(err));
    }
    return err;
}

tf_err tf_spools_put(tf_spools *spools, tf_remote *channel, const tf_remote_send_args *send, char why[TF_WHY_MAX])
{
    uint8_t made[TF_CLIENT_ID_MAX];
    tf_spool_message message = {.client_id = send->client_id,
                                .meta = send->meta,
                                .body = send->body,
                                .expires_ms = send->expires_ms,
                                .cookie = send->cookie};
    if (message.client_id.len == 0) {
        message.client_id = tf_slice_of(made, tf_peer_make_client_id(spools->peer, made));
    } else if (!tf_client_id_is_valid(message.client_id)) {
        return tf_why(why, "invalid client id");
    }
    if (!TF_SEND_FITS(send->body.len, send->meta.len, TF_BODY_MAX)) {
        return TF_ERR_LIMIT_BYTES;
    }
    lane *l = find(spools, tf_remote_name(channel));
    tf_err err = l != NULL ? TF_OK : open_lane(spools, tf_remote_name(channel), &l, why);
    err = err != TF_OK ? err : save_traffic(l, tf_client_traffic(channel->client, channel->index), why);
    err = err != TF_OK || l->channel != NULL ? err : open_channel(spools, l);
    err = err != TF_OK ? err : write_message(spools, l, &message, why);
    if (err == TF_OK) {
        tf_list_remove(&l->in_spools);
        tf_list_append(&spools->lanes, &l->in_spools);
    } else if (err == TF_ERR_AGAIN) {
        spools->wants_room = true;
    }
    return err;
}

/* Returns whether it has queued a send. Until a retry succeeds, only one message is in flight. */
static bool send_due(const tf_spools *spools, lane *l, tf_time now)
{
    tf_spool_message message;
    const size_t before = l->in_flight;
    tf_err err = TF_OK;
    while (err == TF_OK && (l->pause == 0 || l->in_flight == 0)) {
        err = tf_spool_next(l->spooler.spool, tf_edge_wall_ms(), &message);
        if (err == TF_ERR_CLOSED) {
            return l->in_flight > before;
        }
        if (err == TF_OK) {
            const tf_remote_send_args send = tf_spooler_args(&message, message.cookie);
            err = tf_remote_send_with(l->channel, &send, 0, false);
        }
        if (err == TF_ERR_CLOSED && l->in_flight == 0 && !tf_peer_is_stopped(spools->peer)) {
            err = open_channel(spools, l); /* so that the send is refused with the cause */
        } else if (err == TF_OK) {
            tf_spool_take(l->spooler.spool);
            if (l->in_flight++ == 0) {
                l->since_ms = tf_edge_wall_ms();
            }
        }
    }
    if (err != TF_OK && err != TF_ERR_AGAIN && l->in_flight == 0) {
        hold_up(l, now);
    }
    return l->in_flight > before;
}

static tf_time run_lane(const tf_spools *spools, lane *l, tf_time now)
{
    note_progress(l, false);
    if (waiting_in(l) == 0) {
        tf_remote_free(l->channel);
        l->channel = NULL;
        return TF_NEVER;
    }
    if (!tf_spooler_set_window(&l->spooler, spools->peer) || (l->retry_at != 0 && l->in_flight > 0)) {
        return TF_NEVER;
    }
    if (l->retry_at != 0 && now >= l->retry_at) {
        tf_spool_rewind(l->spooler.spool, l->is_in_doubt ? l->since_ms : 0);
        l->is_in_doubt = false;
        l->retry_at = 0;
        if (open_channel(spools, l) != TF_OK) {
            hold_up(l, now);
        }
    }
    if (l->retry_at == 0 && send_due(spools, l, now)) {
        return now;
    }
    return l->retry_at != 0 ? l->retry_at : TF_NEVER;
}

tf_time tf_spools_run(tf_spools *spools, tf_time now)
{
    tf_time deadline = TF_NEVER;
    if (spools == NULL) {
        return deadline;
    }
    EACH_LANE(l, spools)
    {
        deadline = tf_time_min(deadline, run_lane(spools, l, now));
    }
    return deadline;
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

static bool set_aside(const tf_spools *spools, const lane *l, const tf_spool_message *message,
                      const tf_node_event *refusal)
{
    if (tf_peer_is_stopped(spools->peer) || !tf_spooler_is_refusal_of_one(refusal->code)) {
        return false;
    }
    FILE *file = tf_spooler_open_refused(&l->spooler);
    tf_spooler_append_refused(file, message, refusal->code);
    return tf_spooler_close_refused(&l->spooler, file);
}

/* Takes an ack or a refusal. False: the program is not told, since it has just heard of the same cause. */
static bool take_answer(tf_spools *spools, tf_node_event *event)
{
    tf_spool_message message;
    lane *l = find(spools, event->channel != NULL ? tf_remote_name(event->channel) : event->name);
    if (l == NULL || l->in_flight == 0 || !tf_spool_find_taken(l->spooler.spool, event->client_id, &message)) {
        return true;
    }
    l->in_flight--;
    if (event->type == TF_EVENT_ACK || set_aside(spools, l, &message, event)) {
        tf_spooler_answered(&l->spooler, message.number, event);
        l->pause = 0;
        spools->has_room = spools->wants_room;
        event->retryable = false;
        return true;
    }
    l->is_in_doubt = l->is_in_doubt || tf_slice_eq(event->code, tf_slice_str("unknown"));
    if (l->retry_at != 0) {
        return false;
    }
    hold_up(l, tf_edge_now());
    event->retryable = true;
    return true;
}

/* Such a peer goes on dialling, so nothing else tells the program. */
static bool report_lockout(tf_spools *spools, tf_node_event *out)
{
    const tf_peer_failure *failure = tf_peer_last_failure(spools->peer);
    const bool is_refused = failure->cause == TF_WAIT_REFUSED && failure->code != NULL &&
                            strcmp(failure->code, tf_close_text(TF_CLOSE_REFUSED)) == 0;
    const bool was_reported = spools->is_locked_out;
    spools->is_locked_out = !tf_peer_is_online(spools->peer) && (is_refused || failure->cause == TF_WAIT_WRONG_HOST);
    if (!spools->is_locked_out || was_reported) {
        return false;
    }
    *out = (tf_node_event){.type = TF_EVENT_REFUSED,
                           .peer = spools->peer,
                           .code = tf_slice_str(is_refused ? "unauthorized" : "wrong_host"),
                           .text = tf_slice_str(failure->text),
                           .retryable = true};
    return true;
}

static bool report_damage(tf_spools *spools, tf_node_event *out)
{
    EACH_LANE(l, spools)
    {
        if (l->damaged > 0) {
            (void)tf_why(spools->text, "%llu messages in the spool are damaged and lost",
                         (unsigned long long)l->damaged);
            l->damaged = 0;
            *out = (tf_node_event){.type = TF_EVENT_REFUSED,
                                   .peer = spools->peer,
                                   .name = tf_slice_str(l->name),
                                   .code = tf_slice_str("damaged"),
                                   .text = tf_slice_str(spools->text)};
            return true;
        }
    }
    return false;
}

bool tf_spools_next_event(tf_spools *spools, tf_node_event *out)
{
    while (tf_remote_next_event(spools->peer, out)) {
        if ((out->type != TF_EVENT_ACK && out->type != TF_EVENT_REFUSED) || take_answer(spools, out)) {
            return true;
        }
    }
    if (spools->has_room) {
        spools->has_room = spools->wants_room = false;
        *out = (tf_node_event){.type = TF_EVENT_ROOM, .peer = spools->peer};
        return true;
    }
    return report_damage(spools, out) || report_lockout(spools, out);
}
