#include "node/rpc/ready.h"

#include "node/base/name.h"
#include "node/rpc/calls_map.h"

static tf_slice method_name(tf_ready_method method)
{
    const tf_slice names[] = {
        [TF_READY_OPEN] = LIT("open"), [TF_READY_SEND] = LIT("send"), [TF_READY_SUBSCRIBE] = LIT("subscribe")};
    return names[method];
}

void tf_args_ready_write(tf_writer *w, const tf_args_ready *args)
{
    tf_mp_wr_map(w, 3u + (args->size != 0) + (args->seq != 0));
    tf_calls_write_str(w, LIT("channel"), args->channel);
    tf_calls_write_str(w, LIT("method"), method_name(args->method));
    tf_calls_write_str(w, LIT("code"), tf_refusal_code(args->code));
    if (args->size != 0) {
        tf_calls_write_uint(w, LIT("size"), args->size);
    }
    if (args->seq != 0) {
        tf_calls_write_uint(w, LIT("seq"), args->seq);
    }
}

tf_err tf_args_ready_read(tf_slice in, tf_args_ready *out)
{
    typedef struct ready_map {
        tf_slice channel;
        tf_slice method;
        tf_slice code;
        uint64_t size;
        uint64_t seq;
    } ready_map;
    static const tf_field fields[] = {{NAME("channel"), STR, false, offsetof(ready_map, channel)},
                                      {NAME("method"), STR, false, offsetof(ready_map, method)},
                                      {NAME("code"), STR, false, offsetof(ready_map, code)},
                                      {NAME("size"), UINT, true, offsetof(ready_map, size)},
                                      {NAME("seq"), UINT, true, offsetof(ready_map, seq)}};
    ready_map map = {0};
    if (tf_calls_read_map(in, FIELDS(fields), LENIENT, &map, NULL) != TF_OK || !tf_channel_name_is_valid(map.channel) ||
        map.size > TF_MESSAGE_MAX) {
        return TF_ERR_PEER_SYNTAX;
    }
    for (tf_ready_method method = TF_READY_OPEN; method <= TF_READY_SUBSCRIBE; method++) {
        if (tf_slice_eq(map.method, method_name(method)) && (map.seq == 0 || method == TF_READY_SUBSCRIBE)) {
            *out = (tf_args_ready){map.channel, method, tf_refusal_find(map.code), map.size, map.seq};
            return TF_OK;
        }
    }
    return TF_ERR_PEER_SYNTAX;
}

void tf_result_ready_write(tf_writer *w, bool has_waited)
{
    tf_mp_wr_map(w, 1);
    tf_calls_write_bool(w, LIT("waited"), has_waited);
}

tf_err tf_result_ready_read(tf_slice in, bool *has_waited)
{
    static const tf_field fields[] = {{NAME("waited"), BOOL, false, 0}};
    return tf_calls_read_map(in, FIELDS(fields), LENIENT, has_waited, NULL);
}
