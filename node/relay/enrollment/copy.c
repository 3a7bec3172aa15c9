#include "node/relay/enrollment/copy.h"

#include <event2/buffer.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <xxhash.h>

#include "node/fleet/registry_record.h"
#include "node/sys/data_dir.h"
#include "node/sys/edge_mem.h"

#define KIND_STATE 255u
#define STATE_LEN 17u
#define HEAD_LEN 3u
#define CHECK_LEN 4u
#define ENTRY_MAX (HEAD_LEN + TF_ROW_KEY_MAX + TF_ROW_VALUE_MAX + CHECK_LEN)
#define SLACK ((uint64_t)64 * 1024) /* of outdated entries, besides as many bytes as the rows have */

static const tf_registry_kind kinds[] = {TF_KIND_PEER, TF_KIND_REMOVED, TF_KIND_GROUPS_DATE, TF_KIND_CLOSED};
#define KINDS (sizeof(kinds) / sizeof(kinds[0]))

struct tf_registry_copy {
    tf_data_path path;
    tf_rows *rows;
    tf_copy_state state;
    struct evbuffer *unsaved; /* entries */
    uint64_t file_size;       /* 0: the file has to be written anew */
    bool is_complete;
    bool needs_sync;
};

/* -- rows ---------------------------------------------------------------------------------------------------------- */

static bool is_copied(unsigned kind)
{
    for (size_t i = 0; i < KINDS; i++) {
        if (kinds[i] == kind) {
            return true;
        }
    }
    return false;
}

/* A key is either enrolled or removed. */
static void put(tf_rows *rows, tf_slice key, tf_slice value)
{
    const unsigned kind = key.data[0];
    if (kind == TF_KIND_PEER || kind == TF_KIND_REMOVED) {
        uint8_t other[TF_ROW_KEY_MAX];
        memcpy(other, key.data, key.len);
        other[0] = kind == TF_KIND_PEER ? TF_KIND_REMOVED : TF_KIND_PEER;
        tf_rows_remove(rows, tf_slice_of(other, key.len));
    }
    tf_rows_put(rows, key, value);
    if (tf_rows_count(rows, kind) > TF_REGISTRY_KEYS_MAX) {
        tf_rows_remove(rows, tf_row_key(tf_rows_next(rows, kind, NULL)));
    }
}

/* A sighting of a peer is no change, and neither is the expiry of a ticket. */
static bool is_news(const tf_rows *rows, const tf_row *row)
{
    const unsigned kind = tf_row_key(row).data[0];
    const tf_row *known = tf_rows_find(rows, tf_row_key(row));
    tf_registry_invitation ticket;
    tf_registry_peer before;
    tf_registry_peer after;
    bool waits = false;
    if (kind == TF_KIND_PEER && tf_registry_peer_read(known, &before, &waits) &&
        tf_registry_peer_read(row, &after, &waits)) {
        return before.invitation != after.invitation || !tf_registry_groups_eq(&before.groups, &after.groups);
    }
    if (kind == TF_KIND_CLOSED && tf_registry_invitation_read(row, &ticket) &&
        tf_registry_invitation_state(&ticket, 0) == TF_REGISTRY_OK) {
        return false;
    }
    return known == NULL || !tf_slice_eq(tf_row_value(known), tf_row_value(row));
}

/* Enrollments come in bursts, and need no sync: after a power cut they are read from the store again. */
static bool may_withdraw(const tf_row *row)
{
    tf_registry_invitation ticket;
    const unsigned kind = tf_row_key(row).data[0];
    return kind == TF_KIND_CLOSED ? tf_registry_invitation_read(row, &ticket) && ticket.is_revoked
                                  : kind != TF_KIND_PEER;
}

/* -- entries ------------------------------------------------------------------------------------------------------- */

static bool add_entry(struct evbuffer *out, tf_slice key, tf_slice value)
{
    uint8_t bytes[ENTRY_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_wr_u8(&w, (uint8_t)key.len);
    tf_wr_u16(&w, (uint16_t)value.len);
    tf_wr_bytes(&w, key);
    tf_wr_bytes(&w, value);
    tf_wr_u32(&w, (uint32_t)XXH3_64bits(bytes, tf_wr_len(&w)));
    return evbuffer_add(out, bytes, tf_wr_len(&w)) == 0;
}

static bool add_state(struct evbuffer *out, const tf_copy_state *state)
{
    uint8_t bytes[STATE_LEN];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_wr_u64(&w, state->epoch);
    tf_wr_u64(&w, state->seq);
    tf_wr_u8(&w, state->is_held);
    return add_entry(out, tf_slice_of(&(uint8_t){KIND_STATE}, 1), tf_slice_of(bytes, sizeof(bytes)));
}

/* The results point into `room`. False: it is cut off or damaged. */
static bool read_entry(FILE *file, uint8_t room[ENTRY_MAX], tf_slice *key, tf_slice *value)
{
    tf_reader r;
    if (fread(room, HEAD_LEN, 1, file) != 1) {
        return false;
    }
    tf_rd_init(&r, tf_slice_of(room, HEAD_LEN));
    const size_t key_len = tf_rd_u8(&r);
    const size_t value_len = tf_rd_u16(&r);
    const size_t rest_len = key_len + value_len + CHECK_LEN;
    if (key_len == 0 || value_len > TF_ROW_VALUE_MAX || fread(room + HEAD_LEN, rest_len, 1, file) != 1) {
        return false;
    }
    tf_rd_init(&r, tf_slice_of(room + HEAD_LEN, rest_len));
    *key = tf_rd_bytes(&r, key_len);
    *value = tf_rd_bytes(&r, value_len);
    const uint32_t check = tf_rd_u32(&r);
    return tf_rd_ok(&r) && check == (uint32_t)XXH3_64bits(room, HEAD_LEN + key_len + value_len);
}

/* Each save ends with a state, so a complete file does too. */
static void read_entries(tf_registry_copy *copy, FILE *file)
{
    uint8_t room[ENTRY_MAX];
    tf_slice key;
    tf_slice value;
    long saved_size = 0;
    while (read_entry(file, room, &key, &value)) {
        if (key.data[0] == KIND_STATE && value.len == STATE_LEN) {
            tf_reader r;
            tf_rd_init(&r, value);
            copy->state.epoch = tf_rd_u64(&r);
            copy->state.seq = tf_rd_u64(&r);
            copy->state.is_held = tf_rd_u8(&r) != 0;
            saved_size = ftell(file);
        } else if (is_copied(key.data[0])) {
            put(copy->rows, key, value);
        }
    }
    copy->is_complete = saved_size > 0 && feof(file) && ftell(file) == saved_size;
    copy->file_size = copy->is_complete ? (uint64_t)saved_size : 0;
}

/* -- saving -------------------------------------------------------------------------------------------------------- */

static bool append(tf_registry_copy *copy)
{
    const int fd = open(copy->path.text, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    const uint8_t *bytes = add_state(copy->unsaved, &copy->state) ? evbuffer_pullup(copy->unsaved, -1) : NULL;
    const size_t len = evbuffer_get_length(copy->unsaved);
    const bool ok = bytes != NULL && write(fd, bytes, len) == (ssize_t)len && (!copy->needs_sync || fdatasync(fd) == 0);
    copy->file_size += len;
    return close(fd) == 0 && ok;
}

static tf_err rewrite(tf_registry_copy *copy, char why[TF_WHY_MAX])
{
    struct evbuffer *out = copy->unsaved;
    bool ok = !tf_rows_have_failed(copy->rows) && evbuffer_drain(out, evbuffer_get_length(out)) == 0;
    for (size_t i = 0; i < KINDS; i++) {
        for (const tf_row *row = NULL; ok && (row = tf_rows_next(copy->rows, kinds[i], row)) != NULL;) {
            ok = add_entry(out, tf_row_key(row), tf_row_value(row));
        }
    }
    const uint8_t *bytes = ok && add_state(out, &copy->state) ? evbuffer_pullup(out, -1) : NULL;
    if (bytes == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, copy->path.text, why);
    }
    copy->file_size = evbuffer_get_length(out);
    return tf_secret_file_replace(copy->path.text, tf_slice_of(bytes, evbuffer_get_length(out)), why);
}

tf_err tf_registry_copy_save(tf_registry_copy *copy, tf_copy_state state, char why[TF_WHY_MAX])
{
    const bool has_new_state =
        state.epoch != copy->state.epoch || state.seq < copy->state.seq || state.is_held != copy->state.is_held;
    if (copy->file_size > 0 && !has_new_state && evbuffer_get_length(copy->unsaved) == 0) {
        return TF_OK;
    }
    copy->state = state;
    copy->is_complete = true;
    copy->needs_sync |= has_new_state;
    const bool may_append = copy->file_size > 0 && copy->file_size < 2 * tf_rows_bytes(copy->rows) + SLACK;
    const tf_err err = may_append && append(copy) ? TF_OK : rewrite(copy, why);
    (void)evbuffer_drain(copy->unsaved, evbuffer_get_length(copy->unsaved));
    copy->needs_sync = false;
    if (err != TF_OK) {
        copy->file_size = 0;
        (void)tf_data_delete(copy->path.text);
    }
    return err;
}

/* -- the interface ------------------------------------------------------------------------------------------------- */

void tf_registry_copy_take(tf_registry_copy *copy, const tf_row *row)
{
    if (!is_copied(tf_row_key(row).data[0]) || !is_news(copy->rows, row)) {
        return;
    }
    put(copy->rows, tf_row_key(row), tf_row_value(row));
    copy->needs_sync |= may_withdraw(row);
    if (tf_rows_have_failed(copy->rows) || !add_entry(copy->unsaved, tf_row_key(row), tf_row_value(row))) {
        copy->file_size = 0;
    }
}

void tf_registry_copy_take_all(tf_registry_copy *copy, const tf_rows *rows)
{
    for (size_t i = 0; i < KINDS; i++) {
        for (const tf_row *row = NULL; (row = tf_rows_next(rows, kinds[i], row)) != NULL;) {
            tf_registry_copy_take(copy, row);
        }
    }
}

bool tf_registry_copy_is_complete(const tf_registry_copy *copy)
{
    return copy->is_complete;
}

tf_copy_state tf_registry_copy_state(const tf_registry_copy *copy)
{
    return copy->state;
}

const tf_rows *tf_registry_copy_rows(const tf_registry_copy *copy)
{
    return copy->rows;
}

tf_registry_copy *tf_registry_copy_open(const char *directory)
{
    tf_registry_copy *copy = calloc(1, sizeof(*copy));
    if (copy == NULL) {
        return NULL;
    }
    copy->path = tf_data_path_of(directory, TF_REGISTRY_COPY_FILE);
    copy->rows = tf_rows_new(tf_edge_mem(), tf_rand_u64(tf_edge_rand()), 0);
    copy->unsaved = evbuffer_new();
    FILE *file = copy->rows != NULL ? fopen(copy->path.text, "re") : NULL;
    if (file != NULL) {
        read_entries(copy, file);
        (void)fclose(file);
    }
    if (copy->rows == NULL || copy->unsaved == NULL || tf_rows_have_failed(copy->rows)) {
        tf_registry_copy_free(copy);
        return NULL;
    }
    return copy;
}

void tf_registry_copy_free(tf_registry_copy *copy)
{
    if (copy == NULL) {
        return;
    }
    if (copy->unsaved != NULL) {
        evbuffer_free(copy->unsaved);
    }
    tf_rows_free(copy->rows);
    free(copy);
}
