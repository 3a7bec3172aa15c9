#include "node/hub/copy_run.h"

#include "node/base/copy_id.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_internal.h"
#include "node/hub/readers.h"

#define SEARCH_MAX (10 * TF_SECOND) /* a failing disk must not stop retention */

/* Iterates over the cursors of programs whose position is from `first` to before `end`. */
static bool next_within(const tf_hub *hub, const tf_store_channel *channel, uint64_t first, uint64_t end, size_t *at,
                        tf_store_cursor *out)
{
    tf_channel_reader reader;
    while (tf_readers_next(hub, channel->number, at, &reader)) {
        *out = reader.cursor;
        const bool is_within = out->epoch == channel->epoch && out->next >= first && out->next < end;
        if (reader.kind == TF_READER_PROGRAM && is_within) {
            return true;
        }
    }
    return false;
}

/* Reads backwards, so a trim without copies costs one read. The store's cache bounds the work of one call. False: the
 * store has to fetch a message. */
static bool extend(tf_copy_run *run, const tf_hub *hub, const tf_store_channel *channel)
{
    for (; run->first > channel->first; run->first--) {
        tf_stored stored;
        const tf_store_presence presence =
            hub->store.table->read(hub->store.ctx, channel->number, run->first - 1, &stored);
        if (presence != TF_STORE_HERE || !tf_copy_id_matches(stored.client_id)) {
            return presence != TF_STORE_LATER;
        }
    }
    return true;
}

bool tf_copy_run_pass(tf_copy_run *run, tf_hub *hub, const tf_store_channel *channel, uint64_t before)
{
    tf_store_cursor cursor;
    if (before <= channel->first || !next_within(hub, channel, channel->first, before, &(size_t){0}, &cursor)) {
        return true;
    }
    const bool continues = run->end != 0 && run->end <= before && run->epoch == channel->epoch;
    if (!continues) {
        *run = (tf_copy_run){
            .epoch = channel->epoch, .first = before, .end = before, .give_up_at = hub->rpc.now + SEARCH_MAX};
    }
    if (!extend(run, hub, channel) && hub->rpc.now < run->give_up_at) {
        return false;
    }
    for (size_t at = 0; next_within(hub, channel, run->first, run->end, &at, &cursor);) {
        cursor.next = run->end;
        tf_hub_cursor_advance(hub, channel, &cursor);
    }
    return true;
}
