/* Random opens, sends, subscriptions, releases and lost sessions against a hub, and memory over many cycles. */
#include "node/base/pattern.h"
#include "node/client/client_internal.h"
#include "node/hub/hub_internal.h"
#include "tests/support/check_main.h"
#include "tests/unit/client_world.h"

#define OK(call) ck_assert_int_eq(call, TF_OK)
#define S(text) tf_slice_str(text)
/* Unlike ck_assert, it costs nothing when it holds. */
#define RULE(condition) ((condition) ? (void)0 : broken(#condition))

enum { USER, OTHER, NAMES = 3, TEXTS = 5, SLOTS = 6, STEPS = 250 };

static const char *const texts[TEXTS] = {"a/0", "a/1", "b/0", "a/*", "*/0"};

typedef struct follower {
    tf_sub *sub;
    uint64_t cookie;
    const char *text;
    tf_subscribe how;
    char durable[24];
    bool is_paused;
    size_t first_send; /* the first that was queued after it */
    uint64_t epoch[NAMES];
    uint64_t first[NAMES]; /* seqs that it got */
    uint64_t last[NAMES];
    uint64_t count[NAMES];
} follower;

typedef struct send_record {
    size_t name;
    unsigned answers;
    uint64_t seq; /* 0: not acked */
} send_record;

static struct {
    client_world cw;
    uint64_t seed;
    bool deletes; /* channels are deleted in this run, so messages may be missing */
    bool is_stopped;
    uint64_t cookies;
    size_t opens[NAMES];
    size_t handles[NAMES];
    bool is_subscribed[NAMES];
    bool has_pattern[TEXTS]; /* with handles */
    follower followers[SLOTS];
    send_record sends[STEPS];
    size_t send_count;
    size_t queries; /* without an answer */
    uint64_t from_other[NAMES];
} m;

static void broken(const char *rule)
{
    ck_abort_msg("seed %llu: %s", (unsigned long long)m.seed, rule);
}

static size_t pick(size_t count)
{
    return (size_t)(tf_rand_u64(&m.cw.w.random.rand) % count);
}

static tf_client *user(void)
{
    return m.cw.clients[USER];
}

static size_t name_number(tf_slice name)
{
    size_t i = 0;
    while (i < NAMES && !tf_slice_eq(name, S(texts[i]))) {
        i++;
    }
    return i;
}

static bool is_in_pattern(size_t name)
{
    bool found = false;
    for (size_t i = NAMES; i < TEXTS; i++) {
        found = found || (m.has_pattern[i] && tf_pattern_matches(S(texts[i]), S(texts[name])));
    }
    return found;
}

/* -- events -------------------------------------------------------------------------------------------------------- */

static void check_message(follower *f, const tf_client_event *event)
{
    size_t name = name_number(event->name);
    RULE(name < NAMES && tf_pattern_matches(S(f->text), event->name) && !f->is_paused);
    RULE(f->how.echo || !tf_node_id_eq(&event->sender, &m.cw.nodes[USER]->id));
    if (f->epoch[name] == event->epoch) {
        RULE(f->how.echo ? event->seq == f->last[name] + 1 : event->seq > f->last[name]);
    } else {
        f->first[name] = event->seq;
    }
    f->epoch[name] = event->epoch;
    f->last[name] = event->seq;
    f->count[name]++;
    if (f->how.durable.len > 0 && pick(2) == 0) {
        tf_err err = tf_client_follow_confirm(f->sub, m.cw.w.now, event->name, event->seq);
        RULE(err == TF_OK || m.deletes);
    }
}

static void check_answer(const tf_client_event *event)
{
    if (event->type == TF_CLIENT_ANSWER) {
        RULE(m.queries-- > 0);
        return;
    }
    RULE(event->type == TF_CLIENT_ACK || event->type == TF_CLIENT_REFUSED);
    send_record *send = &m.sends[event->cookie];
    RULE(event->cookie < m.send_count && send->answers++ == 0);
    RULE(!tf_slice_eq(event->code, S("client_id_conflict")));
    RULE(event->name.len == 0 || name_number(event->name) == send->name);
    send->seq = event->seq;
}

static void check_event(const tf_client_event *event)
{
    if (event->type == TF_CLIENT_ROOM || event->type == TF_CLIENT_OPENED) {
        return;
    }
    bool has_handle = tf_client_handle(user(), event->channel) != NULL;
    size_t name = has_handle ? name_number(tf_client_channel_name(user(), event->channel)) : NAMES;
    RULE(has_handle ? event->name.len == 0 && (m.opens[name] > 0 || is_in_pattern(name)) : event->name.len > 0);
    if (event->type == TF_CLIENT_ACK || event->type == TF_CLIENT_REFUSED || event->type == TF_CLIENT_ANSWER) {
        check_answer(event);
        return;
    }
    RULE(m.deletes || event->code.len == 0);
    if (has_handle) {
        RULE(event->type != TF_CLIENT_ACTIVITY || m.is_subscribed[name] || is_in_pattern(name));
        return;
    }
    if (event->cookie == 0) {
        RULE(m.has_pattern[tf_slice_eq(event->name, S(texts[NAMES])) ? NAMES : NAMES + 1]);
        return;
    }
    follower *f = &m.followers[event->cookie % SLOTS];
    RULE(f->sub != NULL && f->cookie == event->cookie);
    if (event->type == TF_CLIENT_ACTIVITY) {
        check_message(f, event);
    }
}

static void pull(size_t most)
{
    tf_client_event event;
    for (size_t i = 0; i < most && tf_client_next_event(user(), &event); i++) {
        check_event(&event);
    }
    while (most > 2 && tf_client_next_abandoned_event(tf_hub_rpc(m.cw.nodes[USER]->hub), &event)) {
        check_answer(&event);
    }
    while (tf_client_next_event(m.cw.clients[OTHER], &event)) {
    }
}

static void settle(void)
{
    for (size_t i = 0; i < 4; i++) {
        world_pass(&m.cw.w, 1);
        m.cw.w.now += 100 * TF_MS;
        pull(SIZE_MAX);
    }
}

/* -- steps --------------------------------------------------------------------------------------------------------- */

static tf_subscribe random_start(void)
{
    size_t kind = pick(3);
    return (tf_subscribe){.from.kind = kind == 0 ? TF_FROM_FIRST : TF_FROM_NEW, .is_last = kind == 1};
}

static void step_open(void)
{
    size_t name = pick(NAMES);
    size_t handle = cw_open(&m.cw, USER, texts[name]);
    RULE(m.opens[name]++ == 0 || handle == m.handles[name]);
    m.handles[name] = handle;
}

static void release(size_t name)
{
    tf_client_release(user(), m.cw.w.now, m.handles[name]);
    m.is_subscribed[name] = --m.opens[name] > 0 && m.is_subscribed[name];
}

static void step_release(void)
{
    size_t name = pick(NAMES);
    for (size_t i = pick(4); i > 0 && m.opens[name] > 0; i--) {
        release(name);
    }
}

static void step_send(void)
{
    size_t name = pick(NAMES);
    if (m.opens[name] == 0) {
        return;
    }
    tf_err err = cw_send(&m.cw, USER, m.handles[name], (unsigned)m.send_count);
    RULE(m.is_stopped ? err == TF_ERR_CLOSED : err == TF_OK || (m.deletes && err == TF_ERR_CLOSED));
    if (err == TF_OK) {
        m.sends[m.send_count++] = (send_record){.name = name};
    }
}

static void step_use_handle(void)
{
    size_t name = pick(NAMES);
    tf_subscribe how = random_start();
    tf_ask query = {.kind = m.deletes && pick(2) == 0 ? TF_ASK_DELETE : TF_ASK_INFO};
    if (m.opens[name] == 0) {
        return;
    }
    if (pick(3) == 0) {
        m.queries += tf_client_ask(user(), m.cw.w.now, m.handles[name], &query) == TF_OK ? 1u : 0u;
    } else if (m.is_subscribed[name]) {
        tf_client_unsubscribe(user(), m.cw.w.now, m.handles[name]);
        m.is_subscribed[name] = false;
    } else {
        tf_err err = tf_client_subscribe(user(), m.cw.w.now, m.handles[name], &how);
        RULE(err == TF_OK || is_in_pattern(name) || (m.deletes && err == TF_ERR_CLOSED));
        m.is_subscribed[name] = err == TF_OK;
    }
}

static void step_pattern(void)
{
    size_t text = NAMES + pick(TEXTS - NAMES);
    tf_subscribe how = random_start();
    if (pick(8) == 0) {
        m.has_pattern[text] = true;
        OK(tf_client_subscribe_pattern(user(), m.cw.w.now, S(texts[text]), &how));
    }
}

static void step_follow(void)
{
    size_t slot = pick(SLOTS);
    follower *f = &m.followers[slot];
    if (f->sub != NULL && pick(2) == 0) {
        f->is_paused = !f->is_paused;
        tf_client_follow_pause(f->sub, f->is_paused);
        return;
    }
    if (f->sub != NULL) {
        tf_client_follow_end(f->sub, m.cw.w.now);
    }
    *f = (follower){.cookie = ++m.cookies * SLOTS + slot,
                    .text = texts[pick(TEXTS)],
                    .how = random_start(),
                    .first_send = m.send_count};
    (void)snprintf(f->durable, sizeof(f->durable), "d%llu", (unsigned long long)f->cookie);
    f->how.durable = S(pick(3) == 0 ? f->durable : "");
    f->how.echo = pick(3) != 0;
    f->how.except = f->how.echo ? NULL : &m.cw.nodes[USER]->id;
    OK(tf_client_follow(user(), m.cw.w.now, S(f->text), &f->how, true, &f->sub));
    tf_client_follow_set_cookie(f->sub, f->cookie);
}

static void step_other(void)
{
    size_t name = pick(NAMES);
    size_t handle = cw_open(&m.cw, OTHER, texts[name]);
    if (m.deletes && pick(3) == 0) {
        OK(tf_client_ask(m.cw.clients[OTHER], m.cw.w.now, handle, &(tf_ask){.kind = TF_ASK_DELETE}));
    } else {
        OK(cw_send(&m.cw, OTHER, handle, 0));
        m.from_other[name]++;
    }
    tf_client_release(m.cw.clients[OTHER], m.cw.w.now, handle);
}

static void replace_client(void)
{
    tf_client_abandon(user(), m.cw.w.now);
    (void)world_step(&m.cw.w);
    cw_lose(&m.cw, USER);
    tf_client_config config = user()->config;
    tf_client_free(user());
    OK(tf_client_new(&m.cw.clients[USER], tf_hub_rpc(m.cw.nodes[USER]->hub), &config));
    m.is_stopped = false;
    memset(m.opens, 0, sizeof(m.opens));
    memset(m.is_subscribed, 0, sizeof(m.is_subscribed));
    memset(m.has_pattern, 0, sizeof(m.has_pattern));
    memset(m.followers, 0, sizeof(m.followers));
}

static void reconnect(void)
{
    if (m.cw.pairs[USER] == NULL) {
        tf_client_restart(user(), &(tf_client_config){0});
        m.is_stopped = false;
        cw_connect(&m.cw, USER);
    }
}

static void step_session(void)
{
    size_t kind = pick(24);
    if (kind == 0) {
        replace_client();
    } else if (kind < 3) {
        cw_lose(&m.cw, USER);
        tf_client_stop(user(), m.cw.w.now, TF_CLIENT_UNREACHABLE);
        m.is_stopped = true;
    } else if (kind < 8) {
        cw_lose(&m.cw, USER);
    } else {
        reconnect();
    }
}

static void step_network(void)
{
    for (size_t i = pick(3); i > 0; i--) {
        (void)world_step(&m.cw.w);
    }
    pull(pick(6));
}

/* -- the end of a run ---------------------------------------------------------------------------------------------- */

static void check_delivery(const follower *f, size_t name)
{
    tf_store_channel stored = {0};
    const tf_store *store = &m.cw.server->hub->store;
    if (f->sub == NULL || !tf_pattern_matches(S(f->text), S(texts[name])) ||
        store->table->channel_find(store->ctx, S(texts[name]), &stored) != TF_OK) {
        return;
    }
    if (f->how.from.kind == TF_FROM_FIRST) {
        RULE(f->count[name] == (f->how.echo ? stored.head : m.from_other[name]));
    }
    RULE(!f->how.echo || f->count[name] == 0 || f->last[name] == stored.head);
    RULE(!f->how.echo || !f->how.is_last || stored.head == 0 || f->count[name] > 0 || f->how.durable.len > 0);
    for (size_t i = f->first_send; f->how.echo && i < m.send_count; i++) {
        RULE(m.sends[i].name != name || m.sends[i].seq == 0 ||
             (f->count[name] > 0 && f->first[name] <= m.sends[i].seq));
    }
}

static void check_sends(void)
{
    uint64_t last[NAMES] = {0};
    for (size_t i = 0; i < m.send_count; i++) {
        const send_record *send = &m.sends[i];
        RULE(send->answers == 1);
        RULE(m.deletes || send->seq == 0 || send->seq > last[send->name]);
        last[send->name] = send->seq != 0 ? send->seq : last[send->name];
    }
    RULE(m.queries == 0 && !tf_client_has_unacked(user()));
}

static void check_nothing_is_held(void)
{
    tf_hub_stats stats;
    tf_hub_get_stats(m.cw.server->hub, &stats);
    const tf_port *port = m.cw.pairs[USER]->end[1].conn->served;
    RULE(stats.subscriptions == 0 && stats.channels == 0 && port->channels.count == 0);
    RULE(tf_client_channel_count(user()) == 0 && user()->open_names == 0 && user()->subscriptions == 0);
    RULE(m.cw.server->failures == 0 && m.cw.nodes[USER]->failures == 0);
}

static void release_all(void)
{
    for (size_t i = 0; i < SLOTS; i++) {
        if (m.followers[i].sub != NULL) {
            tf_client_follow_end(m.followers[i].sub, m.cw.w.now);
            m.followers[i].sub = NULL;
        }
    }
    for (tf_list_node *pattern; (pattern = tf_list_first(&user()->patterns)) != NULL;) {
        tf_client_follow_end(TF_CONTAINER(pattern, tf_sub, in_client), m.cw.w.now);
    }
    for (size_t i = 0; i < TEXTS; i++) {
        m.has_pattern[i] = false;
        while (i < NAMES && m.opens[i] > 0) {
            release(i);
        }
    }
}

static void begin(uint64_t seed)
{
    memset(&m, 0, sizeof(m));
    cw_begin(&m.cw, seed, NULL);
    m.seed = seed;
    (void)cw_client(&m.cw, NULL);
    (void)cw_client(&m.cw, NULL);
    cw_connect(&m.cw, USER);
    cw_connect(&m.cw, OTHER);
}

static void run(uint64_t seed)
{
    static void (*const steps[])(void) = {step_open,    step_release, step_send,   step_send,    step_use_handle,
                                          step_pattern, step_follow,  step_other,  step_session, step_network,
                                          step_network, step_network, step_network};
    begin(seed);
    m.deletes = seed % 2 == 1;
    for (size_t i = 0; i < STEPS; i++) {
        steps[pick(sizeof(steps) / sizeof(steps[0]))]();
    }
    reconnect();
    for (follower *f = m.followers; f < m.followers + SLOTS; f++) {
        f->is_paused = false;
        if (f->sub != NULL) {
            tf_client_follow_pause(f->sub, false);
        }
    }
    settle();
    check_sends();
    for (size_t i = 0; !m.deletes && i < (size_t)SLOTS * NAMES; i++) {
        check_delivery(&m.followers[i / NAMES], i % NAMES);
    }
    release_all();
    settle();
    check_nothing_is_held();
    cw_end(&m.cw);
}

/* TF_LIFECYCLE_SCALE multiplies the number of seeds and cycles. */
static size_t scaled(size_t count)
{
    const char *scale = getenv("TF_LIFECYCLE_SCALE");
    return count * (scale != NULL ? strtoul(scale, NULL, 10) : 1);
}

START_TEST(random_use_keeps_the_rules)
{
    for (uint64_t seed = 0; seed < scaled(60); seed++) {
        run(seed);
    }
}
END_TEST

/* The handles are released after a varying number of steps, so also in the middle of each request. */
static void cycle(size_t number)
{
    tf_sub *subs[2];
    tf_subscribe how = {.is_last = number % 2 == 0, .echo = true};
    size_t handle = cw_open(&m.cw, USER, texts[number % NAMES]);
    OK(tf_client_subscribe(user(), m.cw.w.now, handle, &how));
    OK(tf_client_follow(user(), m.cw.w.now, S(texts[0]), &how, true, &subs[0]));
    OK(tf_client_follow(user(), m.cw.w.now, S(texts[NAMES]), &how, true, &subs[1]));
    for (size_t i = 0; i < number % 10; i++) {
        (void)world_step(&m.cw.w);
    }
    tf_client_release(user(), m.cw.w.now, handle);
    tf_client_follow_end(subs[0], m.cw.w.now);
    tf_client_follow_end(subs[1], m.cw.w.now);
    pull(SIZE_MAX);
}

static size_t bytes_after(size_t cycles)
{
    for (size_t i = 0; i < cycles; i++) {
        cycle(i);
    }
    for (size_t i = 0; i < 10; i++) { /* idle connections give their buffers back */
        settle();
        m.cw.w.now += TF_SECOND / 2;
    }
    check_nothing_is_held();
    return m.cw.w.heap.live_bytes;
}

START_TEST(cycles_leave_memory_flat_on_both_sides)
{
    begin(1);
    size_t before = bytes_after(900); /* caches and tables reach their size */
    ck_assert_uint_le(bytes_after(scaled(1000)), before + 8192);
    cw_end(&m.cw);
}
END_TEST

/* Calls may fail here, but what they accept is answered. */
static void use_without_memory(void)
{
    tf_subscribe how = {.is_last = true, .echo = true};
    size_t handle = 0;
    for (size_t i = 0; i < 2; i++) {
        follower *f = &m.followers[i];
        *f = (follower){.cookie = SLOTS + i, .text = texts[i * NAMES], .how = how};
        if (tf_client_follow(user(), m.cw.w.now, S(f->text), &how, true, &f->sub) == TF_OK) {
            tf_client_follow_set_cookie(f->sub, f->cookie);
        }
    }
    if (tf_client_open(user(), m.cw.w.now, S(texts[0]), &handle) == TF_OK) {
        m.send_count += cw_send(&m.cw, USER, handle, 0) == TF_OK ? 1u : 0u;
        m.queries += tf_client_ask(user(), m.cw.w.now, handle, &(tf_ask){.kind = TF_ASK_DELETE}) == TF_OK ? 1u : 0u;
        tf_client_release(user(), m.cw.w.now, handle);
    }
    world_settle(&m.cw.w);
}

START_TEST(failed_allocation_loses_no_answer_and_no_handle)
{
    bool has_failed = true;
    for (uint64_t k = 0; has_failed; k++) {
        begin(k);
        m.deletes = true;
        tf_test_heap_fail_at(&m.cw.w.heap, k, false);
        use_without_memory();
        has_failed = m.cw.w.heap.failures > 0;
        tf_test_heap_fail_never(&m.cw.w.heap);
        cw_lose(&m.cw, USER);
        reconnect();
        m.cw.server->failures = m.cw.nodes[USER]->failures = 0;
        settle();
        check_sends();
        release_all();
        settle();
        check_nothing_is_held();
        cw_end(&m.cw);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {random_use_keeps_the_rules, cycles_leave_memory_flat_on_both_sides,
                                  failed_allocation_loses_no_answer_and_no_handle, NULL};
    return tf_test_run_waiting("node/client, lifecycles", tests);
}
