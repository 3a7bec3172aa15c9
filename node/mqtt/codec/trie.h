/* An index of intrusive entries under MQTT filters, which finds those that match a topic. Pure.
 *
 * Children are found by a keyed hash, so the cost of a match does not depend on keys that do not match. Runs of levels
 * without a branch share one node, so a key costs at most two nodes of about 100 bytes and its length each. */
#ifndef TF_NODE_MQTT_CODEC_TRIE_H
#define TF_NODE_MQTT_CODEC_TRIE_H

#include "proto/types.h"

typedef struct tf_mqtt_trie tf_mqtt_trie;
typedef struct tf_mqtt_trie_node tf_mqtt_trie_node;

/* Embed it, zeroed, and get back to its owner with TF_CONTAINER. */
typedef struct tf_mqtt_trie_entry {
    tf_mqtt_trie_node *node;         /* NULL: not in a trie */
    struct tf_mqtt_trie_entry *next; /* an older entry with the same key, or NULL */
    struct tf_mqtt_trie_entry *prev;
} tf_mqtt_trie_entry;

/* `hash_key` is a random secret. */
TF_MUST_CHECK tf_err tf_mqtt_trie_new(tf_mqtt_trie **out, const tf_mem *mem, uint64_t hash_key);
/* It does not touch the entries, which may have been freed. */
void tf_mqtt_trie_free(tf_mqtt_trie *trie);

/* Copies the key, a valid filter. Many entries may have one key. TF_ERR_NOMEM: nothing changed. */
TF_MUST_CHECK tf_err tf_mqtt_trie_add(tf_mqtt_trie *trie, tf_slice key, tf_mqtt_trie_entry *entry);
/* Does nothing for an entry that is not in a trie. */
void tf_mqtt_trie_remove(tf_mqtt_trie *trie, tf_mqtt_trie_entry *entry);
/* The newest entry with exactly this key, or NULL. */
tf_mqtt_trie_entry *tf_mqtt_trie_find(const tf_mqtt_trie *trie, tf_slice key);
/* The trie's copy, valid until the entry is removed. */
tf_slice tf_mqtt_trie_key(const tf_mqtt_trie_entry *entry);

/* Yields each entry whose filter matches a valid topic, once. The trie must not change meanwhile. A match needs no
 * cleanup, and several may be open.
 *
 *     tf_mqtt_match match = tf_mqtt_match_start(trie, topic);
 *     for (tf_mqtt_trie_entry *entry; (entry = tf_mqtt_match_next(&match)) != NULL;) { ... } */
typedef struct tf_mqtt_match {
    const tf_mqtt_trie *trie;
    tf_slice topic;
    const tf_mqtt_trie_node *node;
    size_t at;
    tf_mqtt_trie_entry *entry;
} tf_mqtt_match;

tf_mqtt_match tf_mqtt_match_start(const tf_mqtt_trie *trie, tf_slice topic);
tf_mqtt_trie_entry *tf_mqtt_match_next(tf_mqtt_match *match);

#endif
