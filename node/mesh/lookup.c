/* Lookups: a flood across transit relays in which every query gets one answer. The path of the first FOUND is kept until a
 * circuit claims it. */
#include "node/mesh/circuit_internal.h"

#define LOOKUPS_MAX 8192u
#define SEEN_MAX 16384u
#define AVOID_SLOTS 64u
#define AVOID_AGE (60 * TF_SECOND)

static const tf_rate_limit query_limit = {TF_LOOKUP_TRANSIT_RATE, TF_LOOKUP_TRANSIT_BURST};

/* A pipe, and the part of a record that has arrived. */
typedef struct record_pipe {
    tf_pipe *pipe;
    size_t len;
    uint8_t bytes[TF_LOOKUP_QUERY_LEN];
} record_pipe;

typedef struct avoidance {
    uint64_t member; /* hashed */
    tf_time until;
} avoidance;

typedef struct tf_neighbour {
    avoidance avoided[AVOID_SLOTS];
    tf_rate rate;
    tf_circuits *circuits;
    tf_circuit_peer *peer;
    tf_list_node in_neighbours;
    tf_list branches;
    tf_list lookups;  /* that came from it */
    record_pipe ours; /* our queries and their answers */
    record_pipe theirs;
} tf_neighbour;

/* A neighbour that may still lead to the target. */
typedef struct branch {
    tf_lookup *lookup;
    tf_neighbour *neighbour; /* NULL: it does not */
    tf_list_node in_neighbour;
    bool asked;
} branch;

struct tf_lookup {
    tf_lookup_record query; /* as it is sent on */
    uint64_t target_hash;
    tf_circuit_timer expiry;
    tf_circuit_timer fallback;
    tf_chain same_hash;
    tf_neighbour *parent; /* exactly one of parent and waiter is set */
    tf_pipe *waiter;
    tf_list_node in_parent;
    const branch *found;
    size_t branch_count;
    size_t unanswered;
    tf_lookup_result result;
    bool limited; /* part of the mesh was not searched */
    branch branches[];
};

static void on_ready(void *user, tf_pipe *pipe);

/* -- the table ----------------------------------------------------------------------------------------------------- */

static uint64_t key_hash(const tf_circuits *circuits, const tf_recent_key *key)
{
    return tf_circuits_hash(circuits, key, sizeof(*key));
}

static tf_lookup *find(const tf_circuits *circuits, const tf_recent_key *key)
{
    for (tf_chain *at = tf_chain_first(&circuits->lookups, key_hash(circuits, key)); at != NULL; at = at->next) {
        tf_lookup *lookup = TF_CONTAINER(at, tf_lookup, same_hash);
        if (memcmp(&lookup->query.key, key, sizeof(*key)) == 0) {
            return lookup;
        }
    }
    return NULL;
}

static void prune(branch *b)
{
    if (b->neighbour != NULL) {
        b->lookup->unanswered -= b->asked ? 1 : 0;
        b->neighbour = NULL;
        tf_list_remove(&b->in_neighbour);
    }
}

void tf_lookup_free(tf_circuits *circuits, tf_lookup *lookup)
{
    if (lookup == NULL) {
        return;
    }
    for (size_t i = 0; i < lookup->branch_count; i++) {
        prune(&lookup->branches[i]);
    }
    tf_list_remove(&lookup->expiry.node);
    tf_list_remove(&lookup->fallback.node);
    tf_list_remove(&lookup->in_parent);
    tf_chain_remove(&circuits->lookups, key_hash(circuits, &lookup->query.key), &lookup->same_hash);
    circuits->stats.lookups--;
    tf_free(circuits->rpc->mem, lookup, sizeof(*lookup) + lookup->branch_count * sizeof(branch));
}

tf_lookup *tf_lookup_claim(tf_circuits *circuits, const tf_circuit_peer *peer, const tf_recent_key *key,
                           tf_pipe *waiter)
{
    tf_lookup *lookup = find(circuits, key);
    if (lookup == NULL || lookup->parent != peer->neighbour || lookup->result != TF_LOOKUP_FOUND) {
        return NULL;
    }
    tf_list_remove(&lookup->in_parent);
    lookup->parent = NULL;
    lookup->waiter = waiter;
    return lookup;
}

tf_circuit_hop tf_lookup_hop(const tf_lookup *lookup)
{
    const tf_neighbour *next = lookup->found != NULL ? lookup->found->neighbour : NULL;
    return (tf_circuit_hop){lookup->query.key, lookup->query.target, next != NULL ? next->peer : NULL, lookup->result};
}

void tf_lookup_avoid(tf_circuit_peer *peer, const tf_node_id *member)
{
    const tf_circuits *circuits = peer->neighbour->circuits;
    uint64_t hash = tf_circuits_hash(circuits, member, sizeof(*member));
    peer->neighbour->avoided[hash % AVOID_SLOTS] = (avoidance){hash, tf_time_add(circuits->rpc->now, AVOID_AGE)};
}

/* 0: the neighbour is not avoided. */
static tf_time avoided_until(const branch *b)
{
    const avoidance *slot = &b->neighbour->avoided[b->lookup->target_hash % AVOID_SLOTS];
    return slot->member == b->lookup->target_hash && slot->until > b->neighbour->circuits->rpc->now ? slot->until : 0;
}

/* -- the flood ----------------------------------------------------------------------------------------------------- */

/* False: the record was dropped. */
static bool send_record(tf_pipe *pipe, const tf_lookup_record *record)
{
    uint8_t room[TF_LOOKUP_QUERY_LEN];
    tf_slice bytes = tf_lookup_record_write(record, room);
    size_t written = 0;
    if (tf_pipe_get_info(pipe).room >= bytes.len &&
        (tf_pipe_write(pipe, bytes, &written) != TF_OK || written < bytes.len)) {
        tf_pipe_fail(pipe, LIT("overloaded"), LIT("the relay is out of memory"));
    }
    return written == bytes.len;
}

static void answer(const tf_neighbour *to, const tf_recent_key *key, tf_lookup_result result)
{
    (void)send_record(to->theirs.pipe, &(tf_lookup_record){.key = *key, .result = result});
}

static void ask(tf_circuits *circuits, branch *b)
{
    tf_neighbour *to = b->neighbour;
    tf_pipe_owner owner = {.ready = &circuits->ready, {on_ready, to}};
    tf_circuit_name name = {.service = TF_SERVICE_LOOKUP};
    bool has_pipe = to->ours.pipe != NULL ||
                    tf_circuits_open_pipe(circuits, to->peer->conn, &name, &owner, &to->ours.pipe) == TF_OK;
    if (has_pipe && send_record(to->ours.pipe, &b->lookup->query)) {
        b->asked = true;
        b->lookup->unanswered++;
        circuits->stats.queries_sent++;
    } else {
        b->lookup->limited = true;
        prune(b);
    }
}

static void on_unclaimed(tf_circuits *circuits, tf_circuit_timer *timer)
{
    tf_lookup_free(circuits, TF_CONTAINER(timer, tf_lookup, expiry));
}

/* May free a lookup that has a parent. */
static void conclude(tf_circuits *circuits, tf_lookup *lookup, bool found)
{
    tf_lookup_result failure = lookup->limited ? TF_LOOKUP_BUSY : TF_LOOKUP_MISSING;
    lookup->result = found ? TF_LOOKUP_FOUND : failure;
    tf_list_remove(&lookup->fallback.node);
    tf_list_remove(&lookup->expiry.node);
    if (lookup->parent == NULL) {
        tf_pipe_notify(lookup->waiter);
        return;
    }
    answer(lookup->parent, &lookup->query.key, lookup->result);
    if (found) {
        tf_circuits_arm(circuits, &lookup->expiry, TF_DELAY_LOOKUP, on_unclaimed);
    } else {
        tf_lookup_free(circuits, lookup);
    }
}

static void on_timeout(tf_circuits *circuits, tf_circuit_timer *timer)
{
    conclude(circuits, TF_CONTAINER(timer, tf_lookup, expiry), false);
}

/* Of the neighbours not yet asked, the one whose failure is oldest. */
static branch *next_avoided(tf_lookup *lookup)
{
    branch *best = NULL;
    for (size_t i = 0; i < lookup->branch_count; i++) {
        branch *b = &lookup->branches[i];
        if (b->neighbour != NULL && !b->asked && (best == NULL || avoided_until(b) < avoided_until(best))) {
            best = b;
        }
    }
    return best;
}

/* Asks one avoided neighbour, or concludes if nobody is left to answer. */
static void fall_back(tf_circuits *circuits, tf_circuit_timer *timer)
{
    tf_lookup *lookup = TF_CONTAINER(timer, tf_lookup, fallback);
    for (branch *b; (b = next_avoided(lookup)) != NULL;) {
        ask(circuits, b);
        if (b->asked) {
            tf_circuits_arm(circuits, timer, TF_DELAY_FALLBACK, fall_back);
            return;
        }
    }
    if (lookup->unanswered == 0) {
        conclude(circuits, lookup, false);
    }
}

static void advance(tf_circuits *circuits, tf_lookup *lookup)
{
    if (lookup->result == TF_LOOKUP_PENDING && lookup->unanswered == 0) {
        fall_back(circuits, &lookup->fallback);
    }
}

static void flood(tf_circuits *circuits, tf_lookup *lookup)
{
    tf_list_node *node = circuits->neighbours.head.next;
    for (size_t i = 0; i < lookup->branch_count; i++, node = node->next) {
        tf_neighbour *to = TF_CONTAINER(node, tf_neighbour, in_neighbours);
        const tf_circuit_account *account = to->peer->account;
        if (!to->peer->live || (lookup->parent != NULL && account == lookup->parent->peer->account) ||
            tf_node_id_eq(&account->id, &lookup->query.key.sender)) {
            continue;
        }
        branch *b = &lookup->branches[i];
        *b = (branch){.lookup = lookup, .neighbour = to};
        tf_list_append(&to->branches, &b->in_neighbour);
        if (avoided_until(b) == 0) {
            ask(circuits, b);
        }
    }
    tf_circuits_arm(circuits, &lookup->expiry, TF_DELAY_LOOKUP, on_timeout);
    tf_circuits_arm(circuits, &lookup->fallback, TF_DELAY_FALLBACK, fall_back);
    advance(circuits, lookup);
}

static void close_pipe(record_pipe *records)
{
    tf_pipe_free(records->pipe);
    records->pipe = NULL;
    records->len = 0;
}

static void close_ours(tf_neighbour *neighbour)
{
    close_pipe(&neighbour->ours);
    for (tf_list_node *node; (node = tf_list_first(&neighbour->branches)) != NULL;) {
        branch *b = TF_CONTAINER(node, branch, in_neighbour);
        prune(b);
        advance(neighbour->circuits, b->lookup);
    }
}

static void on_idle(tf_circuits *circuits, tf_circuit_timer *timer)
{
    (void)timer;
    for (tf_list_node *node = circuits->neighbours.head.next; node != &circuits->neighbours.head; node = node->next) {
        close_ours(TF_CONTAINER(node, tf_neighbour, in_neighbours));
    }
    tf_recent_free(circuits->seen);
    circuits->seen = NULL;
    tf_map_trim(&circuits->lookups);
}

static tf_lookup *new_lookup(tf_circuits *circuits, const tf_lookup_record *query)
{
    const tf_rpc *rpc = circuits->rpc;
    tf_recent_config config = {TF_LOOKUP_AGE, rpc->hash_key, SEEN_MAX};
    tf_circuits_arm(circuits, &circuits->idle, TF_DELAY_IDLE, on_idle);
    if (circuits->stats.lookups == LOOKUPS_MAX ||
        (circuits->seen == NULL && tf_recent_new(&circuits->seen, &config, rpc->mem) != TF_OK) ||
        tf_recent_add(circuits->seen, rpc->now, &query->key) != TF_OK) {
        return NULL;
    }
    size_t branches = query->hops > 0 ? circuits->neighbour_count : 0;
    size_t size = sizeof(tf_lookup) + branches * sizeof(branch);
    tf_lookup *lookup = tf_alloc(rpc->mem, size);
    if (lookup == NULL ||
        tf_chain_add(&circuits->lookups, key_hash(circuits, &query->key), &lookup->same_hash) != TF_OK) {
        tf_free(rpc->mem, lookup, size);
        return NULL;
    }
    lookup->query = *query;
    lookup->target_hash = tf_circuits_hash(circuits, &query->target, sizeof(query->target));
    lookup->branch_count = branches;
    circuits->stats.lookups++;
    return lookup;
}

tf_lookup *tf_lookup_start(tf_circuits *circuits, const tf_node_id *member, tf_pipe *waiter)
{
    /* A neighbour that could predict the seq could send it first and have the real lookup dropped as a repeat. */
    tf_recent_key key = {circuits->config.self, circuits->config.instance, tf_rand_u64(circuits->config.rand)};
    tf_lookup *lookup =
        new_lookup(circuits, &(tf_lookup_record){.key = key, .target = *member, .hops = TF_LOOKUP_HOPS});
    if (lookup != NULL) {
        lookup->waiter = waiter;
        flood(circuits, lookup);
    }
    return lookup;
}

/* -- neighbours ---------------------------------------------------------------------------------------------------- */

static void on_query(tf_neighbour *from, tf_lookup_record *query)
{
    tf_circuits *circuits = from->circuits;
    tf_time now = circuits->rpc->now;
    bool is_repeat = circuits->seen != NULL && tf_recent_has(circuits->seen, now, &query->key);
    if (is_repeat || circuits->per_peer == 0) {
        circuits->stats.queries_repeated += is_repeat ? 1 : 0;
        answer(from, &query->key, TF_LOOKUP_MISSING);
        return;
    }
    query->hops--;
    tf_lookup *lookup = tf_rate_wait(&from->rate, &query_limit, now, 1) == 0 ? new_lookup(circuits, query) : NULL;
    if (lookup == NULL) {
        circuits->stats.lookups_limited++;
        answer(from, &query->key, TF_LOOKUP_BUSY);
        return;
    }
    tf_rate_take(&from->rate, &query_limit, now, 1);
    lookup->parent = from;
    tf_list_append(&from->lookups, &lookup->in_parent);
    const tf_circuit_peer *member = tf_circuits_find_member(circuits, &query->target);
    if (member != NULL && member->live) {
        conclude(circuits, lookup, true);
    } else {
        flood(circuits, lookup);
    }
}

static void on_answer(tf_neighbour *from, const tf_lookup_record *record)
{
    tf_lookup *lookup = find(from->circuits, &record->key);
    branch *b = NULL;
    for (size_t i = 0; lookup != NULL && b == NULL && i < lookup->branch_count; i++) {
        b = lookup->branches[i].neighbour == from ? &lookup->branches[i] : NULL;
    }
    if (b == NULL || !b->asked || lookup->result != TF_LOOKUP_PENDING) {
        return;
    }
    if (record->result == TF_LOOKUP_FOUND) {
        lookup->found = b;
        conclude(from->circuits, lookup, true);
        return;
    }
    if (avoided_until(b) != 0) { /* the detour may have used up the hops of the relays behind it */
        from->avoided[lookup->target_hash % AVOID_SLOTS].until = 0;
    }
    lookup->limited = lookup->limited || record->result == TF_LOOKUP_BUSY;
    prune(b);
    advance(from->circuits, lookup);
}

static bool next_record(record_pipe *records, size_t len, tf_lookup_record *out)
{
    while (records->len < len) {
        tf_slice input = tf_pipe_peek(records->pipe);
        size_t part = tf_pipe_min(input.len, len - records->len);
        if (part == 0) {
            return false;
        }
        memcpy(records->bytes + records->len, input.data, part);
        records->len += part;
        tf_pipe_consume(records->pipe, part);
    }
    records->len = 0;
    if (!tf_lookup_record_read(tf_slice_of(records->bytes, len), out)) {
        tf_pipe_fail(records->pipe, LIT("bad_request"), LIT("a lookup has an invalid hop limit or result"));
        return false;
    }
    return true;
}

static void on_ready(void *user, tf_pipe *pipe)
{
    tf_neighbour *from = user;
    bool is_ours = pipe == from->ours.pipe;
    tf_lookup_record record;
    while (is_ours && next_record(&from->ours, TF_LOOKUP_ANSWER_LEN, &record)) {
        on_answer(from, &record);
    }
    while (!is_ours && next_record(&from->theirs, TF_LOOKUP_QUERY_LEN, &record)) {
        on_query(from, &record);
    }
    if (pipe->info.state != TF_PIPE_FAILED && !pipe->info.input_ended) {
        return;
    }
    if (is_ours) {
        close_ours(from);
    } else {
        close_pipe(&from->theirs);
    }
}

void tf_lookup_accept(tf_circuit_peer *peer, tf_pipe *pipe)
{
    close_pipe(&peer->neighbour->theirs);
    peer->neighbour->theirs.pipe = pipe;
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){on_ready, peer->neighbour});
    tf_pipe_notify(pipe);
}

tf_err tf_lookup_add_neighbour(tf_circuits *circuits, tf_circuit_peer *peer)
{
    tf_neighbour *neighbour = tf_alloc(circuits->rpc->mem, sizeof(*neighbour));
    if (neighbour == NULL) {
        return TF_ERR_NOMEM;
    }
    neighbour->circuits = circuits;
    neighbour->peer = peer;
    tf_rate_init(&neighbour->rate, &query_limit, circuits->rpc->now);
    tf_list_init(&neighbour->branches);
    tf_list_init(&neighbour->lookups);
    tf_list_append(&circuits->neighbours, &neighbour->in_neighbours);
    circuits->neighbour_count++;
    peer->neighbour = neighbour;
    return TF_OK;
}

void tf_lookup_remove_neighbour(tf_circuit_peer *peer)
{
    tf_neighbour *neighbour = peer->neighbour;
    tf_circuits *circuits = neighbour->circuits;
    for (tf_list_node *node; (node = tf_list_first(&neighbour->lookups)) != NULL;) {
        tf_lookup_free(circuits, TF_CONTAINER(node, tf_lookup, in_parent));
    }
    close_ours(neighbour);
    close_pipe(&neighbour->theirs);
    tf_list_remove(&neighbour->in_neighbours);
    circuits->neighbour_count--;
    peer->neighbour = NULL;
    tf_free(circuits->rpc->mem, neighbour, sizeof(*neighbour));
}
