#include "node/mqtt/directory.h"

#include <xxhash.h>

#include "node/mqtt/session.h"
#include "node/mqtt/will.h"

#define ID_HEAD 2u /* the kind, and the form of the key */
#define NUMBER_LEN sizeof(uint64_t)

/* What a record says about its bundle. */
typedef struct finding {
    const tf_mqtt_records *records;
    tf_mqtt_record_kind kind;
    tf_mqtt_name name;
    tf_mqtt_claim claim;
    bool has_name;
} finding;

static bool is_numbered(tf_mqtt_record_kind kind)
{
    return kind == TF_MQTT_RECORD_FILTER || kind == TF_MQTT_RECORD_OUTBOUND;
}

static uint64_t hash_of_name(const tf_mqtt_directory *directory, const tf_mqtt_name *name)
{
    return XXH3_64bits_withSeed(name->bytes, sizeof(name->bytes), directory->broker->hash_key);
}

static uint64_t hash_of_id(const tf_mqtt_directory *directory, tf_mqtt_record_ref ref)
{
    return XXH3_64bits_withSeed(ref.id.data, ref.id.len, directory->broker->hash_key ^ ref.relay);
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

static tf_mqtt_bundle *next_named(const tf_mqtt_directory *directory, const tf_mqtt_name *name, bool numbered,
                                  const tf_mqtt_bundle *after)
{
    tf_chain *at =
        after != NULL ? after->same_name.next : tf_chain_first(&directory->by_name, hash_of_name(directory, name));
    for (; at != NULL; at = at->next) {
        tf_mqtt_bundle *bundle = TF_CONTAINER(at, tf_mqtt_bundle, same_name);
        if (bundle->is_numbered == numbered && memcmp(&bundle->name, name, sizeof(*name)) == 0) {
            return bundle;
        }
    }
    return NULL;
}

static tf_mqtt_bundle *find_bundle(const tf_mqtt_directory *directory, uint64_t relay, const tf_mqtt_name *name,
                                   bool numbered)
{
    tf_mqtt_bundle *bundle = next_named(directory, name, numbered, NULL);
    while (bundle != NULL && bundle->relay != relay) {
        bundle = next_named(directory, name, numbered, bundle);
    }
    return bundle;
}

static tf_mqtt_entry *find_entry(const tf_mqtt_directory *directory, tf_mqtt_record_ref ref)
{
    for (tf_chain *at = tf_chain_first(&directory->by_id, hash_of_id(directory, ref)); at != NULL; at = at->next) {
        tf_mqtt_entry *entry = TF_CONTAINER(at, tf_mqtt_entry, same_id);
        if (entry->bundle->relay == ref.relay && tf_slice_eq(tf_mqtt_entry_ref(entry).id, ref.id)) {
            return entry;
        }
    }
    return NULL;
}

const tf_mqtt_bundle *tf_mqtt_directory_next(const tf_mqtt_directory *directory, const tf_mqtt_name *name,
                                             const tf_mqtt_bundle *after)
{
    return next_named(directory, name, false, after);
}

const tf_mqtt_bundle *tf_mqtt_directory_parts_of(const tf_mqtt_directory *directory, const tf_mqtt_entry *session)
{
    tf_mqtt_name name = {{0}};
    memcpy(name.bytes, tf_mqtt_entry_key(session).data, NUMBER_LEN);
    return find_bundle(directory, session->bundle->relay, &name, true);
}

const tf_mqtt_bundle *tf_mqtt_directory_first(const tf_mqtt_directory *directory)
{
    tf_list_node *first = tf_list_first(&directory->all);
    return first == NULL ? NULL : TF_CONTAINER(first, tf_mqtt_bundle, in_all);
}

void tf_mqtt_directory_rotate(tf_mqtt_directory *directory)
{
    tf_list_node *first = directory->all.head.next;
    tf_list_remove(first);
    tf_list_append(&directory->all, first);
}

const tf_mqtt_entry *tf_mqtt_bundle_next(const tf_mqtt_bundle *bundle, const tf_mqtt_entry *after)
{
    if (bundle == NULL) {
        return NULL;
    }
    const tf_list_node *next = after == NULL ? bundle->entries.head.next : after->in_bundle.next;
    return next == &bundle->entries.head ? NULL : TF_CONST_CONTAINER(next, tf_mqtt_entry, in_bundle);
}

const tf_mqtt_entry *tf_mqtt_bundle_next_of(const tf_mqtt_bundle *bundle, tf_mqtt_record_kind kind,
                                            const tf_mqtt_entry *after)
{
    do {
        after = tf_mqtt_bundle_next(bundle, after);
    } while (after != NULL && tf_mqtt_entry_kind(after) != kind);
    return after;
}

const tf_mqtt_entry *tf_mqtt_bundle_session(const tf_mqtt_bundle *bundle)
{
    const tf_mqtt_entry *newest = NULL;
    for (const tf_mqtt_entry *at = NULL; (at = tf_mqtt_bundle_next_of(bundle, TF_MQTT_RECORD_SESSION, at)) != NULL;) {
        newest = at;
    }
    return newest;
}

bool tf_mqtt_bundle_has_state(const tf_mqtt_bundle *bundle)
{
    const tf_mqtt_entry *first = tf_mqtt_bundle_next(bundle, NULL);
    return first != NULL &&
           (tf_mqtt_entry_kind(first) != TF_MQTT_RECORD_CLAIM || tf_mqtt_bundle_next(bundle, first) != NULL);
}

tf_slice tf_mqtt_entry_key(const tf_mqtt_entry *entry)
{
    return tf_slice_of(entry->id + ID_HEAD, entry->len - ID_HEAD);
}

uint32_t tf_mqtt_directory_mark(const tf_mqtt_directory *directory, const tf_mqtt_entry *entry)
{
    uint64_t mark = XXH3_64bits_withSeed(entry->id, entry->len, entry->bundle->relay);
    if (tf_mqtt_entry_kind(entry) == TF_MQTT_RECORD_SESSION) {
        const tf_mqtt_bundle *parts = tf_mqtt_directory_parts_of(directory, entry);
        for (const tf_mqtt_entry *at = NULL; (at = tf_mqtt_bundle_next_of(parts, TF_MQTT_RECORD_FILTER, at)) != NULL;) {
            mark ^= XXH3_64bits(at->id, at->len);
        }
    }
    return (uint32_t)mark;
}

/* -- changes ------------------------------------------------------------------------------------------------------- */

bool tf_mqtt_record_read_owner(tf_mqtt_record_kind kind, tf_slice key, tf_slice value, tf_slice *user,
                               tf_slice *client_id)
{
    tf_mqtt_receipt receipt;
    if (kind == TF_MQTT_RECORD_SESSION) {
        return key.len == NUMBER_LEN && tf_mqtt_session_read_owner(value, user, client_id);
    }
    if (kind == TF_MQTT_RECORD_WILL) {
        return key.len == TF_MQTT_ID_KEY_LEN && tf_mqtt_will_read_owner(value, user, client_id);
    }
    if (kind != TF_MQTT_RECORD_INBOUND || !tf_mqtt_receipt_read(key, value, &receipt)) {
        return false;
    }
    *user = receipt.user;
    *client_id = receipt.client_id;
    return true;
}

static tf_err examine(void *ctx, tf_slice key, tf_slice value)
{
    finding *found = ctx;
    tf_slice user;
    tf_slice client_id;
    if (is_numbered(found->kind) && key.len >= NUMBER_LEN) {
        memcpy(found->name.bytes, key.data, NUMBER_LEN);
        found->has_name = true;
    } else if (found->kind == TF_MQTT_RECORD_CLAIM && key.len == sizeof(found->name)) {
        memcpy(found->name.bytes, key.data, key.len);
        found->claim = tf_mqtt_claim_read(value);
        found->has_name = true;
    } else if (tf_mqtt_record_read_owner(found->kind, key, value, &user, &client_id)) {
        found->name = tf_mqtt_name_of(found->records, user, client_id);
        found->has_name = true;
    }
    return TF_OK;
}

static void free_bundle_if_empty(tf_mqtt_directory *directory, tf_mqtt_bundle *bundle)
{
    if (tf_list_is_empty(&bundle->entries)) {
        tf_chain_remove(&directory->by_name, hash_of_name(directory, &bundle->name), &bundle->same_name);
        tf_list_remove(&bundle->in_all);
        directory->count--;
        tf_free(directory->broker->mem, bundle, sizeof(*bundle));
    }
}

static tf_mqtt_bundle *add_bundle(tf_mqtt_directory *directory, uint64_t relay, const finding *found)
{
    tf_mqtt_bundle *bundle = tf_alloc(directory->broker->mem, sizeof(*bundle));
    if (bundle == NULL ||
        tf_chain_add(&directory->by_name, hash_of_name(directory, &found->name), &bundle->same_name) != TF_OK) {
        tf_free(directory->broker->mem, bundle, sizeof(*bundle));
        return NULL;
    }
    bundle->relay = relay;
    bundle->name = found->name;
    bundle->is_numbered = is_numbered(found->kind);
    tf_list_init(&bundle->entries);
    tf_list_append(&directory->all, &bundle->in_all);
    directory->count++;
    return bundle;
}

/* NULL: out of memory. */
static tf_mqtt_entry *add_entry(tf_mqtt_directory *directory, tf_mqtt_record_ref ref, const finding *found)
{
    tf_mqtt_bundle *bundle = find_bundle(directory, ref.relay, &found->name, is_numbered(found->kind));
    if (bundle == NULL && (bundle = add_bundle(directory, ref.relay, found)) == NULL) {
        return NULL;
    }
    tf_mqtt_entry *entry = tf_alloc(directory->broker->mem, sizeof(*entry) + ref.id.len);
    if (entry == NULL || tf_chain_add(&directory->by_id, hash_of_id(directory, ref), &entry->same_id) != TF_OK) {
        tf_free(directory->broker->mem, entry, sizeof(*entry) + ref.id.len);
        free_bundle_if_empty(directory, bundle);
        return NULL;
    }
    entry->bundle = bundle;
    entry->len = ref.id.len;
    memcpy(entry->id, ref.id.data, ref.id.len);
    tf_list_append(&bundle->entries, &entry->in_bundle);
    return entry;
}

static void remove_entry(tf_mqtt_directory *directory, tf_mqtt_entry *entry)
{
    tf_mqtt_bundle *bundle = entry->bundle;
    if (tf_mqtt_entry_kind(entry) == TF_MQTT_RECORD_CLAIM) {
        bundle->claim = (tf_mqtt_claim){0};
    }
    tf_chain_remove(&directory->by_id, hash_of_id(directory, tf_mqtt_entry_ref(entry)), &entry->same_id);
    tf_list_remove(&entry->in_bundle);
    tf_free(directory->broker->mem, entry, sizeof(*entry) + entry->len);
    free_bundle_if_empty(directory, bundle);
}

tf_err tf_mqtt_directory_update(tf_mqtt_directory *directory, tf_mqtt_record_ref ref, bool exists, tf_mqtt_name *name)
{
    finding found = {.records = directory->broker->records, .kind = (tf_mqtt_record_kind)ref.id.data[0]};
    tf_mqtt_entry *entry = find_entry(directory, ref);
    if (entry != NULL && !exists) {
        *name = entry->bundle->name;
        remove_entry(directory, entry);
        return is_numbered(found.kind) ? TF_ERR_AGAIN : TF_OK;
    }
    if (!exists || (entry != NULL && found.kind != TF_MQTT_RECORD_CLAIM)) {
        return TF_ERR_AGAIN;
    }
    tf_err err = tf_mqtt_records_read(found.records, ref, examine, &found);
    if (err != TF_OK || !found.has_name) {
        return err != TF_OK ? err : TF_ERR_AGAIN;
    }
    if (entry == NULL && (entry = add_entry(directory, ref, &found)) == NULL) {
        return TF_ERR_NOMEM;
    }
    if (found.kind == TF_MQTT_RECORD_CLAIM) {
        entry->bundle->claim = found.claim;
    }
    *name = found.name;
    return is_numbered(found.kind) ? TF_ERR_AGAIN : TF_OK;
}

void tf_mqtt_directory_init(tf_mqtt_directory *directory, tf_mqtt_broker *broker)
{
    *directory = (tf_mqtt_directory){.broker = broker};
    tf_map_init(&directory->by_name, broker->mem, broker->hash_key);
    tf_map_init(&directory->by_id, broker->mem, broker->hash_key);
    tf_list_init(&directory->all);
}

void tf_mqtt_directory_clear(tf_mqtt_directory *directory)
{
    for (const tf_mqtt_bundle *bundle; (bundle = tf_mqtt_directory_first(directory)) != NULL;) {
        remove_entry(directory, TF_CONTAINER(bundle->entries.head.next, tf_mqtt_entry, in_bundle));
    }
    tf_map_clear(&directory->by_name);
    tf_map_clear(&directory->by_id);
}
