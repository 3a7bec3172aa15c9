/* Backups for the model of PostgreSQL. Like an archive of its write-ahead log, a journal has every change, and a restore
 * replays it up to the backup. There is one journal at a time. */
#ifndef TF_TESTS_SIM_FLEET_DATABASE_H
#define TF_TESTS_SIM_FLEET_DATABASE_H

#include "node/lab/sim/disk.h"

/* `first` is shared, and still empty. */
void database_begin_journal(disk *first);
void database_end_journal(void);
void database_back_up(void);
/* No relay may be running. Every channel gets a new epoch, as by the manual's statement. */
void database_restore(void);

#endif
