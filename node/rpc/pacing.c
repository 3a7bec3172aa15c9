#include "node/rpc/pacing.h"

#include "node/rpc/service.h"

/* A join in packets of its own costs about 300 bytes with its acks. A group makes that a hundredth. */
#define GROUP_SEGMENTS 24u
#define GROUP_SPAN_MIN (25 * TF_MS) /* the joins of a fast uplink must not fill a slow one, which gets their copies */

typedef enum step { UNSENT, TAIL, UNACKED, READY } step;

typedef struct paced {
    tf_source source;     /* may be awake while it is UNSENT */
    tf_deferred *message; /* NULL: it was admitted */
    tf_prepared prepared;
    uint64_t sent;     /* session messages when it was deferred */
    uint64_t position; /* in the bulk sequence, after its bytes */
    size_t main_bytes;
    tf_list_node in_all;
    tf_list_node in_step;
    step step;
    bool is_one_way; /* of a program, which hears nothing of its arrival */
} paced;

static paced *first_in(const tf_list *list)
{
    return tf_list_is_empty(list) ? NULL : TF_CONTAINER(list->head.next, paced, in_step);
}

static void free_paced(tf_conn *conn, paced *p)
{
    tf_list_remove(&p->in_all);
    tf_list_remove(&p->in_step);
    tf_free(conn->config.mem, p, sizeof(*p));
}

static bool may_prepare(const paced *p)
{
    const paced *previous = tf_deferred_previous(p->message);
    return previous == NULL || previous->step != UNSENT;
}

/* Its own step or its predecessor has changed. NULL is fine. */
static void review(tf_conn *conn, paced *p)
{
    if (p == NULL) {
        return;
    }
    if (p->step == UNSENT && may_prepare(p)) {
        tf_source_wake(&p->source, conn);
    } else if (p->step == READY && !tf_list_has(&p->in_step) && tf_deferred_previous(p->message) == NULL) {
        tf_list_insert(conn->pacing.ready.head.next, &p->in_step); /* it was ready before the others */
        tf_scheduler_ask_for_run(conn);
    }
}

/* Joins keep the order of their bodies. A join that came early would hold up later ones until its body had arrived. */
static void set_ready(tf_conn *conn, paced *p)
{
    p->step = READY;
    tf_list_remove(&p->in_step);
    tf_list_append(&conn->pacing.ready, &p->in_step);
    if (tf_deferred_previous(p->message) == NULL) {
        tf_scheduler_ask_for_run(conn);
    }
}

/* Takes over from the turn in progress. */
static void prepare(tf_conn *conn, paced *p)
{
    size_t len = tf_deferred_body(p->message).len;
    p->prepared = tf_scheduler_hand_over(conn, len);
    const tf_transfer *transfer = p->prepared.transfer;
    if (transfer != NULL && tf_transfer_is_bulk(transfer)) {
        p->step = TAIL;
        tf_list_append(&conn->pacing.tails, &p->in_step);
        return;
    }
    p->main_bytes = transfer != NULL ? tf_transfer_left(transfer) : len;
    conn->pacing.main_bytes += p->main_bytes;
    set_ready(conn, p);
}

/* -- as a source --------------------------------------------------------------------------------------------------- */

static bool is_obsolete(const tf_source *source)
{
    return !tf_deferred_is_wanted(TF_CONST_CONTAINER(source, paced, source)->message);
}

static tf_err take_turn(tf_source *source, size_t size)
{
    (void)size;
    tf_conn *conn = source->conn;
    paced *p = TF_CONTAINER(source, paced, source);
    if (is_obsolete(source)) {
        set_ready(conn, p);
    } else if (tf_source_offer(source, tf_deferred_body(p->message))) {
        prepare(conn, p);
    } else {
        return TF_OK;
    }
    tf_source_sleep(source);
    review(conn, tf_deferred_next(p->message));
    return TF_OK;
}

static uint64_t count_waiting(const tf_source *source)
{
    return tf_deferred_queue_bytes(TF_CONST_CONTAINER(source, paced, source)->message);
}

/* -- the router's handlers ----------------------------------------------------------------------------------------- */

static tf_pace pace(void *owner, tf_outgoing message)
{
    tf_small_note_message(owner, message);
    return tf_scheduler_waits_for_route(owner, message.deadline) ? TF_PACE_LATER
                                                                 : tf_scheduler_pace(owner, message.len);
}

static void *added(void *owner, tf_deferred *message)
{
    static const tf_source_kind kind = {.turn = take_turn, .waiting = count_waiting, .is_obsolete = is_obsolete};
    tf_conn *conn = owner;
    paced *p = tf_alloc(conn->config.mem, sizeof(*p));
    if (p == NULL) {
        return NULL;
    }
    *p = (paced){.source.kind = &kind, .message = message, .sent = tf_session_sent(conn->session)};
    tf_list_append(&conn->pacing.all, &p->in_all);
    tf_small_note_deferred(conn);
    bool is_in_turn = conn->scheduler.turn.source != NULL;
    p->is_one_way = !is_in_turn && !tf_deferred_has_result(message);
    bool needs_turn = tf_deferred_body(message).len > TF_BULK_MIN ||
                      tf_scheduler_waits_for_route(conn, tf_deferred_deadline(message));
    if (may_prepare(p) && (is_in_turn || !needs_turn)) {
        prepare(conn, p);
    } else {
        review(conn, p);
    }
    return p;
}

static void removed(void *owner, void *state, void *next)
{
    tf_conn *conn = owner;
    paced *p = state;
    tf_source_sleep(&p->source);
    if (p->prepared.transfer != NULL) {
        tf_scheduler_cancel(conn, &p->prepared.transfer);
    }
    conn->pacing.main_bytes -= p->main_bytes;
    p->message = NULL;
    if (p->position > tf_link_bulk_acked(conn->link)) {
        tf_list_remove(&p->in_step);
        tf_list_append(&conn->pacing.admitted, &p->in_step);
    } else {
        free_paced(conn, p);
    }
    review(conn, next);
}

const tf_pacer tf_conn_pacer = {pace, added, removed};

/* -- for the scheduler --------------------------------------------------------------------------------------------- */

void tf_pacing_init(tf_pacing *pacing)
{
    tf_list_init(&pacing->all);
    tf_list_init(&pacing->tails);
    tf_list_init(&pacing->unacked);
    tf_list_init(&pacing->ready);
    tf_list_init(&pacing->admitted);
}

void tf_pacing_clear(tf_conn *conn)
{
    for (paced *p; (p = first_in(&conn->pacing.admitted)) != NULL;) {
        free_paced(conn, p);
    }
}

/* It needs no timer, because the backlog's next ack brings another run. */
static bool is_group_due(const tf_conn *conn, uint64_t acked)
{
    tf_time span = conn->rpc->now - conn->pacing.grouped_at;
    if (span < GROUP_SPAN_MIN) {
        return false;
    }
    const tf_list_node *end = &conn->pacing.unacked.head;
    for (tf_list_node *node = end->next; node != end; node = node->next) {
        const paced *p = TF_CONTAINER(node, paced, in_step);
        if (p->position > acked) {
            break;
        }
        if (p->prepared.join != TF_JOIN_IN_GROUP || acked - p->position >= GROUP_SEGMENTS) {
            return true;
        }
    }
    return span >= TF_JOIN_GROUP_SPAN_MAX;
}

tf_err tf_pacing_advance(tf_conn *conn, bool has_backlog)
{
    tf_pacing *pacing = &conn->pacing;
    uint64_t acked = tf_link_bulk_acked(conn->link);
    for (paced *p; (p = first_in(&pacing->admitted)) != NULL && p->position <= acked;) {
        free_paced(conn, p);
    }
    /* Whole messages behind a group count against the budget, and could stop the backlog that it waits for. */
    bool is_due = !has_backlog || pacing->main_bytes > 0 || is_group_due(conn, acked);
    for (paced *p; is_due && (p = first_in(&pacing->unacked)) != NULL && p->position <= acked;) {
        pacing->grouped_at = conn->rpc->now;
        set_ready(conn, p);
    }
    for (paced *p; (p = first_in(&pacing->tails)) != NULL;) {
        tf_err err = tf_transfer_send_tail(&conn->scheduler.transfers, p->prepared.transfer);
        if (err != TF_OK) {
            return err == TF_ERR_AGAIN ? TF_OK : err;
        }
        p->position = tf_link_bulk_next(conn->link);
        p->step = UNACKED;
        tf_list_remove(&p->in_step);
        tf_list_append(&pacing->unacked, &p->in_step);
        if (p->prepared.join == TF_JOIN_AT_ONCE) {
            tf_pacing_skip_acks(conn); /* earlier bodies arrive before this one */
        }
    }
    return TF_OK;
}

bool tf_pacing_has_one_unacked(const tf_pacing *pacing)
{
    return !tf_list_is_empty(&pacing->unacked) && pacing->unacked.head.next == pacing->unacked.head.prev;
}

bool tf_pacing_are_all_early(const tf_pacing *pacing)
{
    const tf_list_node *end = &pacing->unacked.head;
    for (tf_list_node *node = end->next; node != end; node = node->next) {
        if (TF_CONTAINER(node, paced, in_step)->prepared.join != TF_JOIN_EARLY) {
            return false;
        }
    }
    return true;
}

void tf_pacing_skip_acks(tf_conn *conn)
{
    for (paced *p; (p = first_in(&conn->pacing.unacked)) != NULL;) {
        set_ready(conn, p);
    }
}

void tf_pacing_skip_all(tf_conn *conn)
{
    const tf_list_node *end = &conn->pacing.all.head;
    for (tf_list_node *node = end->next; node != end; node = node->next) {
        paced *p = TF_CONTAINER(node, paced, in_all);
        if (p->message != NULL) {
            tf_source_sleep(&p->source);
            set_ready(conn, p);
        }
    }
}

tf_deferred *tf_pacing_take_ready(tf_conn *conn, tf_prepared *out)
{
    paced *p;
    while ((p = first_in(&conn->pacing.ready)) != NULL && tf_deferred_previous(p->message) != NULL) {
        tf_list_remove(&p->in_step); /* it returns when its predecessor leaves */
    }
    if (p == NULL) {
        return NULL;
    }
    conn->pacing.admits_overtaken = p->is_one_way && tf_session_sent(conn->session) > p->sent;
    *out = p->prepared;
    p->prepared.transfer = NULL;
    return p->message;
}

void tf_pacing_note_flushed(tf_conn *conn)
{
    if (conn->pacing.admits_overtaken) {
        conn->pacing.overtaken_until = tf_link_send_next(conn->link);
        conn->pacing.has_overtaken = true;
    }
}

bool tf_conn_has_deferred(const tf_conn *conn)
{
    return !tf_list_is_empty(&conn->pacing.all);
}

bool tf_conn_has_overtaken(const tf_conn *conn)
{
    const tf_pacing *pacing = &conn->pacing;
    for (tf_list_node *node = pacing->all.head.next; node != &pacing->all.head; node = node->next) {
        const paced *p = TF_CONTAINER(node, paced, in_all);
        if (p->is_one_way && tf_session_peer_processed(conn->session) > p->sent) {
            return true;
        }
    }
    return pacing->has_overtaken && (int64_t)(pacing->overtaken_until - tf_link_acked_below(conn->link)) > 0;
}

uint64_t tf_pacing_delivered(const tf_conn *conn)
{
    uint64_t processed = tf_session_peer_processed(conn->session);
    tf_list_node *oldest = tf_list_first(&conn->pacing.all);
    uint64_t sent = oldest == NULL ? UINT64_MAX : TF_CONTAINER(oldest, paced, in_all)->sent;
    return processed < sent || sent == 0 ? processed : sent - 1;
}
