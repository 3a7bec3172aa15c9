/* node/rpc/push and the stored form of a position: what is read survives writing and reading again. A claim changes a
 * position at most once. */
#include "node/hub/claim.h"
#include "node/rpc/calls.h"
#include "tests/fuzz/fuzz.h"

static uint8_t room[2 * TF_PUSH_MARKS_MAX * TF_PUSH_MARK_BYTES];

static void check_result(const tf_result_position *result)
{
    tf_writer w;
    tf_result_position again;
    tf_wr_init(&w, room, sizeof(room));
    tf_result_position_write(&w, result);
    TF_ASSERT(tf_result_position_read(tf_slice_of(room, tf_wr_len(&w)), &again) == TF_OK);
    TF_ASSERT(again.answer.verdict == result->answer.verdict && again.answer.generation == result->answer.generation);
    TF_ASSERT(tf_bridge_mark_eq(again.answer.last, result->answer.last) && again.answer.next == result->answer.next);
    TF_ASSERT(tf_slice_eq(again.marks, result->marks) && again.before == result->before);
}

static void check_claim(const tf_push_claim *claim)
{
    for (uint64_t generation = 0; generation < 3; generation++) {
        const tf_position before = {.generation = generation, .last = {5, 1}, .next = 8};
        tf_position once = before;
        bool applies = tf_claim_apply(claim, &once, 1);
        tf_position twice = once;
        TF_ASSERT(tf_claim_apply(claim, &twice, 2) == applies);
        TF_ASSERT(memcmp(&twice, applies ? &once : &before, sizeof(twice)) == 0);
        TF_ASSERT(once.next > once.last.seq && once.lost <= claim->lost && once.expired <= TF_BRIDGE_COUNT_MAX);
        check_result(&(tf_result_position){.answer = tf_claim_answer(&once, false)});
    }
}

static void check_args(const tf_args_position *args)
{
    tf_writer w;
    tf_args_position again;
    tf_wr_init(&w, room, sizeof(room));
    tf_args_position_write(&w, args);
    TF_ASSERT(tf_args_position_read(tf_slice_of(room, tf_wr_len(&w)), &again) == TF_OK);
    TF_ASSERT(memcmp(&again.claim, &args->claim, sizeof(again.claim)) == 0);
    TF_ASSERT(memcmp(&again.search, &args->search, sizeof(again.search)) == 0);
    check_claim(&args->claim);
}

static void check_stored(tf_slice in)
{
    tf_reader r;
    tf_writer w;
    tf_position position;
    tf_rd_init(&r, in);
    tf_position_read(&r, &position);
    if (tf_rd_end(&r) == TF_OK) {
        tf_wr_init(&w, room, TF_POSITION_MAX);
        tf_position_write(&w, &position);
        TF_ASSERT(tf_slice_eq(in, tf_slice_of(room, tf_wr_len(&w))));
        check_result(&(tf_result_position){.answer = tf_claim_answer(&position, false)});
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice in = tf_slice_of(data, size);
    tf_args_position args;
    tf_args_open open;
    tf_result_position result;
    if (tf_args_position_read(in, &args) == TF_OK) {
        check_args(&args);
    }
    if (tf_args_open_read(in, &open) == TF_OK && open.push.source != 0) {
        check_claim(&open.push);
    }
    if (tf_result_position_read(in, &result) == TF_OK) {
        check_result(&result);
    }
    check_stored(in);
    return 0;
}
