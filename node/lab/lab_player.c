#include "node/lab/lab_player.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/lab/body.h"

#define BATCH 256 /* sends between two looks at what came */

/* -- the beginning ------------------------------------------------------------------------------------------------- */

void tf_lab_player_init(tf_lab_player *p, const tf_scenario *s, uint32_t node, tf_routes most, tf_lab_shared *shared)
{
    *p = (tf_lab_player){.s = s,
                         .node = node,
                         .routes = most & s->nodes[node].routes,
                         .shared = shared,
                         .own = &shared->clients[node],
                         .connected_at = TF_NEVER};
    size_t count = atomic_load(&p->own->count);
    if (count > 0) {
        p->before = p->own->samples[count - 1];
    }
    p->before.has_uplinks = tf_scenario_leg_count(&s->nodes[node]) > 0;
}

void tf_lab_player_fail(tf_lab_player *p, const char *what, tf_slice text)
{
    (void)snprintf(p->own->error, sizeof(p->own->error), "%s: %.*s", what, (int)text.len, (const char *)text.data);
    p->failed = true;
}

bool tf_lab_player_sends(const tf_lab_player *p, uint32_t flow)
{
    return p->s->flows[flow].client == p->node;
}

bool tf_lab_player_hears(const tf_lab_player *p, uint32_t sub)
{
    return p->s->subs[sub].client == p->node;
}

uint64_t tf_lab_player_position(const tf_lab_player *p, uint32_t sub)
{
    const tf_lab_shared_sub *shared = &p->shared->subs[sub];
    size_t count = atomic_load(&shared->count);
    size_t last = count < shared->capacity ? count : shared->capacity;
    return count == 0 ? 0 : shared->records[last - 1].seq + 1;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

/* True: it was taken, or needs nothing. */
static bool send_one(tf_lab_player *p, uint32_t flow, tf_time due, tf_time now)
{
    static uint8_t body[TF_SCENARIO_BODY_MAX];
    uint32_t number = p->next[flow];
    size_t size = p->s->flows[flow].size;
    uint8_t *state = &p->shared->flows[flow].messages[number];
    char id[48];
    if (*state == TF_LAB_ACKED || *state == TF_LAB_REFUSED) {
        return true;
    }
    int len = snprintf(id, sizeof(id), "lab-%" PRIu32 "-%" PRIu32, flow, number);
    tf_lab_body_write(body, size, flow, number);
    tf_remote_send_args send = {.client_id = tf_slice_of(id, (size_t)len),
                                .body = tf_slice_of(body, size),
                                .was_sent = *state == TF_LAB_SENT,
                                .sent_ago = now > due ? now - due : 0,
                                .cookie = (uint64_t)flow << 32 | number};
    tf_err err = tf_remote_send(p->flows[flow], &send);
    if (err == TF_OK) {
        *state = TF_LAB_SENT;
        return true;
    }
    if (err == TF_ERR_AGAIN) {
        p->full |= 1u << flow;
    } else {
        tf_lab_player_fail(p, "cannot send", tf_slice_str(tf_err_text(err)));
    }
    return false;
}

tf_time tf_lab_player_feed(tf_lab_player *p, tf_time start, tf_time now)
{
    tf_time next = TF_NEVER;
    for (uint32_t flow = 0; flow < p->s->flow_count; flow++) {
        uint32_t count = tf_lab_player_sends(p, flow) ? p->s->flows[flow].count : 0;
        for (int n = 0; p->next[flow] < count && (p->full & 1u << flow) == 0 && !p->failed; n++) {
            tf_time due = start + tf_scenario_due(p->s, flow, p->next[flow]);
            if (due > now || n == BATCH) {
                next = tf_time_min(next, due);
                break;
            }
            if (send_one(p, flow, due, now)) {
                p->next[flow]++;
            }
        }
    }
    return next;
}

/* -- what comes ---------------------------------------------------------------------------------------------------- */

void tf_lab_player_answered(tf_lab_player *p, uint64_t cookie, tf_lab_message state)
{
    tf_lab_shared_flow *flow = &p->shared->flows[cookie >> 32];
    uint8_t *message = &flow->messages[(uint32_t)cookie];
    if (*message != TF_LAB_ACKED && *message != TF_LAB_REFUSED) {
        *message = (uint8_t)state;
        (void)atomic_fetch_add(&flow->answered, 1);
    }
}

void tf_lab_player_heard(tf_lab_player *p, uint32_t sub, uint64_t seq, tf_slice body, tf_time now)
{
    uint32_t flow = 0;
    uint32_t number = 0;
    bool intact = tf_lab_body_read(body, p->s, &flow, &number);
    tf_lab_shared_sub *shared = &p->shared->subs[sub];
    size_t count = atomic_load(&shared->count);
    if (count < shared->capacity) {
        shared->records[count] =
            (tf_lab_record){.at = now, .seq = seq, .number = number, .flow = (uint16_t)flow, .intact = intact};
    }
    atomic_store(&shared->count, count + 1);
}

/* -- what it tells ------------------------------------------------------------------------------------------------- */

static void add_route(tf_lab_route *out, const tf_route_stats *r, const tf_route_stats *before)
{
    out->sent += r->sent_segments - before->sent_segments;
    out->received += r->received_segments - before->received_segments;
    out->first += r->first - before->first;
    out->repeats += r->repeats - before->repeats;
    out->only += r->only - before->only;
    out->told_first += r->told_first - before->told_first;
    out->told_repeats += r->told_repeats - before->told_repeats;
    out->shed += r->shed - before->shed;
    out->lost += r->lost - before->lost;
    out->downs += r->downs - before->downs;
    for (size_t i = 0; i < TF_LATE_BUCKETS; i++) {
        out->late[i] += r->late[i] - before->late[i];
    }
}

/* A route id can move to another interface, so only the growth of its counters is credited to its current uplink. */
static void add_routes(tf_lab_player *p, const tf_lab_counts *counts)
{
    for (size_t id = 0; id < TF_ROUTES_MAX; id++) {
        const tf_route_stats *r = counts->routes[id];
        tf_route_stats *before = &p->counted[id];
        if (r != NULL) {
            add_route(&p->own->routes[counts->uplinks[id] * TF_ROUTE_COUNT + tf_route_kind(id)], r, before);
            add_route(&p->before.routes[tf_route_kind(id)], r, before);
            p->before.uplink_wins[counts->uplinks[id]] += r->first + r->told_first - before->first - before->told_first;
            *before = *r;
        }
    }
}

void tf_lab_player_sample(tf_lab_player *p, const tf_lab_counts *counts, tf_time start, tf_time now)
{
    p->sample_at = now + TF_LAB_SAMPLE;
    if (tf_scenario_is_vehicle(&p->s->nodes[p->node])) {
        return; /* its own routes end at the vehicle's relay */
    }
    add_routes(p, counts);
    if (counts->saved_bytes < p->counted_saved_bytes) { /* the session has ended */
        p->counted_saved_bytes = 0;
    }
    p->before.saved_bytes += counts->saved_bytes - p->counted_saved_bytes;
    p->counted_saved_bytes = counts->saved_bytes;
    tf_lab_sample s = p->before;
    size_t count = atomic_load(&p->own->count);
    s.at = start != 0 && now > start ? now - start : 0;
    s.sessions += counts->sessions;
    s.resumes += counts->resumes;
    if (count < p->own->capacity) {
        p->own->samples[count] = s;
        atomic_store(&p->own->count, count + 1);
    } else {
        p->own->samples[count - 1] = s;
    }
}

static bool has_all_routes(const tf_lab_player *p, const tf_lab_counts *counts)
{
    unsigned wanted = tf_scenario_route_count(&p->s->nodes[p->node]);
    unsigned up = 0;
    for (size_t id = 0; id < TF_ROUTES_MAX; id++) {
        up += counts->routes[id] != NULL && counts->routes[id]->verdict == TF_VERDICT_UP ? 1 : 0;
    }
    bool only_streams = p->routes == TF_ROUTES_STREAM || tf_scenario_is_mesh(p->s);
    unsigned direct = p->s->nodes[p->node].has_direct_route && p->routes != TF_ROUTES_STREAM ? 1 : 0;
    return counts->connected && up >= (only_streams ? wanted / TF_ROUTE_COUNT + direct : wanted);
}

void tf_lab_player_look(tf_lab_player *p, const tf_lab_counts *counts, tf_time now)
{
    bool ready = p->connected_at != TF_NEVER;
    for (uint32_t i = 0; i < p->s->sub_count; i++) {
        ready = ready && (p->subscribed[i] || !tf_lab_player_hears(p, i));
    }
    bool is_local = tf_scenario_is_vehicle(&p->s->nodes[p->node]);
    if (ready && (is_local || has_all_routes(p, counts) || now - p->connected_at >= p->s->settle)) {
        atomic_store(&p->own->ready, true);
    }
}
