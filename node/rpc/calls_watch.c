/* The arguments and the result of `watch` (C22). */
#include <xxhash.h>

#include "node/base/name.h"
#include "node/base/node_limits.h"
#include "node/base/pattern.h"
#include "node/rpc/calls.h"
#include "node/rpc/calls_map.h"

uint32_t tf_watch_objects(uint64_t matches)
{
    return TF_REFS_MAX + 2 * (uint32_t)(matches < TF_LIMIT_CHANNELS_MAX ? matches : TF_LIMIT_CHANNELS_MAX);
}

/* Workers and hubs of different releases must agree on this hash. */
bool tf_pattern_share_has(tf_pattern_share share, tf_slice channel)
{
    return share.count == 0 || XXH3_64bits(channel.data, channel.len) % share.count == share.index - 1;
}

typedef struct wire_watch {
    tf_args_watch args;
    uint64_t share;
    uint64_t shares;
} wire_watch;

tf_err tf_args_watch_read(tf_slice in, tf_args_watch *out)
{
    static const tf_field fields[] = {{NAME("pattern"), STR, false, offsetof(wire_watch, args.pattern)},
                                      {NAME("durable"), STR, true, offsetof(wire_watch, args.durable)},
                                      {NAME("after"), UINT, true, offsetof(wire_watch, args.place.after)},
                                      {NAME("rights"), UINT, true, offsetof(wire_watch, args.place.rights)},
                                      {NAME("wait"), BOOL, true, offsetof(wire_watch, args.place.wait)},
                                      {NAME("large"), BOOL, true, offsetof(wire_watch, args.is_large)},
                                      {NAME("share"), UINT, true, offsetof(wire_watch, share)},
                                      {NAME("shares"), UINT, true, offsetof(wire_watch, shares)}};
    wire_watch read = {0};
    tf_err err = tf_calls_read_map(in, FIELDS(fields), STRICT, &read, NULL);
    *out = read.args;
    out->share = (tf_pattern_share){(uint32_t)read.share, (uint32_t)read.shares};
    bool valid = err == TF_OK && tf_pattern_is_valid(out->pattern) &&
                 (out->durable.len == 0 || tf_cursor_name_is_valid(out->durable)) &&
                 (read.share != 0 || read.shares == 0) && read.share <= read.shares &&
                 read.shares <= TF_PATTERN_SHARES_MAX;
    return valid ? TF_OK : TF_ERR_PEER_SYNTAX;
}

static void write_place(tf_writer *w, const tf_watch_place *place)
{
    tf_calls_write_uint(w, LIT("after"), place->after);
    tf_calls_write_uint(w, LIT("rights"), place->rights);
    tf_calls_write_bool(w, LIT("wait"), place->wait);
}

void tf_args_watch_write(tf_writer *w, const tf_args_watch *args)
{
    tf_mp_wr_map(w, 4u + (args->durable.len > 0) + args->is_large + (args->share.count != 0 ? 2u : 0u));
    tf_calls_write_str(w, LIT("pattern"), args->pattern);
    write_place(w, &args->place);
    if (args->durable.len > 0) {
        tf_calls_write_str(w, LIT("durable"), args->durable);
    }
    if (args->is_large) {
        tf_calls_write_bool(w, LIT("large"), true);
    }
    if (args->share.count != 0) {
        tf_calls_write_uint(w, LIT("share"), args->share.index);
        tf_calls_write_uint(w, LIT("shares"), args->share.count);
    }
}

tf_err tf_result_watch_read(tf_slice in, tf_result_watch *out)
{
    static const tf_field fields[] = {{NAME("after"), UINT, false, offsetof(tf_result_watch, place.after)},
                                      {NAME("rights"), UINT, false, offsetof(tf_result_watch, place.rights)},
                                      {NAME("wait"), BOOL, false, offsetof(tf_result_watch, place.wait)},
                                      {NAME("resumed"), BOOL, false, offsetof(tf_result_watch, resumed)},
                                      {NAME("matches"), UINT, true, offsetof(tf_result_watch, matches)},
                                      {NAME("takes_share"), BOOL, true, offsetof(tf_result_watch, takes_share)}};
    tf_result_channels page = {0};
    tf_err err = tf_result_channels_read(in, &page);
    out->items = page.items;
    out->matches = 0;
    out->takes_share = false;
    return err == TF_OK ? tf_calls_read_map(in, FIELDS(fields), LENIENT, out, NULL) : err;
}

void tf_result_watch_write_head(tf_writer *w, const tf_result_watch *result, size_t items)
{
    tf_mp_wr_map(w, 5u + (result->matches != 0) + result->takes_share);
    write_place(w, &result->place);
    tf_calls_write_bool(w, LIT("resumed"), result->resumed);
    if (result->matches != 0) {
        tf_calls_write_uint(w, LIT("matches"), result->matches);
    }
    if (result->takes_share) {
        tf_calls_write_bool(w, LIT("takes_share"), true);
    }
    tf_mp_wr_str(w, LIT("items"));
    tf_mp_wr_array(w, items);
}

tf_err tf_result_watch_next(tf_result_watch *result, tf_slice pattern, tf_channel_state *out)
{
    tf_slice item;
    if (!tf_items_next(&result->items, &item)) {
        return TF_ERR_CLOSED;
    }
    bool valid = tf_channel_state_read(item, out) == TF_OK && tf_channel_name_is_valid(out->name) &&
                 tf_pattern_matches(pattern, out->name) && out->head < INT64_MAX;
    return valid ? TF_OK : TF_ERR_PEER_SYNTAX;
}
