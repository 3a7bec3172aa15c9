/* A computer that runs `twofold relay` under a service manager, which restarts it. Its configuration and data directory
 * are real files, and its store is on a virtual card or in a shared database. Only machine.c changes the struct. */
#ifndef TF_TESTS_SIM_FLEET_MACHINE_H
#define TF_TESTS_SIM_FLEET_MACHINE_H

#include <event2/buffer.h>
#include <jansson.h>

#include "node/relay/relay.h"
#include "node/runtime/node_env.h"
#include "tests/sim/fleet/card.h"
#include "tests/sim/fleet/world.h"

#define LABEL_LEN 32u
#define LARGE_DISK (UINT64_C(1) << 36)

typedef struct machine machine;

typedef struct machine_config {
    const char *label; /* unique; copied */
    disk *database;    /* borrowed; NULL: the embedded store */
    uint64_t capacity; /* bytes */
    void (*on_log)(void *ctx, const char *line);
    void (*on_change)(void *ctx); /* the relay has started or ended */
    void *ctx;
    bool falls_back;
    bool lacks_battery; /* its clock stands still while the power is off */
    sim_clock_sources clock_sources;
} machine_config;

struct machine {
    machine_config config;
    char label[LABEL_LEN];
    char data[PATH_LEN];
    char file[PATH_LEN];              /* the configuration, which the caller writes */
    char id[TF_NODE_ID_TEXT_LEN + 1]; /* known from its first start */
    process process;
    sim_interface *loopback;
    unsigned neighbors; /* on the loopback */
    tf_test_heap heap;
    card *card;
    uint64_t taken; /* bytes of the card, by other programs */
    disk_weather weather;
    tf_store store;
    tf_node_env env;
    tf_config_flags flags; /* --data */
    tf_log *log;
    tf_daemon *relay; /* NULL: it does not run */
    bool is_draining;
    bool is_full;   /* according to its log */
    unsigned holds; /* reasons why it must not start */
    tf_time start_at;
    int64_t clock_error_ms;
    tf_time clock_set_at; /* by machine_set_clock_error */
    bool is_clock_upset;  /* likewise; NTP then leaves it alone */
    tf_time off_since;    /* 0: it has power */
    tf_time booted_at;
    tf_time ntp_at;          /* when NTP corrects a resumed clock; 0: never */
    tf_time synchronized_at; /* when it last did */
    tf_time started_at;
    int admin; /* the socket of a request; -1: none */
    struct evbuffer *reply;
};

/* It starts when the world next runs. */
void machine_init(machine *m, const machine_config *config);
/* Switches it off for good. The struct stays in place until the world ends. */
void machine_scrap(machine *m);
/* Lets the programs of another host reach it at 127.0.0.1, as local programs do. Add its other interfaces first. */
void machine_attach(machine *m, sim_host *host);

/* Ends the relay, which stays down until machine_release. DISK_STOP drains it first, and DISK_CRASH cuts the power. */
void machine_hold(machine *m, disk_end how);
void machine_release(machine *m, tf_time delay);
void machine_restart(machine *m, disk_end how, tf_time delay);
void machine_reload(machine *m);
void machine_set_clock_error(machine *m, int64_t error_ms);
/* Sets the clock right, and keeps it synchronized. */
void machine_install_ntp(machine *m);
void machine_set_weather(machine *m, const disk_weather *weather);
void machine_enlarge_disk(machine *m);
/* As `df` shows them for its card. */
uint64_t machine_free_bytes(const machine *m);
/* Other programs now have this much of its card. The relay is not told. */
void machine_set_taken(machine *m, uint64_t bytes);
/* Kills the relay and deletes its key, so that it starts with a new one. */
void machine_delete_key(machine *m);

/* Copies the data directory, with the store, to the real directory `image`, which it replaces. */
void machine_save(machine *m, const char *image);
/* These three cut the power first. */
void machine_load(machine *m, const char *image);
void machine_wipe_store(machine *m);
/* Runs `twofold backup` on the image's store, and `twofold restore` in place of this machine's. */
void machine_restore(machine *m, const char *image);

/* Starts a request to the admin socket, such as "GET /api/v1/status". False: the relay is down or has one already. */
bool machine_request(machine *m, const char *request);
/* False while the request runs. Then the caller owns *out, which is NULL if there was no answer. */
bool machine_take_reply(machine *m, json_t **out);
/* Both steps, while the world runs. */
json_t *machine_ask(machine *m, const char *request);

#endif
