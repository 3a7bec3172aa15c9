/* Room that deferred calls have booked in a session, so that none is refused after its wait (D16). */
#include "proto/session_internal.h"

/* All shares together may book what a link's window and one share of the out queue hold. Beyond that, D15 applies. */
#define COMMON_BYTES ((size_t)TF_OUT_QUEUE_BYTES + TF_SHARE_BYTES)
#define OWN_BYTES (2 * (size_t)TF_OUT_QUEUE_BYTES)

/* A share's counts in one number: results, then items, then bytes. */
#define ITEM (UINT64_C(1) << 32)
#define RESULT (UINT64_C(1) << 48)

static_assert(TF_OUT_QUEUE_ITEMS < RESULT / ITEM, "the items of a share fit their bits");

static uint64_t counts_of(const tf_session *s, uint32_t share)
{
    uint64_t counts = 0;
    return s->booked.items > 0 && tf_map_get(&s->booked.shares, (uint64_t)share + 1, &counts) ? counts : 0;
}

static uint64_t weight_of(const tf_booking *booking)
{
    return (booking->has_result ? RESULT : 0) + ITEM + booking->bytes;
}

size_t tf_session_booked_results(const tf_session *s, uint32_t share)
{
    return (size_t)(counts_of(s, share) / RESULT);
}

static bool has_room(const tf_session *s, uint32_t share, bool is_reserved)
{
    uint64_t counts = counts_of(s, share);
    uint64_t items = counts % RESULT / ITEM;
    uint64_t bytes = counts % ITEM;
    if (share == 0) {
        return items < TF_OUT_QUEUE_ITEMS && (is_reserved || bytes < OWN_BYTES);
    }
    size_t most = s->booked.bytes >= TF_SHARES_BYTES ? TF_SHARE_BYTES_LEAST : TF_SHARE_BYTES;
    return (s->booked.items < TF_OUT_QUEUE_ITEMS && s->booked.bytes < COMMON_BYTES) ||
           (items < TF_SHARE_ITEMS && bytes < most);
}

tf_err tf_session_book(tf_session *s, const tf_delivery *delivery, bool is_reserved, tf_booking *out)
{
    tf_err err = tf_session_check_room(s, delivery);
    if (err != TF_OK) {
        return err;
    }
    size_t bound = tf_message_deliver_bound(delivery->method.len, delivery->args.len, delivery->ref_count);
    *out = (tf_booking){.share = delivery->share, .bytes = (uint32_t)bound, .has_result = delivery->result != NULL};
    out->numbers[TF_REF_PROMISE] = out->has_result ? 1 : 0;
    if (out->has_result && !tf_session_has_numbers(s, TF_REF_PROMISE, 1)) {
        return TF_ERR_LIMIT_ITEMS;
    }
    for (size_t i = 0; i < delivery->ref_count; i++) { /* the peer may forget a known ref meanwhile */
        out->numbers[delivery->refs[i]->kind]++;
    }
    if (bound > s->remote.max_message || !tf_session_has_numbers(s, TF_REF_OBJECT, out->numbers[TF_REF_OBJECT]) ||
        !tf_session_has_numbers(s, TF_REF_PROMISE, out->numbers[TF_REF_PROMISE])) {
        return TF_ERR_USAGE;
    }
    if (!has_room(s, out->share, is_reserved)) {
        return TF_ERR_AGAIN;
    }
    err = tf_map_put(&s->booked.shares, (uint64_t)out->share + 1, counts_of(s, out->share) + weight_of(out));
    if (err == TF_OK) {
        s->booked.items++;
        s->booked.bytes += out->bytes;
        s->booked.results += out->has_result ? 1 : 0;
        s->booked.numbers[TF_REF_OBJECT] += out->numbers[TF_REF_OBJECT];
        s->booked.numbers[TF_REF_PROMISE] += out->numbers[TF_REF_PROMISE];
    }
    return err;
}

void tf_session_unbook(tf_session *s, const tf_booking *booking)
{
    uint64_t key = (uint64_t)booking->share + 1;
    uint64_t counts = counts_of(s, booking->share) - weight_of(booking);
    if (counts == 0) {
        (void)tf_map_remove(&s->booked.shares, key);
    } else {
        TF_ASSERT(tf_map_put(&s->booked.shares, key, counts) == TF_OK);
    }
    s->booked.items--;
    s->booked.bytes -= booking->bytes;
    s->booked.results -= booking->has_result ? 1 : 0;
    s->booked.numbers[TF_REF_OBJECT] -= booking->numbers[TF_REF_OBJECT];
    s->booked.numbers[TF_REF_PROMISE] -= booking->numbers[TF_REF_PROMISE];
}
