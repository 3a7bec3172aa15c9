/* A disk (node/lab/sim/disk.h) that runs the relay's own disk store, threads included, on lossy_files.h, with SQLite on
 * files_vfs.h. The threads are coroutines (threads.h) that are scheduled from the seed. Their writes and syncs take
 * virtual time; operations of the caller's thread, such as opening, take none.
 *
 * Only one world at a time may have such disks. A broken guarantee aborts the program with the disk's name and seed. */
#ifndef TF_TESTS_SIM_NODES_DISK_REAL_H
#define TF_TESTS_SIM_NODES_DISK_REAL_H

#include "node/lab/sim/disk.h"

extern const disk_kind disk_real_kind;
#define DISK_REAL (&disk_real_kind)

#endif
