/* README.md has the format. Readers ignore unknown items, and bytes after the known fields of an item or a row. */
#include "node/fleet/presence.h"

#include <xxhash.h>

#include "node/base/text_in.h"

#define CLOCK_ERROR_MS 100
#define TIME_MAX ((int64_t)1 << 60)                   /* so that differences cannot overflow */
#define RELAY_LIFE_MS ((int64_t)7 * 24 * 3600 * 1000) /* as long as the registry lists its address */
#define TOTAL_MAX ((uint64_t)1 << 53)                 /* exact in JavaScript */
#define REVISION 4                                    /* see tf_table_rules */
#define WARNINGS_SHIFT 3                              /* in the flags of the facts */
#define FLAG_WARNINGS 15u                             /* the flags have no room for more */

enum { ITEM_RELAY = 1, ITEM_NOTE, ITEM_REMOVAL, ITEM_REFUSAL, ITEM_TOTALS };

/* -- fields -------------------------------------------------------------------------------------------------------- */

static void write_text(tf_writer *w, tf_slice text)
{
    tf_wr_var(w, text.len);
    tf_wr_bytes(w, text);
}

static void read_text(tf_reader *r, char *out, size_t size)
{
    tf_slice text = tf_rd_bytes(r, tf_rd_len(r, size - 1));
    for (size_t i = 0; i < text.len; i++) {
        out[i] = (char)(text.data[i] >= ' ' && text.data[i] <= '~' ? text.data[i] : '?');
    }
    out[text.len] = '\0';
}

static void write_key(tf_writer *w, const tf_node_id *key)
{
    tf_wr_bytes(w, tf_slice_of(key->bytes, TF_NODE_ID_LEN));
}

static void read_key(tf_reader *r, tf_node_id *out)
{
    tf_slice bytes = tf_rd_bytes(r, TF_NODE_ID_LEN);
    if (bytes.len == TF_NODE_ID_LEN) {
        memcpy(out->bytes, bytes.data, bytes.len);
    }
}

static void write_time(tf_writer *w, int64_t time_ms)
{
    tf_wr_var(w, time_ms > 0 && time_ms < TIME_MAX ? (uint64_t)time_ms : 0);
}

static int64_t read_time(tf_reader *r)
{
    return (int64_t)tf_rd_var(r) % TIME_MAX;
}

/* -- records ------------------------------------------------------------------------------------------------------- */

static void write_relay(tf_writer *w, const tf_presence_relay *relay)
{
    write_key(w, &relay->key);
    tf_wr_u64(w, relay->run);
    write_time(w, relay->seen_ms);
    tf_wr_u8(w, (uint8_t)(relay->is_starting | relay->has_stopped << 1));
    write_text(w, TF_TEXT_IN(relay->name));
}

static bool read_relay(tf_slice bytes, tf_presence_relay *out)
{
    tf_reader r;
    tf_rd_init(&r, bytes);
    read_key(&r, &out->key);
    out->run = tf_rd_u64(&r);
    out->seen_ms = read_time(&r);
    const unsigned flags = tf_rd_u8(&r);
    out->is_starting = (flags & 1u) != 0;
    out->has_stopped = (flags & 2u) != 0;
    out->is_live = false;
    read_text(&r, out->name, sizeof(out->name));
    return tf_rd_ok(&r);
}

static void write_session(tf_writer *w, const tf_presence_session *session)
{
    tf_wr_u8(w, (uint8_t)session->state);
    if (session->state == TF_PRESENCE_ENDED) {
        return;
    }
    tf_wr_u64(w, session->run);
    tf_wr_u64(w, session->instance);
    tf_wr_u64(w, session->digest);
    write_time(w, session->heard_ms);
    tf_wr_u8(w, (uint8_t)(session->is_exclusive | session->has_joined << 1 | session->has_bridges << 2));
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        tf_wr_u8(w, (uint8_t)(2u * session->uplinks[i].state + session->uplinks[i].is_metered));
        tf_wr_var(w, session->uplinks[i].rtt_us);
    }
    write_text(w, TF_TEXT_IN(session->reason));
}

static void read_session(tf_reader *r, tf_presence_session *out)
{
    *out = (tf_presence_session){.state = (tf_presence_state)tf_rd_len(r, TF_PRESENCE_UP)};
    if (out->state == TF_PRESENCE_ENDED) {
        return;
    }
    out->run = tf_rd_u64(r);
    out->instance = tf_rd_u64(r);
    out->digest = tf_rd_u64(r);
    out->heard_ms = read_time(r);
    const unsigned flags = tf_rd_u8(r);
    out->is_exclusive = (flags & 1u) != 0;
    out->has_joined = (flags & 2u) != 0;
    out->has_bridges = (flags & 4u) != 0;
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        const size_t state = tf_rd_len(r, 2 * TF_PRESENCE_UPLINK_UP + 1);
        out->uplinks[i].state = (tf_presence_uplink_state)(state / 2);
        out->uplinks[i].is_metered = state % 2 != 0;
        out->uplinks[i].rtt_us = (uint32_t)tf_rd_len(r, UINT32_MAX);
    }
    read_text(r, out->reason, sizeof(out->reason));
}

/* The backlog is limited so that no peer can make the fleet's sum overflow. */
static void write_facts(tf_writer *w, const tf_presence_facts *facts)
{
    const unsigned flags = (unsigned)(facts->has_report | facts->has_left << 1 | (facts->clock_s < 0) << 2);
    tf_wr_u8(w, (uint8_t)(flags | (facts->report.warnings & FLAG_WARNINGS) << WARNINGS_SHIFT));
    write_time(w, facts->heard_ms);
    write_time(w, facts->conflict_ms);
    write_time(w, facts->clock_s < 0 ? -facts->clock_s : facts->clock_s);
    tf_wr_var(w, facts->report.backlog < UINT32_MAX ? facts->report.backlog : UINT32_MAX);
    tf_wr_var(w, facts->report.stalled);
    tf_wr_u8(w, (uint8_t)facts->report.store);
    write_text(w, TF_TEXT_IN(facts->report.reason));
}

static void read_facts(tf_reader *r, tf_presence_facts *out)
{
    const unsigned flags = tf_rd_u8(r);
    *out = (tf_presence_facts){.has_report = (flags & 1u) != 0, .has_left = (flags & 2u) != 0};
    out->heard_ms = read_time(r);
    out->conflict_ms = read_time(r);
    out->clock_s = read_time(r) * ((flags & 4u) != 0 ? -1 : 1);
    out->report.warnings = flags >> WARNINGS_SHIFT & FLAG_WARNINGS;
    out->report.backlog = tf_rd_len(r, UINT32_MAX);
    out->report.stalled = tf_rd_len(r, UINT32_MAX);
    out->report.store = (tf_reported_store)tf_rd_len(r, TF_REPORTED_DAMAGED);
    read_text(r, out->report.reason, sizeof(out->report.reason));
}

/* They end a note or a row. */
static void write_more_warnings(tf_writer *w, const tf_presence_facts *facts)
{
    const unsigned more = facts->report.warnings & ~FLAG_WARNINGS;
    if (more != 0) {
        tf_wr_var(w, more);
    }
}

static void read_more_warnings(tf_reader *r, tf_presence_facts *facts)
{
    if (tf_rd_left(r) > 0) {
        facts->report.warnings |= (unsigned)(tf_rd_var(r) & TF_WARNINGS_KNOWN & ~FLAG_WARNINGS);
    }
}

static bool read_refusal(tf_slice bytes, tf_presence_refusal *out)
{
    tf_reader r;
    tf_rd_init(&r, bytes);
    read_key(&r, &out->key);
    out->time_ms = read_time(&r);
    read_text(&r, out->name, sizeof(out->name));
    read_text(&r, out->address, sizeof(out->address));
    read_text(&r, out->reason, sizeof(out->reason));
    return tf_rd_ok(&r);
}

static void write_totals(tf_writer *w, tf_presence_totals totals)
{
    tf_wr_var(w, totals.bytes < TOTAL_MAX ? totals.bytes : TOTAL_MAX);
    tf_wr_var(w, totals.metered_bytes < TOTAL_MAX ? totals.metered_bytes : TOTAL_MAX);
    tf_wr_var(w, totals.missed < TOTAL_MAX ? totals.missed : TOTAL_MAX);
}

static tf_presence_totals read_totals(tf_reader *r)
{
    tf_presence_totals totals;
    totals.bytes = tf_rd_var(r);
    totals.metered_bytes = tf_rd_var(r);
    totals.missed = tf_rd_var(r);
    return totals;
}

/* -- queries ------------------------------------------------------------------------------------------------------- */

typedef struct key_room {
    uint8_t bytes[1 + TF_PEER_NAME_MAX]; /* a name can be longer than a node id */
} key_room;

static tf_slice row_key(tf_presence_kind kind, const tf_node_id *key, key_room *room)
{
    room->bytes[0] = (uint8_t)kind;
    memcpy(room->bytes + 1, key->bytes, TF_NODE_ID_LEN);
    return tf_slice_of(room->bytes, 1 + TF_NODE_ID_LEN);
}

static tf_slice totals_key(tf_slice name, key_room *room)
{
    room->bytes[0] = TF_PRESENCE_TOTALS;
    memcpy(room->bytes + 1, name.data, name.len);
    return tf_slice_of(room->bytes, 1 + name.len);
}

static tf_slice run_key(uint64_t run, key_room *room)
{
    tf_writer w;
    tf_wr_init(&w, room->bytes, sizeof(room->bytes));
    tf_wr_u8(&w, TF_PRESENCE_RELAY);
    tf_wr_u64(&w, run);
    return tf_slice_of(room->bytes, tf_wr_len(&w));
}

bool tf_presence_key_of(const tf_row *row, tf_node_id *out)
{
    tf_reader r;
    tf_rd_init(&r, tf_row_key(row));
    (void)tf_rd_u8(&r);
    read_key(&r, out);
    return tf_rd_end(&r) == TF_OK;
}

bool tf_presence_find_relay(const tf_rows *rows, uint64_t run, tf_presence_relay *out)
{
    key_room room;
    const tf_row *row = tf_rows_find(rows, run_key(run, &room));
    return row != NULL && read_relay(tf_row_value(row), out);
}

bool tf_presence_next_relay(const tf_rows *rows, const tf_row **at, tf_presence_relay *out)
{
    do {
        *at = tf_rows_next(rows, TF_PRESENCE_RELAY, *at);
    } while (*at != NULL && !read_relay(tf_row_value(*at), out));
    return *at != NULL;
}

void tf_presence_find_peer(const tf_rows *rows, const tf_node_id *key, tf_presence_peer *out)
{
    key_room room;
    tf_reader r;
    const tf_row *row = tf_rows_find(rows, row_key(TF_PRESENCE_PEER, key, &room));
    tf_rd_init(&r, row != NULL ? tf_row_value(row) : tf_slice_of(NULL, 0));
    read_facts(&r, &out->facts);
    out->noted_ms = read_time(&r);
    out->session_count = tf_rd_len(&r, TF_PRESENCE_SESSIONS_MAX);
    for (size_t i = 0; i < out->session_count; i++) {
        read_session(&r, &out->sessions[i]);
    }
    out->last_run = tf_rd_left(&r) > 0 ? tf_rd_u64(&r) : 0;
    read_more_warnings(&r, &out->facts);
    if (!tf_rd_ok(&r)) {
        *out = (tf_presence_peer){0};
    }
}

bool tf_presence_find_refusal(const tf_rows *rows, const tf_node_id *key, tf_presence_refusal *out)
{
    key_room room;
    const tf_row *row = tf_rows_find(rows, row_key(TF_PRESENCE_REFUSAL, key, &room));
    return row != NULL && read_refusal(tf_row_value(row), out);
}

bool tf_presence_next_refusal(const tf_rows *rows, const tf_row **at, tf_presence_refusal *out)
{
    do {
        *at = tf_rows_next(rows, TF_PRESENCE_REFUSAL, *at);
    } while (*at != NULL && !read_refusal(tf_row_value(*at), out));
    return *at != NULL;
}

tf_presence_totals tf_presence_find_totals(const tf_rows *rows, tf_slice name)
{
    key_room room;
    tf_reader r;
    const tf_row *row = tf_rows_find(rows, totals_key(name, &room));
    tf_rd_init(&r, row != NULL ? tf_row_value(row) : tf_slice_of(NULL, 0));
    return read_totals(&r);
}

/* -- merging ------------------------------------------------------------------------------------------------------- */

const tf_presence_session *tf_presence_session_of(const tf_presence_peer *peer, uint64_t run)
{
    for (size_t i = 0; i < peer->session_count; i++) {
        if (peer->sessions[i].run == run) {
            return &peer->sessions[i];
        }
    }
    return NULL;
}

bool tf_presence_is_earlier(int64_t first_ms, int64_t second_ms)
{
    return first_ms + CLOCK_ERROR_MS < second_ms;
}

/* A stored time in the future comes from a clock that has been corrected since. */
void tf_presence_merge_facts(tf_presence_facts *facts, const tf_presence_facts *news, int64_t now_ms)
{
    const int64_t future_ms = now_ms + 10000; /* a request may be overtaken for as long as it can wait */
    if (news->conflict_ms > facts->conflict_ms || facts->conflict_ms > future_ms) {
        facts->conflict_ms = news->conflict_ms;
    }
    if (tf_presence_is_earlier(news->heard_ms, facts->heard_ms) && facts->heard_ms <= future_ms) {
        return;
    }
    facts->heard_ms = news->heard_ms;
    facts->clock_s = news->clock_s;
    facts->has_left = news->has_left;
    if (facts->report.warnings != 0 && facts->report.stalled == 0) {
        facts->report.reason[0] = '\0'; /* it has explained them */
    }
    facts->report.warnings = news->report.warnings; /* a peer without bridges reports only while it has some */
    if (news->has_report) {
        facts->has_report = true;
        facts->report = news->report;
    }
}

void tf_presence_merge(tf_presence_peer *peer, const tf_presence_note *note, int64_t now_ms)
{
    const tf_presence_session *own = tf_presence_session_of(peer, note->session.run);
    if (own != NULL) {
        peer->sessions[own - peer->sessions] = peer->sessions[--peer->session_count];
    }
    if (note->session.state != TF_PRESENCE_ENDED && peer->session_count < TF_PRESENCE_SESSIONS_MAX) {
        peer->sessions[peer->session_count++] = note->session;
    }
    tf_presence_merge_facts(&peer->facts, &note->facts, now_ms);
    peer->noted_ms = now_ms;
    if (peer->facts.heard_ms == note->facts.heard_ms) {
        peer->last_run = note->session.run;
    }
}

tf_presence_totals tf_presence_totals_max(tf_presence_totals a, tf_presence_totals b)
{
    return (tf_presence_totals){.bytes = a.bytes > b.bytes ? a.bytes : b.bytes,
                                .metered_bytes = a.metered_bytes > b.metered_bytes ? a.metered_bytes : b.metered_bytes,
                                .missed = a.missed > b.missed ? a.missed : b.missed};
}

tf_presence_totals tf_presence_totals_sum(tf_presence_totals a, tf_presence_totals b)
{
    return (tf_presence_totals){a.bytes + b.bytes, a.metered_bytes + b.metered_bytes, a.missed + b.missed};
}

uint64_t tf_presence_digest(const tf_presence_note *note)
{
    uint8_t bytes[TF_PRESENCE_ITEM_MAX];
    tf_writer w;
    tf_presence_note steady = *note;
    steady.session.digest = 0;
    steady.session.heard_ms = steady.facts.heard_ms = 0;
    steady.facts.conflict_ms = note->facts.conflict_ms != 0;
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        steady.session.uplinks[i].rtt_us = note->session.uplinks[i].rtt_us != 0;
    }
    tf_wr_init(&w, bytes, sizeof(bytes));
    write_session(&w, &steady.session);
    write_facts(&w, &steady.facts);
    write_more_warnings(&w, &steady.facts);
    return XXH3_64bits(bytes, tf_wr_len(&w));
}

/* -- requests ------------------------------------------------------------------------------------------------------ */

typedef struct item {
    tf_writer w;
    uint8_t bytes[TF_PRESENCE_ITEM_MAX - 3];
} item;

static tf_writer *begin_item(item *it)
{
    tf_wr_init(&it->w, it->bytes, sizeof(it->bytes));
    return &it->w;
}

static void end_item(tf_writer *w, uint8_t type, const item *it)
{
    TF_ASSERT(tf_wr_ok(&it->w));
    tf_wr_u8(w, type);
    write_text(w, tf_slice_of(it->bytes, tf_wr_len(&it->w)));
}

void tf_presence_write_relay(tf_writer *w, const tf_presence_relay *relay)
{
    item it;
    write_relay(begin_item(&it), relay);
    end_item(w, ITEM_RELAY, &it);
}

void tf_presence_write_note(tf_writer *w, const tf_presence_note *note)
{
    item it;
    write_key(begin_item(&it), &note->key);
    write_session(&it.w, &note->session);
    write_facts(&it.w, &note->facts);
    write_more_warnings(&it.w, &note->facts);
    end_item(w, ITEM_NOTE, &it);
}

void tf_presence_write_removal(tf_writer *w, const tf_node_id *key)
{
    item it;
    write_key(begin_item(&it), key);
    end_item(w, ITEM_REMOVAL, &it);
}

void tf_presence_write_refusal(tf_writer *w, const tf_presence_refusal *refusal)
{
    item it;
    write_key(begin_item(&it), &refusal->key);
    write_time(&it.w, refusal->time_ms);
    write_text(&it.w, TF_TEXT_IN(refusal->name));
    write_text(&it.w, TF_TEXT_IN(refusal->address));
    write_text(&it.w, TF_TEXT_IN(refusal->reason));
    end_item(w, ITEM_REFUSAL, &it);
}

void tf_presence_write_totals(tf_writer *w, tf_slice name, tf_presence_totals totals)
{
    item it;
    write_text(begin_item(&it), name);
    write_totals(&it.w, totals);
    end_item(w, ITEM_TOTALS, &it);
}

/* -- the rules ----------------------------------------------------------------------------------------------------- */

static void put_bounded(tf_rows *rows, tf_slice key, tf_slice value, size_t most)
{
    tf_rows_put(rows, key, value);
    if (tf_rows_count(rows, key.data[0]) > most) {
        tf_rows_remove(rows, tf_row_key(tf_rows_next(rows, key.data[0], NULL)));
    }
}

/* A relay that was reinstalled has a new key at the old address. If a dropped run lives, it writes its rows again. */
static void drop_earlier_runs(tf_rows *rows, const tf_presence_relay *writer)
{
    for (const tf_row *row = tf_rows_next(rows, TF_PRESENCE_RELAY, NULL), *next = NULL; row != NULL; row = next) {
        tf_presence_relay relay;
        next = tf_rows_next(rows, TF_PRESENCE_RELAY, row);
        if (!read_relay(tf_row_value(row), &relay) || relay.seen_ms < writer->seen_ms - RELAY_LIFE_MS ||
            (writer->is_starting && relay.run != writer->run &&
             (tf_node_id_eq(&relay.key, &writer->key) ||
              (relay.name[0] != '\0' && tf_slice_eq(TF_TEXT_IN(relay.name), TF_TEXT_IN(writer->name)))))) {
            tf_rows_remove(rows, tf_row_key(row));
        }
    }
}

static void drop_orphaned_sessions(const tf_rows *rows, tf_presence_peer *peer)
{
    tf_presence_relay relay;
    for (size_t i = peer->session_count; i-- > 0;) {
        if (!tf_presence_find_relay(rows, peer->sessions[i].run, &relay) || relay.has_stopped) {
            peer->sessions[i] = peer->sessions[--peer->session_count];
        }
    }
}

static bool apply_note(tf_rows *rows, tf_reader *r, const tf_presence_relay *writer)
{
    uint8_t value[TF_ROW_VALUE_MAX];
    key_room room;
    tf_writer w;
    tf_presence_note note;
    tf_presence_peer peer;
    read_key(r, &note.key);
    read_session(r, &note.session);
    read_facts(r, &note.facts);
    read_more_warnings(r, &note.facts);
    if (!tf_rd_ok(r)) {
        return false;
    }
    note.session.run = writer->run;
    tf_presence_find_peer(rows, &note.key, &peer);
    drop_orphaned_sessions(rows, &peer);
    tf_presence_merge(&peer, &note, writer->seen_ms);
    tf_wr_init(&w, value, sizeof(value));
    write_facts(&w, &peer.facts);
    write_time(&w, peer.noted_ms);
    tf_wr_var(&w, peer.session_count);
    for (size_t i = 0; i < peer.session_count; i++) {
        write_session(&w, &peer.sessions[i]);
    }
    tf_wr_u64(&w, peer.last_run);
    write_more_warnings(&w, &peer.facts);
    TF_ASSERT(tf_wr_ok(&w));
    tf_rows_put(rows, row_key(TF_PRESENCE_PEER, &note.key, &room), tf_slice_of(value, tf_wr_len(&w)));
    if (note.session.state > TF_PRESENCE_DOWN) {
        tf_rows_remove(rows, row_key(TF_PRESENCE_REFUSAL, &note.key, &room));
    }
    return true;
}

static bool apply_totals(tf_rows *rows, tf_reader *r)
{
    item value;
    key_room room;
    const tf_slice name = tf_rd_bytes(r, tf_rd_len(r, TF_PEER_NAME_MAX));
    const tf_presence_totals totals = read_totals(r);
    if (!tf_rd_ok(r) || name.len == 0) {
        return false;
    }
    write_totals(begin_item(&value), tf_presence_totals_max(totals, tf_presence_find_totals(rows, name)));
    tf_rows_put(rows, totals_key(name, &room), tf_slice_of(value.bytes, tf_wr_len(&value.w)));
    return true;
}

static bool apply_item(tf_rows *rows, unsigned type, tf_slice bytes, const tf_presence_relay *writer)
{
    key_room room;
    tf_reader r;
    tf_node_id key;
    tf_presence_refusal refusal;
    tf_rd_init(&r, bytes);
    if (type == ITEM_NOTE) {
        return apply_note(rows, &r, writer);
    }
    if (type == ITEM_TOTALS) {
        return apply_totals(rows, &r);
    }
    if (type == ITEM_REMOVAL) {
        read_key(&r, &key);
        if (!tf_rd_ok(&r)) {
            return false;
        }
        tf_rows_remove(rows, row_key(TF_PRESENCE_PEER, &key, &room));
    } else if (type == ITEM_REFUSAL) {
        if (!read_refusal(bytes, &refusal)) {
            return false;
        }
        put_bounded(rows, row_key(TF_PRESENCE_REFUSAL, &refusal.key, &room), bytes, TF_PRESENCE_REFUSALS_MAX);
    }
    return true;
}

/* A request has its own time, because the timestamps of a channel do not follow a clock that is set back. */
static uint32_t apply(tf_rows *rows, tf_slice request, int64_t time_ms)
{
    (void)time_ms;
    key_room room;
    tf_reader r;
    tf_presence_relay writer;
    tf_rd_init(&r, request);
    unsigned type = tf_rd_u8(&r);
    tf_slice bytes = tf_rd_bytes(&r, tf_rd_len(&r, TF_ROW_VALUE_MAX));
    bool ok = type == ITEM_RELAY && read_relay(bytes, &writer);
    if (ok) {
        drop_earlier_runs(rows, &writer);
        put_bounded(rows, run_key(writer.run, &room), bytes, TF_PRESENCE_RELAYS_MAX);
    }
    while (ok && tf_rd_left(&r) > 0) {
        type = tf_rd_u8(&r);
        bytes = tf_rd_bytes(&r, tf_rd_len(&r, TF_ROW_VALUE_MAX));
        ok = tf_rd_ok(&r) && apply_item(rows, type, bytes, &writer);
    }
    return !ok;
}

tf_table_rules tf_presence_rules(void)
{
    return (tf_table_rules){.apply = apply, .watched = 1u << TF_PRESENCE_PEER, .revision = REVISION};
}
