/* A fleet for sim_fleet.c: a depot, vehicles that enroll and bridge, and an operator who invites and removes them. */
#ifndef TF_TESTS_SIM_NODES_SIM_FLEET_WORLD_H
#define TF_TESTS_SIM_NODES_SIM_FLEET_WORLD_H

#include "node/fleet/admitter.h"
#include "node/lab/sim/cluster.h"
#include "node/runtime/enrollment.h"

#define RELAYS_MAX 2u
#define NAMES 4u
#define VEHICLES 8u /* the first NAMES share one ticket, and the others are spares */
#define UPLINKS 2u
#define CHANNELS 2u
#define SENDS_MAX 8192u
#define DISKS_MAX 64u
#define NAME_LEN 32u
#define REQUIRE(condition) ((condition) ? (void)0 : fleet_fail(f, #condition))

typedef struct relay {
    sim_node *node;
    tf_endpoint address;
    bool is_unlisted; /* it has withdrawn its address */
    bool is_failing;  /* its store is unavailable */
    tf_admitter *admitter;
    tf_local_channel *commands[NAMES];
} relay;

/* One key. */
typedef struct vehicle {
    sim_node *node;
    unsigned name; /* an index */
    bool has_ticket;
    tf_ticket ticket;
    bearer *links[UPLINKS][RELAYS_MAX];
    tf_enrollment *enrollment;
    tf_local_channel *ups[CHANNELS];
    disk *image;            /* an earlier state of its store; may be NULL */
    bool is_enrolled;       /* or was, in the registry of some relay */
    tf_time cut_off_at;     /* from then on no relay may serve its removed key; TF_NEVER */
    uint64_t first_command; /* of a spare: the depot's cursor for its name when it was invited */
} vehicle;

/* The body of a message starts with its index in `sends`. */
typedef struct send_record {
    tf_time at;
    const vehicle *from; /* NULL: a command */
    unsigned channel;    /* of a command: the name */
    bool has_arrived;    /* a command has been seen in a store of its vehicle */
} send_record;

/* The operator's request. It is repeated until a relay gives a final answer. */
typedef struct order {
    tf_registry_verb verb; /* 0: none */
    unsigned name;
    vehicle *spare; /* of an invitation with --replace */
    relay *at;      /* NULL: no answer is due */
    tf_ticket ticket;
} order;

typedef struct fleet {
    uint64_t seed;
    bool verbose;
    cluster *cluster;
    tf_test_heap heap; /* of the disks */
    disk *disks[DISKS_MAX];
    size_t disk_count;
    relay relays[RELAYS_MAX];
    unsigned relay_count; /* two share a store */
    vehicle vehicles[VEHICLES];
    unsigned uses; /* of the shared ticket */
    order order;
    bool may_be_removed[NAMES];
    vehicle *newcomer;   /* it has just entered the registry, and has no answer yet */
    tf_time retry_until; /* after the faults, vehicles that must be refused run only until then */
    send_record sends[SENDS_MAX];
    uint64_t sent;
} fleet;

/* -- sim_fleet_world.c -- */

/* Nothing runs yet. The first order is the shared invitation. `act` gets the fleet as its ctx. */
fleet *fleet_new(uint64_t seed, bool verbose, tf_time (*act)(void *ctx, tf_time now));
/* Returns the trace. */
uint64_t fleet_free(fleet *f);
_Noreturn void fleet_fail(void *ctx, const char *what);
unsigned fleet_draw(fleet *f, unsigned below);
disk *fleet_new_disk(fleet *f, const disk_kind *kind);
const char *fleet_name(unsigned name);
/* Writes "cmd/NAME" into `out`. */
tf_slice fleet_command_channel(unsigned name, char out[NAME_LEN]);
const tf_rows *fleet_rows(const relay *r);

/* The vehicle runs. */
bool fleet_is_served_by(const vehicle *v, const relay *r);

/* These do nothing if the node is down. */
void fleet_publish(fleet *f, vehicle *v);
void fleet_command(fleet *f, relay *r, unsigned name);
/* Submits the order, unless an answer is due. */
void fleet_ask(fleet *f, relay *r);
/* Also applies at the relay's later starts. */
void fleet_set_listed(relay *r, bool is_listed);

/* -- sim_fleet_checks.c -- */

/* How many keys the shared ticket has admitted. */
unsigned fleet_uses_taken(const fleet *f);
/* At any time: only enrolled keys have sessions, and no more than the ticket allows. */
void fleet_check_admission(fleet *f);
/* Checks and records the commands in the vehicle's store, which is open. Call it before that store is discarded. */
void fleet_check_commands(fleet *f, const vehicle *v);
/* The vehicle that has the name now, according to this relay; NULL: none. */
vehicle *fleet_holder(fleet *f, const relay *r, unsigned name);
/* When all vehicles run and have had time to catch up: the registry and the messages, as this relay has them. */
void fleet_check_all(fleet *f, const relay *r);

#endif
