#include "node/lab/lab_local.h"

#include <event2/event.h>
#include <unistd.h>

#include "node/sys/local_relay.h"

static void on_asked(evutil_socket_t listener, short what, void *ctx)
{
    const tf_lab_local_answer *answer = ctx;
    (void)what;
    (void)tf_local_relay_answer(listener, answer->uri, NULL);
}

/* A new child may still hold the previous socket. The next turn of the loop then tries again. */
static void start_listening(tf_lab_local_answer *answer, const tf_lab *lab, uint32_t node)
{
    char stream[64];
    char datagram[64];
    int listener = tf_local_relay_listen(lab->ports[node]);
    if (listener < 0) {
        return;
    }
    lab->kind->addresses(lab->net, node, stream, datagram);
    (void)snprintf(answer->uri, sizeof(answer->uri), "twofold://%s@%s", lab->relay_id, stream);
    answer->asked = event_new(lab->base, listener, EV_READ | EV_PERSIST, on_asked, answer);
    if (answer->asked == NULL) {
        (void)close(listener);
        return;
    }
    (void)event_add(answer->asked, NULL);
}

void tf_lab_local_follow_relay(tf_lab_local *local, const tf_lab *lab)
{
    if (!lab->processes[lab->s->relay][TF_LAB_RELAY].is_up) {
        tf_lab_local_close(local);
        return;
    }
    for (uint32_t i = 0; i < lab->s->node_count; i++) {
        bool needs_answer = lab->s->nodes[i].has_strict_local && !tf_scenario_is_vehicle(&lab->s->nodes[i]);
        if (needs_answer && local->answers[i].asked == NULL) {
            start_listening(&local->answers[i], lab, i);
        }
    }
}

void tf_lab_local_close(tf_lab_local *local)
{
    for (tf_lab_local_answer *answer = local->answers; answer < local->answers + TF_SCENARIO_NODES_MAX; answer++) {
        if (answer->asked != NULL) {
            int listener = event_get_fd(answer->asked);
            event_free(answer->asked);
            answer->asked = NULL;
            (void)close(listener);
        }
    }
}
