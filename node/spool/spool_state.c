#include "node/spool/spool_state.h"

#include <errno.h>

#include <xxhash.h>

#include "handshake/node_id.h"
#include "node/base/name.h"
#include "node/store/log/log_segment.h"
#include "node/sys/local_relay.h"
#include "proto/wire.h"

#define BLOCK 4096u
#define BLOCK_SUM 504u /* where the checksum is, and what it is of */
#define RELAYS_AT 512u

static const uint8_t magic[8] = {'T', 'F', 'S', 'P', 'O', 'O', 'L', '\n'};
static const uint8_t unbound_magic[8] = {'T', 'F', 'S', 'P', 'O', 'O', 'L', '?'};

/* -- blocks -------------------------------------------------------------------------------------------------------- */

static void seal(uint8_t *block)
{
    tf_writer w;
    tf_wr_init(&w, block + BLOCK_SUM, 8);
    tf_wr_u64(&w, XXH3_64bits(block, BLOCK_SUM));
}

static bool is_sealed(const uint8_t *block)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(block + BLOCK_SUM, 8));
    return tf_rd_u64(&r) == XXH3_64bits(block, BLOCK_SUM);
}

static void owner_write(uint8_t block[BLOCK], const tf_spool_owner *owner, const tf_spool_state *state)
{
    tf_writer w;
    memset(block, 0, BLOCK);
    tf_wr_init(&w, block, BLOCK_SUM);
    tf_wr_bytes(&w, tf_slice_of(state->is_unbound ? unbound_magic : magic, sizeof(magic)));
    tf_wr_u32(&w, TF_SPOOL_VERSION);
    tf_wr_bytes(&w, tf_slice_of(owner->identity.bytes, TF_NODE_ID_LEN));
    tf_wr_bytes(&w, tf_slice_of(state->relays[0].bytes, TF_NODE_ID_LEN));
    tf_wr_u8(&w, (uint8_t)owner->channel.len);
    tf_wr_bytes(&w, owner->channel);
    TF_ASSERT(tf_wr_ok(&w));
    seal(block);
    tf_wr_init(&w, block + RELAYS_AT, BLOCK_SUM);
    tf_wr_u8(&w, (uint8_t)(state->relay_count - 1));
    tf_wr_bytes(&w, tf_slice_of(&state->relays[1], (state->relay_count - 1) * TF_NODE_ID_LEN));
    TF_ASSERT(tf_wr_ok(&w));
    seal(block + RELAYS_AT);
}

static void relays_read(const uint8_t block[BLOCK], const tf_node_id *first, tf_spool_state *state)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(block + RELAYS_AT, BLOCK_SUM));
    size_t others = tf_rd_u8(&r);
    state->relays[state->relay_count++] = *first;
    if (is_sealed(block + RELAYS_AT) && others < TF_SPOOL_RELAYS_MAX) {
        memcpy(&state->relays[1], tf_rd_bytes(&r, others * TF_NODE_ID_LEN).data, others * TF_NODE_ID_LEN);
        state->relay_count += others;
    }
}

/* The channel's name points into the block. */
static tf_err owner_read(const uint8_t block[BLOCK], tf_spool_owner *out, uint32_t *version)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(block, BLOCK_SUM));
    tf_slice found = tf_rd_bytes(&r, sizeof(magic));
    out->is_relay_unknown = tf_slice_eq(found, tf_slice_of(unbound_magic, sizeof(magic)));
    const bool has_magic = out->is_relay_unknown || tf_slice_eq(found, tf_slice_of(magic, sizeof(magic)));
    if (!is_sealed(block) || !has_magic) {
        return TF_ERR_DAMAGED;
    }
    *version = tf_rd_u32(&r);
    if (*version > TF_SPOOL_VERSION) {
        return TF_ERR_USAGE;
    }
    memcpy(out->identity.bytes, tf_rd_bytes(&r, TF_NODE_ID_LEN).data, TF_NODE_ID_LEN);
    memcpy(out->relay.bytes, tf_rd_bytes(&r, TF_NODE_ID_LEN).data, TF_NODE_ID_LEN);
    out->channel = tf_rd_bytes(&r, tf_rd_u8(&r));
    return tf_rd_ok(&r) && tf_channel_name_is_valid(out->channel) ? TF_OK : TF_ERR_DAMAGED;
}

static void progress_write(uint8_t block[BLOCK], uint64_t serial, const tf_spool_progress *progress)
{
    tf_writer w;
    memset(block, 0, BLOCK);
    tf_wr_init(&w, block, BLOCK_SUM);
    tf_wr_u64(&w, serial);
    tf_wr_u64(&w, progress->answered);
    tf_wr_u64(&w, progress->sent_to);
    tf_wr_u64(&w, (uint64_t)progress->sent_ms);
    tf_wr_u64(&w, progress->ack_seq);
    tf_wr_u64(&w, (uint64_t)progress->ack_ms);
    tf_wr_u64(&w, progress->spooled);
    tf_wr_u64(&w, progress->behind_ms);
    seal(block);
}

/* `place`: 1 or 2. One in the other's place, or with numbers that nothing counts up to, is none: no later one could follow
 * it. */
static bool progress_read(const uint8_t block[BLOCK], size_t place, uint64_t *serial, tf_spool_progress *out)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(block, BLOCK_SUM));
    *serial = tf_rd_u64(&r);
    out->answered = tf_rd_u64(&r);
    out->sent_to = tf_rd_u64(&r);
    out->sent_ms = (int64_t)tf_rd_u64(&r);
    out->ack_seq = tf_rd_u64(&r);
    out->ack_ms = (int64_t)tf_rd_u64(&r);
    out->spooled = tf_rd_u64(&r);
    out->behind_ms = tf_rd_u64(&r);
    return is_sealed(block) && *serial % 2 == place % 2 && *serial < INT64_MAX && out->answered < TF_LOG_LSN_MAX;
}

/* -- open ---------------------------------------------------------------------------------------------------------- */

static const char *name_of(const tf_node_id *id, char text[TF_NODE_ID_TEXT_LEN + 1])
{
    const char *name = tf_local_relay_placeholder_name(id);
    tf_node_id_format(id, text);
    return name != NULL ? name : text;
}

static tf_err not_ours(const char *what, const tf_node_id *found, const tf_node_id *wanted, char why[TF_WHY_MAX])
{
    char texts[2][TF_NODE_ID_TEXT_LEN + 1];
    (void)tf_why(why, "belongs to %s %s, not %s", what, name_of(found, texts[0]), name_of(wanted, texts[1]));
    return TF_ERR_PEER_REFUSED;
}

static tf_err load_owner(tf_spool_state *state, const uint8_t block[BLOCK], char why[TF_WHY_MAX])
{
    tf_spool_owner found;
    uint32_t version = 0;
    tf_err err = owner_read(block, &found, &version);
    if (err == TF_ERR_USAGE) {
        return tf_why(why, "has format version %u; this program supports version %u", version, TF_SPOOL_VERSION);
    }
    if (err != TF_OK) {
        return TF_OK;
    }
    state->has_owner = true;
    state->is_unbound = found.is_relay_unknown;
    state->identity = found.identity;
    memcpy(state->channel, found.channel.data, found.channel.len);
    relays_read(block, &found.relay, state);
    return TF_OK;
}

static tf_err read_all(tf_spool_state *state, char why[TF_WHY_MAX])
{
    uint8_t blocks[3][BLOCK];
    size_t got = 0;
    tf_err err = tf_files_read(&state->files, state->file, 0, blocks, sizeof(blocks), &got);
    if (err != TF_OK) {
        (void)tf_why(why, "cannot read file %s: %s; if that persists, delete the file, which holds no messages",
                     TF_SPOOL_STATE_FILE, strerror(errno));
        return err;
    }
    memset((uint8_t *)blocks + got, 0, sizeof(blocks) - got);
    for (size_t i = 1; i < 3; i++) {
        tf_spool_progress progress;
        uint64_t serial = 0;
        if (progress_read(blocks[i], i, &serial, &progress) && (!state->has_progress || serial > state->serial)) {
            state->has_progress = true;
            state->serial = serial;
            state->progress = progress;
        }
    }
    return load_owner(state, blocks[0], why);
}

tf_spool_summary tf_spool_state_summarize(const tf_files *files)
{
    tf_spool_state state = {.files = *files};
    tf_spool_summary summary = {0};
    if (tf_files_open(files, TF_SPOOL_STATE_FILE, TF_FILE_READ, &state.file) == TF_OK && read_all(&state, NULL) == TF_OK) {
        memcpy(summary.channel, state.channel, sizeof(summary.channel));
        summary.has_waiting = state.progress.spooled > state.progress.answered;
    }
    tf_spool_state_close(&state);
    return summary;
}

tf_err tf_spool_state_open(tf_spool_state *state, const tf_files *files, char why[TF_WHY_MAX])
{
    *state = (tf_spool_state){.files = *files};
    tf_err err = tf_files_open(files, TF_SPOOL_STATE_FILE, TF_FILE_ANY, &state->file);
    if (err == TF_OK) {
        err = read_all(state, why);
        /* A killed process may have left the progress unsynced, and segments are about to be freed because of it. */
        state->dirty = state->has_progress && tf_files_sync(&state->files, state->file) != TF_OK;
    } else {
        (void)tf_why(why, "cannot open file %s: %s", TF_SPOOL_STATE_FILE, strerror(errno));
    }
    if (err != TF_OK) {
        tf_spool_state_close(state);
    }
    return err;
}

static bool has_relay(const tf_spool_state *state, const tf_node_id *relay)
{
    bool found = false;
    for (size_t i = 0; i < state->relay_count; i++) {
        found = found || tf_node_id_eq(&state->relays[i], relay);
    }
    return found;
}

/* A full list forgets its oldest entry after the first. True: the relay is new. */
static bool add_relay(tf_spool_state *state, const tf_node_id *relay)
{
    if (has_relay(state, relay)) {
        return false;
    }
    if (state->relay_count == TF_SPOOL_RELAYS_MAX) {
        state->relay_count--;
        memmove(&state->relays[1], &state->relays[2], (state->relay_count - 1) * sizeof(*relay));
    }
    state->relays[state->relay_count++] = *relay;
    return true;
}

static bool add_relays(tf_spool_state *state, const tf_spool_owner *owner)
{
    bool changed = add_relay(state, &owner->relay);
    for (size_t i = 0; i < owner->alternative_count; i++) {
        changed = add_relay(state, &owner->alternatives[i]) || changed;
    }
    return changed;
}

/* Writes in place: a torn write costs the owner, which the next open records again. The name of a new file is synced
 * first, so that whoever finds a valid file need not sync it. */
static tf_err write_owner(tf_spool_state *state, const tf_spool_owner *owner)
{
    uint8_t blocks[3][BLOCK];
    owner_write(blocks[0], owner, state);
    if (!state->has_progress) {
        state->serial = 1;
        progress_write(blocks[1], 1, &state->progress);
        progress_write(blocks[2], 0, &state->progress);
    }
    tf_slice bytes = tf_slice_of(blocks, state->has_progress ? BLOCK : sizeof(blocks));
    tf_err err = state->has_progress ? TF_OK : state->files.table->sync_dir(state->files.ctx, "");
    err = err == TF_OK ? tf_files_write(&state->files, state->file, 0, bytes) : err;
    return err == TF_OK ? tf_files_sync(&state->files, state->file) : err;
}

static bool knows_relay(const tf_spool_state *state, const tf_spool_owner *owner)
{
    bool known = has_relay(state, &owner->relay) || (state->is_unbound && has_relay(state, &owner->as_local));
    for (size_t i = 0; i < owner->alternative_count; i++) {
        known = known || has_relay(state, &owner->alternatives[i]);
    }
    return known;
}

static tf_err check_owner(const tf_spool_state *state, const tf_spool_owner *owner, char why[TF_WHY_MAX])
{
    if (!tf_slice_eq(tf_slice_str(state->channel), owner->channel)) {
        (void)tf_why(why, "belongs to channel '%s', not '%.*s'", state->channel, (int)owner->channel.len,
                     (const char *)owner->channel.data);
        return TF_ERR_PEER_REFUSED;
    }
    if (!tf_node_id_eq(&state->identity, &owner->identity)) {
        return not_ours("the identity", &state->identity, &owner->identity, why);
    }
    if (knows_relay(state, owner)) {
        return TF_OK;
    }
    if (owner->is_relay_unknown && !state->is_unbound) {
        (void)tf_why(why, "may belong to another relay; start the local relay first");
        return TF_SPOOL_AWAITS_RELAY;
    }
    return not_ours("the relay", &state->relays[0], &owner->relay, why);
}

tf_err tf_spool_state_claim(tf_spool_state *state, const tf_spool_owner *owner, bool is_empty, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    TF_ASSERT(owner->channel.len <= TF_CHANNEL_NAME_MAX);
    const tf_err refusal = state->has_owner ? check_owner(state, owner, why) : TF_OK;
    const bool is_foreign = refusal != TF_OK;
    if (is_foreign && !is_empty && !owner->takes_over) {
        return refusal;
    }
    if (is_foreign) { /* the last ack says nothing about another store or channel */
        state->relay_count = 0;
        state->progress.ack_seq = 0;
        state->progress.ack_ms = 0;
        state->progress.behind_ms = 0;
        err = state->has_progress ? tf_spool_state_keep(state, true) : TF_OK;
    }
    state->identity = owner->identity;
    memcpy(state->channel, owner->channel.data, owner->channel.len);
    state->channel[owner->channel.len] = '\0';
    state->is_unbound = owner->is_relay_unknown && (state->is_unbound || state->relay_count == 0);
    const bool changed = add_relays(state, owner) || !state->has_progress;
    err = err == TF_OK && changed ? write_owner(state, owner) : err;
    if (err != TF_OK) {
        (void)tf_why(why, "cannot write: %s", strerror(errno));
    }
    return err;
}

bool tf_spool_state_reload(tf_spool_state *state)
{
    tf_spool_state found = {.files = state->files, .file = state->file};
    const tf_spool_owner owner = {
        .identity = state->identity, .relay = state->relays[0], .channel = tf_slice_str(state->channel)};
    const bool is_ours = read_all(&found, NULL) == TF_OK && check_owner(&found, &owner, NULL) == TF_OK;
    if (!is_ours || found.progress.spooled != state->progress.spooled) {
        return false;
    }
    state->dirty = tf_files_sync(&state->files, state->file) != TF_OK;
    state->serial = found.serial;
    state->progress = found.progress;
    return true;
}

void tf_spool_state_add_relay(tf_spool_state *state, const tf_node_id *relay)
{
    uint8_t block[BLOCK];
    if (!add_relay(state, relay)) {
        return;
    }
    state->is_unbound = false;
    owner_write(block, &(tf_spool_owner){.identity = state->identity, .channel = tf_slice_str(state->channel)}, state);
    if (tf_files_write(&state->files, state->file, 0, tf_slice_of(block, BLOCK)) != TF_OK) {
        state->relay_count--;
    }
}

void tf_spool_state_close(tf_spool_state *state)
{
    tf_files_close(&state->files, state->file);
    state->file = NULL;
}

/* -- changes ------------------------------------------------------------------------------------------------------- */

tf_err tf_spool_state_keep(tf_spool_state *state, bool durably)
{
    uint8_t block[BLOCK];
    uint64_t serial = state->serial + (state->dirty ? 0u : 1u); /* not the block that was synced last */
    progress_write(block, serial, &state->progress);
    tf_err err = tf_files_write(&state->files, state->file, BLOCK * (2 - serial % 2), tf_slice_of(block, BLOCK));
    if (err != TF_OK) {
        return err;
    }
    state->serial = serial;
    state->dirty = true;
    if (durably) {
        err = tf_files_sync(&state->files, state->file);
        state->dirty = err != TF_OK;
    }
    return err;
}
