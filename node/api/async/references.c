#include "node/api/async/references.h"

#include <stdlib.h>

#include "node/api/error.h"

typedef enum slot_kind {
    IMPORTED,
    EXPORTED,
    DELETED, /* an export that is still referred to */
    SETTLED  /* a promise, which the node has forgotten */
} slot_kind;

typedef struct slot {
    tf_list_node in_unused;
    slot_kind kind;
    tf_local number;
    tf_local local; /* of a settled promise: its object, if it has one */
    size_t holds;   /* one for each mention in an event */
    size_t pins;
    bool is_held; /* in the node */
    bool is_lent;
    tf_async_reason *rejection; /* of a settled promise; may be NULL */
} slot;

void tf_async_references_init(tf_async_references *all, const tf_async_env *env)
{
    *all = (tf_async_references){.env = env};
    tf_async_map_init(&all->by_number);
    tf_async_map_init(&all->by_local);
    tf_list_init(&all->unused);
}

static void free_slot(slot *s)
{
    free(s->rejection);
    free(s);
}

void tf_async_references_clear(tf_async_references *all)
{
    uint64_t number = 0;
    uint64_t address = 0;
    for (size_t position = 0; tf_map_next(&all->by_number, &position, &number, &address);) {
        free_slot((slot *)(uintptr_t)address);
    }
    tf_map_clear(&all->by_number);
    tf_map_clear(&all->by_local);
}

static slot *find(const tf_async_references *all, tf_local number)
{
    return tf_async_map_find(&all->by_number, number);
}

static slot *add(tf_async_references *all, slot_kind kind, tf_local number, tf_local local)
{
    slot *s = malloc(sizeof(*s));
    if (s == NULL || tf_map_put(&all->by_number, number, (uintptr_t)s) != TF_OK ||
        tf_map_put(&all->by_local, local, (uintptr_t)s) != TF_OK) {
        (void)tf_map_remove(&all->by_number, number);
        free(s);
        return NULL;
    }
    *s = (slot){.kind = kind, .number = number, .local = local};
    return s;
}

static bool is_unused(const slot *s)
{
    return s->holds == 0 && s->pins == 0 && !s->is_lent;
}

/* Releases what the slot no longer needs. An export needs no hold for its pins, and one would hide its last drop. */
static void review(tf_async_references *all, slot *s)
{
    const bool needs_hold = s->holds > 0 || (s->pins > 0 && s->kind != EXPORTED);
    if (s->is_held && !needs_hold) {
        s->is_held = false;
        tf_node_drop(all->env->node, s->local);
    }
    tf_list_remove(&s->in_unused);
    if (!is_unused(s)) {
        return;
    }
    if (s->kind == EXPORTED) {
        tf_list_append(&all->unused, &s->in_unused);
        return;
    }
    if (s->kind != SETTLED) {
        (void)tf_map_remove(&all->by_local, s->local);
    }
    (void)tf_map_remove(&all->by_number, s->number);
    free_slot(s);
}

/* -- references that arrive ---------------------------------------------------------------------------------------- */

/* Replaces the node's number with the program's. */
static bool hold(tf_async_references *all, tf_mention *mention)
{
    slot *s = tf_async_map_find(&all->by_local, mention->local);
    if (s == NULL) {
        all->last_import += 2;
        s = add(all, IMPORTED, all->last_import, mention->local);
    }
    if (s == NULL) {
        return false;
    }
    if (!s->is_held && tf_node_hold(all->env->node, s->local) != TF_OK) {
        review(all, s);
        return false;
    }
    s->is_held = true;
    s->holds++;
    mention->local = s->number;
    return true;
}

tf_err tf_async_references_import(tf_async_references *all, tf_node_event *event, tf_mention room[TF_REFS_PER_MESSAGE])
{
    size_t held = 0;
    for (; held < event->ref_count; held++) {
        room[held] = event->refs[held];
        if (!hold(all, &room[held])) {
            break;
        }
    }
    event->refs = room;
    if (held == event->ref_count && (event->object.local == TF_LOCAL_NONE || hold(all, &event->object))) {
        return TF_OK;
    }
    for (size_t i = 0; i < held; i++) {
        tf_async_references_drop(all, room[i].local);
    }
    return tf_fail_code(TF_ERR_LIMIT_ITEMS, "unavailable", "a reference could not be kept; drop those that are unused");
}

void tf_async_references_drop(tf_async_references *all, tf_local number)
{
    slot *s = find(all, number);
    if (s != NULL && s->holds > 0) {
        s->holds--;
        review(all, s);
    }
}

void tf_async_references_settle(tf_async_references *all, const tf_node_event *event)
{
    slot *s = tf_async_map_find(&all->by_local, event->local);
    if (s == NULL) {
        return;
    }
    (void)tf_map_remove(&all->by_local, s->local);
    s->kind = SETTLED;
    s->local = event->object.local;
    s->is_held = s->local != TF_LOCAL_NONE && tf_node_hold(all->env->node, s->local) == TF_OK;
    if (event->resolution == TF_RESOLUTION_REJECTION && (s->rejection = malloc(sizeof(*s->rejection))) != NULL) {
        *s->rejection = tf_async_reason_of(tf_async_failure_in(event));
    }
}

/* -- references that leave ----------------------------------------------------------------------------------------- */

void tf_async_references_pin(tf_async_references *all, const tf_local *numbers, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        slot *s = find(all, numbers[i]);
        if (s != NULL) {
            s->pins++;
        }
    }
}

void tf_async_references_unpin(tf_async_references *all, const tf_local *numbers, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        slot *s = find(all, numbers[i]);
        if (s != NULL) {
            s->pins--;
            review(all, s);
        }
    }
}

tf_err tf_async_references_resolve(const tf_async_references *all, const tf_local *numbers, size_t count,
                                   tf_local *locals)
{
    for (size_t i = 0; i < count; i++) {
        const slot *s = find(all, numbers[i]);
        if (s == NULL || (s->kind == DELETED && !s->is_held)) {
            return tf_fail(TF_ERR_CLOSED, "the reference was dropped, or its object was closed");
        }
        if (s->rejection != NULL) {
            return tf_fail_code(TF_ERR_PEER_REFUSED, s->rejection->code, "%s", s->rejection->text);
        }
        if (s->kind == SETTLED && !s->is_held) {
            return tf_fail_code(TF_ERR_PEER_REFUSED, "cannot_send_to_data",
                                "the promise was not resolved to an object");
        }
        locals[i] = s->local;
    }
    return TF_OK;
}

void tf_async_references_lend(tf_async_references *all, const tf_local *locals, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        slot *s = tf_async_map_find(&all->by_local, locals[i]);
        if (s != NULL && s->kind == EXPORTED) {
            s->is_lent = true;
        }
    }
}

/* -- exports ------------------------------------------------------------------------------------------------------- */

tf_err tf_async_references_export(tf_async_references *all, tf_local number, tf_local local)
{
    slot *s = add(all, EXPORTED, number, local);
    if (s == NULL) {
        return tf_fail_if(TF_ERR_NOMEM);
    }
    s->pins = 1;
    return TF_OK;
}

bool tf_async_references_end_loan(tf_async_references *all, tf_local number)
{
    slot *s = find(all, number);
    if (s == NULL || !s->is_lent) {
        return false;
    }
    s->is_lent = false;
    review(all, s);
    return true;
}

tf_local tf_async_references_next_unused(tf_async_references *all)
{
    TF_LIST_FOR_EACH (at, &all->unused) {
        const slot *s = TF_CONTAINER(at, slot, in_unused);
        tf_list_remove(at);
        if (is_unused(s)) {
            return s->local;
        }
    }
    return TF_LOCAL_NONE;
}

void tf_async_references_unexport(tf_async_references *all, tf_local number)
{
    slot *s = find(all, number);
    if (s != NULL) {
        s->kind = DELETED;
        s->is_lent = false;
        review(all, s);
    }
}
