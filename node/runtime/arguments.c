#include "node/runtime/arguments.h"

#include <inttypes.h>

#include "handshake/offer.h"
#include "node/base/pattern.h"
#include "node/hub/hub.h"
#include "node/sys/target.h"
#include "paths/egress.h"

static tf_limits limits_of(const tf_node_limits *given)
{
    return (tf_limits){.max_in_flight = given->max_in_flight,
                       .max_message = given->max_message,
                       .window_segments = given->window_segments,
                       .window_bytes = given->window_bytes,
                       .peers = given->peers,
                       .handshakes = given->handshakes,
                       .channels = given->channels,
                       .store_bytes = given->store_bytes,
                       .session_timeout = given->session_timeout,
                       .keepalive = given->keepalive,
                       .key_phase_packets = given->key_phase_packets,
                       .rehandshake = given->rehandshake,
                       .instances = given->instances};
}

tf_limits tf_limits_resolve(const tf_node_limits *given)
{
    tf_limits limits = limits_of(given);
#define TF_X(type, name, unit, least, most, fallback, is_live)                                                         \
    limits.name = limits.name != 0 ? limits.name : (fallback);
    TF_LIMITS(TF_X)
#undef TF_X
    return limits;
}

static tf_err check_limits(const tf_node_limits *given, char why[TF_WHY_MAX])
{
    const tf_limits limits = tf_limits_resolve(given);
    const struct {
        const char *name;
        uint64_t value;
        uint64_t least;
        uint64_t most;
    } ranges[] = {
#define TF_X(type, name, unit, least, most, ...) {#name, limits.name, (uint64_t)(least), (uint64_t)(most)},
        TF_LIMITS(TF_X)
#undef TF_X
    };
    for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]); i++) {
        if (ranges[i].value != 0 && (ranges[i].value < ranges[i].least || ranges[i].value > ranges[i].most)) {
            return tf_why(why, "limits.%s is %" PRIu64 "; use %" PRIu64 " to %" PRIu64 ", or 0 for the default",
                          ranges[i].name, ranges[i].value, ranges[i].least, ranges[i].most);
        }
    }
    return TF_OK;
}

tf_err tf_node_config_check(const tf_node_config *config, char why[TF_WHY_MAX])
{
    if (config->identity == NULL) {
        return tf_why(why, "identity is required");
    }
    if (!tf_grants_are_valid(config->grants, config->grant_count)) {
        return tf_why(why, "grants must have grant_count entries, each with at most one standby route");
    }
    const tf_node_store *store = &config->store;
    if (store->directory != NULL && (store->directory[0] == '\0' || strlen(store->directory) >= TF_PATH_MAX)) {
        return tf_why(why, "store.directory must have 1 to %u bytes", TF_PATH_MAX - 1);
    }
    return check_limits(&config->limits, why);
}

static bool is_array(const void *items, size_t count, size_t size)
{
    return count == 0 || (items != NULL && count <= PTRDIFF_MAX / size);
}

bool tf_grants_are_valid(const tf_node_grant *grants, size_t count)
{
    bool valid = is_array(grants, count, sizeof(*grants));
    for (size_t i = 0; valid && i < count; i++) {
        valid = grants[i].standby < TF_ROUTES_BOTH;
    }
    return valid;
}

bool tf_policies_are_valid(const tf_node_policies *policies)
{
    bool valid = policies != NULL && policies->count <= TF_RETENTIONS_MAX &&
                 is_array(policies->list, policies->count, sizeof(*policies->list));
    for (size_t i = 0; valid && i < policies->count; i++) {
        const tf_hub_rule *rule = &policies->list[i].rule;
        valid = tf_slice_is_valid(rule->pattern) && tf_pattern_is_valid(rule->pattern) &&
                is_array(rule->read.keys, rule->read.count, sizeof(tf_node_id)) &&
                is_array(rule->write.keys, rule->write.count, sizeof(tf_node_id));
    }
    return valid;
}

static bool is_text(const char *text, size_t size)
{
    return memchr(text, '\0', size) != NULL;
}

static bool uplinks_are_valid(const tf_target *uri)
{
    bool per_route =
        uri->stream_bind[0] != '\0' || uri->datagram_bind[0] != '\0' || uri->strict_bind || uri->standby != 0;
    if (uri->copies > TF_ROUTES_MAX || !is_text(uri->metered, sizeof(uri->metered)) ||
        (uri->metered[0] != '\0' && (uri->uplinks[0] == '\0' || !tf_egress_is_list(uri->metered)))) {
        return false;
    }
    return uri->uplinks[0] == '\0' ||
           (!per_route && is_text(uri->uplinks, sizeof(uri->uplinks)) && tf_egress_is_list(uri->uplinks));
}

static bool addresses_are_valid(const tf_target *uri)
{
    bool valid = uri->via_count <= TF_URI_VIA_MAX && (uri->via_count > 0 || uri->stream.host[0] != '\0');
    for (size_t i = 0; valid && i < uri->via_count; i++) {
        valid = is_text(uri->via[i].address.host, sizeof(uri->via[i].address.host)) &&
                !tf_node_id_eq(&uri->via[i].node, &uri->node);
    }
    valid = valid && uri->alternative_count <= (uri->via_count > 0 ? 0 : TF_URI_OR_MAX);
    for (size_t i = 0; valid && i < uri->alternative_count; i++) {
        const tf_endpoint *address = &uri->alternatives[i].address;
        valid = address->host[0] != '\0' && is_text(address->host, sizeof(address->host));
    }
    return valid;
}

bool tf_connect_is_valid(const tf_target *uri, const tf_connect_options *options)
{
    return uri != NULL && addresses_are_valid(uri) && is_text(uri->stream.host, sizeof(uri->stream.host)) &&
           is_text(uri->datagram.host, sizeof(uri->datagram.host)) &&
           is_text(uri->stream_bind, sizeof(uri->stream_bind)) &&
           is_text(uri->datagram_bind, sizeof(uri->datagram_bind)) && uri->standby < TF_ROUTES_BOTH &&
           uri->redial_max <= TF_URI_DURATION_MAX && uri->keepalive <= TF_URI_DURATION_MAX &&
           uri->keepalive % TF_SECOND == 0 && uplinks_are_valid(uri) &&
           (options == NULL || (options->routes <= TF_ROUTES_BOTH &&
                                (options->routes != TF_ROUTES_DATAGRAM || tf_target_allows_datagrams(uri))));
}

bool tf_send_is_valid(const tf_remote_send_args *send)
{
    return send != NULL && tf_slice_is_valid(send->client_id) && tf_slice_is_valid(send->body) &&
           tf_slice_is_valid(send->meta);
}

bool tf_node_message_is_valid(const tf_node_message *message)
{
    return message != NULL && tf_slice_is_valid(message->method) && tf_slice_is_valid(message->args) &&
           (message->refs != NULL || message->ref_count == 0);
}

bool tf_answers_are_valid(const tf_answer *answers, size_t count)
{
    bool valid = answers != NULL || count == 0;
    /* The router refuses a larger count without reading the answers. */
    for (size_t i = 0; valid && i < count && count <= TF_REFS_PER_MESSAGE; i++) {
        const tf_answer *answer = &answers[i];
        bool has_data = answer->kind == TF_RESOLUTION_DATA || answer->kind == TF_RESOLUTION_REJECTION;
        valid = has_data ? tf_slice_is_valid(answer->data) && (answer->refs != NULL || answer->ref_count == 0)
                         : answer->kind == TF_RESOLUTION_OBJECT;
    }
    return valid;
}

bool tf_start_convert(tf_start start, uint64_t value, tf_from *out)
{
    static const tf_from_kind kinds[] = {[TF_START_NEW] = TF_FROM_NEW,
                                         [TF_START_FIRST] = TF_FROM_FIRST,
                                         [TF_START_SEQ] = TF_FROM_SEQ,
                                         [TF_START_TIME] = TF_FROM_TIME};
    if ((unsigned)start > TF_START_TIME || (start == TF_START_SEQ && value == 0)) {
        return false;
    }
    *out = (tf_from){.kind = kinds[start], .value = value};
    return true;
}
