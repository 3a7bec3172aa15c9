/* tf-history: writes the store of a depot that a fleet has pushed to. It uses the index's own functions, in the order
 * in which a relay calls them, so the blocks have their real sizes and places. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/hub/timeline.h"
#include "node/store/index/db_internal.h"
#include "node/sys/edge_mem.h"

#define BODY 128u
#define UPDATE_MS 60000 /* between two updates of the index at a fleet's rate */
#define MONTH_MS ((int64_t)30 * 24 * 3600 * 1000)
#define NUMBER_MAX 1000000ul
/* A commit writes a page for each channel. Fewer commits and a large cache save most of that, and change no row. */
#define UPDATES_IN_COMMIT 50u
#define LARGE_CACHE "PRAGMA cache_size = -400000"

static const char usage[] =
    "usage: tf-history INDEX_FILE VEHICLES CHANNELS UPDATES MESSAGES\n"
    "Each vehicle has so many CHANNELS, with the names that tf-fleet uses.\n"
    "Each update of the index covers a minute, and adds MESSAGES of 128 bytes to every channel.\n"
    "The first half of the updates begins 30 days and a minute ago, so that `max_age = 30d` is due and stays due.\n"
    "The second half ends now.\n";

typedef struct content {
    uint8_t client_id[TF_CLIENT_ID_MAX];
    char body[BODY + 1];
} content;

typedef struct history {
    unsigned channels;
    unsigned channels_each; /* of a vehicle */
    unsigned updates;
    unsigned messages; /* of a channel in one update */
    int64_t end_ms;
    tf_db *db;
    uint64_t lsn;
    content *contents; /* of one update; all channels have the same */
} history;

static void require(bool ok, const char *text)
{
    if (!ok) {
        (void)fprintf(stderr, "tf-history: %s\n", text);
        _Exit(1);
    }
}

static void check(const history *h, tf_err err)
{
    require(err == TF_OK, tf_db_error_text(h->db));
}

static void apply(history *h, const tf_store_op *op)
{
    check(h, tf_db_apply_op(h->db, ++h->lsn, op));
}

static void create_channel(history *h, unsigned index)
{
    char vehicle[16];
    char name[48];
    const uint64_t number = (uint64_t)index + 1;
    (void)snprintf(vehicle, sizeof(vehicle), "car%u", index / h->channels_each);
    if (index % h->channels_each == 0) {
        (void)snprintf(name, sizeof(name), "cars/%s/log", vehicle);
    } else {
        (void)snprintf(name, sizeof(name), "cars/%s/sensor%u", vehicle, index % h->channels_each);
    }
    apply(h, &(tf_store_op){.kind = TF_STORE_CREATE, .channel = number, .epoch = number, .name = tf_slice_str(name)});
    const tf_position position = {.key = {tf_sender_of(vehicle, &(tf_node_id){{0}}), number},
                                  .generation = 1,
                                  .next = 1,
                                  .moved_ms = (uint64_t)h->end_ms};
    apply(h, &(tf_store_op){.kind = TF_STORE_POSITION, .position = position});
}

static int64_t start_of(const history *h, unsigned update)
{
    if (update < h->updates / 2) {
        return h->end_ms - MONTH_MS + ((int64_t)update - 1) * UPDATE_MS;
    }
    return h->end_ms - (int64_t)(h->updates - update) * UPDATE_MS;
}

static tf_stored make_message(const history *h, unsigned update, unsigned index)
{
    content *room = &h->contents[index];
    tf_stored message = {.seq = (uint64_t)update * h->messages + index + 1,
                         .timestamp_ms = start_of(h, update) + (int64_t)(index + 1) * UPDATE_MS / h->messages,
                         .origin = {{1}},
                         .body = tf_slice_of(room->body, BODY)};
    const tf_bridge_source source = {.seq = message.seq, .time_ms = (uint64_t)message.timestamp_ms};
    (void)snprintf(room->body, sizeof(room->body), "%-*" PRIu64, (int)BODY, message.seq);
    message.client_id = tf_bridge_id_make(source, &message.body, 1, room->client_id);
    return message;
}

/* A message with the key of a position gets no deduplication key, like every pushed message. */
static void write_update(history *h, unsigned update)
{
    uint8_t timeline[TF_STORE_TIMELINE_MAX];
    for (unsigned i = 0; i < h->messages; i++) {
        tf_store_op op = {.kind = TF_STORE_APPEND, .message = make_message(h, update, i), .position.key.lane = 1};
        if (op.message.seq == 1) {
            const tf_mark mark = {op.message.timestamp_ms, op.message.timestamp_ms};
            op.timeline = tf_slice_of(timeline, tf_timeline_add((tf_slice){NULL, 0}, mark, timeline));
        }
        for (op.channel = 1; op.channel <= h->channels; op.channel++) {
            op.message.epoch = op.channel;
            apply(h, &op);
        }
    }
    check(h, tf_db_apply_flush(h->db));
}

static void write_all(history *h)
{
    require(sqlite3_exec(h->db->sqlite, LARGE_CACHE, NULL, NULL, NULL) == SQLITE_OK, "cannot enlarge the cache");
    check(h, tf_db_apply_begin(h->db));
    for (unsigned i = 0; i < h->channels; i++) {
        create_channel(h, i);
    }
    for (unsigned update = 0; update < h->updates; update++) {
        if (update % UPDATES_IN_COMMIT == 0) {
            check(h, tf_db_apply_commit(h->db));
            check(h, tf_db_apply_begin(h->db));
        }
        write_update(h, update);
    }
    check(h, tf_db_apply_commit(h->db));
}

static bool parse_count(const char *text, unsigned *out)
{
    char *end = NULL;
    const unsigned long value = strtoul(text, &end, 10);
    *out = (unsigned)value;
    return *end == '\0' && value >= 1 && value <= NUMBER_MAX;
}

int main(int argc, char **argv)
{
    history h = {.end_ms = tf_edge_wall_ms()};
    char why[TF_WHY_MAX] = "out of memory";
    unsigned vehicles = 0;
    if (argc != 6 || !parse_count(argv[2], &vehicles) || !parse_count(argv[3], &h.channels_each) ||
        !parse_count(argv[4], &h.updates) || !parse_count(argv[5], &h.messages)) {
        (void)fputs(usage, stderr);
        return 2;
    }
    require(h.updates <= MONTH_MS / UPDATE_MS, "the updates cover more than 30 days");
    require((uint64_t)vehicles * h.channels_each <= NUMBER_MAX, "there are more than a million channels");
    h.channels = vehicles * h.channels_each;
    h.contents = calloc(h.messages, sizeof(*h.contents));
    require(h.contents != NULL, why);
    require(tf_db_open(&h.db, &(tf_db_config){.path = argv[1], .mem = tf_edge_mem()}, why) == TF_OK, why);
    check(&h, tf_db_applied(h.db, &h.lsn));
    require(h.lsn == 0, "the index is not new");
    write_all(&h);
    tf_db_free(h.db);
    free(h.contents);
    return 0;
}
