/* The machines of a fleet and the programs around them, as the files of this simulation share them. */
#ifndef TF_TESTS_SIM_FLEET_FLEET_H
#define TF_TESTS_SIM_FLEET_FLEET_H

#include "tests/sim/fleet/findings.h"
#include "tests/sim/fleet/ledger.h"
#include "tests/sim/fleet/mqtt.h"
#include "tests/sim/fleet/shell.h"

#define RELAYS_MAX 2u
#define UPLINKS 2u
#define VEHICLES_MAX (NAMES_MAX + SHIFTS_MAX) /* a shift adds at most one */
#define SHORT_QUEUE 50u                       /* max_count with SHORT_QUEUES */
#define SHORT_AGE (7 * DAY)                   /* max_age beside it */
#define DEPOT_SHARE (32u * KIB)               /* max_bytes with SMALL_DEPOT */
#define READ_KEPT 10u                         /* the depot's max_count with --readers */
#define ARCHIVE_LIMIT (16384u * KIB)          /* its max_size at the end of such a life */
#define LOCAL_SHARE (256u * KIB)              /* max_bytes with SMALL_MQTT */
#define DAY_MS ((int64_t)(DAY / TF_MS))
#define COMMAND_AGE (7 * DAY)  /* in depot.conf, and the default for {peer} topics */
#define PROMPT (3 * TF_SECOND) /* a message's delay on fast links, including a failover between routes */

typedef struct archive archive;
typedef struct billing billing;
typedef struct fleet fleet;
typedef struct readers readers;
typedef struct vehicle vehicle;

/* An MQTT client or the broker, with what it has received. */
typedef struct device {
    fleet *fleet;
    const vehicle *vehicle; /* NULL: it is at the depot */
    mqtt mqtt;
    tf_time *arrivals; /* by message number; 0: none */
    tf_time reset_at;  /* when its session last went back in time, so that it may get earlier messages again */
    uint32_t newest[VEHICLES_MAX][STREAM_COUNT];
} device;

/* The retained messages at one place, as message numbers. 0: none. */
typedef struct values {
    uint32_t of[NAMES_MAX][STREAM_COUNT];
} values;

typedef struct depot {
    fleet *fleet;
    machine machine;
    sim_interface *internet;
    process programs;
    shell shell;
    device backend;    /* subscribes to all vehicles */
    device dispatcher; /* publishes commands */
    device guest;      /* subscribes to alarms */
    device logger;     /* like the backend, but away from the start of a shift until the fleet settles */
} depot;

typedef struct sender {
    fleet *fleet;
    process process;
    tf_node *node; /* NULL: it has nothing to send */
    tf_peer *peer;
} sender;

typedef enum role {
    CANDIDATE, /* it competes for the image's ticket */
    MEMBER,
    OUTSIDER, /* it came too late, or was removed or replaced */
    IMPOSTOR, /* a clone */
    SCRAPPED
} role;

struct vehicle {
    fleet *fleet;
    unsigned index;
    unsigned name; /* the N of "carN" */
    role role;
    unsigned store; /* identifies its store, until a wipe */
    char ticket[TF_TICKET_TEXT_MAX];
    char group[LABEL_LEN]; /* that ticket's */
    char former_ids[SHIFTS_MAX][TF_NODE_ID_TEXT_LEN + 1];
    unsigned former_id_count;
    machine machine;
    sim_interface *uplinks[UPLINKS];
    sim_wire *wires[UPLINKS][RELAYS_MAX];
    bool is_dark[UPLINKS]; /* in a storm */
    process programs;
    shell shell;
    device sensors;
    device recorder; /* with SHARED_CARDS: of video and photos, whose refusal must not hold up the sensors */
    device agent;
    device logger;       /* away like the depot's; subscribes to everything, or with SHARED_CARDS to MARK alone */
    tf_time informed_at; /* when the depot last got one of the messages of its present boot */
    tf_time cut_off_at;  /* from then on its key has no rights; TF_NEVER */
    bool was_full;       /* this and the next four: from its log, in this shift */
    bool has_logged_loss;
    bool has_deleted_sent;
    bool has_trimmed_commands;
    unsigned sessions;
};

typedef enum order {
    ORDER_REMOVE,
    ORDER_REMOVE_AGAIN,
    ORDER_RESUME,
    ORDER_INVITE,
    ORDER_REPLACE,
    ORDER_REINVITE,
    ORDER_NEW_KEY
} order;

struct fleet {
    const plan *plan;
    ledger ledger;
    depot depots[RELAYS_MAX];
    unsigned depot_count;
    process cloud;
    device broker;
    sender sender;
    billing *billing;  /* NULL in a life without a restore or --readers */
    readers *readers;  /* NULL without --readers */
    archive *archive;  /* NULL until archive_run */
    vehicle *vehicles; /* VEHICLES_MAX */
    unsigned vehicle_count;
    unsigned stores;
    circumstances history[NAMES_MAX]; /* facts about each name */
    circumstances depot_history;
    uint64_t idle_bytes; /* an hour, of the costliest healthy vehicle */
    unsigned audits;
    unsigned readings;
    unsigned losses[NAMES_MAX]; /* messages that retention has deleted before they were pushed */
    bool is_renamed[NAMES_MAX]; /* its bridge's section */
    values at_broker;
    uint32_t values_after[NAMES_MAX][LOCAL]; /* by direction: see retained_write_off */

    struct {
        const shift *plan;
        tf_time began_at;
        uint32_t first_message;
        vehicle *focus;
        circumstances active;
        circumstances so_far;
        bool are_loggers_away;
        bool has_key_conflict;
        bool has_logged_loss;    /* a relay of the depot */
        bool broker_knows_scans; /* it has taken one in this shift, before its resets began */
        tf_time write_at;        /* of the other program on the cards */
        vehicle *newcomer;       /* the depot has just enrolled it, and it has no answer yet */
        vehicle *clone;
        unsigned orders; /* bits by order: those that the operator repeats until they succeed */
        machine *asked;  /* for the first of them; NULL: no answer is due */
        tf_time ask_at;
        tf_time next_at[VEHICLES_MAX][STREAM_COUNT];
        bool was_trimmed[NAMES_MAX][STREAM_COUNT]; /* the stream's channel at the depot, for space */
    } shift;
};

#define EACH_DEPOT(d, f)                                                                                               \
    depot *d = (f)->depots;                                                                                            \
    (d) < (f)->depots + (f)->depot_count;                                                                              \
    (d)++
/* Leaves out the scrapped ones. */
#define EACH_VEHICLE(v, f)                                                                                             \
    vehicle *v = fleet_next(f, NULL);                                                                                  \
    (v) != NULL;                                                                                                       \
    (v) = fleet_next(f, v)

/* fleet.c: the machines */
fleet *fleet_new(const plan *p);
/* Also ends the world, and returns its trace. */
uint64_t fleet_free(fleet *f);
vehicle *fleet_add_vehicle(fleet *f, unsigned name, role as, const char *ticket);
void fleet_scrap(vehicle *v);
vehicle *fleet_next(const fleet *f, const vehicle *after);
/* The setup, history and incidents of this shift that concern a name. NAMES_MAX stands for the depot. */
circumstances fleet_circumstances(const fleet *f, unsigned name);
/* True if the depot's clock has been synchronized throughout. */
bool fleet_has_reliable_depot(const fleet *f);
/* True if a relay on the message's way has started since it was sent, and nothing reliable tells it how long it was off. */
bool fleet_may_misjudge_age(const fleet *f, const message *m);
/* The incident, if it is going on and concerns that name; otherwise NULL. */
const incident *fleet_incident(const fleet *f, circumstance kind, unsigned name);
/* Switches each device on or off, as its relay and the incidents require. */
void fleet_switch_devices(fleet *f);

/* sender.c: a program with a wrong clock */
void sender_init(sender *s, fleet *f);
void sender_publish(sender *s, uint32_t number, tf_slice body);

/* files.c: the configuration files, as the setup and the active incidents require */
void files_write_depot(const depot *d);
void files_write_vehicle(const vehicle *v);

/* uplinks.c */
void uplinks_add(vehicle *v);
/* True for every second vehicle of every fifth life. */
bool uplinks_block_tcp(const vehicle *v);
/* Applies the active incidents. */
void uplinks_update(const vehicle *v);
void uplinks_cut(const vehicle *v, unsigned uplink);
uint64_t uplinks_bytes(const vehicle *v);
/* A SLOW_ROUTE lasts until its queue is empty, because later packets cannot overtake. */
tf_time uplinks_slow_until(const vehicle *v);

/* traffic.c: the devices, and the checks of what they receive */
void device_init(device *d, fleet *f, const vehicle *v, mqtt_config config);
void device_clear(device *d);
/* AT_VEHICLE, AT_DEPOT or AT_BROKER */
circumstances device_place(const device *d);
/* Publishes what is due. */
void traffic_tick(fleet *f);
/* Publishes a short message in each regular stream of each member. A final round has none that expires. False: a publisher is not connected. */
bool traffic_round(fleet *f, bool is_final);
/* Changes or clears each of the vehicle's retained topics, in both directions. */
void traffic_change_values(vehicle *v);
/* True if the bridge may take the broker's resets for a refusal of the message, which it then sends late. */
bool traffic_may_be_set_aside(const fleet *f, const message *m);
/* Whether the device's subscription matches the message. */
bool traffic_is_for(const device *d, const message *m);
/* True if a copy of a card has the message, and retention may have deleted it from the original or the depot. The copy
 * then rightly sends it, after newer messages of the original. */
bool traffic_may_come_from_copy(const fleet *f, const message *m);
circumstances traffic_circumstances(const fleet *f, const message *m);

/* retained.c: the check of retained values */
/* Applies a publish, if it has the retain flag. `prefix` precedes "cars/"; on a vehicle, give its name instead. */
void retained_take(const fleet *f, values *into, const tf_mqtt_packet *publish, const char *prefix, unsigned name);
/* A store that had the name's values is gone, so each of its topics may be wrong until it is next published. */
void retained_write_off(fleet *f, unsigned name, direction way);
void retained_check(fleet *f);

/* billing.c: a backend with a table by fingerprint. The last four accept NULL. */
billing *billing_new(fleet *f);
void billing_start(billing *b);
/* Runs it as another subscription of its key. */
void billing_start_as(billing *b, const char *pattern, const char *durable);
bool billing_has_row(const billing *b, uint32_t number);
void billing_stop(billing *b);
/* Runs it, and the world, until nothing more arrives. */
void billing_catch_up(billing *b);
/* For a message that the depot has. */
void billing_check_row(const billing *b, const tf_event *event, uint32_t number);
/* After the world has ended. */
void billing_free(billing *b);

/* readers.c: absent and forgotten readers at the depot. Their `r` may be NULL. */
/* They subscribe and leave. Call it before the first vehicle exists. */
readers *readers_new(fleet *f);
/* The absent ones return one after the other, and leave again. */
void readers_catch_up(readers *r);
/* For a message that the depot lacks. True: its limit has deleted the message after all readers had it. */
bool readers_have_had(const readers *r, const message *m);
/* After an audit, the absent session may lose its database. The operator then rewinds it. */
void readers_lose_database(readers *r);
/* Releases the forgotten ones as the status says, and checks that the limit applies again. */
void readers_release(readers *r);
void readers_free(readers *r);
/* These two do what the commands do. A rewind goes to the first message, and returns its count. */
void readers_repeat_until_gone(machine *m, const char *request);
uint64_t readers_rewind(machine *m, const char *pattern, const char *name);

/* archive.c: a depot at its max_size. Call it last. The fleet frees its state. */
void archive_run(fleet *f);

/* room.c: the other program on SHARED_CARDS, and the checks of what the relay beside it accepts */
void room_tick(fleet *f);
/* Call it when the traffic ends. */
void room_check_acks(const fleet *f);

/* mistakes.c: mistakes in a vehicle's file, and their correction. Call it on a settled fleet. */
void mistakes_run(fleet *f);

/* incidents.c */
void incident_begin(fleet *f, circumstance kind);
void incident_end(fleet *f, circumstance kind);
void incidents_tick(fleet *f);
/* The vehicle's unsent and unread messages may be gone. */
void incident_wipe(vehicle *v);

/* operator.c: commands at the depot, and the checks of what the relays report */
void operator_found_fleet(fleet *f);
void operator_tick(fleet *f);
/* NULL if every bridge is running without a backlog; otherwise what is not, valid until the next call. */
const char *operator_find_backlog(fleet *f);
void operator_check_registry(fleet *f);
void operator_check_ticket_expiry(fleet *f);
void operator_check_relay_lists(fleet *f, const machine *unlisted);
bool operator_sees_warning(fleet *f, unsigned name);
/* The messages that the depot's status counts as lost for a name. */
uint64_t operator_reported_losses(fleet *f, unsigned name);

/* audit.c: reads all channels, and accounts for every message */
void audit(fleet *f);

/* life.c: runs the plan in a world that has begun, and returns the trace */
uint64_t life_run(const plan *p);

#endif
