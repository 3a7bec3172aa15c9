#include "node/hub/hub_rights.h"

#include "node/base/pattern.h"
#include "node/base/text_in.h"
#include "node/hub/archive.h"

/* Keys in ascending order. */
typedef struct key_set {
    bool any;
    tf_node_id *keys;
    size_t count;
    uint8_t *groups;
    size_t groups_len;
    bool owner;
    bool none;
} key_set;

enum { READERS, WRITERS, MANAGERS, SETS };

typedef struct rule {
    size_t pattern_len;
    uint8_t pattern[TF_CHANNEL_NAME_MAX];
    key_set sets[SETS];
    bool has_managers;
} rule;

struct tf_hub_rights {
    const tf_mem *mem;
    const tf_roster *roster; /* NULL: the rules name no members */
    tf_copy_form *forms;     /* this and the next two: see tf_hub_copies */
    size_t form_count;
    bool is_keeper;
    size_t push_hint_len;
    uint8_t push_hint[TF_PUSH_HINT_MAX];
    size_t count;
    rule rules[];
};

static int compare(const tf_node_id *a, const tf_node_id *b)
{
    return memcmp(a->bytes, b->bytes, sizeof(a->bytes));
}

/* Lets keys[at] sink in the heap that is below it. */
static void sink(tf_node_id *keys, size_t count, size_t at)
{
    for (size_t child = 2 * at + 1; child < count; child = 2 * at + 1) {
        if (child + 1 < count && compare(&keys[child], &keys[child + 1]) < 0) {
            child++;
        }
        if (compare(&keys[at], &keys[child]) >= 0) {
            return;
        }
        tf_node_id moved = keys[at];
        keys[at] = keys[child];
        keys[child] = moved;
        at = child;
    }
}

/* Heapsort: no recursion, no memory, no bad case. */
static void sort(tf_node_id *keys, size_t count)
{
    for (size_t i = count / 2; i > 0; i--) {
        sink(keys, count, i - 1);
    }
    for (size_t end = count; end > 1; end--) {
        tf_node_id largest = keys[0];
        keys[0] = keys[end - 1];
        keys[end - 1] = largest;
        sink(keys, end - 1, 0);
    }
}

static bool has(const key_set *set, const tf_node_id *key)
{
    size_t from = 0;
    size_t to = set->count;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        int order = compare(key, &set->keys[middle]);
        if (order == 0) {
            return true;
        }
        if (order < 0) {
            to = middle;
        } else {
            from = middle + 1;
        }
    }
    return false;
}

static tf_err set_keys(const tf_mem *mem, const tf_hub_access *access, key_set *out)
{
    out->any = access->any;
    if (access->count == 0) {
        return TF_OK;
    }
    out->keys = tf_alloc(mem, access->count * sizeof(*out->keys));
    if (out->keys == NULL) {
        return TF_ERR_NOMEM;
    }
    out->count = access->count;
    memcpy(out->keys, access->keys, access->count * sizeof(*out->keys));
    sort(out->keys, out->count);
    return TF_OK;
}

static tf_err set_rule(const tf_mem *mem, const tf_hub_rule *in, rule *out)
{
    TF_ASSERT(in->pattern.len <= sizeof(out->pattern));
    memcpy(out->pattern, in->pattern.data, in->pattern.len);
    out->pattern_len = in->pattern.len;
    tf_err err = set_keys(mem, &in->read, &out->sets[READERS]);
    return err == TF_OK ? set_keys(mem, &in->write, &out->sets[WRITERS]) : err;
}

static size_t size_of(size_t count)
{
    return sizeof(tf_hub_rights) + count * sizeof(rule);
}

tf_err tf_hub_rights_new(tf_hub_rights **out, const tf_mem *mem, const tf_hub_rule *rules, size_t count)
{
    tf_hub_rights *rights = tf_alloc(mem, size_of(count));
    if (rights == NULL) {
        return TF_ERR_NOMEM;
    }
    memset(rights, 0, size_of(count));
    rights->mem = mem;
    rights->count = count;
    for (size_t i = 0; i < count; i++) {
        if (set_rule(mem, &rules[i], &rights->rules[i]) != TF_OK) {
            tf_hub_rights_free(rights);
            return TF_ERR_NOMEM;
        }
    }
    *out = rights;
    return TF_OK;
}

static bool set_members(const tf_mem *mem, const tf_hub_members *members, key_set *out)
{
    out->owner = members->owner;
    out->none = members->none;
    if (members->groups.len == 0) {
        return true;
    }
    out->groups = tf_alloc(mem, members->groups.len);
    if (out->groups != NULL) {
        out->groups_len = members->groups.len;
        memcpy(out->groups, members->groups.data, out->groups_len);
    }
    return out->groups != NULL;
}

tf_err tf_hub_rights_extend(tf_hub_rights *rights, const tf_hub_rule_extra *extras, const tf_roster *roster)
{
    const tf_mem *mem = rights->mem;
    bool ok = true;
    rights->roster = roster;
    for (size_t i = 0; ok && i < rights->count; i++) {
        key_set *sets = rights->rules[i].sets;
        rights->rules[i].has_managers = extras[i].has_managers;
        ok = set_members(mem, &extras[i].read, &sets[READERS]) && set_members(mem, &extras[i].write, &sets[WRITERS]) &&
             set_members(mem, &extras[i].manage, &sets[MANAGERS]) &&
             set_keys(mem, &extras[i].manage_keys, &sets[MANAGERS]) == TF_OK;
    }
    return ok ? TF_OK : TF_ERR_NOMEM;
}

tf_err tf_hub_rights_set_copies(tf_hub_rights *rights, const tf_hub_copies *copies)
{
    rights->forms = tf_alloc(rights->mem, copies->count * sizeof(tf_copy_form));
    if (rights->forms == NULL) {
        return TF_ERR_NOMEM;
    }
    memcpy(rights->forms, copies->forms, copies->count * sizeof(tf_copy_form));
    rights->form_count = copies->count;
    rights->is_keeper = copies->is_keeper;
    return TF_OK;
}

void tf_hub_rights_set_push_hint(tf_hub_rights *rights, tf_slice hint)
{
    TF_ASSERT(hint.len <= sizeof(rights->push_hint));
    memcpy(rights->push_hint, hint.data, hint.len);
    rights->push_hint_len = hint.len;
}

tf_slice tf_hub_rights_push_hint(const tf_hub_rights *rights)
{
    return tf_slice_of(rights->push_hint, rights->push_hint_len);
}

static tf_slice form_bytes(const tf_hub_rights *rights)
{
    return tf_slice_of(rights->forms, rights->form_count * sizeof(tf_copy_form));
}

void tf_hub_rights_free(tf_hub_rights *rights)
{
    if (rights == NULL) {
        return;
    }
    const tf_mem *mem = rights->mem;
    for (size_t i = 0; i < rights->count * SETS; i++) {
        key_set *set = &rights->rules[i / SETS].sets[i % SETS];
        tf_free(mem, set->keys, set->count * sizeof(*set->keys));
        tf_free(mem, set->groups, set->groups_len);
    }
    tf_free(mem, rights->forms, form_bytes(rights).len);
    tf_free(mem, rights, size_of(rights->count));
}

static bool is_same_set(const key_set *a, const key_set *b)
{
    return a->any == b->any && a->owner == b->owner && a->none == b->none && a->count == b->count &&
           (a->count == 0 || memcmp(a->keys, b->keys, a->count * sizeof(*a->keys)) == 0) &&
           tf_slice_eq(tf_slice_of(a->groups, a->groups_len), tf_slice_of(b->groups, b->groups_len));
}

static bool is_same_rule(const rule *a, const rule *b)
{
    return tf_slice_eq(tf_slice_of(a->pattern, a->pattern_len), tf_slice_of(b->pattern, b->pattern_len)) &&
           a->has_managers == b->has_managers && is_same_set(&a->sets[READERS], &b->sets[READERS]) &&
           is_same_set(&a->sets[WRITERS], &b->sets[WRITERS]) && is_same_set(&a->sets[MANAGERS], &b->sets[MANAGERS]);
}

bool tf_hub_rights_eq(const tf_hub_rights *a, const tf_hub_rights *b)
{
    if (a == NULL || b == NULL) {
        return a == b;
    }
    bool is_same = a->count == b->count && a->roster == b->roster && a->is_keeper == b->is_keeper &&
                   tf_slice_eq(form_bytes(a), form_bytes(b)) &&
                   tf_slice_eq(tf_hub_rights_push_hint(a), tf_hub_rights_push_hint(b));
    for (size_t i = 0; is_same && i < a->count; i++) {
        is_same = is_same_rule(&a->rules[i], &b->rules[i]);
    }
    return is_same;
}

/* *peer is the level that {peer} has matched. */
static const rule *rule_for(const tf_hub_rights *rights, tf_slice channel, tf_slice *peer)
{
    channel = tf_archive_original(channel);
    for (size_t i = 0; rights != NULL && i < rights->count; i++) {
        const rule *r = &rights->rules[i];
        if (tf_rule_pattern_matches(tf_slice_of(r->pattern, r->pattern_len), channel, peer)) {
            return r;
        }
    }
    return NULL;
}

bool tf_hub_rights_is_escape(const tf_hub_rights *rights, tf_slice channel)
{
    tf_slice peer = {NULL, 0};
    if (rule_for(rights, channel, &peer) == NULL || peer.len == 0) {
        return false;
    }
    for (size_t start = 0, end = 0; start < channel.len; start = ++end) {
        while (end < channel.len && channel.data[end] != '/') {
            end++;
        }
        tf_slice level = tf_slice_of(channel.data + start, end - start);
        if (tf_slice_eq(level, tf_slice_str(".")) || tf_slice_eq(level, tf_slice_str(".."))) {
            return true;
        }
    }
    return false;
}

/* By its key or one of its groups. */
static bool lists(const tf_hub_rights *rights, const key_set *set, const tf_node_id *key)
{
    return has(set, key) ||
           (set->groups_len > 0 && tf_roster_lists(rights->roster, key, tf_slice_of(set->groups, set->groups_len)));
}

static bool names(const tf_hub_rights *rights, const key_set *set, const tf_node_id *key, tf_slice peer)
{
    return (set->owner && tf_roster_has_name(rights->roster, key, peer)) || lists(rights, set, key);
}

/* What a copy takes over from its original. */
typedef struct original {
    char name[TF_CHANNEL_NAME_MAX + 1];
    const rule *rule; /* NULL: nothing */
    tf_slice peer;
} original;

/* `own` is the channel's rule, or NULL. False: the channel is no copy. */
static bool find_original(const tf_hub_rights *rights, tf_slice channel, const rule *own, original *out)
{
    tf_marks marks;
    for (size_t i = 0; rights != NULL && i < rights->form_count; i++) {
        const tf_copy_form *form = &rights->forms[i];
        if (!tf_marks_match(form->copy, tf_archive_original(channel), &marks)) {
            continue;
        }
        const tf_slice name = tf_marks_fill(form->original, &marks, out->name);
        const rule *r = name.len > 0 ? rule_for(rights, name, &out->peer) : NULL;
        const tf_slice own_pattern = own != NULL ? tf_slice_of(own->pattern, own->pattern_len) : tf_slice_str("*");
        const bool inherits =
            r != NULL && tf_copy_form_inherits(form, tf_slice_of(r->pattern, r->pattern_len), own_pattern);
        out->rule = inherits ? r : NULL;
        return true;
    }
    return false;
}

static unsigned adjust_for_copy(const tf_hub_rights *rights, const tf_node_id *key, const original *of, unsigned found)
{
    if (!tf_roster_is_member(rights->roster, key)) {
        return found;
    }
    if (!rights->is_keeper) {
        return found & ~(unsigned)TF_RIGHT_READ;
    }
    const bool reads_original = of->rule != NULL && names(rights, &of->rule->sets[READERS], key, of->peer);
    return reads_original ? found | TF_RIGHT_READ : found;
}

bool tf_hub_rights_are_open(const tf_hub_rights *rights, tf_standing standing)
{
    return rights == NULL && standing != TF_STANDING_NEEDS_RULE && standing != TF_STANDING_LIMITED;
}

/* The rules of a program that embeds a node cannot name managers, so their writers manage too. */
static bool lets_writer_manage(const tf_hub_rights *rights, const rule *r, tf_standing standing)
{
    return !r->has_managers && (standing == TF_STANDING_LOCAL || rights->roster == NULL);
}

unsigned tf_hub_rights_of(const tf_hub_rights *rights, const tf_node_id *key, tf_standing standing, tf_slice channel)
{
    static const unsigned bits[SETS] = {TF_RIGHT_READ, TF_RIGHT_WRITE, TF_RIGHT_MANAGE};
    if (rights == NULL) {
        return tf_hub_rights_are_open(rights, standing) ? TF_RIGHTS_ALL : 0u;
    }
    tf_slice peer;
    const rule *r = rule_for(rights, channel, &peer);
    unsigned found = 0;
    unsigned refused = 0;
    for (size_t i = 0; r != NULL && i < SETS; i++) {
        const key_set *set = &r->sets[i];
        found |= (set->any && standing != TF_STANDING_LIMITED) || names(rights, set, key, peer) ? bits[i] : 0u;
        refused |= set->none ? bits[i] : 0u;
    }
    if ((found & TF_RIGHT_WRITE) != 0 && lets_writer_manage(rights, r, standing)) {
        found |= TF_RIGHT_MANAGE;
    }
    original of;
    if (standing == TF_STANDING_OWNER) {
        found = TF_RIGHTS_ALL;
    } else if (find_original(rights, channel, r, &of)) {
        found = adjust_for_copy(rights, key, &of, found);
    }
    return found & ~refused;
}

/* True if the rule's pattern, with one of the key's names for {peer}, has a name in common with `pattern`. */
static bool overlaps_own_names(const tf_roster *roster, tf_slice of_rule, const tf_node_id *key, tf_slice pattern)
{
    uint8_t wide[TF_CHANNEL_NAME_MAX];
    const size_t at = tf_rule_pattern_find_peer(of_rule);
    const size_t wide_len = tf_rule_pattern_widen(of_rule, wide).len;
    for (const tf_known_key *known = NULL; at < wide_len && (known = tf_roster_next(roster, key, known)) != NULL;) {
        uint8_t own[TF_CHANNEL_NAME_MAX + TF_PEER_NAME_MAX];
        const tf_slice name = tf_text_in(known->name, TF_PEER_NAME_MAX + 1);
        if (!tf_peer_name_is_valid(name) || !tf_roster_has_name(roster, key, name)) {
            continue;
        }
        memcpy(own, wide, at);
        memcpy(own + at, name.data, name.len);
        memcpy(own + at + name.len, wide + at + 1, wide_len - at - 1);
        if (tf_patterns_overlap(tf_slice_of(own, wide_len - 1 + name.len), pattern)) {
            return true;
        }
    }
    return false;
}

static bool lets_read_under(const tf_hub_rights *rights, const rule *r, const tf_node_id *key, tf_slice pattern,
                            bool with_any)
{
    uint8_t wide[TF_CHANNEL_NAME_MAX];
    const key_set *readers = &r->sets[READERS];
    const tf_slice of_rule = tf_slice_of(r->pattern, r->pattern_len);
    if ((with_any && readers->any) || lists(rights, readers, key)) {
        return tf_patterns_overlap(tf_rule_pattern_widen(of_rule, wide), pattern);
    }
    return readers->owner && overlaps_own_names(rights->roster, of_rule, key, pattern);
}

/* The pattern is matched as if it were a name. That is wrong only where a ? of the rule would take a whole *. */
static bool covers(const rule *r, tf_slice pattern)
{
    const bool may_be_wrong =
        memchr(r->pattern, '?', r->pattern_len) != NULL && memchr(pattern.data, '*', pattern.len) != NULL;
    return !may_be_wrong && tf_rule_pattern_matches(tf_slice_of(r->pattern, r->pattern_len), pattern, NULL);
}

bool tf_hub_rights_may_read_under(const tf_hub_rights *rights, const tf_node_id *key, tf_slice pattern, bool with_any)
{
    for (size_t i = 0; rights != NULL && i < rights->count; i++) {
        if (lets_read_under(rights, &rights->rules[i], key, pattern, with_any)) {
            return true;
        }
        if (covers(&rights->rules[i], pattern)) {
            return false;
        }
    }
    return false;
}

bool tf_hub_rights_list_reader(const tf_hub_rights *rights, const tf_node_id *key, bool with_any)
{
    for (size_t i = 0; rights != NULL && i < rights->count; i++) {
        const key_set *readers = &rights->rules[i].sets[READERS];
        if ((with_any && readers->any) || lists(rights, readers, key)) {
            return true;
        }
    }
    return false;
}

bool tf_hub_rights_list_writer(const tf_hub_rights *rights, const tf_node_id *key)
{
    for (size_t i = 0; rights != NULL && i < rights->count; i++) {
        if (lists(rights, &rights->rules[i].sets[WRITERS], key)) {
            return true;
        }
    }
    return false;
}

bool tf_hub_rights_needs_section(const tf_hub_rights *rights, tf_slice name)
{
    const rule *r = rule_for(rights, name, NULL);
    return r != NULL && r->sets[WRITERS].none &&
           tf_slice_eq(tf_slice_of(r->pattern, r->pattern_len), tf_slice_str("*"));
}

tf_slice tf_hub_rights_pattern(const tf_hub_rights *rights, tf_slice channel)
{
    const rule *r = rule_for(rights, channel, NULL);
    return r == NULL ? tf_slice_of(NULL, 0) : tf_slice_of(r->pattern, r->pattern_len);
}

const tf_node_id *tf_hub_rights_addressee(const tf_hub_rights *rights, tf_slice channel)
{
    tf_slice peer;
    const rule *r = rule_for(rights, channel, &peer);
    original of;
    const bool has_owner = r != NULL && r->sets[READERS].owner;
    if (!has_owner && find_original(rights, channel, r, &of) && of.rule != NULL) {
        r = of.rule;
        peer = of.peer;
    }
    if (r == NULL || !r->sets[READERS].owner || r->sets[WRITERS].owner) {
        return NULL;
    }
    const tf_known_key *named = tf_roster_find_name(rights->roster, peer);
    return named != NULL ? &named->id : NULL;
}

bool tf_hub_rights_are_same(const tf_hub_rights *rights, tf_slice a, tf_slice b)
{
    tf_slice peer_a;
    tf_slice peer_b;
    const rule *r = rule_for(rights, a, &peer_a);
    return r == rule_for(rights, b, &peer_b) && (r == NULL || tf_slice_eq(peer_a, peer_b));
}

bool tf_hub_rights_list_groups(const tf_hub_rights *rights, const tf_known_key *key)
{
    for (size_t i = 0; rights != NULL && i < rights->count * SETS; i++) {
        const key_set *set = &rights->rules[i / SETS].sets[i % SETS];
        if (set->groups_len > 0 &&
            tf_roster_is_listed(rights->roster, key, tf_slice_of(set->groups, set->groups_len))) {
            return true;
        }
    }
    return false;
}

const tf_roster *tf_hub_rights_roster(const tf_hub_rights *rights)
{
    return rights != NULL ? rights->roster : NULL;
}

bool tf_hub_rights_knows_as(const tf_hub_rights *rights, const tf_node_id *key, tf_known_kind kind)
{
    const tf_known_key *known = rights == NULL || rights->roster == NULL ? NULL : tf_roster_find(rights->roster, key);
    return known != NULL && known->kind == kind;
}
