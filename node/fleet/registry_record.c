#include "node/fleet/registry_record.h"

#include "proto/mp.h"

#define FLAG_REPLACES 1u
#define FLAG_REVOKED 2u   /* of an invitation */
#define FLAG_REQUESTED 2u /* this and the next: of a request; the name is reserved */
#define FLAG_INVITED 4u

/* -- fields -------------------------------------------------------------------------------------------------------- */

static void write_text(tf_writer *w, tf_slice text)
{
    tf_wr_var(w, text.len);
    tf_wr_bytes(w, text);
}

static void write_node(tf_writer *w, const tf_node_id *id)
{
    tf_wr_bytes(w, tf_slice_of(id->bytes, TF_NODE_ID_LEN));
}

static void read_into(tf_reader *r, uint8_t *out, size_t len)
{
    tf_slice bytes = tf_rd_bytes(r, len);
    if (bytes.len == len) {
        memcpy(out, bytes.data, len);
    }
}

static void copy_text(char *out, tf_slice text)
{
    if (text.len > 0) {
        memcpy(out, text.data, text.len);
    }
    out[text.len] = '\0';
}

static bool is_name_or_empty(tf_slice name)
{
    return name.len == 0 || tf_peer_name_is_valid(name);
}

static bool is_software(tf_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        bool is_c1 = i > 0 && text.data[i - 1] == 0xc2 && text.data[i] < 0xa0;
        if (text.data[i] < ' ' || text.data[i] == 0x7f || is_c1) {
            return false;
        }
    }
    return text.len <= TF_SOFTWARE_MAX && tf_utf8_is_valid(text);
}

bool tf_registry_address_is_valid(tf_slice address)
{
    for (size_t i = 0; i < address.len; i++) {
        if (address.data[i] <= ' ' || address.data[i] > '~') {
            return false;
        }
    }
    return address.len <= TF_REGISTRY_ADDRESS_MAX;
}

void tf_registry_software_copy(char out[TF_SOFTWARE_MAX + 1], tf_slice software)
{
    copy_text(out, is_software(software) ? software : tf_slice_of(NULL, 0));
}

/* `is_valid` bounds the length. */
static tf_slice read_text(tf_reader *r, bool (*is_valid)(tf_slice))
{
    tf_slice text = tf_rd_bytes(r, tf_rd_len(r, TF_ROW_VALUE_MAX));
    if (!is_valid(text)) {
        tf_rd_fail(r);
        text.len = 0;
    }
    return text;
}

static void write_groups(tf_writer *w, const tf_registry_groups *groups)
{
    tf_wr_var(w, groups->count);
    for (size_t i = 0; i < groups->count; i++) {
        write_text(w, TF_TEXT_IN(groups->names[i]));
    }
}

static void read_groups(tf_reader *r, tf_registry_groups *out)
{
    out->count = tf_rd_len(r, TF_PEER_GROUPS_MAX);
    for (size_t i = 0; i < out->count; i++) {
        copy_text(out->names[i], read_text(r, tf_peer_name_is_valid));
    }
}

/* -- keys ---------------------------------------------------------------------------------------------------------- */

tf_slice tf_registry_key_slice(const tf_registry_key *key)
{
    return tf_slice_of(key->bytes, key->len);
}

tf_registry_key tf_registry_key_of_node(tf_registry_kind kind, const tf_node_id *id)
{
    tf_registry_key key = {.len = 1 + TF_NODE_ID_LEN, .bytes = {(uint8_t)kind}};
    memcpy(key.bytes + 1, id->bytes, TF_NODE_ID_LEN);
    return key;
}

tf_registry_key tf_registry_key_of_name(tf_slice name)
{
    tf_registry_key key = {.len = 1 + name.len, .bytes = {TF_KIND_NAME}};
    TF_ASSERT(name.len <= TF_PEER_NAME_MAX);
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        key.bytes[1 + i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
    }
    return key;
}

tf_registry_key tf_registry_key_of_invitation(tf_registry_kind kind, uint64_t id)
{
    tf_writer w;
    tf_registry_key key = {.len = 9, .bytes = {(uint8_t)kind}};
    tf_wr_init(&w, key.bytes + 1, 8);
    tf_wr_u64(&w, id);
    return key;
}

tf_registry_key tf_registry_key_of_handover(const tf_node_id *from, const tf_node_id *to)
{
    tf_registry_key key = tf_registry_key_of_node(TF_KIND_HANDOVER, from);
    memcpy(key.bytes + key.len, to->bytes, TF_NODE_ID_LEN);
    key.len += TF_NODE_ID_LEN;
    return key;
}

tf_registry_key tf_registry_key_of_use(const tf_node_id *user, uint64_t invitation)
{
    tf_writer w;
    tf_registry_key key = tf_registry_key_of_node(TF_KIND_USED, user);
    tf_wr_init(&w, key.bytes + key.len, sizeof(invitation));
    tf_wr_u64(&w, invitation);
    key.len += sizeof(invitation);
    return key;
}

uint64_t tf_registry_invitation_id(const uint8_t hash[TF_REGISTRY_HASH_LEN])
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(hash, TF_REGISTRY_HASH_LEN));
    return tf_rd_u64(&r);
}

/* -- rows ---------------------------------------------------------------------------------------------------------- */

typedef struct value {
    tf_writer w;
    uint8_t bytes[TF_ROW_VALUE_MAX];
} value;

static tf_writer *begin_value(value *v)
{
    tf_wr_init(&v->w, v->bytes, sizeof(v->bytes));
    return &v->w;
}

static void put_value(tf_rows *rows, tf_registry_key key, const value *v)
{
    TF_ASSERT(tf_wr_ok(&v->w));
    tf_rows_put(rows, tf_registry_key_slice(&key), tf_slice_of(v->bytes, tf_wr_len(&v->w)));
}

/* Starts to read a row whose key holds a node id. */
static bool begin_node_row(tf_reader *r, const tf_row *row, tf_node_id *id)
{
    if (row == NULL || tf_row_key(row).len != 1 + TF_NODE_ID_LEN) {
        return false;
    }
    memcpy(id->bytes, tf_row_key(row).data + 1, TF_NODE_ID_LEN);
    tf_rd_init(r, tf_row_value(row));
    return true;
}

bool tf_registry_peer_read(const tf_row *row, tf_registry_peer *out, bool *waits)
{
    tf_reader r;
    if (!begin_node_row(&r, row, &out->key)) {
        return false;
    }
    *waits = tf_rd_u8(&r) != 0;
    out->invitation = tf_rd_u64(&r);
    out->enrolled_ms = (int64_t)tf_rd_u64(&r);
    out->seen_ms = (int64_t)tf_rd_u64(&r);
    copy_text(out->name, read_text(&r, tf_peer_name_is_valid));
    copy_text(out->software, read_text(&r, is_software));
    read_groups(&r, &out->groups);
    return tf_rd_end(&r) == TF_OK;
}

void tf_registry_peer_put(tf_rows *rows, tf_registry_kind kind, const tf_registry_peer *peer, bool waits)
{
    value v;
    tf_writer *w = begin_value(&v);
    tf_wr_u8(w, waits);
    tf_wr_u64(w, peer->invitation);
    tf_wr_u64(w, (uint64_t)peer->enrolled_ms);
    tf_wr_u64(w, (uint64_t)peer->seen_ms);
    write_text(w, TF_TEXT_IN(peer->name));
    write_text(w, TF_TEXT_IN(peer->software));
    write_groups(w, &peer->groups);
    put_value(rows, tf_registry_key_of_node(kind, &peer->key), &v);
}

bool tf_registry_invitation_read(const tf_row *row, tf_registry_invitation *out)
{
    tf_reader r;
    if (row == NULL) {
        return false;
    }
    tf_rd_init(&r, tf_row_value(row));
    unsigned flags = tf_rd_u8(&r);
    *out =
        (tf_registry_invitation){.replaces = (flags & FLAG_REPLACES) != 0, .is_revoked = (flags & FLAG_REVOKED) != 0};
    read_into(&r, out->hash, sizeof(out->hash));
    out->id = tf_registry_invitation_id(out->hash);
    out->uses = tf_rd_u32(&r);
    out->used = tf_rd_u32(&r);
    out->created_ms = (int64_t)tf_rd_u64(&r);
    out->expires_ms = (int64_t)tf_rd_u64(&r);
    copy_text(out->name, read_text(&r, is_name_or_empty));
    read_groups(&r, &out->groups);
    tf_registry_key key = tf_registry_key_of_invitation((tf_registry_kind)tf_row_key(row).data[0], out->id);
    return tf_rd_end(&r) == TF_OK && tf_slice_eq(tf_row_key(row), tf_registry_key_slice(&key));
}

void tf_registry_invitation_put(tf_rows *rows, tf_registry_kind kind, const tf_registry_invitation *invitation)
{
    value v;
    tf_writer *w = begin_value(&v);
    tf_wr_u8(w, (uint8_t)((invitation->replaces ? FLAG_REPLACES : 0) | (invitation->is_revoked ? FLAG_REVOKED : 0)));
    tf_wr_bytes(w, tf_slice_of(invitation->hash, sizeof(invitation->hash)));
    tf_wr_u32(w, invitation->uses);
    tf_wr_u32(w, invitation->used);
    tf_wr_u64(w, (uint64_t)invitation->created_ms);
    tf_wr_u64(w, (uint64_t)invitation->expires_ms);
    write_text(w, TF_TEXT_IN(invitation->name));
    write_groups(w, &invitation->groups);
    put_value(rows, tf_registry_key_of_invitation(kind, invitation->id), &v);
}

tf_registry_name tf_registry_name_get(const tf_rows *rows, tf_slice name)
{
    tf_reader r;
    tf_registry_name state = {0};
    tf_registry_key key = tf_registry_key_of_name(name);
    const tf_row *row = tf_rows_find(rows, tf_registry_key_slice(&key));
    if (row == NULL) {
        return state;
    }
    tf_rd_init(&r, tf_row_value(row));
    state.was_used = tf_rd_u8(&r) != 0;
    read_into(&r, state.key.bytes, TF_NODE_ID_LEN);
    state.invitations = tf_rd_u32(&r);
    state.invited_until_ms = (int64_t)tf_rd_u64(&r);
    return tf_rd_end(&r) == TF_OK ? state : (tf_registry_name){.was_used = true};
}

void tf_registry_name_put(tf_rows *rows, tf_slice name, const tf_registry_name *state)
{
    value v;
    tf_registry_key key = tf_registry_key_of_name(name);
    if (!state->was_used && state->invitations == 0) {
        tf_rows_remove(rows, tf_registry_key_slice(&key));
        return;
    }
    tf_writer *w = begin_value(&v);
    tf_wr_u8(w, state->was_used);
    write_node(w, &state->key);
    tf_wr_u32(w, state->invitations);
    tf_wr_u64(w, (uint64_t)state->invited_until_ms);
    put_value(rows, key, &v);
}

void tf_registry_groups_date_put(tf_rows *rows, const tf_node_id *key, int64_t time_ms)
{
    value v;
    tf_wr_u64(begin_value(&v), (uint64_t)time_ms);
    put_value(rows, tf_registry_key_of_node(TF_KIND_GROUPS_DATE, key), &v);
}

bool tf_registry_relay_read(const tf_row *row, tf_registry_relay *out)
{
    tf_reader r;
    if (!begin_node_row(&r, row, &out->key)) {
        return false;
    }
    out->seen_ms = (int64_t)tf_rd_u64(&r);
    copy_text(out->address, read_text(&r, tf_registry_address_is_valid));
    return tf_rd_end(&r) == TF_OK;
}

void tf_registry_relay_put(tf_rows *rows, const tf_registry_relay *relay)
{
    value v;
    tf_writer *w = begin_value(&v);
    tf_wr_u64(w, (uint64_t)relay->seen_ms);
    write_text(w, TF_TEXT_IN(relay->address));
    put_value(rows, tf_registry_key_of_node(TF_KIND_RELAY, &relay->key), &v);
}

bool tf_registry_handover_read(const tf_row *row, tf_node_id *from, tf_node_id *to)
{
    tf_reader r;
    if (row == NULL) {
        return false;
    }
    tf_rd_init(&r, tf_row_key(row));
    (void)tf_rd_u8(&r);
    return tf_registry_handed_over_read(&r, from, to);
}

/* -- requests ------------------------------------------------------------------------------------------------------ */

static tf_registry_outcome check_names(const tf_registry_request *request)
{
    if (request->groups.count > TF_PEER_GROUPS_MAX) {
        return TF_REGISTRY_BAD_REQUEST;
    }
    for (size_t i = 0; i < request->groups.count; i++) {
        if (!tf_peer_name_is_valid(TF_TEXT_IN(request->groups.names[i]))) {
            return TF_REGISTRY_NAME_INVALID;
        }
    }
    return is_name_or_empty(request->name) ? TF_REGISTRY_OK : TF_REGISTRY_NAME_INVALID;
}

static tf_registry_outcome check_invitation(const tf_registry_request *request)
{
    if (request->uses == 0 || request->lifetime_ms == 0 ||
        (request->replaces && (request->name.len == 0 || request->uses != 1))) {
        return TF_REGISTRY_BAD_REQUEST;
    }
    return check_names(request);
}

tf_registry_outcome tf_registry_request_check(const tf_registry_request *request)
{
    switch (request->verb) {
    case TF_REGISTRY_INVITE:
        return check_invitation(request);
    case TF_REGISTRY_SET_GROUPS:
        return check_names(request);
    case TF_REGISTRY_KEEP_OUT:
        return request->name.len > 0 ? check_names(request) : TF_REGISTRY_NAME_INVALID;
    case TF_REGISTRY_HOLD:
    case TF_REGISTRY_RESUME:
    case TF_REGISTRY_DATE_GROUPS:
    case TF_REGISTRY_REVOKE:
    case TF_REGISTRY_REDEEM:
    case TF_REGISTRY_ENROLL: /* the invitation may have the name */
        return TF_REGISTRY_OK;
    case TF_REGISTRY_REMOVE:
        return tf_peer_name_is_valid(request->name) ? TF_REGISTRY_OK : TF_REGISTRY_NO_SUCH_PEER;
    }
    return TF_REGISTRY_BAD_REQUEST;
}

void tf_registry_request_write(tf_writer *w, const tf_registry_request *request, tf_registry_reserved reserved)
{
    tf_slice none = tf_slice_of(NULL, 0);
    tf_wr_u8(w, (uint8_t)request->verb);
    tf_wr_u8(w, (uint8_t)((request->replaces ? FLAG_REPLACES : 0) | (reserved.requested ? FLAG_REQUESTED : 0) |
                          (reserved.invited ? FLAG_INVITED : 0)));
    write_text(w, tf_peer_name_is_valid(request->name) ? request->name : none);
    if (request->verb == TF_REGISTRY_INVITE) {
        tf_wr_bytes(w, tf_slice_of(request->hash, sizeof(request->hash)));
        tf_wr_u32(w, request->uses);
        tf_wr_u64(w, request->lifetime_ms);
        write_groups(w, &request->groups);
    } else if (request->verb == TF_REGISTRY_ENROLL || request->verb == TF_REGISTRY_REDEEM) {
        tf_wr_bytes(w, tf_slice_of(request->hash, sizeof(request->hash)));
        write_node(w, &request->key);
        write_text(w, is_software(request->software) ? request->software : none);
    } else if (request->verb == TF_REGISTRY_REVOKE) {
        tf_wr_u64(w, request->invitation);
    } else if (request->verb == TF_REGISTRY_SET_GROUPS) {
        write_groups(w, &request->groups);
    } else if (request->verb == TF_REGISTRY_DATE_GROUPS || request->verb == TF_REGISTRY_KEEP_OUT) {
        write_node(w, &request->key);
        tf_wr_u64(w, (uint64_t)request->time_ms);
        tf_wr_u64(w, request->invitation);
        write_groups(w, &request->groups);
    }
}

bool tf_registry_request_read(tf_slice in, tf_registry_request *out, tf_registry_reserved *reserved)
{
    tf_reader r;
    tf_rd_init(&r, in);
    unsigned verb = tf_rd_u8(&r);
    unsigned flags = tf_rd_u8(&r);
    *out = (tf_registry_request){.verb = (tf_registry_verb)verb, .replaces = (flags & FLAG_REPLACES) != 0};
    *reserved = (tf_registry_reserved){(flags & FLAG_REQUESTED) != 0, (flags & FLAG_INVITED) != 0};
    out->name = read_text(&r, is_name_or_empty);
    if (verb == TF_REGISTRY_INVITE) {
        read_into(&r, out->hash, sizeof(out->hash));
        out->uses = tf_rd_u32(&r);
        out->lifetime_ms = tf_rd_u64(&r);
        read_groups(&r, &out->groups);
    } else if (verb == TF_REGISTRY_ENROLL || verb == TF_REGISTRY_REDEEM) {
        read_into(&r, out->hash, sizeof(out->hash));
        read_into(&r, out->key.bytes, TF_NODE_ID_LEN);
        out->software = read_text(&r, is_software);
    } else if (verb == TF_REGISTRY_REVOKE) {
        out->invitation = tf_rd_u64(&r);
    } else if (verb == TF_REGISTRY_SET_GROUPS) {
        read_groups(&r, &out->groups);
    } else if (verb == TF_REGISTRY_DATE_GROUPS || verb == TF_REGISTRY_KEEP_OUT) {
        read_into(&r, out->key.bytes, TF_NODE_ID_LEN);
        out->time_ms = (int64_t)tf_rd_u64(&r);
        out->invitation = tf_rd_u64(&r);
        read_groups(&r, &out->groups);
    }
    return tf_rd_end(&r) == TF_OK && tf_registry_request_check(out) == TF_REGISTRY_OK;
}

void tf_registry_sighting_write(tf_writer *w, const tf_registry_sighting *sighting)
{
    write_node(w, &sighting->key);
    tf_wr_u64(w, (uint64_t)sighting->time_ms);
    write_text(w, TF_TEXT_IN(sighting->software));
}

void tf_registry_sighting_read(tf_reader *r, tf_registry_sighting *out)
{
    read_into(r, out->key.bytes, TF_NODE_ID_LEN);
    out->time_ms = (int64_t)tf_rd_u64(r);
    copy_text(out->software, read_text(r, is_software));
}

void tf_registry_registration_write(tf_writer *w, const tf_node_id *key, tf_slice address)
{
    tf_wr_u8(w, TF_VERB_RELAY);
    write_node(w, key);
    write_text(w, address);
}

bool tf_registry_registration_read(tf_reader *r, tf_registry_relay *out)
{
    read_into(r, out->key.bytes, TF_NODE_ID_LEN);
    copy_text(out->address, read_text(r, tf_registry_address_is_valid));
    return tf_rd_end(r) == TF_OK;
}

void tf_registry_sharing_write(tf_writer *w, const tf_node_id *key)
{
    tf_wr_u8(w, TF_VERB_SHARING);
    write_node(w, key);
}

bool tf_registry_sharing_read(tf_reader *r, tf_node_id *key)
{
    read_into(r, key->bytes, TF_NODE_ID_LEN);
    return tf_rd_end(r) == TF_OK;
}

void tf_registry_handed_over_write(tf_writer *w, const tf_node_id *from, const tf_node_id *to)
{
    tf_wr_u8(w, TF_VERB_HANDED_OVER);
    write_node(w, from);
    write_node(w, to);
}

bool tf_registry_handed_over_read(tf_reader *r, tf_node_id *from, tf_node_id *to)
{
    read_into(r, from->bytes, TF_NODE_ID_LEN);
    read_into(r, to->bytes, TF_NODE_ID_LEN);
    return tf_rd_end(r) == TF_OK && !tf_node_id_eq(from, to);
}

void tf_registry_successor_write(tf_writer *w, const tf_node_id *previous, const tf_node_id *key)
{
    tf_wr_u8(w, TF_VERB_SUCCESSOR);
    write_node(w, previous);
    write_node(w, key);
}

bool tf_registry_successor_read(tf_reader *r, tf_node_id *previous, tf_node_id *key)
{
    read_into(r, previous->bytes, TF_NODE_ID_LEN);
    read_into(r, key->bytes, TF_NODE_ID_LEN);
    return tf_rd_end(r) == TF_OK;
}

void tf_registry_note_write(tf_writer *w, const tf_registry_note *note)
{
    tf_wr_u8(w, TF_VERB_NOTE);
    tf_wr_u8(w, (uint8_t)note->type);
    write_node(w, &note->key);
    write_node(w, &note->relay);
    tf_wr_u64(w, note->number);
    tf_wr_u64(w, note->instance);
    tf_wr_u64(w, (uint64_t)note->time_ms);
}

bool tf_registry_note_read(tf_slice bytes, tf_registry_note *out)
{
    tf_reader r;
    tf_rd_init(&r, bytes);
    out->type = tf_rd_u8(&r);
    read_into(&r, out->key.bytes, TF_NODE_ID_LEN);
    read_into(&r, out->relay.bytes, TF_NODE_ID_LEN);
    out->number = tf_rd_u64(&r);
    out->instance = tf_rd_u64(&r);
    out->time_ms = (int64_t)tf_rd_u64(&r);
    return tf_rd_end(&r) == TF_OK;
}
