/* The search for holes: ranges of a channel for which the index has no block. It visits every block, so the start does
 * only its first part. The caller's thread hands the rest to the filler thread, one step at a time. */
#include <stdlib.h>

#include "node/store/disk/disk_internal.h"

#define START_BLOCKS 100000u /* all of most stores, in some tens of milliseconds */
#define STEP_BLOCKS 16384u   /* a step is one transaction, for which checkpoints and a waiting caller are delayed */

typedef enum step_state { STEP_NONE, STEP_ASKED, STEP_DONE } step_state;

/* A channel that the start did not finish. */
typedef struct task {
    uint64_t channel;
    uint64_t position;
    bool is_finished;
    bool has_failed; /* while a caller waited, who has not been told yet */
} task;

/* It belongs to the filler while the state is STEP_ASKED. */
typedef struct step {
    tf_db_hole_search search;
    tf_err err;
    tf_store_damage hole;
} step;

typedef struct tf_disk_holes {
    step step;
    _Atomic int state;      /* step_state */
    _Atomic(task *) wanted; /* a caller waits for it; NULL: none */
    task *current;          /* of the step */
    size_t next;            /* the index of the task whose turn it is */
    _Atomic size_t left;    /* unfinished tasks */
    size_t count;
    task tasks[]; /* sorted by channel */
} tf_disk_holes;

static int compare_channel(const void *channel, const void *item)
{
    const uint64_t a = *(const uint64_t *)channel;
    const uint64_t b = ((const task *)item)->channel;
    return (a > b) - (a < b);
}

static task *find_unfinished(tf_disk_holes *holes, uint64_t channel)
{
    task *found = holes == NULL ? NULL : bsearch(&channel, holes->tasks, holes->count, sizeof(task), compare_channel);
    return found != NULL && !found->is_finished ? found : NULL;
}

/* What lies behind a damaged page of the index is left to readers. */
static bool ends_channel(tf_err err)
{
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED;
}

static bool is_failure(tf_err err)
{
    return err != TF_OK && err != TF_ERR_LIMIT_ITEMS && !ends_channel(err);
}

/* -- the filler thread --------------------------------------------------------------------------------------------- */

bool tf_disk_holes_has_step(const tf_disk_store *store)
{
    return store->holes != NULL && atomic_load(&store->holes->state) == STEP_ASKED;
}

bool tf_disk_holes_is_awaited(const tf_disk_store *store)
{
    return tf_disk_holes_has_step(store) && atomic_load(&store->holes->wanted) != NULL;
}

void tf_disk_holes_step(tf_disk_store *store, tf_db *db)
{
    step *s = &store->holes->step;
    s->err = db != NULL ? tf_db_hole_search_next(db, &s->search, &s->hole) : TF_ERR_IO;
    if (is_failure(s->err)) {
        (void)pthread_mutex_lock(&store->mutex);
        tf_disk_pause(store, &store->to_filler);
        (void)pthread_mutex_unlock(&store->mutex);
    }
    atomic_store(&store->holes->state, STEP_DONE);
    tf_disk_notify(store);
}

/* -- the caller's thread ------------------------------------------------------------------------------------------- */

static task *choose_task(tf_disk_holes *holes)
{
    if (holes->wanted != NULL) {
        return holes->wanted;
    }
    while (holes->tasks[holes->next].is_finished) {
        holes->next = (holes->next + 1) % holes->count;
    }
    return &holes->tasks[holes->next];
}

/* The filler is also woken at the end, to close its connection. */
static void ask_next_step(tf_disk_store *store)
{
    tf_disk_holes *holes = store->holes;
    if (holes->left > 0) {
        holes->current = choose_task(holes);
        holes->step.search = (tf_db_hole_search){holes->current->channel, holes->current->position, STEP_BLOCKS};
    }
    (void)pthread_mutex_lock(&store->mutex);
    atomic_store(&holes->state, holes->left > 0 ? STEP_ASKED : STEP_NONE);
    (void)pthread_mutex_unlock(&store->mutex);
    (void)pthread_cond_signal(&store->to_filler);
}

void tf_disk_holes_add(tf_disk_store *store, const tf_store_damage *hole)
{
    const uint64_t added = tf_catalog_add_damage(&store->catalog, hole);
    if (find_unfinished(store->holes, hole->channel) != NULL) {
        store->late_losses += added;
    }
}

bool tf_disk_holes_poll(tf_disk_store *store)
{
    tf_disk_holes *holes = store->holes;
    if (holes == NULL || atomic_load(&holes->state) != STEP_DONE) {
        return false;
    }
    task *current = holes->current;
    const tf_err err = holes->step.err;
    if (err == TF_OK) {
        tf_disk_holes_add(store, &holes->step.hole);
    }
    if (ends_channel(err)) {
        current->is_finished = true;
        holes->left--;
    } else if (is_failure(err)) { /* it is retried after all others */
        holes->next = (holes->next + 1) % holes->count;
    } else {
        current->position = holes->step.search.position;
    }
    const bool has_answer = current == holes->wanted && (ends_channel(err) || is_failure(err));
    if (has_answer) {
        current->has_failed = is_failure(err);
        holes->wanted = NULL;
    }
    ask_next_step(store);
    return has_answer;
}

/* A second caller asks again after the event for the first. */
tf_err tf_disk_find_damage(void *ctx, uint64_t channel)
{
    const tf_disk_store *store = ctx;
    task *unfinished = find_unfinished(store->holes, channel);
    if (unfinished == NULL) {
        return TF_OK;
    }
    if (unfinished->has_failed) {
        unfinished->has_failed = false;
        return TF_ERR_IO;
    }
    if (store->holes->wanted == NULL) {
        store->holes->wanted = unfinished;
    }
    return TF_ERR_AGAIN;
}

size_t tf_disk_store_unchecked(const tf_disk_store *store)
{
    return store->holes != NULL ? atomic_load(&store->holes->left) : 0;
}

uint64_t tf_disk_store_late_losses(const tf_disk_store *store)
{
    return store->late_losses;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static size_t size_for(size_t tasks)
{
    return sizeof(tf_disk_holes) + tasks * sizeof(task);
}

/* Leaves the catalog's channels from this index on to the filler. The first is searched up to `position`. */
static tf_err postpone(tf_disk_store *store, size_t index, uint64_t position)
{
    const size_t count = store->catalog.channels.count - index;
    tf_disk_holes *holes = tf_alloc(store->config.mem, size_for(count));
    if (holes == NULL) {
        return TF_ERR_NOMEM;
    }
    for (size_t i = 0; i < count; i++) {
        holes->tasks[i].channel = store->catalog.channels.items[index + i].number;
    }
    holes->tasks[0].position = position;
    holes->count = count;
    holes->left = count;
    store->holes = holes;
    ask_next_step(store);
    return TF_OK;
}

tf_err tf_disk_holes_init(tf_disk_store *store)
{
    tf_db_hole_search search = {.blocks = START_BLOCKS};
    for (size_t i = 0; i < store->catalog.channels.count; i++) {
        tf_store_damage hole;
        tf_err err = TF_OK;
        search.channel = store->catalog.channels.items[i].number;
        search.position = 0;
        while ((err = tf_db_hole_search_next(store->apply_db, &search, &hole)) == TF_OK) {
            tf_disk_holes_add(store, &hole);
        }
        if (err == TF_ERR_LIMIT_ITEMS) {
            return postpone(store, i, search.position);
        }
        if (is_failure(err)) {
            return err;
        }
    }
    return TF_OK;
}

void tf_disk_holes_clear(tf_disk_store *store)
{
    if (store->holes != NULL) {
        tf_free(store->config.mem, store->holes, size_for(store->holes->count));
    }
}
