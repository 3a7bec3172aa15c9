#include "tests/sim/fleet/database.h"

#include <stdlib.h>

#include "node/base/keep.h"
#include "node/lab/sim/disk_kind.h"
#include "node/lab/sim/slow_store.h"
#include "tests/sim/fleet/world.h"

typedef struct entry {
    struct entry *next;
    tf_store_op op;
    uint8_t bytes[];
} entry;

static struct {
    disk *owner;
    tf_store store;
    tf_store_table recording; /* the store's table, with record_group */
    entry *first;
    entry **end;
    entry **backup_end;
} journal;

static void record(const tf_store_op *op)
{
    tf_store_op copy = *op;
    tf_slice *slices[] = {&copy.name,         &copy.timeline,     &copy.cursor.name,      &copy.archive,
                          &copy.message.meta, &copy.message.body, &copy.message.client_id};
    size_t size = sizeof(entry);
    for (size_t i = 0; i < COUNT(slices); i++) {
        size += slices[i]->len;
    }
    entry *e = world_alloc(size);
    uint8_t *at = e->bytes;
    for (size_t i = 0; i < COUNT(slices); i++) {
        *slices[i] = tf_keep(&at, *slices[i]);
    }
    e->op = copy;
    *journal.end = e;
    journal.end = &e->next;
}

static void record_group(void *ctx, tf_store_group *group)
{
    journal.store.table->submit(ctx, group);
    for (size_t i = 0; i < group->count; i++) {
        if (group->ops[i].outcome == TF_REFUSAL_NONE) {
            record(&group->ops[i]);
        }
    }
}

static void attach_users(void)
{
    slow_store *first = journal.owner->state;
    journal.store = tf_memory_store_get(first->memory);
    journal.recording = *journal.store.table;
    journal.recording.submit = record_group;
    slow_store *user = first;
    do {
        user->inner = (tf_store){&journal.recording, journal.store.ctx};
        user->newest = user->changed_at = 0;
        user = user->next;
    } while (user != first);
}

static void cut_journal(entry **end)
{
    while (*end != NULL) {
        entry *e = *end;
        *end = e->next;
        free(e);
    }
    journal.end = end;
}

void database_begin_journal(disk *first)
{
    journal.owner = first;
    journal.end = &journal.first;
    attach_users();
}

void database_end_journal(void)
{
    cut_journal(&journal.first);
}

void database_back_up(void)
{
    journal.backup_end = journal.end;
}

void database_restore(void)
{
    slow_store *first = journal.owner->state;
    const tf_memory_store_config config = {.mem = journal.owner->mem, .hash_key = 1, .bytes_max = UINT64_MAX};
    tf_memory_store_free(first->memory);
    REQUIRE(tf_memory_store_new(&first->memory, &config) == TF_OK);
    attach_users();
    cut_journal(journal.backup_end);
    for (const entry *e = journal.first; e != NULL; e = e->next) {
        tf_store_op op = e->op;
        tf_store_event_type done;
        journal.store.table->submit(journal.store.ctx, &(tf_store_group){&op, 1});
        REQUIRE(journal.store.table->poll(journal.store.ctx, &done) && op.outcome == TF_REFUSAL_NONE);
        if (op.kind == TF_STORE_CREATE) { /* this loop reaches it last; the fleet deletes no channel */
            const uint64_t epoch = tf_test_random_u64(first->random);
            record(&(tf_store_op){.kind = TF_STORE_EPOCH, .channel = op.channel, .epoch = epoch});
        }
    }
}
