/* Nodes with a registry, and the checks that every kind of store must pass. */
#ifndef TF_TESTS_UNIT_REGISTRY_WORLD_H
#define TF_TESTS_UNIT_REGISTRY_WORLD_H

#include "node/fleet/registry_node.h"
#include "node/runtime/inspect.h"
#include "tests/unit/library_world.h"
#include "tests/unit/registry_requests.h"

#define KEYS_MAX 65536u
#define EXPECT(which, request, code) ck_assert_str_eq(tf_registry_outcome_code(ask(which, request)), code)
#define UNTIL(condition)                                                                                               \
    while (!(condition)) {                                                                                             \
        turn();                                                                                                        \
    }

typedef struct relay {
    tf_registry_node *registry;
    bool admitted[KEYS_MAX];
    size_t count; /* of them */
    size_t changes;
    size_t unanswered;
    size_t outcomes[TF_REGISTRY_OUTCOME_COUNT];
    tf_registry_answer answer; /* the last one */
} relay;

static relay relays[NODES];

static inline void set_admitted(relay *r, const tf_registry_peer *peer, bool is_admitted)
{
    uint32_t number = 0;
    memcpy(&number, peer->key.bytes + 1, sizeof(number));
    TF_ASSERT(r->admitted[number] != is_admitted);
    r->admitted[number] = is_admitted;
    r->count = is_admitted ? r->count + 1 : r->count - 1;
    r->changes++;
}

static inline void on_added(void *ctx, const tf_registry_peer *peer)
{
    set_admitted(ctx, peer, true);
}

static inline void on_removed(void *ctx, const tf_registry_peer *peer)
{
    set_admitted(ctx, peer, false);
}

static inline bool is_depot(void *ctx, tf_slice name)
{
    (void)ctx;
    return tf_slice_eq(name, S("depot"));
}

static inline void on_done(void *ctx, const tf_registry_answer *answer)
{
    relay *r = ctx;
    r->answer = *answer;
    r->outcomes[answer->outcome]++;
    r->unanswered--;
}

static inline void close_registry(int which)
{
    tf_registry_node_close(relays[which].registry);
    memset(&relays[which], 0, sizeof(relays[which]));
}

static inline void open_registry(int which)
{
    tf_registry_owner owner = {
        .peer_added = on_added, .peer_removed = on_removed, .is_reserved = is_depot, .ctx = &relays[which]};
    close_registry(which);
    OK(tf_registry_node_open(&relays[which].registry, nodes[which], &owner));
    ck_assert(!tf_registry_node_is_loaded(relays[which].registry));
    UNTIL(tf_registry_node_is_loaded(relays[which].registry))
}

static inline void submit(int which, tf_registry_request request)
{
    relays[which].unanswered++;
    TF_ASSERT(tf_registry_node_request(relays[which].registry, &request, on_done, &relays[which]) == TF_OK);
}

static inline tf_registry_outcome ask(int which, tf_registry_request request)
{
    submit(which, request);
    UNTIL(relays[which].unanswered == 0)
    return relays[which].answer.outcome;
}

/* Enrolls the keys from `first` to below `end` with ticket 1, and does not wait for the last of them. */
static inline void enroll_many(int which, uint32_t first, uint32_t end)
{
    char name[16];
    for (uint32_t key = first; key < end; key++) {
        (void)snprintf(name, sizeof(name), "car%u", key);
        UNTIL(relays[which].unanswered < 200)
        submit(which, enrolling(1, key, name));
    }
}

/* All zero if the store has no such channel. */
static inline tf_store_channel stored(int which, const char *name)
{
    const tf_store *store = tf_node_inspect(nodes[which]).store;
    tf_store_channel channel;
    return store->table->channel_find(store->ctx, S(name), &channel) == TF_OK ? channel : (tf_store_channel){0};
}

static inline void finish_relays(void)
{
    close_registry(HOST);
    close_registry(GUEST);
    finish();
}

/* -- checks; HOST has a registry on an empty store ------------------------------------------------------------------ */

static inline void check_first_invitation_creates_the_table(void)
{
    tf_registry_node *registry = relays[HOST].registry;
    tf_registry_relay listed[TF_REGISTRY_RELAYS_MAX];
    tf_registry_node_set_address(registry, S("a.example:7420"));
    EXPECT(HOST, enrolling(1, 1, "car"), "unknown_ticket");
    EXPECT(HOST, removing("car"), "no_such_peer");
    EXPECT(HOST, revoking(1), "unknown_ticket");
    EXPECT(HOST, replacing(1, "car", NULL), "no_such_peer");
    EXPECT(HOST, inviting(1, "depot", 1, NULL), "name_reserved");
    EXPECT(HOST, inviting(1, "..", 1, NULL), "name_invalid");
    ck_assert(stored(HOST, "$registry").number == 0 && !tf_registry_node_has_open_invitation(registry));

    EXPECT(HOST, inviting(1, "", 2, "cars"), "ok");
    ck_assert(tf_registry_node_has_open_invitation(registry) && tf_registry_node_problem(registry) == NULL);
    ck_assert(tf_registry_relays(tf_registry_node_rows(registry), tf_registry_node_now_ms(registry), listed) >= 1);
    EXPECT(HOST, enrolling(1, 1, "depot"), "name_reserved");
    EXPECT(HOST, enrolling(1, 1, "car"), "ok");
    ck_assert(relays[HOST].admitted[1] && strcmp(relays[HOST].answer.peer.name, "car") == 0);
    EXPECT(HOST, removing("car"), "ok");
    ck_assert(!relays[HOST].admitted[1] && relays[HOST].answer.ticket_is_open);
    EXPECT(HOST, enrolling(1, 1, "car"), "key_removed");
    EXPECT(HOST, enrolling(1, 2, "van"), "ok");
    ck_assert(!tf_registry_node_has_open_invitation(registry));
}

static inline tf_local_channel *subscribe_as(uint32_t key, const char *cursor)
{
    tf_node_id id = key_of(key);
    tf_local_channel *local = open_local(HOST, &(tf_local_options){.origin = &id});
    OK(tf_local_subscribe_durable(local, TF_START_FIRST, 0, S(cursor)));
    return local;
}

/* 0: there is no such cursor on the channel "news". */
static inline uint64_t cursor_of(int which, uint32_t key, const char *name)
{
    const tf_store *store = tf_node_inspect(nodes[which]).store;
    tf_node_id id = key_of(key);
    tf_store_cursor cursor = {0};
    (void)store->table->cursor_find(store->ctx, stored(which, "news").number, &id, S(name), &cursor);
    return cursor.next;
}

/* Key 1 is enrolled as "car" and has confirmed the first of two messages. Ticket 2 replaces it. */
static inline void prepare_replacement(void)
{
    EXPECT(HOST, inviting(1, "car", 1, "cars"), "ok");
    EXPECT(HOST, enrolling(1, 1, ""), "ok");
    EXPECT(HOST, replacing(2, "car", NULL), "ok");
    tf_local_channel *local = subscribe_as(1, "pull");
    say(local, "a", "one");
    say(local, "b", "two");
    (void)await(HOST, TF_EVENT_ACTIVITY);
    (void)await(HOST, TF_EVENT_ACTIVITY);
    OK(tf_local_confirm(local, 1));
    (void)await(HOST, TF_EVENT_CONFIRMED);
    tf_local_free(local);
}

static inline void check_replacement_gets_the_cursors(int which)
{
    prepare_replacement();
    EXPECT(which, enrolling(2, 2, ""), "ok");
    ck_assert(relays[which].admitted[2] && !relays[which].admitted[1]);
    ck_assert(cursor_of(which, 2, "pull") == 2 && cursor_of(which, 1, "pull") == 0);
    (void)subscribe_as(2, "pull");
    ck_assert_uint_eq(await(HOST, TF_EVENT_ACTIVITY).seq, 2);
}

#endif
