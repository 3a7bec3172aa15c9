/* A member keeps its unacknowledged messages when another relay takes the backlog. They are in that backlog too, so no crash
 * loses them. The member's relay lists them in its record, and the holder repeats a message only if nobody lists it. */
#include "node/mqtt/backlog_internal.h"
#include "node/mqtt/pulse.h"
#include "node/mqtt/shared_internal.h"

#define LOAN_SIZE 9u                /* its key, and whether it is acknowledged */
#define ACK_KEPT (2 * TF_MQTT_TERM) /* until the holder has read it, or else the relay that replaces a dead one */

/* The ids of feeds are random, and the same at all relays. */
static uint64_t key_of(const tf_mqtt_flight *flight)
{
    return flight->cursor->feed->id + flight->seq;
}

static tf_mqtt_flight *next_flight(const tf_mqtt_group *self, const tf_mqtt_flight *after)
{
    const tf_mqtt_cursor *at = after == NULL ? NULL : after->cursor;
    tf_mqtt_flight *flight = after == NULL ? NULL : tf_mqtt_flight_next(at, after);
    while (flight == NULL && (at = tf_mqtt_cursor_next(&self->backlog, at)) != NULL) {
        flight = tf_mqtt_flight_next(at, NULL);
    }
    return flight;
}

static tf_mqtt_loan *next_loan(const tf_mqtt_group *self, const tf_mqtt_loan *after)
{
    tf_list_node *node = after == NULL ? self->loans.head.next : after->in_group.next;
    return node == &self->loans.head ? NULL : TF_CONTAINER(node, tf_mqtt_loan, in_group);
}

/* -- at the member's relay ----------------------------------------------------------------------------------------- */

/* Without memory, another relay may repeat the message. */
static void lend(tf_mqtt_group *self, tf_mqtt_flight *flight)
{
    flight->loan = tf_alloc(self->groups->broker->mem, sizeof(*flight->loan));
    if (flight->loan != NULL) {
        *flight->loan = (tf_mqtt_loan){.flight = flight, .key = key_of(flight)};
        tf_list_append(&self->loans, &flight->loan->in_group);
        tf_mqtt_backlog_save_soon(&self->backlog);
    }
}

static void end_loan(const tf_mqtt_group *self, tf_mqtt_loan *loan)
{
    if (loan->flight != NULL) {
        loan->flight->loan = NULL;
    }
    tf_list_remove(&loan->in_group);
    tf_free(self->groups->broker->mem, loan, sizeof(*loan));
}

void tf_mqtt_loans_update(tf_mqtt_group *self, bool lends)
{
    const tf_time now = self->groups->broker->now;
    for (tf_mqtt_loan *loan = next_loan(self, NULL), *next = NULL; loan != NULL; loan = next) {
        const bool is_with_member = loan->flight != NULL && loan->flight->is_sent;
        next = next_loan(self, loan);
        if (loan->is_acked && loan->ends_at == 0) {
            loan->ends_at = now + ACK_KEPT;
            tf_mqtt_backlog_save_soon(&self->backlog);
        } else if (!is_with_member && now >= loan->ends_at) {
            end_loan(self, loan);
            tf_mqtt_backlog_save_soon(&self->backlog);
        }
    }
    for (tf_mqtt_flight *flight = NULL; lends && (flight = next_flight(self, flight)) != NULL;) {
        if (flight->is_sent && flight->loan == NULL) {
            lend(self, flight);
        }
    }
}

void tf_mqtt_loans_clear(tf_mqtt_group *self)
{
    for (tf_mqtt_loan *loan = next_loan(self, NULL), *next = NULL; loan != NULL; loan = next) {
        next = next_loan(self, loan);
        end_loan(self, loan);
    }
}

/* -- records: the loans, and then their size ----------------------------------------------------------------------- */

size_t tf_mqtt_loans_record_size(const tf_mqtt_group *self)
{
    size_t size = sizeof(uint32_t);
    for (const tf_mqtt_loan *loan = NULL; (loan = next_loan(self, loan)) != NULL;) {
        size += LOAN_SIZE;
    }
    return size;
}

void tf_mqtt_loans_write(const tf_mqtt_group *self, tf_writer *w)
{
    const size_t start = tf_wr_len(w);
    for (const tf_mqtt_loan *loan = NULL; (loan = next_loan(self, loan)) != NULL;) {
        tf_wr_u64(w, loan->key);
        tf_wr_u8(w, loan->is_acked);
    }
    tf_wr_u32(w, (uint32_t)(tf_wr_len(w) - start));
}

tf_err tf_mqtt_loans_read(tf_map *known, tf_slice record, bool is_dead)
{
    tf_reader r;
    tf_rd_init(&r, record);
    const tf_slice before = tf_rd_bytes(&r, record.len - sizeof(uint32_t));
    const size_t size = tf_rd_u32(&r);
    tf_rd_init(&r, before);
    (void)tf_rd_bytes(&r, before.len - size);
    tf_err err = TF_OK;
    while (err == TF_OK && tf_rd_ok(&r) && tf_rd_left(&r) >= LOAN_SIZE) {
        const uint64_t key = tf_rd_u64(&r);
        const bool is_acked = tf_rd_u8(&r) != 0;
        err = is_acked || !is_dead ? tf_map_put(known, key, is_acked) : TF_OK;
    }
    return err;
}

/* -- at the holder ------------------------------------------------------------------------------------------------- */

void tf_mqtt_loans_apply(tf_mqtt_group *self, const tf_map *known)
{
    for (tf_mqtt_flight *flight = next_flight(self, NULL), *next = NULL; flight != NULL; flight = next) {
        uint64_t is_acked = false;
        const bool is_lent = tf_map_get(known, key_of(flight), &is_acked);
        next = next_flight(self, flight);
        if (flight->is_sent) {
            continue;
        }
        if (is_acked) {
            tf_mqtt_flight_free(self->groups->broker->mem, flight);
        } else if (flight->is_due == is_lent) {
            tf_mqtt_flight_set_due(flight, !is_lent);
        }
    }
}
