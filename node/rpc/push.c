#include "node/rpc/push.h"

#include "node/rpc/calls_map.h"
#include "node/rpc/public.h"

#define VALUE_MAX 64u /* of `push` or `search`: eight numbers */

static uint64_t read_at_most(tf_reader *r, uint64_t max)
{
    uint64_t value = tf_rd_var(r);
    if (value > max) {
        tf_rd_fail(r);
    }
    return value;
}

static void write_value(tf_writer *w, tf_slice key, const tf_writer *value)
{
    TF_ASSERT(tf_wr_ok(value));
    tf_calls_write_bin(w, key, tf_slice_of(value->start, tf_wr_len(value)));
}

void tf_push_mark_write(tf_writer *w, tf_bridge_mark mark)
{
    tf_wr_var(w, mark.seq);
    tf_wr_u64(w, mark.hash);
}

tf_bridge_mark tf_push_mark_read(tf_reader *r)
{
    uint64_t seq = read_at_most(r, TF_BRIDGE_SEQ_END - 1);
    return (tf_bridge_mark){seq, tf_rd_u64(r)};
}

/* The wire has the number of messages that were skipped after the mark. */
static uint64_t read_next(tf_reader *r, tf_bridge_mark mark)
{
    return mark.seq + 1 + read_at_most(r, TF_BRIDGE_SEQ_END - 1 - mark.seq);
}

void tf_push_claim_write(tf_writer *w, const tf_push_claim *claim)
{
    uint8_t bytes[VALUE_MAX];
    tf_writer value;
    tf_wr_init(&value, bytes, sizeof(bytes));
    tf_wr_u64(&value, claim->source);
    tf_wr_var(&value, claim->generation);
    tf_push_mark_write(&value, claim->after);
    tf_wr_var(&value, claim->next - 1 - claim->after.seq);
    tf_wr_var(&value, claim->lost);
    tf_wr_var(&value, claim->replaces);
    if (claim->urgent != 0) {
        tf_wr_var(&value, claim->urgent);
    }
    write_value(w, LIT("push"), &value);
}

tf_err tf_push_claim_read(tf_slice value, tf_push_claim *out)
{
    tf_reader r;
    tf_rd_init(&r, value);
    out->source = tf_rd_u64(&r);
    out->generation = read_at_most(&r, TF_PUSH_GENERATION_MAX);
    out->after = tf_push_mark_read(&r);
    out->next = read_next(&r, out->after);
    out->lost = tf_rd_var(&r);
    out->replaces = read_at_most(&r, TF_PUSH_GENERATION_MAX - 1);
    out->urgent = tf_rd_left(&r) > 0 ? read_at_most(&r, 1) : 0;
    return tf_rd_end(&r) == TF_OK && out->source != 0 ? TF_OK : TF_ERR_PEER_SYNTAX;
}

static void write_answer(tf_writer *w, const tf_push_answer *answer)
{
    uint8_t bytes[VALUE_MAX];
    tf_writer value;
    tf_wr_init(&value, bytes, sizeof(bytes));
    tf_wr_var(&value, answer->generation);
    if (answer->verdict == TF_PUSH_DIFFERS) {
        tf_push_mark_write(&value, answer->last);
        tf_wr_var(&value, answer->next - 1 - answer->last.seq);
    }
    write_value(w, LIT("push"), &value);
}

static bool read_answer(tf_slice value, tf_push_answer *out)
{
    tf_reader r;
    tf_rd_init(&r, value);
    out->generation = read_at_most(&r, TF_PUSH_GENERATION_MAX);
    out->verdict = tf_rd_left(&r) == 0 ? TF_PUSH_AGREED : TF_PUSH_DIFFERS;
    if (out->verdict == TF_PUSH_DIFFERS) {
        out->last = tf_push_mark_read(&r);
        out->next = read_next(&r, out->last);
    }
    return tf_rd_end(&r) == TF_OK && (out->generation != 0 || out->verdict == TF_PUSH_DIFFERS);
}

void tf_args_position_write(tf_writer *w, const tf_args_position *args)
{
    const tf_push_search *search = &args->search;
    tf_mp_wr_map(w, search->limit != 0 ? 3 : 2);
    tf_calls_write_str(w, LIT("channel"), args->channel);
    tf_push_claim_write(w, &args->claim);
    if (search->limit != 0) {
        uint8_t bytes[VALUE_MAX];
        tf_writer value;
        tf_wr_init(&value, bytes, sizeof(bytes));
        tf_wr_var(&value, search->limit);
        tf_wr_var(&value, search->before);
        tf_wr_var(&value, search->low);
        tf_wr_var(&value, search->high);
        tf_wr_u64(&value, search->until);
        write_value(w, LIT("search"), &value);
    }
}

static bool read_search(tf_slice value, tf_push_search *out)
{
    tf_reader r;
    tf_rd_init(&r, value);
    out->limit = read_at_most(&r, TF_PUSH_PAGE_MAX);
    out->before = tf_rd_var(&r);
    out->low = tf_rd_var(&r);
    out->high = tf_rd_var(&r);
    out->until = tf_rd_u64(&r);
    return tf_rd_end(&r) == TF_OK && out->limit != 0;
}

tf_err tf_args_position_read(tf_slice in, tf_args_position *out)
{
    typedef struct args_map {
        tf_slice channel;
        tf_slice push;
        tf_slice search;
    } args_map;
    static const tf_field fields[] = {{NAME("search"), BIN, true, offsetof(args_map, search)},
                                      {NAME("channel"), STR, false, offsetof(args_map, channel)},
                                      {NAME("push"), BIN, false, offsetof(args_map, push)}};
    args_map map = {0};
    unsigned present = 0;
    tf_err err = tf_calls_read_map(in, FIELDS(fields), STRICT, &map, &present);
    *out = (tf_args_position){.channel = map.channel};
    if (err != TF_OK || ((present & 1u) != 0 && !read_search(map.search, &out->search))) {
        return TF_ERR_PEER_SYNTAX;
    }
    return tf_push_claim_read(map.push, &out->claim);
}

void tf_result_position_write(tf_writer *w, const tf_result_position *result)
{
    bool has_answer = result->answer.verdict != TF_PUSH_KEYED;
    tf_mp_wr_map(w, (size_t)has_answer + (result->marks.len > 0) + (result->before != 0));
    if (has_answer) {
        write_answer(w, &result->answer);
    }
    if (result->marks.len > 0) {
        tf_calls_write_bin(w, LIT("marks"), result->marks);
    }
    if (result->before != 0) {
        tf_calls_write_uint(w, LIT("before"), result->before);
    }
}

static bool are_marks(tf_slice marks)
{
    tf_reader r;
    tf_rd_init(&r, marks);
    for (size_t i = 0; i < TF_PUSH_MARKS_MAX && tf_rd_left(&r) > 0; i++) {
        (void)tf_push_mark_read(&r);
    }
    return tf_rd_end(&r) == TF_OK;
}

tf_err tf_result_position_read(tf_slice in, tf_result_position *out)
{
    typedef struct result_map {
        tf_slice push;
        tf_slice marks;
        uint64_t before;
    } result_map;
    static const tf_field fields[] = {{NAME("push"), BIN, true, offsetof(result_map, push)},
                                      {NAME("marks"), BIN, true, offsetof(result_map, marks)},
                                      {NAME("before"), UINT, true, offsetof(result_map, before)}};
    result_map map = {0};
    unsigned present = 0;
    tf_err err = tf_calls_read_map(in, FIELDS(fields), LENIENT, &map, &present);
    *out = (tf_result_position){.marks = map.marks, .before = map.before};
    bool is_valid = err == TF_OK && map.before <= TF_BRIDGE_SEQ_END && (map.marks.len == 0 || are_marks(map.marks)) &&
                    ((present & 1u) == 0 || read_answer(map.push, &out->answer));
    return is_valid ? TF_OK : TF_ERR_PEER_SYNTAX;
}

void tf_result_push_open_write(tf_writer *w, const tf_result_open *open, const tf_push_answer *answer)
{
    tf_mp_wr_map(w, 4);
    tf_calls_write_uint(w, LIT("epoch"), open->epoch);
    tf_calls_write_uint(w, LIT("max_in_flight"), open->max_in_flight);
    tf_calls_write_uint(w, LIT("max_body"), open->max_body);
    write_answer(w, answer);
}
