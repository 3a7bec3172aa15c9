/* pub: sends messages and waits until each is acked. */
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "node/base/name.h"
#include "node/cli/file_hash.h"
#include "node/cli/progress.h"
#include "node/cli/pub_input.h"
#include "node/cli/pub_reserve.h"
#include "node/cli/pub_spool.h"
#include "node/config/config_mqtt.h"
#include "node/runtime/network.h"
#include "node/runtime/peer_send.h"
#include "node/runtime/watch.h"
#include "node/sys/clocks.h"
#include "node/sys/config_text.h"
#include "node/sys/edge_mem.h"
#include "proto/limits.h"

#define PUB_COMPLAINTS_MAX 10u
#define PUB_EXPIRED_REPORT (10 * TF_SECOND) /* from a dropped message to the report that counts it */

typedef enum pub_ids { PUB_IDS_MADE, PUB_IDS_GIVEN, PUB_IDS_LINE, PUB_IDS_SHA256 } pub_ids;

typedef struct pub {
    tf_cli cli;
    tf_pub_input input;
    tf_pub_spool spool;
    tf_pub_reserve reserve;
    tf_spool_meter meter;
    pub_ids ids;
    bool null;
    bool receipts;
    bool shows_progress;
    bool told_of_hold;
    tf_pub_traffic traffic;
    const char *id;
    const char *meta;
    tf_time expires; /* after it was read; 0: never */
    double rate;    /* messages per second, 0: as fast as they are taken */
    bool full;      /* the window and the queue behind it */
    bool online;
    bool is_short;  /* the last message of the input fits one packet */
    bool connected; /* once; so that no input at all, too, is only well when the relay was there */
    uint64_t answered;
    uint64_t acked;
    uint64_t refused;
    uint64_t unknown;
    uint64_t expired_in_doubt; /* of cli.expired: an earlier attempt may have stored them */
    tf_time report_at;         /* TF_NEVER: all of cli.expired are reported */
    tf_time started;
    int code; /* -1: goes on */
} pub;

/* -- the command line ---------------------------------------------------------------------------------------------- */

static bool id_value(const tf_options *o, void *command)
{
    pub *p = command;
    p->id = o->value;
    p->ids = PUB_IDS_GIVEN;
    return true;
}

static bool id_from_value(const tf_options *o, void *field)
{
    bool is_line = strcmp(o->value, "line") == 0;
    *(pub_ids *)field = is_line ? PUB_IDS_LINE : PUB_IDS_SHA256;
    return is_line || strcmp(o->value, "sha256") == 0 ||
           tf_option_error(o, "invalid value '%s': expected line or sha256", o->value);
}

static bool rate_value(const tf_options *o, void *field)
{
    char *end = NULL;
    double *rate = field;
    *rate = strtod(o->value, &end);
    return (*end == '\0' && *rate > 0 && *rate <= 1e9) ||
           tf_option_error(o, "'%s' is not a positive number of messages per second", o->value);
}

static bool meta_value(const tf_options *o, void *field)
{
    size_t len = strlen(o->value);
    return len > 0 && len <= TF_META_MAX ? tf_option_text(o, field)
                                         : tf_option_error(o, "expected 1 to %u bytes, got %zu", TF_META_MAX, len);
}

static bool priority_value(const tf_options *o, void *field)
{
    static const char *const names[] = {
        [TF_PRIORITY_NORMAL] = "normal", [TF_PRIORITY_HIGH] = "high", [TF_PRIORITY_LOW] = "low"};
    tf_pub_traffic *traffic = field;
    for (size_t i = 0; i < TF_PRIORITY_COUNT; i++) {
        if (strcmp(o->value, names[i]) == 0) {
            traffic->value.priority = (tf_priority)i;
            traffic->has_priority = true;
            return true;
        }
    }
    return tf_option_error(o, "invalid value '%s': expected high, normal or low", o->value);
}

static bool metered_value(const tf_options *o, void *field)
{
    tf_pub_traffic *traffic = field;
    traffic->value.unmetered_only = strcmp(o->value, "no") == 0;
    traffic->has_metered = true;
    return traffic->value.unmetered_only || strcmp(o->value, "yes") == 0 ||
           tf_option_error(o, "invalid value '%s': expected yes or no", o->value);
}

const tf_option tf_pub_flags[] = {
    {'f', "file", "FILE", "read messages from FILE, one per line (default: stdin)", TF_TEXT(pub, input.path)},
    {'0', "null", NULL, "messages end with a NUL byte instead of a newline", TF_FLAG(pub, null)},
    {0, "whole", NULL, "send all of the input as one message", TF_FLAG(pub, input.is_whole)},
    {0, "id", "ID", "client id (deduplication key) for a single message", .type = id_value},
    {0, "id-from", "HOW", "derive client ids: line (the line itself) or sha256 (its hash)",
     TF_FIELD(pub, ids, pub_ids, id_from_value)},
    {0, "count", "N", "generate N messages instead of reading input", TF_COUNT(pub, input.count, 1, UINT64_MAX)},
    {0, "size", "SIZE", "with --count: pad each message to SIZE", TF_SIZE(pub, input.size, 0, TF_BODY_MAX)},
    {0, "rate", "R", "send at most R messages per second", TF_FIELD(pub, rate, double, rate_value)},
    {0, "max-in-flight", "N", "allow at most N unacknowledged sends; the relay's limit also applies",
     TF_COUNT(pub, cli.max_in_flight, 1, TF_MAX_IN_FLIGHT_MAX)},
    {0, "retry-limit", "DURATION", "stop retrying DURATION after the first refusal and exit 1 (default: never)",
     TF_DURATION(pub, cli.retry_limit)},
    {0, "expires", "DURATION", "expire each message DURATION after it is read from the input",
     TF_DURATION(pub, expires)},
    {0, "drop-expired", NULL, "do not send messages that expired in the queue or spool",
     TF_FLAG(pub, cli.drops_expired)},
    {0, "meta", "TEXT", "attach TEXT to each message as metadata", TF_FIELD(pub, meta, const char *, meta_value)},
    {0, "priority", "LEVEL", "the channel's priority on this connection: high, normal (default) or low",
     TF_FIELD(pub, traffic, tf_pub_traffic, priority_value)},
    {0, "metered", "yes|no", "no: wait for an uplink that the URI does not list as metered (default: yes)",
     TF_FIELD(pub, traffic, tf_pub_traffic, metered_value)},
    {0, "receipts", NULL, "print what became of each route's copy of each message", TF_FLAG(pub, receipts)},
    {0, "spool", "DIR", "keep unacknowledged messages in DIR; the next run sends them first",
     TF_TEXT(pub, spool.path)},
    {0, "spool-size", "SIZE", "spool size limit; input pauses while it is full (default: 64MiB)",
     TF_SIZE(pub, spool.config.bytes_max, TF_SPOOL_BYTES_MIN, TF_SPOOL_BYTES_MAX)},
    {0, "spool-move", NULL, "take over a spool that belongs to another relay, key or channel",
     TF_FLAG(pub, spool.move)},
    TF_CLI_TIMEOUT_OPTIONS,
    TF_CLI_COMMON_OPTIONS,
    TF_CLI_STATS_OPTION,
    {0},
};

/* A mistyped remote is taken for the channel, and the channel for the message. */
static void warn_of_unread_input(const tf_options *o)
{
    int waiting = 0;
    if (o->operand_count == 3 && o->operands[0] == getenv("TWOFOLD_URI") && !isatty(STDIN_FILENO) &&
        ioctl(STDIN_FILENO, FIONREAD, &waiting) == 0 && waiting > 0) {
        tf_complain("pub", "warning: stdin was not read: '%s' is not a remote, so it was the channel at $TWOFOLD_URI, "
                           "and the next argument was the message", o->operands[1]);
    }
}

/* The bridge creates that channel. If pub did, a request to a mistyped bridge or the wrong relay would seem to succeed. */
static bool is_resend_request(const char *channel, const char *message)
{
    return strncmp(channel, TF_MQTT_REFUSED_STEM, strlen(TF_MQTT_REFUSED_STEM)) == 0 &&
           strcmp(message, TF_MQTT_RESEND_REQUEST) == 0;
}

static int check(pub *p, tf_options *o)
{
    p->input.source = p->input.count != 0 ? TF_PUB_MADE : TF_PUB_LINES;
    p->input.delimiter = p->null ? '\0' : '\n';
    const bool has_body_option = p->input.source == TF_PUB_MADE || p->input.path != NULL || p->input.is_whole;
    const char *usage = "needs a URI and a channel: twofold pub URI CHANNEL [MESSAGE]";
    if (!tf_cli_operands_and_body(o, 1, has_body_option, usage)) {
        return TF_EXIT_USAGE;
    }
    if (o->operand_count == 3) {
        if (p->input.source == TF_PUB_MADE || p->input.path != NULL) {
            return tf_usage("pub", "MESSAGE, -f and --count are mutually exclusive");
        }
        p->input.source = TF_PUB_ONE;
        p->input.message = o->operands[2];
        p->cli.existing_only = is_resend_request(o->operands[1], p->input.message);
    }
    if (p->input.source == TF_PUB_MADE && p->input.path != NULL) {
        return tf_usage("pub", "-f and --count are mutually exclusive");
    }
    if (p->input.is_whole && (p->input.source != TF_PUB_LINES || p->null)) {
        return tf_usage("pub", "--whole reads stdin or -f, and cannot be combined with MESSAGE, --count or -0");
    }
    if (p->input.size != 0 && p->input.source != TF_PUB_MADE) {
        return tf_usage("pub", "--size requires --count");
    }
    if ((p->spool.config.bytes_max != 0 || p->spool.move) && p->spool.path == NULL) {
        return tf_usage("pub", "%s requires --spool", p->spool.move ? "--spool-move" : "--spool-size");
    }
    if (p->cli.drops_expired && p->expires == 0 && p->spool.path == NULL) {
        return tf_usage("pub", "--drop-expired requires --expires or --spool");
    }
    if (p->ids == PUB_IDS_GIVEN && p->input.source == TF_PUB_MADE && p->input.count != 1) {
        return tf_usage("pub", "--id applies to a single message, but --count is %llu",
                        (unsigned long long)p->input.count);
    }
    return TF_EXIT_OK;
}

/* -- expired messages ---------------------------------------------------------------------------------------------- */

/* 0: never. Elapsed time decides, so a step of the system clock drops nothing. That clock is the only measure for a
 * message of an earlier boot. */
static tf_time drop_time(const pub *p, int64_t expires_ms, tf_dating dating)
{
    if (!p->cli.drops_expired) {
        return 0;
    }
    return tf_dating_deadline(dating.is_known ? dating : tf_clocks_dating(expires_ms), expires_ms);
}

static void count_expired(pub *p, tf_slice id, bool was_sent)
{
    p->cli.expired++;
    p->expired_in_doubt += was_sent;
    p->report_at = p->report_at != TF_NEVER ? p->report_at : tf_edge_now() + PUB_EXPIRED_REPORT;
    if (p->cli.json) {
        const char *text =
            was_sent ? "expired without an ack; the message may be stored" : "expired before it was sent";
        tf_out_refusal(&(tf_node_event){.client_id = id, .code = tf_slice_str("expired"), .text = tf_slice_str(text)});
    }
}

static void report_expired(pub *p)
{
    char doubt[80] = "";
    if (p->expired_in_doubt > 0) {
        (void)snprintf(doubt, sizeof(doubt), "; %llu of them may be stored from an earlier attempt",
                       (unsigned long long)p->expired_in_doubt);
    }
    tf_complain("pub", "dropped %llu expired message%s in total%s", (unsigned long long)p->cli.expired,
                p->cli.expired == 1 ? "" : "s", doubt);
    p->report_at = TF_NEVER;
}

/* Drops the spool's expired messages that were not handed to the node. Returns when to feed again. */
static tf_time drop_spooled(pub *p)
{
    tf_spool_message message;
    tf_time now = tf_edge_now();
    tf_time again = TF_NEVER;
    while (p->cli.drops_expired && tf_spool_peek(tf_spooler_out(&p->spool.sender), &message)) {
        tf_time drop_at = drop_time(p, message.expires_ms, message.dating);
        if (drop_at == 0 || drop_at > now) {
            return drop_at == 0 ? again : tf_time_min(again, drop_at);
        }
        count_expired(p, message.client_id, message.sent_ms != 0);
        tf_spool_done(tf_spooler_out(&p->spool.sender), message.number);
        again = 0; /* a full spool may have room now */
    }
    return again;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

static tf_slice client_id(const pub *p, tf_slice body, tf_hash *hash)
{
    switch (p->ids) {
    case PUB_IDS_MADE:
        return tf_slice_of(NULL, 0);
    case PUB_IDS_GIVEN:
        return tf_slice_str(p->id);
    case PUB_IDS_LINE:
        return body;
    case PUB_IDS_SHA256:
        *hash = tf_hash_of_bytes(body);
        return tf_slice_str(hash->text);
    }
    TF_UNREACHABLE();
}

/* Names a mistake that the quoted line does not show. */
static const char *hidden_fault(tf_slice line)
{
    if (line.len == 0) {
        return " (the line is blank)";
    }
    return memchr(line.data, '\r', line.len) != NULL ? " (it has a carriage return; end lines with LF or CRLF)" : "";
}

/* A line that is its own id can contain neither a byte order mark nor the CR of CRLF, so they are the editor's. */
static tf_slice without_editor_marks(tf_slice line)
{
    line = tf_config_text_of(line).rest;
    if (line.len > 0 && line.data[line.len - 1] == '\r') {
        line.len--;
    }
    return line;
}

static void bad_id(pub *p, tf_slice id)
{
    p->input.code = tf_usage("pub", "invalid client id '%.*s'%s: expected 1 to %u characters from A-Z a-z 0-9 . _ : ~ -",
                       (int)(id.len < 200 ? id.len : 200), (const char *)id.data,
                       p->ids == PUB_IDS_LINE ? hidden_fault(id) : "", TF_CLIENT_ID_MAX);
}

static void too_long(pub *p)
{
    tf_complain("pub", "message %llu is longer than %u bytes%s", (unsigned long long)p->input.taken + 1, TF_BODY_MAX,
                tf_slice_str(p->meta).len > TF_META_SMALL ? ", including --meta" : "");
    p->input.code = TF_EXIT_REFUSED;
}

/* False: it was not taken. */
static bool send_one(pub *p, const tf_remote_send_args *send, tf_dating dating)
{
    const tf_send_extras extras = {
        .dating = dating, .drop_at = drop_time(p, send->expires_ms, dating), .wants_receipt = p->receipts};
    tf_err err = tf_remote_send_with(p->cli.channel, send, extras);
    if (err == TF_OK) {
        return true;
    }
    if (err == TF_ERR_AGAIN) {
        p->full = true;
    } else if (err == TF_ERR_USAGE) {
        bad_id(p, send->client_id);
    } else if (err == TF_ERR_LIMIT_BYTES) {
        too_long(p);
    } else if (err != TF_ERR_CLOSED) { /* closed: the channel was refused, its event comes */
        tf_complain("pub", "%s", tf_err_text(err));
        p->code = TF_EXIT_INTERNAL;
    }
    return false;
}

static bool spool_one(pub *p, const tf_remote_send_args *send, tf_dating dating)
{
    uint8_t made[TF_CLIENT_ID_MAX];
    tf_spool_message message = {.client_id = send->client_id,
                                .meta = send->meta,
                                .body = send->body,
                                .expires_ms = send->expires_ms,
                                .dating = dating};
    if (p->ids == PUB_IDS_MADE) {
        message.client_id = tf_slice_of(made, tf_peer_make_client_id(p->cli.peer, made));
    } else if (!tf_client_id_is_valid(send->client_id)) {
        bad_id(p, send->client_id);
        return false;
    }
    if (!TF_SEND_FITS(send->body.len, send->meta.len, TF_BODY_MAX)) {
        too_long(p);
        return false;
    }
    return tf_pub_spool_put(&p->spool, &message, p->online);
}

/* Takes the message that the input gave. */
static bool take(pub *p, tf_slice body)
{
    tf_hash hash;
    if (p->ids == PUB_IDS_GIVEN && p->input.taken > 0) {
        p->code = tf_usage("pub", "--id applies to a single message, but the input has more; use --id-from");
        return false;
    }
    if (p->ids == PUB_IDS_LINE) {
        body = without_editor_marks(body);
    }
    tf_remote_send_args send = {.client_id = client_id(p, body, &hash),
                                .meta = tf_slice_str(p->meta),
                                .body = body,
                                .expires_ms = p->expires == 0 ? 0 : tf_edge_wall_ms() + (int64_t)(p->expires / TF_MS),
                                .cookie = p->input.taken + 1};
    if (p->ids != PUB_IDS_MADE && send.client_id.len == 0) {
        bad_id(p, send.client_id);
        return false;
    }
    const tf_dating dating = tf_clocks_dating(send.expires_ms);
    if (!(p->spool.path != NULL ? spool_one(p, &send, dating) : send_one(p, &send, dating))) {
        return false;
    }
    tf_pub_input_take(&p->input);
    return true;
}

/* What is in the spool goes out, as far as there is room for it. */
static void send_spooled(pub *p)
{
    tf_spool_message message;
    while (p->code < 0 && p->online && !p->full && tf_pub_spool_next(&p->spool, &message)) {
        tf_remote_send_args send = tf_spooler_args(&message, message.number);
        if (!send_one(p, &send, message.dating)) {
            return;
        }
        tf_spool_take(tf_spooler_out(&p->spool.sender));
    }
}

/* When the next message is due: a rate counts from the connection on, or what waited for it would come in a burst. */
static tf_time due(const pub *p)
{
    if (p->rate <= 0) {
        return 0;
    }
    return p->connected ? p->started + (tf_time)((double)p->input.taken * (double)TF_SECOND / p->rate) : TF_NEVER;
}

/* No more input is to be taken now. */
static bool is_held(const pub *p)
{
    return p->spool.path != NULL ? p->spool.blocked : p->full;
}

/* Takes what one read brings. Returns when there is more to do, if nothing happens before; TF_NEVER: nothing. */
static tf_time take_input(pub *p)
{
    tf_slice body;
    bool reads = true;
    while (p->code < 0 && !is_held(p) && tf_pub_input_next(&p->input, &reads, &body)) {
        tf_time when = due(p);
        if (when > tf_edge_now()) {
            return when;
        }
        if (!take(p, body)) {
            break;
        }
        p->is_short = body.len <= TF_SEGMENT_DATA_MAX;
    }
    return p->input.code < 0 && !is_held(p) && tf_pub_input_is_ready(&p->input) ? 0 : TF_NEVER;
}

static tf_time feed(pub *p)
{
    if (p->spool.path != NULL) {
        p->online = tf_spooler_set_window(&p->spool.sender, p->cli.peer);
    }
    tf_time when = take_input(p);
    if (p->spool.path != NULL) {
        when = p->spool.blocked ? 0 : when; /* if the sync makes room, input continues at once */
        tf_pub_spool_sync(&p->spool);
        when = tf_time_min(p->spool.blocked ? p->spool.retry_at : when, drop_spooled(p));
        send_spooled(p);
        p->code = p->code < 0 ? p->spool.code : p->code;
    }
    tf_time now = tf_edge_now();
    if (now >= p->report_at) {
        report_expired(p);
    }
    when = tf_time_min(when, p->report_at);
    return when == TF_NEVER ? TF_NEVER : when - tf_time_min(when, now);
}

/* Messages that were taken and are not answered. */
static uint64_t pending(const pub *p)
{
    tf_spool_stats stats;
    if (p->spool.path == NULL) {
        return p->input.taken - p->answered;
    }
    stats = tf_spooler_get_stats(&p->spool.sender);
    return stats.waiting + stats.unsynced;
}

static void answered(pub *p, const tf_node_event *event)
{
    p->answered++;
    if (p->spool.path != NULL) {
        tf_spooler_answered(&p->spool.sender, event->cookie, event);
        if (p->spool.blocked && tf_spooler_get_stats(&p->spool.sender).waiting == 0) {
            p->spool.retry_at = TF_NEVER; /* the emptied spool has room now */
        }
    }
}

static void refused(pub *p, const tf_node_event *event)
{
    if (tf_slice_eq(event->code, tf_slice_str("unknown"))) {
        p->unknown++;
    }
    p->refused++;
    if (p->cli.json) {
        tf_out_refusal(event);
    } else if (p->receipts) {
        tf_out_receipt(event);
    }
    if (p->refused <= PUB_COMPLAINTS_MAX || event->retryable) {
        tf_complain("pub", "send %.*s %s: %.*s: %.*s", (int)event->client_id.len, (const char *)event->client_id.data,
                    event->retryable ? "was not accepted within the retry limit" : "was refused", (int)event->code.len,
                    (const char *)event->code.data, (int)event->text.len, (const char *)event->text.data);
    }
    if (event->retryable) {
        p->code = TF_EXIT_NEGATIVE;
    } else if (p->spool.path == NULL || tf_pub_spool_set_aside(&p->spool, event)) {
        answered(p, event);
    } else {
        p->code = TF_EXIT_REFUSED;
    }
}

static void handle(pub *p, const tf_node_event *event)
{
    p->code = tf_cli_event(&p->cli, event);
    if (p->cli.existing_only && event->type == TF_EVENT_CHANNEL_REFUSED &&
        tf_refusal_find(event->code) == TF_REFUSAL_CHANNEL_NOT_FOUND) {
        tf_complain("pub", "nothing to resend: no bridge of that name has set messages aside on this relay");
    }
    if (p->code >= 0) {
        return;
    }
    if (event->type == TF_EVENT_ACK) {
        p->acked++;
        answered(p, event);
        if (p->cli.json) {
            tf_out_ack(event);
        } else if (p->receipts) {
            tf_out_receipt(event);
        }
    } else if (event->type == TF_EVENT_REFUSED && p->cli.drops_expired &&
               tf_slice_eq(event->code, tf_slice_str("expired"))) {
        count_expired(p, event->client_id, event->duplicate);
        answered(p, event);
    } else if (event->type == TF_EVENT_REFUSED) {
        refused(p, event);
    } else if (event->type == TF_EVENT_ROOM) {
        p->full = false;
    } else if (event->type == TF_EVENT_CONNECTED) {
        p->started = p->connected ? p->started : tf_edge_now();
        p->connected = true;
    }
}

static bool is_all_answered(const pub *p)
{
    return tf_pub_input_is_over(&p->input) && pending(p) == 0;
}

static bool flush(pub *p)
{
    bool broken_pipe = false;
    if (tf_out_flush("pub", &broken_pipe)) {
        return true;
    }
    p->code = broken_pipe && is_all_answered(p) ? TF_EXIT_OK : TF_EXIT_NEGATIVE;
    return false;
}

static int verdict(const pub *p)
{
    if (p->unknown > 0 || p->spool.damaged) {
        return TF_EXIT_NEGATIVE;
    }
    return p->refused > 0 ? TF_EXIT_REFUSED : TF_EXIT_OK;
}

/* Messages that did not fit the spool are reported by tf_pub_spool_save_rest. */
static void stop(pub *p, const char *cause, int code)
{
    tf_spool_stats stats = {0};
    if (p->spool.path != NULL) {
        stats = tf_spooler_get_stats(&p->spool.sender);
    }
    bool kept = stats.waiting > 0;
    tf_complain("pub", "%s: %llu sends were not acked%s%s", cause,
                (unsigned long long)(kept ? stats.waiting : pending(p)),
                kept ? "; they are kept in " : "", kept ? p->spool.path : "");
    p->code = code;
}

static void tell_of_hold(pub *p)
{
    if (p->told_of_hold || !p->traffic.value.unmetered_only) {
        return;
    }
    const char *hold = tf_watch_describe_hold(p->cli.peer);
    if (hold[0] != '\0') {
        tf_complain("pub", "waiting: %s", hold);
        p->told_of_hold = true;
    }
}

static void turn(pub *p)
{
    tf_node_event event;
    tf_time wait = feed(p);
    tf_time now = tf_edge_now();
    tf_time end = tf_cli_deadline(&p->cli);
    if (!p->connected && p->is_short && !p->receipts && tf_pub_input_is_over(&p->input) && pending(p) == 1) {
        tf_network_expect_brief_session(p->cli.peer);
    }
    if (p->shows_progress && (tf_pub_input_is_over(&p->input) || !isatty(p->input.fd))) { /* nobody is typing */
        wait = tf_time_min(wait, tf_progress_spool(&p->meter, p->acked, pending(p)));
    }
    if (p->code < 0 && p->input.code >= 0 && pending(p) == 0) { /* the messages before the bad one are done */
        p->code = p->input.code;
    } else if (p->code < 0 && (p->connected || p->cli.expired > 0) && is_all_answered(p)) {
        p->code = verdict(p);
    } else if (p->code < 0 && p->cli.interrupted) {
        stop(p, "interrupted", TF_EXIT_INTERRUPTED);
    } else if (p->code < 0 && now >= end) {
        stop(p, "timed out", TF_EXIT_TIMEOUT);
    } else if (p->code < 0) {
        tf_node_run(p->cli.node, end == TF_NEVER ? wait : tf_time_min(wait, end - now));
    }
    while (p->code < 0 && tf_node_next_event(p->cli.node, &event)) {
        handle(p, &event);
    }
    tell_of_hold(p);
}

static int run(pub *p)
{
    while (p->code < 0) {
        turn(p);
        if (!flush(p)) {
            break;
        }
        if (p->spool.path != NULL && p->code < 0) {
            tf_pub_spool_note(&p->spool, false);
        }
    }
    if (p->input.code >= 0 && p->input.taken > 0) {
        tf_complain("pub", "stopped at message %llu of the input: %llu acked before it, the rest not sent",
                    (unsigned long long)p->input.taken + 1, (unsigned long long)p->acked);
    }
    if (p->spool.path != NULL) {
        tf_pub_spool_save_rest(&p->spool, &p->input);
    }
    if (p->report_at != TF_NEVER) {
        report_expired(p);
    }
    if (p->refused > PUB_COMPLAINTS_MAX) {
        tf_complain("pub", "%llu sends were refused in total", (unsigned long long)p->refused);
    }
    return p->code;
}

static int start(pub *p, tf_options *o)
{
    int code = check(p, o);
    if (code == TF_EXIT_OK) {
        code = tf_pub_input_open(&p->input);
    }
    if (p->spool.path != NULL && p->cli.connect_timeout == 0) {
        p->cli.connect_timeout = TF_NEVER;
    }
    if (code == TF_EXIT_OK) {
        code = tf_cli_start(&p->cli, o->operands[0], o->operands[1]);
    }
    if (code == TF_EXIT_OK && p->spool.path != NULL) {
        code = tf_pub_spool_open(&p->spool, &p->cli, &p->traffic);
        p->shows_progress = isatty(STDERR_FILENO) && !p->cli.verbose && !p->cli.json;
    }
    if (code == TF_EXIT_OK && p->spool.path != NULL) {
        tf_pub_reserve_attach(&p->reserve, &p->spool, &p->input, tf_slice_str(p->meta));
    }
    if (code == TF_EXIT_OK) {
        code = tf_cli_error(&p->cli, tf_remote_set_traffic(p->cli.channel, &p->traffic.value));
    }
    if (code == TF_EXIT_OK && !tf_pub_input_watch(&p->input, p->cli.node)) {
        tf_complain("pub", "out of memory");
        code = TF_EXIT_INTERNAL;
    }
    return code;
}

int tf_cmd_pub(int argc, char **argv)
{
    tf_options o;
    pub p = {.cli = {.command = "pub"},
             .input = {.fd = -1, .code = -1},
             .spool = {.retry_at = TF_NEVER, .code = -1},
             .report_at = TF_NEVER,
             .code = -1};
    if (!tf_options_parse(&o, tf_pub_flags, argc, argv, &p)) {
        return TF_EXIT_USAGE;
    }
    int code = start(&p, &o);
    if (code == TF_EXIT_OK) {
        tf_streams_open(p.cli.node, &p.cli, tf_cli_deadline(&p.cli));
        code = tf_streams_close(run(&p));
        warn_of_unread_input(&o);
    }
    tf_pub_spool_close(&p.spool);
    tf_pub_input_close(&p.input);
    code = tf_cli_end(&p.cli, code);
    return code;
}
