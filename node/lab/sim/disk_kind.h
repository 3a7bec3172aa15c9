/* What an implementation of disk.h provides and may use. disk_slow.c is one; the tests add the real disk store. */
#ifndef TF_LAB_SIM_DISK_KIND_H
#define TF_LAB_SIM_DISK_KIND_H

#include "node/lab/sim/disk.h"

struct disk {
    const disk_kind *kind;
    void *state; /* owned by the kind */
    const char *name;
    uint64_t seed;
    const tf_mem *mem;
    tf_test_random random;
    disk_weather weather;
    tf_time now; /* of the last call that had a time */
    uint64_t trace;
    bool is_open;
};

typedef enum disk_end { DISK_STOP, DISK_KILL, DISK_CRASH } disk_end;

struct disk_kind {
    void (*create)(disk *d);
    void (*destroy)(disk *d);
    void (*weather)(disk *d);                         /* d->weather has changed */
    bool (*start)(disk *d, bool small, uint64_t cut); /* the power fails at operation `cut`; UINT64_MAX: never */
    tf_store (*store)(disk *d);
    void (*advance)(disk *d);
    tf_time (*deadline)(const disk *d);
    void (*end)(disk *d, disk_end how);
    bool (*peek)(disk *d, uint64_t channel, uint64_t seq, tf_stored *out); /* first <= seq <= head */
};

void disk_mix(disk *d, uint64_t value); /* into the trace */
/* Zeroed memory; aborts if there is none. */
void *disk_get(size_t size);

#endif
