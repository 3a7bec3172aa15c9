#include "node/hub/readers.h"

#include <xxhash.h>

#include "node/base/keep.h"
#include "node/base/name.h"
#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_members.h"
#include "node/hub/lazy_cursor.h"
#include "proto/amounts.h"

#define PREFIX "bridge:"
#define PREFIX_LEN (sizeof(PREFIX) - 1)
#define TARGET_DIGITS 8u
#define TARGET_LEN (1 + TARGET_DIGITS) /* with its colon */
#define TIME_PREFIX "time:"
#define TIME_PREFIX_LEN (sizeof(TIME_PREFIX) - 1)

static_assert(PREFIX_LEN + TF_PEER_NAME_MAX + TARGET_LEN <= TF_CURSOR_NAME_MAX, "every section's name must fit");

const tf_node_id tf_broker_push_owner = {"twofold MQTT broker bridges"};

/* -- names and owners ---------------------------------------------------------------------------------------------- */

void tf_cursor_name_bridge(tf_slice section, tf_slice target, char out[TF_CURSOR_NAME_MAX + 1])
{
    uint8_t *at = (uint8_t *)out;
    TF_ASSERT(section.len <= TF_PEER_NAME_MAX);
    (void)tf_keep(&at, tf_slice_str(PREFIX));
    (void)tf_keep(&at, section);
    if (target.len > 0) {
        uint8_t hash[16];
        tf_hex16(XXH3_64bits(target.data, target.len), hash);
        *at++ = ':';
        (void)tf_keep(&at, tf_slice_of(hash + sizeof(hash) - TARGET_DIGITS, TARGET_DIGITS));
    }
    *at = '\0';
}

tf_slice tf_cursor_name_first_contact(void)
{
    return tf_slice_str(PREFIX);
}

static bool has_prefix(tf_slice name)
{
    return name.len > PREFIX_LEN && memcmp(name.data, PREFIX, PREFIX_LEN) == 0;
}

static bool is_hex_digit(uint8_t c)
{
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
}

static bool has_target(tf_slice name)
{
    if (name.len <= PREFIX_LEN + TARGET_LEN || !has_prefix(name)) {
        return false;
    }
    const uint8_t *target = name.data + name.len - TARGET_LEN;
    for (size_t i = 1; i < TARGET_LEN; i++) {
        if (!is_hex_digit(target[i])) {
            return false;
        }
    }
    return target[0] == ':';
}

tf_slice tf_cursor_name_in_patterns(tf_slice name)
{
    return has_target(name) ? tf_cursor_name_first_contact() : name;
}

bool tf_cursor_is_of_section(tf_slice name, tf_slice section)
{
    if (!has_prefix(name)) {
        return false;
    }
    const size_t end = has_target(name) ? name.len - TARGET_LEN : name.len;
    return tf_slice_eq(tf_slice_of(name.data + PREFIX_LEN, end - PREFIX_LEN), section);
}

bool tf_cursor_has_same_target(tf_slice name, tf_slice other)
{
    if (!has_target(name) || !has_target(other)) {
        return false;
    }
    return memcmp(name.data + name.len - TARGET_LEN, other.data + other.len - TARGET_LEN, TARGET_LEN) == 0;
}

tf_slice tf_cursor_name_time(uint64_t seq, uint8_t out[TF_CURSOR_NAME_MAX])
{
    memcpy(out, TIME_PREFIX, TIME_PREFIX_LEN);
    return tf_slice_of(out, TIME_PREFIX_LEN + tf_decimal(seq, out + TIME_PREFIX_LEN));
}

uint64_t tf_reader_hash(const tf_node_id *owner, tf_slice name)
{
    return XXH3_64bits_withSeed(name.data, name.len, XXH3_64bits(owner->bytes, TF_NODE_ID_LEN));
}

static tf_slice name_with_hash(tf_slice prefix, uint64_t hash, uint8_t out[TF_CURSOR_NAME_MAX])
{
    memcpy(out, prefix.data, prefix.len);
    tf_hex16(hash, out + prefix.len);
    return tf_slice_of(out, prefix.len + 16);
}

tf_slice tf_cursor_name_mark(uint64_t reader_hash, uint8_t out[TF_CURSOR_NAME_MAX])
{
    return name_with_hash(tf_slice_str("named:"), reader_hash, out);
}

tf_slice tf_cursor_name_active(uint64_t reader_hash, uint8_t out[TF_CURSOR_NAME_MAX])
{
    return name_with_hash(tf_slice_str("active:"), reader_hash, out);
}

uint64_t tf_cursor_time_seq(tf_slice name)
{
    uint8_t expected[TF_CURSOR_NAME_MAX];
    uint64_t seq = 0;
    for (size_t i = TIME_PREFIX_LEN; i < name.len && name.data[i] >= '0' && name.data[i] <= '9'; i++) {
        seq = seq * 10 + (uint64_t)(name.data[i] - '0');
    }
    return tf_slice_eq(name, tf_cursor_name_time(seq, expected)) ? seq : 0;
}

bool tf_cursor_is_hidden(const tf_node_id *owner)
{
    return tf_node_id_eq(owner, &tf_hidden_owner);
}

/* -- readers ------------------------------------------------------------------------------------------------------- */

static tf_reader_kind kind_of(tf_slice name, bool is_local)
{
    if (!has_prefix(name)) {
        return TF_READER_PROGRAM;
    }
    if (has_target(name)) {
        return is_local ? TF_READER_PUSH : TF_READER_PULL;
    }
    return is_local ? TF_READER_BROKER_PUSH : TF_READER_OTHER_BRIDGE;
}

static bool is_local_owner(const tf_hub *hub, const tf_node_id *owner)
{
    return tf_node_id_eq(owner, &hub->config.node_id) || tf_node_id_eq(owner, &tf_broker_push_owner);
}

bool tf_readers_next(const tf_hub *hub, uint64_t channel, size_t *position, tf_channel_reader *out)
{
    while (hub->store.table->cursor_next(hub->store.ctx, channel, position, &out->cursor)) {
        if (!tf_cursor_is_hidden(&out->cursor.owner)) {
            out->kind = kind_of(out->cursor.name, is_local_owner(hub, &out->cursor.owner));
            return true;
        }
    }
    return false;
}

tf_reader_kind tf_readers_kind_at(const tf_port *port, tf_slice durable)
{
    return kind_of(durable, port->conn == NULL);
}

bool tf_readers_is_bridge(const tf_node_id *owner, tf_slice name)
{
    return has_prefix(name) && !tf_cursor_is_hidden(owner);
}

static bool has_namesake(const tf_hub *hub, const tf_store_cursor *cursor, const tf_node_id *owner)
{
    tf_store_cursor found;
    return hub->store.table->cursor_find(hub->store.ctx, cursor->channel, owner, cursor->name, &found) == TF_OK;
}

bool tf_readers_has_pushed(const tf_hub *hub, const tf_channel_reader *reader)
{
    return has_target(reader->cursor.name) && has_namesake(hub, &reader->cursor, &tf_hidden_owner);
}

/* A push under a former key looks like a peer's pull. But only a push has a namesake: its hidden cursor, or the cursor
 * that has replaced it under this node's present key. */
bool tf_readers_is_own_push(const tf_hub *hub, const tf_roster *peers, const tf_channel_reader *reader)
{
    if (reader->kind != TF_READER_PULL) {
        return reader->kind == TF_READER_PUSH || reader->kind == TF_READER_BROKER_PUSH;
    }
    if (peers != NULL && tf_roster_find(peers, &reader->cursor.owner) != NULL) {
        return false;
    }
    return tf_readers_has_pushed(hub, reader) || has_namesake(hub, &reader->cursor, &hub->config.node_id);
}

/* The stored cursor of a push may be an hour behind. */
uint64_t tf_readers_passed_by_bridges(const tf_hub *hub, tf_slice name, uint64_t channel)
{
    const tf_channel *open = tf_channels_find(&hub->channels, name);
    uint64_t passed = open != NULL && open->bridge_move != NULL ? open->bridge_move->seq : 0;
    tf_channel_reader reader;
    for (size_t at = 0; tf_readers_next(hub, channel, &at, &reader);) {
        if (reader.kind != TF_READER_PROGRAM) {
            passed = tf_max(passed, reader.cursor.next);
        }
    }
    for (const tf_list_node *at = hub->lazy.cursors.head.next; at != &hub->lazy.cursors.head; at = at->next) {
        const tf_store_cursor *unsaved = &TF_CONST_CONTAINER(at, tf_lazy_cursor, in_hub)->value;
        if (unsaved->channel == channel && tf_readers_is_bridge(&unsaved->owner, unsaved->name)) {
            passed = tf_max(passed, unsaved->next);
        }
    }
    return passed;
}

bool tf_readers_has_unfetched(const tf_hub *hub, const tf_store_channel *channel)
{
    return channel->head >= channel->first &&
           channel->head >= tf_readers_passed_by_bridges(hub, channel->name, channel->number);
}

/* -- removed keys and their successors ----------------------------------------------------------------------------- */

void tf_hub_set_succession(tf_hub *hub, const tf_hub_succession *succession, void *ctx)
{
    hub->succession = succession;
    hub->succession_ctx = ctx;
}

bool tf_readers_is_gone(const tf_hub *hub, const tf_node_id *owner)
{
    return tf_hub_members_has_left(hub, owner) ||
           (hub->succession != NULL && hub->succession->has_retired(hub->succession_ctx, owner));
}

bool tf_readers_is_addressee(const tf_hub *hub, tf_slice channel, const tf_node_id *key)
{
    const tf_node_id *addressee = tf_hub_rights_addressee(hub->rights, channel);
    return addressee != NULL && tf_node_id_eq(addressee, key);
}

/* A member sees no succession, only that a name of its group has a new key and that the old one is unknown. */
static bool replaces_member(const tf_hub *hub, tf_slice channel, const tf_node_id *owner, const tf_node_id *key)
{
    const tf_roster *roster = tf_hub_rights_roster(hub->rights);
    return tf_readers_is_addressee(hub, channel, key) && tf_roster_is_member(roster, key) &&
           tf_roster_find(roster, owner) == NULL;
}

/* A key that was enrolled again under another name is recognized by having lost the name's own channel. */
bool tf_readers_is_heir(const tf_hub *hub, tf_slice channel, const tf_node_id *owner, const tf_node_id *key)
{
    if (tf_node_id_eq(owner, key) || replaces_member(hub, channel, owner, key)) {
        return true;
    }
    if (tf_hub_rights_knows_as(hub->rights, owner, TF_KNOWN_ENROLLED)) {
        return tf_readers_is_addressee(hub, channel, key) &&
               (tf_hub_rights_of(hub->rights, owner, TF_STANDING_PLAIN, channel) & TF_RIGHT_READ) == 0;
    }
    return hub->succession != NULL && hub->succession->has_succeeded(hub->succession_ctx, owner, key);
}
