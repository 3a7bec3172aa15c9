/* The virtual disk under a relay's embedded store. The relay opens and closes the store itself, with its own settings. */
#ifndef TF_TESTS_SIM_FLEET_CARD_H
#define TF_TESTS_SIM_FLEET_CARD_H

#include "node/lab/sim/disk_kind.h"

typedef struct card card;

/* `name` is unique and outlives it. `image` is a real directory with the initial files, or NULL. */
card *card_new(const char *name, const char *image);
/* NULL is fine. */
void card_free(card *c);
/* Writes its files into a new real directory, as a snapshot of the file system would. */
void card_save(card *c, const char *image);
/* Other programs have `taken` bytes of the capacity. */
void card_set_weather(card *c, const disk_weather *weather, uint64_t capacity, uint64_t taken);
uint64_t card_store_bytes(card *c);

/* The next store that a relay opens is on this card. */
void card_mount(card *c);
/* True if the store's threads have something for the relay. */
bool card_has_news(card *c);
/* Call these two before and after the relay is freed. */
void card_begin_unmount(card *c, disk_end how);
void card_end_unmount(card *c, disk_end how);

#endif
