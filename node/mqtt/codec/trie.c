/* A node holds its whole path from the root. Its label is the part after the parent's path: one or more levels. A node
 * exists only while it has entries or two children. */
#include "node/mqtt/codec/trie.h"

#include <xxhash.h>

#include "node/base/chain.h"
#include "node/mqtt/codec/topic.h"

typedef tf_mqtt_trie_node node;

struct tf_mqtt_trie_node {
    node *parent;
    tf_chain link;        /* in the trie's map, under the parent and the first level of the label */
    tf_list_node sibling; /* in the parent's children */
    tf_list children;
    tf_mqtt_trie_entry *entries;
    uint32_t end; /* the length of the path plus 1, which is where a child's label starts; 0 for the root */
    uint8_t path[];
};

struct tf_mqtt_trie {
    const tf_mem *mem;
    uint64_t hash_key;
    tf_map nodes;
    node *root;
};

/* The levels of a path from an offset on, for tf_mqtt_level_next. An offset past the end gives none. */
static tf_slice levels_from(tf_slice path, size_t at)
{
    return at > path.len ? tf_slice_of(NULL, 0) : tf_slice_of(path.data + at, path.len - at);
}

static tf_slice first_level(tf_slice levels)
{
    tf_slice level = {0};
    (void)tf_mqtt_level_next(&levels, &level);
    return level;
}

static tf_slice path_of(const node *n)
{
    return n->end == 0 ? tf_slice_of(NULL, 0) : tf_slice_of(n->path, n->end - 1);
}

static tf_slice label_of(const node *n)
{
    return levels_from(path_of(n), n->parent->end);
}

static uint64_t hash_of(const tf_mqtt_trie *trie, const node *parent, tf_slice level)
{
    return XXH3_64bits_withSeed(level.data, level.len, trie->hash_key + (uintptr_t)parent);
}

static node *find_child(const tf_mqtt_trie *trie, const node *parent, tf_slice level)
{
    if (tf_list_is_empty(&parent->children)) {
        return NULL;
    }
    for (tf_chain *at = tf_chain_first(&trie->nodes, hash_of(trie, parent, level)); at != NULL; at = at->next) {
        node *child = TF_CONTAINER(at, node, link);
        if (child->parent == parent && tf_slice_eq(first_level(label_of(child)), level)) {
            return child;
        }
    }
    return NULL;
}

static node *node_new(const tf_mqtt_trie *trie, const uint8_t *path, size_t end)
{
    node *n = tf_alloc(trie->mem, sizeof(*n) + end);
    if (n != NULL) {
        tf_list_init(&n->children);
        n->end = (uint32_t)end;
        if (end > 1) {
            memcpy(n->path, path, end - 1);
        }
    }
    return n;
}

static void node_free(const tf_mqtt_trie *trie, node *n)
{
    tf_free(trie->mem, n, n == NULL ? 0 : sizeof(*n) + n->end);
}

/* The map must have room. */
static void attach(tf_mqtt_trie *trie, node *n, node *parent)
{
    n->parent = parent;
    tf_list_append(&parent->children, &n->sibling);
    tf_err err = tf_chain_add(&trie->nodes, hash_of(trie, parent, first_level(label_of(n))), &n->link);
    TF_ASSERT(err == TF_OK);
}

static void detach(tf_mqtt_trie *trie, node *n)
{
    tf_chain_remove(&trie->nodes, hash_of(trie, n->parent, first_level(label_of(n))), &n->link);
    tf_list_remove(&n->sibling);
}

/* Removes nodes that are no longer needed, from `n` upwards. An only child takes its parent's place. */
static void prune(tf_mqtt_trie *trie, node *n)
{
    while (n->parent != NULL && n->entries == NULL && n->children.head.next == n->children.head.prev) {
        node *parent = n->parent;
        node *child = tf_list_is_empty(&n->children) ? NULL : TF_CONTAINER(n->children.head.next, node, sibling);
        detach(trie, n);
        if (child != NULL) {
            detach(trie, child);
            attach(trie, child, parent);
        }
        node_free(trie, n);
        n = parent;
    }
}

tf_err tf_mqtt_trie_new(tf_mqtt_trie **out, const tf_mem *mem, uint64_t hash_key)
{
    tf_mqtt_trie *trie = tf_alloc(mem, sizeof(*trie));
    if (trie == NULL) {
        return TF_ERR_NOMEM;
    }
    *trie = (tf_mqtt_trie){.mem = mem, .hash_key = hash_key};
    tf_map_init(&trie->nodes, mem, hash_key);
    trie->root = node_new(trie, NULL, 0);
    if (trie->root == NULL) {
        tf_mqtt_trie_free(trie);
        return TF_ERR_NOMEM;
    }
    *out = trie;
    return TF_OK;
}

void tf_mqtt_trie_free(tf_mqtt_trie *trie)
{
    size_t position = 0;
    uint64_t key = 0;
    uint64_t value = 0;
    if (trie == NULL) {
        return;
    }
    while (tf_map_next(&trie->nodes, &position, &key, &value)) {
        for (tf_chain *at = tf_chain_of(value), *next = NULL; at != NULL; at = next) {
            next = at->next;
            node_free(trie, TF_CONTAINER(at, node, link));
        }
    }
    node_free(trie, trie->root);
    tf_map_clear(&trie->nodes);
    tf_free(trie->mem, trie, sizeof(*trie));
}

/* The offset after the levels that a key shares with the node's path. They agree up to the label. */
static size_t shared_end(const node *n, tf_slice key)
{
    size_t end = n->parent->end;
    tf_slice label = label_of(n);
    tf_slice rest = levels_from(key, end);
    tf_slice a;
    tf_slice b;
    while (tf_mqtt_level_next(&label, &a) && tf_mqtt_level_next(&rest, &b) && tf_slice_eq(a, b)) {
        end += a.len + 1;
    }
    return end;
}

/* The deepest node whose path starts the key. *partial is its child that shares only some levels with the key. */
static node *descend(const tf_mqtt_trie *trie, tf_slice key, node **partial)
{
    node *n = trie->root;
    for (;;) {
        *partial = n->end > key.len ? NULL : find_child(trie, n, first_level(levels_from(key, n->end)));
        if (*partial == NULL || shared_end(*partial, key) < (*partial)->end) {
            return n;
        }
        n = *partial;
    }
}

tf_err tf_mqtt_trie_add(tf_mqtt_trie *trie, tf_slice key, tf_mqtt_trie_entry *entry)
{
    TF_ASSERT(entry->node == NULL && key.len > 0 && key.len < UINT32_MAX);
    node *partial = NULL;
    node *n = descend(trie, key, &partial);
    const size_t end = partial == NULL ? n->end : shared_end(partial, key);
    node *fork = partial == NULL ? NULL : node_new(trie, key.data, end);
    node *leaf = end > key.len ? NULL : node_new(trie, key.data, key.len + 1);
    if ((partial != NULL && fork == NULL) || (end <= key.len && leaf == NULL) ||
        tf_map_reserve(&trie->nodes, 3) != TF_OK) {
        node_free(trie, fork);
        node_free(trie, leaf);
        return TF_ERR_NOMEM;
    }
    if (fork != NULL) {
        detach(trie, partial);
        attach(trie, fork, n);
        attach(trie, partial, fork);
        n = fork;
    }
    if (leaf != NULL) {
        attach(trie, leaf, n);
        n = leaf;
    }
    *entry = (tf_mqtt_trie_entry){.node = n, .next = n->entries};
    if (n->entries != NULL) {
        n->entries->prev = entry;
    }
    n->entries = entry;
    return TF_OK;
}

void tf_mqtt_trie_remove(tf_mqtt_trie *trie, tf_mqtt_trie_entry *entry)
{
    node *n = entry->node;
    if (n == NULL) {
        return;
    }
    *(entry->prev != NULL ? &entry->prev->next : &n->entries) = entry->next;
    if (entry->next != NULL) {
        entry->next->prev = entry->prev;
    }
    *entry = (tf_mqtt_trie_entry){0};
    prune(trie, n);
}

tf_mqtt_trie_entry *tf_mqtt_trie_find(const tf_mqtt_trie *trie, tf_slice key)
{
    node *partial = NULL;
    const node *n = key.len == 0 ? NULL : descend(trie, key, &partial);
    return n != NULL && n->end > key.len ? n->entries : NULL;
}

tf_slice tf_mqtt_trie_key(const tf_mqtt_trie_entry *entry)
{
    return path_of(entry->node);
}

/* Matching visits, depth first, the nodes whose paths match the start of the topic. match->at is the offset of the
 * topic's next level. A "#" takes no level, so the way back is known from the label alone. */

typedef enum branch { BRANCH_LITERAL, BRANCH_PLUS, BRANCH_HASH, BRANCH_END } branch;

static bool enter(tf_mqtt_match *match, const node *child)
{
    size_t at = match->at;
    tf_slice label = label_of(child);
    tf_slice rest = levels_from(match->topic, at);
    tf_slice wanted;
    tf_slice level;
    while (tf_mqtt_level_next(&label, &wanted) && !tf_mqtt_level_is(wanted, '#')) {
        if (!tf_mqtt_level_next(&rest, &level) || !(tf_mqtt_level_is(wanted, '+') || tf_slice_eq(wanted, level))) {
            return false;
        }
        at += level.len + 1;
    }
    match->node = child;
    match->at = at;
    bool ends_with_hash = child->end > 1 && child->path[child->end - 2] == '#';
    match->entry = ends_with_hash || at > match->topic.len ? child->entries : NULL;
    return true;
}

/* Returns the parent's next branch. */
static branch leave(tf_mqtt_match *match)
{
    tf_slice label = label_of(match->node);
    const tf_slice first = first_level(label);
    tf_slice level;
    while (tf_mqtt_level_next(&label, &level) && !tf_mqtt_level_is(level, '#')) {
        do {
            match->at--;
        } while (match->at > 0 && match->topic.data[match->at - 1] != '/');
    }
    match->node = match->node->parent;
    return tf_mqtt_level_is(first, '#') ? BRANCH_END : tf_mqtt_level_is(first, '+') ? BRANCH_HASH : BRANCH_PLUS;
}

static const node *child_on(const tf_mqtt_match *match, branch b)
{
    if (b != BRANCH_HASH && match->at > match->topic.len) {
        return NULL;
    }
    if (b == BRANCH_LITERAL) {
        return find_child(match->trie, match->node, first_level(levels_from(match->topic, match->at)));
    }
    bool is_hidden = match->at == 0 && match->topic.data[0] == '$';
    return is_hidden ? NULL : find_child(match->trie, match->node, tf_slice_of(b == BRANCH_PLUS ? "+" : "#", 1));
}

tf_mqtt_match tf_mqtt_match_start(const tf_mqtt_trie *trie, tf_slice topic)
{
    bool is_topic = topic.len > 0 && !tf_mqtt_filter_has_wildcard(topic);
    return (tf_mqtt_match){.trie = trie, .topic = topic, .node = is_topic ? trie->root : NULL};
}

tf_mqtt_trie_entry *tf_mqtt_match_next(tf_mqtt_match *match)
{
    branch b = BRANCH_LITERAL;
    while (match->entry == NULL && match->node != NULL) {
        if (b != BRANCH_END) {
            const node *child = child_on(match, b);
            b = child != NULL && enter(match, child) ? BRANCH_LITERAL : (branch)(b + 1);
        } else if (match->node->parent != NULL) {
            b = leave(match);
        } else {
            match->node = NULL;
        }
    }
    tf_mqtt_trie_entry *entry = match->entry;
    match->entry = entry == NULL ? NULL : entry->next;
    return entry;
}
