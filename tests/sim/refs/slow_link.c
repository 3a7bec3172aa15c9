/* A slow link: any call or answer may count as large, and then waits outside its session for any number of steps. */
#include "node/router/deferred.h"
#include "tests/sim/refs/world.h"

typedef struct slow_message {
    tf_list_node in_world;
    tf_deferred *message;
    conn_end *end;
} slow_message;

static tf_pace pace(void *owner, tf_outgoing message)
{
    (void)message;
    world *w = ((conn_end *)owner)->world;
    return w->settle == NULL && world_chance(w, w->plan.large) ? TF_PACE_LATER : TF_PACE_NOW;
}

static void *added(void *owner, tf_deferred *message)
{
    conn_end *e = owner;
    world *w = e->world;
    slow_message *m = tf_alloc(&w->heap.mem, sizeof(*m));
    if (m != NULL) {
        *m = (slow_message){.message = message, .end = e};
        tf_list_append(&w->slow, &m->in_world);
        e->node->deferred++;
        world_say(w, "node %u defers a message", e->node->index);
    }
    return m;
}

static void removed(void *owner, void *state, void *next)
{
    (void)next;
    conn_end *e = owner;
    slow_message *m = state;
    e->node->deferred--;
    tf_list_remove(&m->in_world);
    tf_free(&e->world->heap.mem, m, sizeof(*m));
}

void slow_link_attach(world *w, conn_end *e)
{
    static const tf_pacer pacer = {pace, added, removed};
    e->world = w;
    if (w->plan.large > 0) {
        tf_router_set_pacer(e->session, &pacer);
    }
}

bool slow_link_admit(world *w)
{
    const slow_message *chosen = NULL;
    size_t candidates = 0;
    for (tf_list_node *at = w->slow.head.next; at != &w->slow.head; at = at->next) {
        const slow_message *m = TF_CONTAINER(at, slow_message, in_world);
        if (tf_deferred_previous(m->message) == NULL && !m->end->conn->failed && world_below(w, ++candidates) == 0) {
            chosen = m;
        }
    }
    if (chosen == NULL) {
        return false;
    }
    node *n = chosen->end->node;
    world_say(w, "node %u admits a message", n->index);
    tf_router_admit(n->router, w->now, chosen->message);
    world_drain(w, n);
    return true;
}

void slow_link_check_deadlines(const world *w, const node *n)
{
    for (tf_list_node *at = w->slow.head.next; at != &w->slow.head; at = at->next) {
        const slow_message *m = TF_CONTAINER(at, slow_message, in_world);
        const tf_time deadline = tf_deferred_deadline(m->message);
        if (m->end->node != n || deadline == 0) {
            continue;
        }
        CHECK(w, deadline > w->now, "an expired call is still deferred", "node %u", n->index);
        CHECK(w, tf_router_deadline(n->router) <= deadline, "no timer for a deferred call", "node %u", n->index);
    }
}
