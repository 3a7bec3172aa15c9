#include "node/runtime/spools.h"

#include <errno.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <xxhash.h>

#include "node/base/chain.h"
#include "node/base/name.h"
#include "node/runtime/peer.h"
#include "node/runtime/peer_send.h"
#include "node/runtime/spooler.h"

#define AWAKE_MAX 64u                           /* lanes with descriptors: four each, a quarter of the usual limit */
#define TURNS_MAX (TF_CLIENT_CHANNELS_MAX / 4u) /* leaves most names to the program */
#define RESERVES_MAX 8u              /* lanes that start with a reserve: 4 MiB to write, at the default size */
#define TURN TF_SECOND               /* after this, a lane sends no more if others wait for a turn */
#define TOTAL_SIZES 64u              /* all lanes together may use so many times the limit of one */
#define EMPTY_MAX (600 * TF_SECOND)  /* a channel in regular use keeps its reserve and its open files */
#define IDLE_MAX 64u                 /* each takes some disk space, and is read at every start */
#define PAUSE_MAX (60 * TF_SECOND)   /* between retries after a refusal; each sends at most one message */
#define HANDOVER_MAX (5 * TF_SECOND) /* for the other process of a fork to finish a write, and unlock */
#define HANDOVER_POLL_NS 5000000
#define RELOCK_PAUSE TF_SECOND /* between later attempts */
#define RUN_SPAN (20 * TF_MS)  /* starting a turn can take a sync, and the connection needs its time too */

typedef enum lane_state {
    EMPTY,
    IDLE,    /* it has been empty for long, or since the start; see retire_if_empty and load_lane */
    QUEUED,  /* it waits for a turn */
    SENDING, /* it has a turn */
    HELD,    /* by a refusal or by the disk, until `due` */
    STALLED, /* the client holds its sends back; their answers end that */
    CROWDED, /* likewise, but the client had no room for any; an answer to another lane ends that */
    LANE_STATES
} lane_state;

/* The spool of one channel. */
typedef struct lane {
    tf_chain same_hash;
    tf_list_node in_state;
    tf_list_node in_awake;
    tf_list_node in_damaged; /* until that is reported */
    lane_state state;
    tf_time due; /* the end of EMPTY, SENDING or HELD */
    tf_spooler spooler;
    tf_remote *channel; /* open during its turn */
    tf_traffic traffic;
    tf_spools_stats counted; /* its part of the total */
    size_t in_flight;
    tf_time pause;      /* before the last retry; 0: no refusal since the last answer */
    int64_t since_ms;   /* none of the sends in flight is older */
    bool is_refused;    /* it is HELD, or will be at the end of its turn */
    bool has_published; /* in this process */
    bool has_reserve;   /* see tf_spool_keep_reserve */
    bool is_kept;       /* that reserve is from the last run; see load_lane */
    bool is_in_doubt;   /* those that were refused may be stored */
    char name[TF_CHANNEL_NAME_MAX + 1];
} lane;

struct tf_spools {
    tf_peer *peer;
    tf_target uri;
    tf_spool_dir dir;
    tf_spooler_config config;
    tf_map by_name;
    tf_list lanes[LANE_STATES];
    tf_list awake; /* least recently used first */
    tf_list damaged;
    size_t awake_count;
    size_t idle_count;
    size_t turns;
    tf_time retry_at; /* no HELD lane is due earlier */
    tf_spools_stats total;
    pid_t locker;     /* the process that took the lock */
    bool has_thread;  /* see tf_spools_acquire */
    bool has_waited;  /* for the lock, in vain */
    bool is_batching; /* see tf_spools_begin */
    lane *unsynced;   /* the lane of that batch */
    bool has_kept;    /* some lane may have is_kept */
    bool wants_room;
    bool has_room;
    bool is_locked_out; /* the peer refuses this node, or is another one; reported */
    bool has_failure;   /* not reported yet */
    char failure[TF_WHY_MAX];
    char text[TF_WHY_MAX];
};

/* -- lanes --------------------------------------------------------------------------------------------------------- */

static lane *first_in(const tf_spools *spools, lane_state state)
{
    tf_list_node *node = tf_list_first(&spools->lanes[state]);
    return node != NULL ? TF_CONTAINER(node, lane, in_state) : NULL;
}

/* `visit` may move or close the lane that it is given. */
static void each_in(tf_spools *spools, lane_state state, void (*visit)(tf_spools *spools, lane *l))
{
    tf_list_node *head = &spools->lanes[state].head;
    for (tf_list_node *node = head->next, *next = NULL; node != head; node = next) {
        next = node->next;
        visit(spools, TF_CONTAINER(node, lane, in_state));
    }
}

static void each_lane(tf_spools *spools, void (*visit)(tf_spools *spools, lane *l))
{
    for (lane_state state = EMPTY; state < LANE_STATES; state++) {
        each_in(spools, state, visit);
    }
}

static uint64_t hash_of(const tf_spools *spools, tf_slice name)
{
    return XXH3_64bits_withSeed(name.data, name.len, spools->by_name.hash_key);
}

static lane *find(const tf_spools *spools, tf_slice name)
{
    for (tf_chain *at = tf_chain_first(&spools->by_name, hash_of(spools, name)); at != NULL; at = at->next) {
        lane *l = TF_CONTAINER(at, lane, same_hash);
        if (tf_slice_eq(tf_slice_str(l->name), name)) {
            return l;
        }
    }
    return NULL;
}

/* An empty lane's bytes do not count, because no ack would end a wait for them. */
static void recount(tf_spools *spools, lane *l)
{
    const tf_spool_stats stats = tf_spooler_get_stats(&l->spooler);
    const tf_spools_stats before = l->counted;
    l->counted = (tf_spools_stats){.waiting = stats.waiting,
                                   .unsent = stats.waiting > l->in_flight ? stats.waiting - l->in_flight : 0,
                                   .refused = l->is_refused ? stats.waiting : 0,
                                   .bytes = stats.waiting > 0 ? stats.bytes : 0};
    spools->total.waiting += l->counted.waiting - before.waiting;
    spools->total.unsent += l->counted.unsent - before.unsent;
    spools->total.refused += l->counted.refused - before.refused;
    spools->total.bytes += l->counted.bytes - before.bytes;
    if (l->spooler.damaged > 0 && !tf_list_has(&l->in_damaged)) {
        tf_list_append(&spools->damaged, &l->in_damaged);
    }
}

static void move(tf_spools *spools, lane *l, lane_state state)
{
    tf_list *list = &spools->lanes[state];
    const bool goes_first = state == QUEUED && l->state != SENDING && l->traffic.priority == TF_PRIORITY_HIGH;
    spools->turns -= l->state == SENDING;
    spools->turns += state == SENDING;
    spools->idle_count -= l->state == IDLE;
    spools->idle_count += state == IDLE;
    tf_remote_free(l->channel);
    l->channel = NULL;
    l->state = state;
    tf_list_remove(&l->in_state);
    tf_list_insert(goes_first ? list->head.next : &list->head, &l->in_state);
}

/* Call it after a lane's messages have changed. */
static void review(tf_spools *spools, lane *l)
{
    recount(spools, l);
    if (l->is_refused) {
        move(spools, l, HELD);
        spools->retry_at = tf_time_min(spools->retry_at, l->due);
    } else if (l->counted.waiting == 0 && l->in_flight == 0) {
        move(spools, l, EMPTY);
        l->due = tf_edge_now() + EMPTY_MAX;
    } else if (l->state != SENDING && l->state != QUEUED) {
        move(spools, l, QUEUED);
    }
}

static void hold_up(lane *l)
{
    l->pause = tf_time_max(TF_SECOND, tf_time_min(2 * l->pause, PAUSE_MAX));
    l->due = tf_edge_now() + l->pause;
    l->is_refused = true;
}

/* -- files --------------------------------------------------------------------------------------------------------- */

static bool is_awake(const lane *l)
{
    return tf_list_has(&l->in_awake);
}

/* The lane is awake. */
static void free_reserve(tf_spools *spools, lane *l)
{
    l->has_reserve = false;
    tf_spool_free_reserve(tf_spooler_in(&l->spooler));
    recount(spools, l);
}

static void suspend(tf_spools *spools, lane *l, bool is_stale)
{
    if (l->has_reserve && !is_stale) {
        free_reserve(spools, l);
    }
    spools->awake_count -= is_awake(l);
    tf_list_remove(&l->in_awake);
    tf_spooler_suspend(&l->spooler, is_stale);
}

static void mark_stale(tf_spools *spools, lane *l)
{
    suspend(spools, l, true);
}

static bool may_write(const tf_spools *spools)
{
    return spools->config.is_borrowed || tf_file_lock_is_held(&spools->dir.lock);
}

/* For a call other than the one that opens the spools. */
static tf_err usage_if_foreign(tf_err err)
{
    return err == TF_ERR_PEER_REFUSED || err == TF_SPOOL_AWAITS_RELAY ? TF_ERR_USAGE : err;
}

/* Prefers a lane whose files can be opened again. */
static lane *next_to_suspend(const tf_spools *spools)
{
    for (tf_list_node *node = spools->awake.head.next; node != &spools->awake.head; node = node->next) {
        lane *l = TF_CONTAINER(node, lane, in_awake);
        if (tf_spool_dir_is_accessible(&spools->dir, l->spooler.parts[0].folder)) {
            return l;
        }
    }
    return TF_CONTAINER(spools->awake.head.next, lane, in_awake);
}

/* Opens a lane's files, unless they are open. */
static tf_err wake(tf_spools *spools, lane *l, char why[TF_WHY_MAX])
{
    if (!may_write(spools)) {
        return tf_why(why, "in use by another process");
    }
    if (!is_awake(l)) {
        char reason[TF_WHY_MAX] = "";
        const tf_slice name = tf_slice_str(l->name);
        tf_spool_dir_follow(&spools->dir);
        if (spools->awake_count == AWAKE_MAX) {
            suspend(spools, next_to_suspend(spools), false);
        }
        const tf_err err = l->spooler.count == 0 ? tf_spooler_open(&l->spooler, &spools->config, name, reason)
                                                 : tf_spooler_resume(&l->spooler, name, reason);
        if (err != TF_OK) {
            (void)tf_why(why, "channel %s: %s", l->name, reason);
            return err == TF_ERR_AGAIN ? TF_ERR_USAGE : err;
        }
        spools->awake_count++;
    }
    tf_list_remove(&l->in_awake);
    tf_list_append(&spools->awake, &l->in_awake);
    return TF_OK;
}

/* Wakes the lane only if there is something to write. After a failure, the next process sends some messages again, and
 * the relay discards the copies. */
static void note_progress(tf_spools *spools, lane *l, bool durably)
{
    if (!may_write(spools)) {
        return;
    }
    if (tf_spooler_note(&l->spooler, durably) != TF_OK && !is_awake(l) && wake(spools, l, NULL) == TF_OK) {
        tf_err ignored = tf_spooler_note(&l->spooler, durably);
        (void)ignored;
    }
}

static tf_err open_lane(tf_spools *spools, tf_slice name, lane **out, char why[TF_WHY_MAX])
{
    const bool gets_reserve = spools->by_name.count - spools->idle_count < RESERVES_MAX;
    *out = find(spools, name);
    if (*out != NULL) {
        const tf_err err = wake(spools, *out, why);
        if (err == TF_OK && (*out)->state == IDLE) {
            (*out)->has_reserve = gets_reserve;
        }
        return err;
    }
    lane *l = tf_map_reserve(&spools->by_name, 1) == TF_OK ? calloc(1, sizeof(*l)) : NULL;
    if (l == NULL) {
        (void)tf_why(why, "out of memory");
        return TF_ERR_NOMEM;
    }
    memcpy(l->name, name.data, name.len);
    tf_err err = wake(spools, l, why);
    if (err != TF_OK) {
        free(l);
        return err;
    }
    err = tf_chain_add(&spools->by_name, hash_of(spools, name), &l->same_hash);
    TF_ASSERT(err == TF_OK); /* reserved */
    l->has_reserve = gets_reserve;
    l->traffic = tf_spooler_load_traffic(&l->spooler);
    *out = l;
    return TF_OK;
}

/* A suspended lane is not synced, since thousands of them would delay the program's exit. */
static void close_lane(tf_spools *spools, lane *l)
{
    note_progress(spools, l, is_awake(l));
    tf_spooler_close(&l->spooler);
    tf_remote_free(l->channel);
    spools->idle_count -= l->state == IDLE;
    spools->awake_count -= is_awake(l);
    tf_list_remove(&l->in_awake);
    tf_list_remove(&l->in_state);
    tf_list_remove(&l->in_damaged);
    tf_chain_remove(&spools->by_name, hash_of(spools, tf_slice_str(l->name)), &l->same_hash);
    free(l);
}

/* Brings the lane up to date. True: it is awake and EMPTY, and its files can be closed or removed. */
static bool check_unused(tf_spools *spools, lane *l)
{
    const bool is_current = wake(spools, l, NULL) == TF_OK;
    review(spools, l);
    const bool is_unused = is_current && l->state == EMPTY && l->spooler.damaged == 0;
    return is_unused && tf_spool_dir_is_accessible(&spools->dir, l->spooler.parts[0].folder);
}

static bool remove_if_empty(tf_spools *spools, lane *l)
{
    if (!check_unused(spools, l)) {
        return false;
    }
    tf_spool_dir_remove(&spools->dir, tf_slice_str(l->name));
    close_lane(spools, l);
    return true;
}

static int64_t last_ack_ms(const lane *l)
{
    return tf_spool_get_progress(tf_spooler_out(&l->spooler))->ack_ms;
}

/* By the relay's clock, because lanes are loaded in any order. NULL: none is IDLE, except perhaps `spared`. */
static lane *longest_idle(const tf_spools *spools, const lane *spared)
{
    lane *oldest = NULL;
    const tf_list_node *head = &spools->lanes[IDLE].head;
    for (tf_list_node *node = head->next; node != head; node = node->next) {
        TF_ASSERT(node != NULL);
        lane *l = TF_CONTAINER(node, lane, in_state);
        if (l != spared && (oldest == NULL || last_ack_ms(l) < last_ack_ms(oldest))) {
            oldest = l;
        }
    }
    return oldest;
}

/* The directory stays, because it has the channel's last ack. After a restart with a wrong clock, only that ack can show
 * that a message in flight is safe to send again. */
static void retire_if_empty(tf_spools *spools, lane *l)
{
    if (tf_spool_dir_may_lose_access(&spools->dir, l->spooler.parts[0].folder)) { /* it would block its channel */
        (void)remove_if_empty(spools, l);
        return;
    }
    if (!check_unused(spools, l)) {
        return;
    }
    note_progress(spools, l, true);
    free_reserve(spools, l);
    suspend(spools, l, false);
    move(spools, l, IDLE);
    lane *surplus = spools->idle_count > IDLE_MAX ? longest_idle(spools, NULL) : NULL;
    if (surplus != NULL) {
        (void)remove_if_empty(spools, surplus);
    }
}

/* An empty lane keeps the reserve that the last run has made, because a job tends to publish to the same channels again. */
static tf_err load_lane(void *ctx, tf_slice name, const char *folder, char why[TF_WHY_MAX])
{
    tf_spools *spools = ctx;
    lane *l = NULL;
    const tf_err err = open_lane(spools, name, &l, why);
    if (err != TF_OK) {
        return err;
    }
    const bool has_reserve = l->has_reserve && !tf_spool_is_small(tf_spooler_in(&l->spooler));
    if (has_reserve && !tf_spool_dir_may_lose_access(&spools->dir, folder)) {
        review(spools, l);
        spools->has_kept = l->is_kept = true;
    } else {
        retire_if_empty(spools, l);
    }
    return TF_OK;
}

static void retire_if_kept(tf_spools *spools, lane *l)
{
    if (l->is_kept && !l->has_published) {
        l->is_kept = false; /* a lane that stays EMPTY moves to the end of that list, and is visited again */
        retire_if_empty(spools, l);
    }
}

/* Those reserves give way as soon as the program publishes to another channel. */
static void retire_kept(tf_spools *spools, tf_slice published)
{
    if (!spools->has_kept) {
        return;
    }
    const lane *l = find(spools, published);
    if (l == NULL || l->state == IDLE) {
        spools->has_kept = false;
        each_in(spools, EMPTY, retire_if_kept);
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

/* -- forks --------------------------------------------------------------------------------------------------------- */

static void unlock_lane(tf_spools *spools, lane *l)
{
    (void)spools;
    tf_spooler_unlock(&l->spooler);
}

static void relock_lane(tf_spools *spools, lane *l)
{
    if (!tf_spooler_relock(&l->spooler)) {
        mark_stale(spools, l);
    }
    recount(spools, l);
}

/* An open lane stays even if it is empty, because the process may be about to drop its privileges. */
static tf_err reload_lane(void *ctx, tf_slice name, const char *folder, char why[TF_WHY_MAX])
{
    const tf_spools *spools = ctx;
    const lane *l = find(spools, name);
    const bool is_current = l != NULL && !l->spooler.is_stale;
    return is_current || !tf_spool_dir_is_accessible(&spools->dir, folder) ? TF_OK : load_lane(ctx, name, folder, why);
}

void tf_spools_release(tf_spools *spools)
{
    if (spools != NULL) {
        each_lane(spools, unlock_lane);
        tf_spool_dir_unlock(&spools->dir);
        spools->config.is_borrowed = false;
    }
}

static bool can_borrow(const tf_spools *spools)
{
    return !spools->has_thread && tf_spool_dir_holder(&spools->dir) == spools->locker;
}

static tf_err await_lock(tf_spools *spools, bool *borrows, char why[TF_WHY_MAX])
{
    const tf_time end = spools->has_waited ? 0 : tf_edge_now() + HANDOVER_MAX;
    for (;;) {
        *borrows = can_borrow(spools);
        const tf_err err = *borrows ? TF_OK : tf_spool_dir_lock(&spools->dir, why);
        if (err != TF_ERR_AGAIN || tf_edge_now() >= end) {
            return err;
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = HANDOVER_POLL_NS}, NULL);
    }
}

static tf_err ensure_locked(tf_spools *spools, char why[TF_WHY_MAX])
{
    if (tf_file_lock_is_held(&spools->dir.lock)) {
        return TF_OK;
    }
    bool borrows = false;
    tf_spool_dir_follow(&spools->dir);
    tf_err err = await_lock(spools, &borrows, why);
    if (borrows && spools->config.is_borrowed) {
        return TF_OK;
    }
    spools->config.is_borrowed = borrows;
    if (err == TF_OK) {
        spools->locker = borrows ? spools->locker : getpid();
        each_lane(spools, relock_lane);
    }
    if (err == TF_OK && tf_spool_dir_is_accessible(&spools->dir, ".")) {
        err = tf_spool_dir_each(&spools->dir, reload_lane, spools, why);
    }
    spools->has_waited = err != TF_OK;
    if (err != TF_OK) {
        tf_spools_release(spools);
    }
    return err == TF_ERR_AGAIN ? TF_ERR_USAGE : usage_if_foreign(err);
}

tf_err tf_spools_acquire(tf_spools *spools, char why[TF_WHY_MAX])
{
    if (spools == NULL) {
        return TF_OK;
    }
    spools->has_thread = true;
    return ensure_locked(spools, why);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_err tf_spools_open(tf_peer *peer, const tf_target *uri, const char *dir, uint64_t bytes_max, bool takes_over,
                      char why[TF_WHY_MAX])
{
    tf_spools *spools = calloc(1, sizeof(*spools));
    if (spools == NULL) {
        (void)tf_why(why, "out of memory");
        return TF_ERR_NOMEM;
    }
    spools->peer = peer;
    spools->uri = *uri;
    spools->locker = getpid();
    spools->config = (tf_spooler_config){.dir = &spools->dir,
                                         .node = tf_peer_node(peer),
                                         .uri = &spools->uri,
                                         .bytes_max = bytes_max != 0 ? bytes_max : TF_SPOOL_BYTES,
                                         .takes_over = takes_over,
                                         .makes_subdirectory = true};
    tf_map_init(&spools->by_name, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    for (size_t i = 0; i < LANE_STATES; i++) {
        tf_list_init(&spools->lanes[i]);
    }
    tf_list_init(&spools->awake);
    tf_list_init(&spools->damaged);
    tf_client_set_user(tf_peer_client(peer), spools);
    tf_err err = tf_spool_dir_open(&spools->dir, dir, why);
    if (err == TF_OK) {
        tf_spool_dir_mark_as_parent(&spools->dir);
        err = tf_spool_dir_each(&spools->dir, load_lane, spools, why);
    }
    if (err != TF_OK) {
        tf_spools_close(spools);
    } else if (tf_spool_dir_has_nameless(&spools->dir)) {
        (void)tf_why(spools->failure, "the channel of a damaged spool is unknown; send it with `twofold pub --spool`");
        spools->has_failure = true;
    }
    return err == TF_ERR_AGAIN ? TF_ERR_USAGE : err;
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
    if (!may_write(spools)) { /* closing a log writes to it */
        each_lane(spools, mark_stale);
    }
    each_lane(spools, close_lane);
    tf_map_clear(&spools->by_name);
    tf_spool_dir_close(&spools->dir);
    tf_client_set_user(tf_peer_client(spools->peer), NULL);
    tf_wipe(&spools->uri, sizeof(spools->uri)); /* a proxy's password */
    free(spools);
}

tf_spools_stats tf_spools_get_stats(const tf_spools *spools)
{
    if (spools == NULL) {
        return (tf_spools_stats){0};
    }
    tf_spools_stats stats = spools->total;
    stats.refused = spools->is_locked_out ? stats.waiting : stats.refused;
    return stats;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

void tf_spools_opened(const tf_spools *spools, tf_remote *channel)
{
    const lane *l = spools != NULL ? find(spools, tf_remote_name(channel)) : NULL;
    if (l != NULL && l->counted.waiting > 0 && tf_client_handle_count(channel->client, channel->index) == 1) {
        tf_client_set_traffic(channel->client, tf_edge_now(), channel->index, l->traffic);
        tf_spooler_attach(&l->spooler, channel);
    }
}

static bool is_flowing(const tf_spools *spools, const lane *l)
{
    return tf_peer_window(spools->peer) > 0 && l->pause == 0;
}

static tf_err add_message(const tf_spools *spools, lane *l, const tf_spool_message *message)
{
    tf_spool *spool = tf_spooler_in(&l->spooler);
    if (tf_spool_fills_segment(spool, message)) {
        return TF_ERR_AGAIN;
    }
    if (l->has_reserve) {
        tf_spool_keep_reserve(spool);
    }
    (void)tf_spooler_set_window(&l->spooler, spools->peer);
    const bool gets_turn = l->state == SENDING || spools->turns < TURNS_MAX;
    return tf_spooler_put(&l->spooler, message, is_flowing(spools, l) && gets_turn);
}

static tf_err sync_messages(tf_spools *spools, lane *l, char why[TF_WHY_MAX])
{
    tf_spool *spool = tf_spooler_in(&l->spooler);
    const tf_err err = tf_spool_sync(spool);
    if (err != TF_OK) {
        tf_spool_drop_unsynced(spool);
        (void)tf_why(why, "channel %s: %s", l->name,
                     err == TF_ERR_AGAIN ? "it is full"
                     : err == TF_ERR_IO  ? strerror(tf_spool_errno(spool))
                                         : tf_err_text(err));
    }
    if (err == TF_ERR_IO && tf_spool_errno(spool) != EACCES) { /* after a failed write, a log takes no more */
        mark_stale(spools, l);
    }
    return err;
}

static bool is_left_over(const tf_list_node *node)
{
    const lane *l = TF_CONST_CONTAINER(node, lane, in_state);
    return !l->has_published && l->traffic.priority != TF_PRIORITY_HIGH;
}

/* A short job's own channels must not wait for all that earlier runs have left. Once only, so that those get turns too. */
static void promote(tf_spools *spools, lane *l)
{
    tf_list_node *head = &spools->lanes[QUEUED].head;
    const bool is_behind = l->state == QUEUED && l->in_state.prev != head && is_left_over(l->in_state.prev);
    if (is_behind && !l->has_published) {
        tf_list_node *place = head->next;
        while (!is_left_over(place)) {
            place = place->next;
        }
        tf_list_remove(&l->in_state);
        tf_list_insert(place, &l->in_state);
    }
    l->has_published = true;
}

static bool free_another_reserve(tf_spools *spools, const lane *needy)
{
    for (tf_list_node *node = spools->awake.head.next; node != &spools->awake.head; node = node->next) {
        TF_ASSERT(node != NULL);
        lane *l = TF_CONTAINER(node, lane, in_awake);
        if (l != needy && l->has_reserve) {
            free_reserve(spools, l);
            return true;
        }
    }
    return false;
}

/* For a channel that has found the disk full. TF_OK: try again. TF_ERR_AGAIN: acks will soon free its few segments. */
static tf_err make_room_for(tf_spools *spools, tf_slice name)
{
    const lane *l = find(spools, name);
    const bool is_small = l == NULL || tf_spool_is_small(tf_spooler_in(&l->spooler));
    if (is_small && free_another_reserve(spools, l)) {
        return TF_OK;
    }
    const bool expects_acks = l != NULL && is_flowing(spools, l) && (l->state == SENDING || l->state == QUEUED);
    if (is_small && expects_acks) {
        return TF_ERR_AGAIN;
    }
    lane *idle = longest_idle(spools, l);
    lane *oldest = idle != NULL ? idle : first_in(spools, EMPTY);
    return oldest != NULL && oldest != l && remove_if_empty(spools, oldest) ? TF_OK : TF_ERR_FULL;
}

static tf_err put(tf_spools *spools, const tf_remote *channel, const tf_spool_message *message, char why[TF_WHY_MAX])
{
    lane *l = NULL;
    if (spools->total.bytes > TOTAL_SIZES * spools->config.bytes_max) {
        (void)tf_why(why, "it is full");
        return TF_ERR_AGAIN;
    }
    retire_kept(spools, tf_remote_name(channel));
    tf_err err = open_lane(spools, tf_remote_name(channel), &l, why);
    if (err != TF_OK) {
        return usage_if_foreign(err);
    }
    err = save_traffic(l, tf_client_traffic(channel->client, channel->index), why);
    err = err != TF_OK ? err : add_message(spools, l, message);
    if (spools->is_batching) {
        TF_ASSERT(spools->unsynced == NULL || spools->unsynced == l);
        spools->unsynced = l;
        return err;
    }
    err = err != TF_OK ? err : sync_messages(spools, l, why);
    review(spools, l);
    promote(spools, l);
    return err;
}

tf_err tf_spools_put(tf_spools *spools, tf_remote *channel, const tf_remote_send_args *send, tf_dating dating,
                     char why[TF_WHY_MAX])
{
    uint8_t made[TF_CLIENT_ID_MAX];
    tf_spool_message message = {.client_id = send->client_id,
                                .meta = send->meta,
                                .body = send->body,
                                .expires_ms = send->expires_ms,
                                .dating = dating,
                                .cookie = send->cookie};
    if (message.client_id.len == 0) {
        message.client_id = tf_slice_of(made, tf_peer_make_client_id(spools->peer, made));
    } else if (!tf_client_id_is_valid(message.client_id)) {
        return tf_why(why, "invalid client id");
    }
    if (!TF_SEND_FITS(send->body.len, send->meta.len, TF_BODY_MAX)) {
        return TF_ERR_LIMIT_BYTES;
    }
    tf_err err = ensure_locked(spools, why);
    err = err != TF_OK ? err : put(spools, channel, &message, why);
    if (spools->is_batching) {
        return err;
    }
    while (err == TF_ERR_FULL && (err = make_room_for(spools, tf_remote_name(channel))) == TF_OK) {
        err = put(spools, channel, &message, why);
    }
    spools->wants_room |= err == TF_ERR_AGAIN;
    return err;
}

void tf_spools_begin(tf_spools *spools)
{
    spools->is_batching = true;
}

tf_err tf_spools_commit(tf_spools *spools, char why[TF_WHY_MAX])
{
    lane *l = spools->unsynced;
    spools->is_batching = false;
    spools->unsynced = NULL;
    if (l == NULL) {
        return TF_OK;
    }
    const tf_err err = sync_messages(spools, l, why);
    review(spools, l);
    promote(spools, l);
    return err;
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
    return TF_OK;
}

/* Like tf_spool_next. Wakes the lane only if that has to write, or its messages may be out of date. */
static tf_err next_message(tf_spools *spools, lane *l, tf_spool_message *out)
{
    if (l->spooler.is_stale && l->counted.unsent == 0) {
        return TF_ERR_CLOSED;
    }
    tf_err err = l->spooler.is_stale ? TF_ERR_IO : tf_spool_next(tf_spooler_out(&l->spooler), tf_edge_wall_ms(), out);
    if (err == TF_OK || err == TF_ERR_CLOSED) {
        return err;
    }
    err = wake(spools, l, spools->failure);
    if (err == TF_OK) {
        (void)tf_spooler_set_window(&l->spooler, spools->peer);
        err = tf_spool_next(tf_spooler_out(&l->spooler), tf_edge_wall_ms(), out);
        if (err == TF_OK || err == TF_ERR_CLOSED) {
            return err;
        }
        (void)tf_why(spools->failure, "channel %s: cannot write to the spool: %s", l->name, strerror(errno));
    }
    spools->has_failure = true;
    return TF_ERR_IO;
}

/* Until a retry succeeds, only one message is in flight. */
static void send_due(tf_spools *spools, lane *l)
{
    tf_spool_message message;
    tf_err err = l->channel != NULL ? TF_OK : open_channel(spools, l);
    while (err == TF_OK && (l->pause == 0 || l->in_flight == 0)) {
        err = next_message(spools, l, &message);
        if (err == TF_ERR_CLOSED) {
            return;
        }
        if (err == TF_OK) {
            const tf_remote_send_args send = tf_spooler_args(&message, message.cookie);
            err = tf_remote_send_with(l->channel, &send, (tf_send_extras){.dating = message.dating});
        }
        if (err == TF_ERR_CLOSED && l->in_flight == 0 && !tf_peer_is_stopped(spools->peer)) {
            err = open_channel(spools, l); /* so that the send is refused with the cause */
        } else if (err == TF_OK) {
            tf_spool_take(tf_spooler_out(&l->spooler));
            if (l->in_flight++ == 0) {
                l->since_ms = tf_edge_wall_ms();
            }
        }
    }
    const bool lacks_room = err == TF_ERR_AGAIN || err == TF_ERR_LIMIT_ITEMS; /* in the queue, or for one more name */
    if (err != TF_OK && !lacks_room && l->in_flight == 0) {
        hold_up(l);
    }
}

static void take_turn(tf_spools *spools, lane *l)
{
    const bool is_over = first_in(spools, QUEUED) != NULL && l->channel != NULL && tf_edge_now() >= l->due;
    note_progress(spools, l, false);
    const bool is_online = tf_spooler_set_window(&l->spooler, spools->peer);
    if (is_online && !is_over && !l->is_refused) {
        send_due(spools, l);
    }
    review(spools, l);
    if (l->channel == NULL) {
        return;
    }
    if (is_over && l->in_flight == 0) {
        move(spools, l, QUEUED);
    } else if (is_online && tf_client_is_stalled(l->channel->client, l->channel->index)) {
        move(spools, l, l->in_flight > 0 ? STALLED : CROWDED);
    }
}

static void retry_if_due(tf_spools *spools, lane *l)
{
    if (l->due > tf_edge_now()) {
        spools->retry_at = tf_time_min(spools->retry_at, l->due);
    } else if (l->in_flight == 0) {
        tf_spool_rewind(tf_spooler_out(&l->spooler), l->is_in_doubt ? l->since_ms : 0);
        l->is_in_doubt = l->is_refused = false;
        review(spools, l);
    }
}

static tf_time give_turns(tf_spools *spools, tf_time now)
{
    if (now >= spools->retry_at) {
        spools->retry_at = TF_NEVER;
        each_in(spools, HELD, retry_if_due);
    }
    for (lane *l; spools->turns < TURNS_MAX && (l = first_in(spools, QUEUED)) != NULL;) {
        if (tf_edge_now() >= now + RUN_SPAN) {
            return now;
        }
        move(spools, l, SENDING);
        l->due = now + TURN;
        take_turn(spools, l);
    }
    return spools->retry_at;
}

/* One at a time, since each takes a sync. */
static tf_time retire_idle(tf_spools *spools, tf_time now)
{
    lane *oldest = first_in(spools, EMPTY);
    if (oldest == NULL || oldest->due > now) {
        return oldest != NULL ? oldest->due : TF_NEVER;
    }
    retire_if_empty(spools, oldest);
    return now;
}

tf_time tf_spools_run(tf_spools *spools, tf_time now)
{
    if (spools == NULL) {
        return TF_NEVER;
    }
    if (ensure_locked(spools, NULL) != TF_OK) {
        return now + RELOCK_PAUSE;
    }
    const size_t unsent = spools->total.unsent;
    tf_time deadline = spools->config.is_borrowed ? now + RELOCK_PAUSE : TF_NEVER;
    each_in(spools, SENDING, take_turn);
    if (tf_peer_window(spools->peer) > 0) {
        deadline = tf_time_min(deadline, give_turns(spools, tf_edge_now()));
    }
    deadline = tf_time_min(deadline, retire_idle(spools, now));
    return spools->total.unsent != unsent ? now : deadline;
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

static bool set_aside(const tf_spools *spools, const lane *l, const tf_spool_message *message,
                      const tf_node_event *refusal)
{
    if (tf_peer_is_stopped(spools->peer)) {
        return false;
    }
    FILE *file = tf_spooler_open_refused(&l->spooler);
    tf_spooler_append_refused(file, message, refusal->code);
    return tf_spooler_close_refused(&l->spooler, file);
}

/* False: the program is not told, since it has just heard of the same cause. */
static bool settle(tf_spools *spools, lane *l, tf_node_event *event)
{
    tf_spool_message message;
    const bool is_ack = event->type == TF_EVENT_ACK;
    const bool can_write = !is_ack && tf_spooler_is_refusal_of_one(event->code) && wake(spools, l, NULL) == TF_OK;
    if (!tf_spool_find_taken(tf_spooler_out(&l->spooler), event->client_id, &message)) {
        return true;
    }
    if (is_ack || (can_write && set_aside(spools, l, &message, event))) {
        tf_spooler_answered(&l->spooler, message.number, event);
        l->pause = 0;
        spools->has_room = spools->wants_room;
        event->retryable = false;
        return true;
    }
    l->is_in_doubt = l->is_in_doubt || tf_slice_eq(event->code, tf_slice_str("unknown"));
    if (l->is_refused) {
        return false;
    }
    hold_up(l);
    event->retryable = true;
    return true;
}

/* Takes an ack or a refusal, and returns whether the program is told. */
static bool take_answer(tf_spools *spools, tf_node_event *event)
{
    lane *l = find(spools, event->channel != NULL ? tf_remote_name(event->channel) : event->name);
    if (l == NULL) {
        return true;
    }
    l->in_flight -= l->in_flight > 0;
    const bool is_news = settle(spools, l, event);
    if (l->state == SENDING) { /* the event may name its handle, so the rest is left to its turn */
        recount(spools, l);
    } else {
        note_progress(spools, l, false);
        review(spools, l);
    }
    if ((l = first_in(spools, CROWDED)) != NULL) {
        review(spools, l);
    }
    return is_news;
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
    if (tf_list_is_empty(&spools->damaged)) {
        return false;
    }
    lane *l = TF_CONTAINER(spools->damaged.head.next, lane, in_damaged);
    (void)tf_why(spools->text, "%llu messages in the spool are damaged and lost",
                 (unsigned long long)l->spooler.damaged);
    l->spooler.damaged = 0;
    tf_list_remove(&l->in_damaged);
    *out = (tf_node_event){.type = TF_EVENT_REFUSED,
                           .peer = spools->peer,
                           .name = tf_slice_str(l->name),
                           .code = tf_slice_str("damaged"),
                           .text = tf_slice_str(spools->text)};
    return true;
}

static bool report_failure(tf_spools *spools, tf_node_event *out)
{
    if (!spools->has_failure) {
        return false;
    }
    spools->has_failure = false;
    *out = (tf_node_event){.type = TF_EVENT_REFUSED,
                           .peer = spools->peer,
                           .code = tf_slice_str("io"),
                           .text = tf_slice_str(spools->failure),
                           .retryable = true};
    return true;
}

bool tf_spools_next_event(tf_spools *spools, tf_node_event *out)
{
    (void)ensure_locked(spools, NULL); /* an answer can write */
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
    return report_damage(spools, out) || report_failure(spools, out) || report_lockout(spools, out);
}
