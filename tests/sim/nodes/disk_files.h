/* The file operations that disk_real.c gives to the store. */
#ifndef TF_TESTS_SIM_NODES_DISK_FILES_H
#define TF_TESTS_SIM_NODES_DISK_FILES_H

#include "node/lab/sim/disk_kind.h"
#include "tests/support/lossy_files.h"

/* The files below a store: what writes or syncs takes time and fails as the weather says, then goes to `lossy`. */
typedef struct disk_files {
    disk *disk;
    tf_lossy_files *lossy;
    tf_files inner;
    bool hurries; /* nothing takes time */
} disk_files;

void disk_files_init(disk_files *f, disk *d);
void disk_files_clear(disk_files *f);
tf_files disk_files_get(disk_files *f);

#endif
