/* The manual's backend: a durable subscriber that keeps a table by fingerprint. It runs between a backup and the end of
 * that shift's traffic, and catches up before each audit. */
#include <stdlib.h>

#include "node/runtime/inspect.h"
#include "proto/map.h"
#include "tests/sim/fleet/fleet.h"

struct billing {
    fleet *fleet;
    process process;
    tf_node *node; /* NULL: it does not run */
    tf_sub *sub;
    bool has_news;
    tf_map table; /* the second half of a fingerprint -> a message's number */
    bool has_row[MESSAGES_MAX];
};

static uint64_t key_of(const tf_event *event)
{
    const char *fingerprint = tf_event_text(event, "fingerprint");
    REQUIRE(fingerprint != NULL && strlen(fingerprint) == 32);
    return strtoull(fingerprint + 16, NULL, 16);
}

static void report(const fleet *f, symptom what, uint32_t number)
{
    found(what, traffic_circumstances(f, &f->ledger.messages[number]) | BIT(AT_DEPOT),
          "%s, in the table by fingerprint", ledger_describe(&f->ledger, number));
}

static void insert_or_ignore(billing *b, const tf_event *event)
{
    const fleet *f = b->fleet;
    tf_slice body;
    body.data = tf_event_bytes(event, "body", &body.len);
    if (body.len == 0) {
        return;
    }
    const uint32_t number = ledger_identify(&f->ledger, body);
    const uint64_t row = tf_map_value(&b->table, key_of(event));
    if (row == number) {
        world_log("billing ignores %s", ledger_describe(&f->ledger, number));
    } else if (row != 0) {
        report(f, NOT_DELIVERED, number);
    } else if (b->has_row[number] && !IS_RETAINED(f->ledger.messages[number].stream)) {
        report(f, REPEATED, number);
    }
    b->has_row[number] = true;
    REQUIRE(tf_map_put(&b->table, key_of(event), number) == TF_OK);
}

static void run(void *ctx)
{
    billing *b = ctx;
    if (b->node == NULL) {
        return;
    }
    tf_node_run(b->node, 0);
    bool has_work = tf_node_inspect(b->node).awake;
    for (const tf_event *event; (event = tf_node_pull(b->node)) != NULL;) {
        has_work = b->has_news = true;
        if (tf_event_type(event) == TF_EVENT_ACTIVITY) {
            insert_or_ignore(b, event);
            const tf_err err =
                tf_sub_confirm_name(b->sub, tf_event_text(event, "channel"), tf_event_number(event, "seq"));
            REQUIRE(err == TF_OK || err == TF_ERR_CLOSED);
        }
    }
    if (has_work) {
        sim_host_wake_at(b->process.host, world_now());
    }
}

billing *billing_new(fleet *f)
{
    billing *b = world_alloc(sizeof(*b));
    b->fleet = f;
    b->process = (process){.run = run, .ctx = b};
    tf_map_init(&b->table, tf_test_mem(), 1);
    world_add(&b->process, NULL);
    machine_attach(&f->depots[0].machine, b->process.host);
    return b;
}

void billing_free(billing *b)
{
    if (b != NULL) {
        tf_map_clear(&b->table);
        free(b);
    }
}

void billing_start_as(billing *b, const char *pattern, const char *durable)
{
    char key[PATH_LEN];
    char uri[128];
    tf_peer *peer = NULL;
    FORMAT(key, "%s/alice.key", world_directory());
    FORMAT(uri, "twofold://%s@127.0.0.1", b->fleet->depots[0].machine.id);
    sim_host_enter(b->process.host);
    REQUIRE(tf_node_open(&b->node, TF_OPTIONS("identity", key)) == TF_OK);
    REQUIRE(tf_node_add_peer(b->node, uri, TF_OPTIONS("routes", "stream"), &peer) == TF_OK);
    REQUIRE(tf_peer_follow(peer, pattern, TF_OPTIONS("start", "first", "durable", durable), 0, &b->sub) == TF_OK);
    sim_host_wake_at(b->process.host, world_now());
}

void billing_start(billing *b)
{
    billing_start_as(b, "cars/*", "billing");
}

bool billing_has_row(const billing *b, uint32_t number)
{
    return b->has_row[number];
}

void billing_stop(billing *b)
{
    if (b != NULL && b->node != NULL) {
        sim_host_enter(b->process.host);
        tf_node_free(b->node);
        b->node = NULL;
    }
}

void billing_catch_up(billing *b)
{
    if (b == NULL) {
        return;
    }
    billing_start(b);
    do {
        b->has_news = false;
        world_run(TF_SECOND);
    } while (b->has_news);
    billing_stop(b);
}

void billing_check_row(const billing *b, const tf_event *event, uint32_t number)
{
    if (b == NULL || IS_RETAINED(b->fleet->ledger.messages[number].stream)) { /* a copy may be appended at any time */
        return;
    }
    if (tf_map_value(&b->table, key_of(event)) != number) {
        report(b->fleet, NOT_DELIVERED, number);
    }
}
