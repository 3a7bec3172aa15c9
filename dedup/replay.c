#include "dedup/replay.h"

static size_t word_of(uint64_t number)
{
    return (size_t)((number / 64u) % TF_REPLAY_WORDS);
}

static uint64_t bit_of(uint64_t number)
{
    return (uint64_t)1 << (number % 64u);
}

void tf_replay_init(tf_replay *replay)
{
    memset(replay, 0, sizeof(*replay));
}

tf_replay_verdict tf_replay_check(const tf_replay *replay, uint64_t number)
{
    if (!replay->any || number > replay->highest) {
        return TF_REPLAY_NEW;
    }
    if (replay->highest - number >= TF_REPLAY_WINDOW) {
        return TF_REPLAY_LATE;
    }
    return (replay->words[word_of(number)] & bit_of(number)) != 0 ? TF_REPLAY_REPEAT : TF_REPLAY_NEW;
}

/* Clears the words that the window enters when its head goes from `highest` to `number`. */
static void advance(tf_replay *replay, uint64_t number)
{
    uint64_t from = replay->highest / 64u;
    uint64_t steps = number / 64u - from;

    if (steps >= TF_REPLAY_WORDS) {
        memset(replay->words, 0, sizeof(replay->words));
    } else {
        for (uint64_t i = 1; i <= steps; i++) {
            replay->words[(size_t)((from + i) % TF_REPLAY_WORDS)] = 0;
        }
    }
    replay->highest = number;
}

void tf_replay_commit(tf_replay *replay, uint64_t number)
{
    TF_ASSERT(tf_replay_check(replay, number) == TF_REPLAY_NEW);
    if (!replay->any) {
        replay->any = true;
        replay->highest = number;
    } else if (number > replay->highest) {
        advance(replay, number);
    }
    replay->words[word_of(number)] |= bit_of(number);
}

uint64_t tf_replay_next(const tf_replay *replay)
{
    if (!replay->any) {
        return 0;
    }
    return replay->highest == UINT64_MAX ? UINT64_MAX : replay->highest + 1;
}

/* -- the compact form ---------------------------------------------------------------------------------------------- */

void tf_replay_compact_clear(tf_replay_compact *replay, const tf_mem *mem)
{
    tf_free(mem, replay->full, sizeof(*replay->full));
    *replay = (tf_replay_compact){0};
}

/* The index of number in the list, or missing_count. */
static size_t find_missing(const tf_replay_compact *replay, uint64_t number)
{
    size_t i = 0;
    while (i < replay->missing_count && replay->missing[i] != number) {
        i++;
    }
    return i;
}

static void remove_missing(tf_replay_compact *replay, size_t i)
{
    replay->missing_count--;
    memmove(&replay->missing[i], &replay->missing[i + 1], (replay->missing_count - i) * sizeof(replay->missing[0]));
}

tf_replay_verdict tf_replay_compact_check(const tf_replay_compact *replay, uint64_t number)
{
    if (replay->full != NULL) {
        return tf_replay_check(replay->full, number);
    }
    if (number >= replay->next) {
        return TF_REPLAY_NEW;
    }
    if (replay->next - number > TF_REPLAY_WINDOW) {
        return TF_REPLAY_LATE;
    }
    return find_missing(replay, number) < replay->missing_count ? TF_REPLAY_NEW : TF_REPLAY_REPEAT;
}

/* Commits a new number in the list. False: the list would overflow. */
static bool commit_listed(tf_replay_compact *replay, uint64_t number)
{
    if (number < replay->next) {
        remove_missing(replay, find_missing(replay, number));
        return true;
    }
    while (replay->missing_count > 0 && replay->next - replay->missing[0] > TF_REPLAY_WINDOW) {
        remove_missing(replay, 0);
    }
    if (number - replay->next > TF_REPLAY_MISSING_MAX - replay->missing_count || number == UINT64_MAX) {
        return false;
    }
    while (replay->next < number) {
        replay->missing[replay->missing_count++] = replay->next++;
    }
    replay->next++;
    return true;
}

/* Replaces the list by the bitmap. False: no memory. */
static bool expand(tf_replay_compact *replay, const tf_mem *mem)
{
    tf_replay *full = tf_alloc(mem, sizeof(*full));
    if (full == NULL) {
        return false;
    }
    uint64_t oldest = replay->next > TF_REPLAY_WINDOW ? replay->next - TF_REPLAY_WINDOW : 0;
    for (uint64_t number = oldest; number < replay->next; number++) {
        if (find_missing(replay, number) == replay->missing_count) {
            tf_replay_commit(full, number);
        }
    }
    *replay = (tf_replay_compact){.full = full};
    return true;
}

tf_err tf_replay_compact_commit(tf_replay_compact *replay, const tf_mem *mem, uint64_t number)
{
    if (replay->full == NULL) {
        TF_ASSERT(tf_replay_compact_check(replay, number) == TF_REPLAY_NEW);
        if (commit_listed(replay, number)) {
            return TF_OK;
        }
        if (!expand(replay, mem)) {
            return TF_ERR_NOMEM;
        }
    }
    tf_replay_commit(replay->full, number);
    return TF_OK;
}

uint64_t tf_replay_compact_next(const tf_replay_compact *replay)
{
    return replay->full != NULL ? tf_replay_next(replay->full) : replay->next;
}
