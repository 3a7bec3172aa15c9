/* The cheap kind: the store in memory, which outlives the process that has it. */
#include <stdlib.h>

#include "node/lab/sim/disk_kind.h"
#include "node/lab/sim/slow_store.h"

static void create(disk *d)
{
    d->state = disk_get(sizeof(slow_store));
    slow_init(d->state, &d->random, d->mem);
}

static void destroy(disk *d)
{
    slow_free(d->state);
    free(d->state);
}

static void set_weather(disk *d)
{
    slow_store *s = d->state;
    s->least = d->weather.least;
    s->spread = d->weather.spread;
    s->refusals = d->weather.refusals;
    s->later = d->weather.later;
    s->refuses = d->weather.failing ? TF_REFUSAL_UNAVAILABLE
                 : d->weather.full  ? TF_REFUSAL_STORE_FULL
                                    : TF_REFUSAL_NONE;
}

static bool start(disk *d, bool small, uint64_t cut)
{
    slow_store *s = d->state;
    (void)small;
    s->now = d->now;
    return cut == UINT64_MAX && !d->weather.failing;
}

static tf_store get_store(disk *d)
{
    return slow_get(d->state);
}

static void advance(disk *d)
{
    slow_store *s = d->state;
    s->now = d->now;
    disk_mix(d, d->random.state); /* drawn from by each submit, read and commit */
}

static tf_time deadline(const disk *d)
{
    return slow_deadline(d->state);
}

static void end(disk *d, disk_end how)
{
    (void)how;
    slow_crash(d->state);
}

static bool peek(disk *d, uint64_t channel, uint64_t seq, tf_stored *out)
{
    const slow_store *s = d->state;
    return s->inner.table->read(s->inner.ctx, channel, seq, out) == TF_STORE_HERE;
}

void disk_share(disk *d, disk *first)
{
    TF_ASSERT(d->kind == DISK_SLOW && first->kind == DISK_SLOW && !d->is_open && !first->is_open);
    slow_share(d->state, first->state);
}

const disk_kind disk_slow_kind = {create, destroy, set_weather, start, get_store, advance, deadline, end, peek};
