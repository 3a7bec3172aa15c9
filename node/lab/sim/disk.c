#include "node/lab/sim/disk.h"

#include <stdlib.h>

#include "node/lab/sim/disk_kind.h"

void disk_mix(disk *d, uint64_t value)
{
    d->trace = (d->trace ^ value) * UINT64_C(0x9e3779b97f4a7c15);
    d->trace ^= d->trace >> 29;
}

void *disk_get(size_t size)
{
    void *memory = calloc(1, size);
    if (memory == NULL) {
        abort();
    }
    return memory;
}

disk *disk_new(const disk_kind *kind, const char *name, uint64_t seed, const tf_mem *mem)
{
    disk *d = disk_get(sizeof(*d));
    *d = (disk){.kind = kind, .name = name, .seed = seed, .mem = mem};
    tf_test_random_init(&d->random, seed);
    kind->create(d);
    return d;
}

void disk_free(disk *d)
{
    if (d == NULL) {
        return;
    }
    TF_ASSERT(!d->is_open);
    d->kind->destroy(d);
    free(d);
}

void disk_set_weather(disk *d, tf_time now, const disk_weather *weather)
{
    d->now = now;
    d->weather = *weather;
    d->kind->weather(d);
}

bool disk_start_cut(disk *d, tf_time now, bool small, uint64_t n)
{
    TF_ASSERT(!d->is_open);
    d->now = now;
    d->is_open = d->kind->start(d, small, n);
    disk_mix(d, d->is_open ? 1 : 2);
    return d->is_open;
}

bool disk_start(disk *d, tf_time now, bool small)
{
    return disk_start_cut(d, now, small, UINT64_MAX);
}

bool disk_is_open(const disk *d)
{
    return d->is_open;
}

tf_store disk_store(disk *d)
{
    TF_ASSERT(d->is_open);
    return d->kind->store(d);
}

void disk_advance(disk *d, tf_time now)
{
    d->now = now;
    if (!d->is_open) {
        return;
    }
    d->kind->advance(d);
}

tf_time disk_deadline(const disk *d)
{
    if (!d->is_open) {
        return TF_NEVER;
    }
    return d->kind->deadline(d);
}

static void end(disk *d, tf_time now, disk_end how)
{
    TF_ASSERT(d->is_open);
    d->now = now;
    d->kind->end(d, how);
    d->is_open = false;
    disk_mix(d, 3 + (uint64_t)how);
}

void disk_stop(disk *d, tf_time now)
{
    end(d, now, DISK_STOP);
}

void disk_kill(disk *d, tf_time now)
{
    end(d, now, DISK_KILL);
}

void disk_crash(disk *d, tf_time now)
{
    end(d, now, DISK_CRASH);
}

bool disk_peek_channel(disk *d, tf_slice channel, tf_store_channel *out)
{
    if (!d->is_open) {
        return false;
    }
    tf_store store = d->kind->store(d);
    return store.table->channel_find(store.ctx, channel, out) == TF_OK;
}

bool disk_peek(disk *d, tf_slice channel, uint64_t seq, tf_stored *out)
{
    tf_store_channel found;
    if (!disk_peek_channel(d, channel, &found) || seq < found.first || seq > found.head) {
        return false;
    }
    return d->kind->peek(d, found.number, seq, out);
}

uint64_t disk_trace(const disk *d)
{
    return d->trace;
}
