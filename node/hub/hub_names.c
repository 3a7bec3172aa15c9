/* Names for objects: `publish` and `lookup` of the root; and `refs`, what the caller's connection has in its c-list. */
#include "node/hub/hub_names.h"

#include <xxhash.h>

#include "node/base/name.h"
#include "node/hub/hub_access.h"
#include "node/hub/hub_members.h"
#include "node/hub/port_peer.h"

/* A name and the object that it stands for. */
typedef struct tf_name {
    tf_watch object;
    tf_chain same_hash;
    struct tf_publisher *publisher;
    tf_list_node in_publisher;
    struct tf_name *next_lost; /* during a review */
    uint64_t hash;
    size_t len;
    uint8_t bytes[];
} tf_name;

typedef struct tf_publisher {
    tf_chain same_hash;
    tf_node_id id;
    uint64_t hash;
    size_t count; /* names; above 0 */
    tf_list entries;
    tf_standing standing;
} tf_publisher;

/* What is published: hash -> tf_name, tf_publisher, chained. */
typedef struct tf_names {
    tf_map by_name;
    tf_map publishers;
    size_t count;
} tf_names;

/* -- the table ----------------------------------------------------------------------------------------------------- */

bool tf_hub_names_init(tf_hub *hub)
{
    hub->names = tf_alloc(hub->config.mem, sizeof(*hub->names));
    if (hub->names != NULL) {
        tf_map_init(&hub->names->by_name, hub->config.mem, hub->hash_key);
        tf_map_init(&hub->names->publishers, hub->config.mem, hub->hash_key);
    }
    return hub->names != NULL;
}

size_t tf_hub_names_count(const tf_hub *hub)
{
    return hub->names->count;
}

static uint64_t hash_of(const tf_hub *hub, tf_slice bytes)
{
    return XXH3_64bits_withSeed(bytes.data, bytes.len, hub->hash_key);
}

/* A name has one entry for each process that publishes it. The newest comes first and answers lookups. */
static tf_name *find_from(tf_chain *at, tf_slice text)
{
    for (; at != NULL; at = at->next) {
        tf_name *name = TF_CONTAINER(at, tf_name, same_hash);
        if (tf_slice_eq(tf_slice_of(name->bytes, name->len), text)) {
            return name;
        }
    }
    return NULL;
}

static tf_name *find(const tf_hub *hub, tf_slice text)
{
    return find_from(tf_chain_first(&hub->names->by_name, hash_of(hub, text)), text);
}

static tf_name *earlier(const tf_name *name)
{
    return find_from(name->same_hash.next, tf_slice_of(name->bytes, name->len));
}

/* The connection that hosts the object. NULL unless it has the publisher's key. */
static tf_conn *host_of(const tf_hub *hub, const tf_name *name)
{
    tf_session *owner = NULL;
    size_t exports = 0;
    bool revoked = false;
    bool known = tf_router_describe(hub->rpc.router, name->object.local, &owner, &exports, &revoked);
    tf_conn *host = known && owner != NULL ? tf_router_owner(owner) : NULL;
    return host != NULL && tf_node_id_eq(tf_conn_peer(host), &name->publisher->id) ? host : NULL;
}

/* The runtime probes rivals and ends the session of a dead one early. */
static void set_rival(tf_hub *hub, const tf_name *name, bool has_rival)
{
    tf_conn *host = host_of(hub, name);
    if (host != NULL) {
        host->has_rival = has_rival;
        tf_hub_wake(host);
    }
}

static tf_publisher *find_publisher(const tf_hub *hub, const tf_node_id *id, uint64_t hash)
{
    for (tf_chain *at = tf_chain_first(&hub->names->publishers, hash); at != NULL; at = at->next) {
        tf_publisher *publisher = TF_CONTAINER(at, tf_publisher, same_hash);
        if (tf_node_id_eq(&publisher->id, id)) {
            return publisher;
        }
    }
    return NULL;
}

/* Made if there is none. NULL: no memory. */
static tf_publisher *get_publisher(tf_hub *hub, const tf_node_id *id)
{
    uint64_t hash = hash_of(hub, tf_slice_of(id->bytes, sizeof(id->bytes)));
    tf_publisher *publisher = find_publisher(hub, id, hash);
    if (publisher != NULL) {
        return publisher;
    }
    publisher = tf_alloc(hub->config.mem, sizeof(*publisher));
    if (publisher == NULL) {
        return NULL;
    }
    *publisher = (tf_publisher){.id = *id, .hash = hash};
    tf_list_init(&publisher->entries);
    if (tf_chain_add(&hub->names->publishers, hash, &publisher->same_hash) != TF_OK) {
        tf_free(hub->config.mem, publisher, sizeof(*publisher));
        return NULL;
    }
    return publisher;
}

/* Freed if it has no names. */
static void put_publisher(tf_hub *hub, tf_publisher *publisher)
{
    if (publisher->count > 0) {
        return;
    }
    tf_chain_remove(&hub->names->publishers, publisher->hash, &publisher->same_hash);
    tf_free(hub->config.mem, publisher, sizeof(*publisher));
}

static void withdraw(tf_hub *hub, tf_name *name)
{
    tf_chain_remove(&hub->names->by_name, name->hash, &name->same_hash);
    tf_list_remove(&name->in_publisher);
    const tf_name *left = find(hub, tf_slice_of(name->bytes, name->len));
    if (left == NULL) {
        hub->names->count--;
        name->publisher->count--;
        put_publisher(hub, name->publisher);
    } else {
        set_rival(hub, name, false);
        set_rival(hub, left, earlier(left) != NULL);
    }
    tf_hub_unwatch(&hub->rpc, &name->object);
    tf_free(hub->config.mem, name, sizeof(*name) + name->len);
}

/* Its object was revoked: it stands for nothing. */
static void tf_hub_name_lost(tf_rpc *rpc, tf_watch *object)
{
    withdraw(tf_hub_of(rpc), TF_CONTAINER(object, tf_name, object));
}

static void free_names(tf_hub *hub, tf_chain *at)
{
    for (tf_chain *next = NULL; at != NULL; at = next) {
        tf_name *name = TF_CONTAINER(at, tf_name, same_hash);
        next = at->next;
        tf_hub_unwatch(&hub->rpc, &name->object);
        tf_free(hub->config.mem, name, sizeof(*name) + name->len);
    }
}

static void free_publishers(tf_hub *hub, tf_chain *at)
{
    for (tf_chain *next = NULL; at != NULL; at = next) {
        next = at->next;
        tf_free(hub->config.mem, TF_CONTAINER(at, tf_publisher, same_hash), sizeof(tf_publisher));
    }
}

void tf_hub_names_free(tf_hub *hub)
{
    if (hub->names == NULL) {
        return;
    }
    size_t position = 0;
    uint64_t hash = 0;
    uint64_t value = 0;
    while (tf_map_next(&hub->names->by_name, &position, &hash, &value)) {
        free_names(hub, tf_chain_of(value));
    }
    tf_map_clear(&hub->names->by_name);
    position = 0;
    while (tf_map_next(&hub->names->publishers, &position, &hash, &value)) {
        free_publishers(hub, tf_chain_of(value));
    }
    tf_map_clear(&hub->names->publishers);
    tf_free(hub->config.mem, hub->names, sizeof(*hub->names));
}

/* Prepends the names that the publisher loses to *lost. */
static void collect_lost(const tf_hub *hub, const tf_publisher *by, bool keeps, tf_name **lost)
{
    for (tf_list_node *at = by->entries.head.next; at != &by->entries.head; at = at->next) {
        tf_name *name = TF_CONTAINER(at, tf_name, in_publisher);
        if (!keeps || !tf_hub_key_may(hub, &by->id, by->standing, tf_slice_of(name->bytes, name->len), TF_RIGHT_WRITE)) {
            name->next_lost = *lost;
            *lost = name;
        }
    }
}

/* Withdrawing a name changes the table, so the names are collected first. With id NULL it looks at all publishers. */
static void withdraw_where(tf_hub *hub, const tf_node_id *id, tf_hub_keeps_names *keeps, void *ctx)
{
    tf_name *lost = NULL;
    uint64_t hash = 0;
    uint64_t value = 0;
    for (size_t position = 0; id == NULL && tf_map_next(&hub->names->publishers, &position, &hash, &value);) {
        for (tf_chain *at = tf_chain_of(value); at != NULL; at = at->next) {
            tf_publisher *by = TF_CONTAINER(at, tf_publisher, same_hash);
            collect_lost(hub, by, keeps == NULL || keeps(ctx, &by->id, &by->standing), &lost);
        }
    }
    tf_publisher *one =
        id == NULL ? NULL : find_publisher(hub, id, hash_of(hub, tf_slice_of(id->bytes, sizeof(id->bytes))));
    if (one != NULL) {
        collect_lost(hub, one, keeps(ctx, id, &one->standing), &lost);
    }
    for (tf_name *next = NULL; lost != NULL; lost = next) {
        next = lost->next_lost;
        withdraw(hub, lost);
    }
}

void tf_hub_names_review(tf_hub *hub)
{
    withdraw_where(hub, NULL, NULL, NULL);
}

void tf_hub_review_publishers(tf_hub *hub, tf_time now, tf_hub_keeps_names *keeps, void *ctx)
{
    tf_hub_clock(&hub->rpc, now);
    withdraw_where(hub, NULL, keeps, ctx);
}

void tf_hub_review_publisher(tf_hub *hub, tf_time now, const tf_node_id *id, tf_hub_keeps_names *keeps, void *ctx)
{
    tf_hub_clock(&hub->rpc, now);
    withdraw_where(hub, id, keeps, ctx);
}

/* False: no memory. */
static bool add(tf_hub *hub, tf_slice text, tf_publisher *publisher, tf_local object)
{
    tf_name *name = tf_alloc(hub->config.mem, sizeof(*name) + text.len);
    if (name == NULL) {
        return false;
    }
    uint64_t hash = hash_of(hub, text);
    *name = (tf_name){.publisher = publisher, .hash = hash, .len = text.len};
    memcpy(name->bytes, text.data, text.len);
    if (tf_map_reserve(&hub->names->by_name, 1) != TF_OK ||
        tf_hub_watch(&hub->rpc, &name->object, tf_hub_name_lost, object) != TF_OK) {
        tf_free(hub->config.mem, name, sizeof(*name) + text.len);
        return false;
    }
    tf_err err = tf_chain_add(&hub->names->by_name, hash, &name->same_hash);
    TF_ASSERT(err == TF_OK);
    tf_list_append(&publisher->entries, &name->in_publisher);
    if (earlier(name) == NULL) {
        hub->names->count++;
        publisher->count++;
    }
    return true;
}

/* -- publish, lookup ----------------------------------------------------------------------------------------------- */

/* Withdraws this entry and the earlier ones, except those hosted by other processes of the key than the caller and
 * new_host. False: there was none to withdraw. */
static bool withdraw_own(const tf_port_call *call, tf_name *name, const tf_conn *new_host)
{
    bool any = false;
    for (tf_name *next = NULL; name != NULL; name = next) {
        const tf_conn *host = host_of(call->hub, name);
        next = earlier(name);
        if (host == NULL || host == new_host || host == tf_port_owner(call->port)) {
            withdraw(call->hub, name);
            any = true;
        }
    }
    return any;
}

static tf_refusal publish_new(tf_hub *hub, const tf_port *port, tf_slice text, tf_local object)
{
    if (hub->names->count >= hub->config.max_names) {
        return TF_REFUSAL_OVERLOADED;
    }
    tf_publisher *publisher = get_publisher(hub, &port->config.id);
    if (publisher == NULL) {
        return TF_REFUSAL_OVERLOADED;
    }
    publisher->standing = port->config.standing;
    bool done = publisher->count < TF_PUBLISHED_PER_PEER && add(hub, text, publisher, object);
    put_publisher(hub, publisher);
    return done ? TF_REFUSAL_NONE : TF_REFUSAL_OVERLOADED;
}

static bool is_revoked(const tf_hub *hub, tf_local object)
{
    tf_session *owner = NULL;
    size_t exports = 0;
    bool revoked = false;
    return tf_router_describe(hub->rpc.router, object, &owner, &exports, &revoked) && revoked;
}

static tf_refusal publish(const tf_port_call *call, const tf_router_event *event, tf_slice text)
{
    tf_hub *hub = call->hub;
    const tf_node_id *id = &call->port->config.id;
    tf_name *name = find(hub, text);
    if (name != NULL && !tf_node_id_eq(&name->publisher->id, id)) {
        return TF_REFUSAL_NAME_TAKEN;
    }
    if (event->ref_count == 0) {
        if (name == NULL) {
            return TF_REFUSAL_NOT_FOUND;
        }
        if (!withdraw_own(call, name, NULL)) {
            while ((name = find(hub, text)) != NULL) {
                withdraw(hub, name);
            }
        }
        return TF_REFUSAL_NONE;
    }
    tf_local object = event->refs[0].local;
    if (is_revoked(hub, object)) {
        return TF_REFUSAL_BAD_REQUEST; /* nobody would tell any more that it is */
    }
    if (name == NULL) {
        return publish_new(hub, call->port, text, object);
    }
    if (!add(hub, text, name->publisher, object)) {
        return TF_REFUSAL_OVERLOADED;
    }
    (void)withdraw_own(call, name, host_of(hub, find(hub, text)));
    name = find(hub, text);
    for (bool has_rival = earlier(name) != NULL; has_rival && name != NULL; name = earlier(name)) {
        set_rival(hub, name, true);
    }
    return TF_REFUSAL_NONE;
}

tf_err tf_hub_serve_publish(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_name args;
    bool is_valid = event->ref_count == 0 || (event->ref_count == 1 && event->refs[0].kind == TF_REF_OBJECT);
    if (!is_valid || tf_args_name_read(event->args, &args) != TF_OK || !tf_channel_name_is_valid(args.name)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    if (!tf_hub_may_by_name(call->port, args.name, TF_RIGHT_WRITE)) {
        return tf_hub_forbid_object(call, args.name);
    }
    tf_refusal refusal = publish(call, event, args.name);
    if (refusal != TF_REFUSAL_NONE) {
        return tf_hub_refuse_call(call, refusal);
    }
    if (event->ref_count > 0) {
        tf_hub_track_name(call->port, args.name, TF_RIGHT_WRITE);
    }
    return tf_hub_answer_done(call->port, event->result);
}

static tf_err answer_lookup(const tf_port_call *call, tf_local local)
{
    static const uint8_t empty_map[] = {0x80};
    tf_mention object = {local, TF_REF_OBJECT};
    tf_conn *conn = tf_port_owner(call->port);
    tf_err err = tf_hub_answer(conn, call->promise, tf_slice_of(empty_map, sizeof(empty_map)), &object, 1);
    if (err == TF_ERR_LIMIT_ITEMS || err == TF_ERR_LIMIT_BYTES) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    return err;
}

static tf_err look_up_here(const tf_port_call *call, tf_slice text, bool is_starting)
{
    if (!tf_hub_may_by_name(call->port, text, TF_RIGHT_READ)) {
        return tf_hub_forbid_name(call, text, TF_RIGHT_READ, (tf_slice){NULL, 0});
    }
    const tf_name *name = find(call->hub, text);
    if (name == NULL && is_starting) {
        return tf_hub_members_refuse_as_starting(&call->hub->rpc, call->promise);
    }
    if (name == NULL) {
        return tf_hub_refuse_call(call, TF_REFUSAL_NOT_FOUND);
    }
    tf_hub_track_name(call->port, text, TF_RIGHT_READ);
    return answer_lookup(call, name->object.local);
}

static tf_err look_up_at_member(const tf_port_call *call, tf_slice whole, const tf_member_object *object)
{
    if (!tf_hub_may_by_name(call->port, whole, TF_RIGHT_READ)) {
        return tf_hub_forbid_name(call, whole, TF_RIGHT_READ, (tf_slice){NULL, 0});
    }
    tf_hub_track_name(call->port, whole, TF_RIGHT_READ);
    return object->is_own ? look_up_here(call, object->name, object->is_starting)
                          : tf_hub_members_pass_lookup(call, object);
}

/* Commands ask that to explain a missing name, so it is neither counted nor logged as a refusal. */
static bool is_unanswered_question_for_members(const tf_port_call *call, tf_slice name)
{
    const tf_conn *conn = tf_port_owner(call->port);
    return conn->config.is_local && tf_slice_eq(name, tf_slice_str(TF_MEMBERS_OBJECT)) && find(call->hub, name) == NULL;
}

tf_err tf_hub_serve_lookup(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_name args;
    if (tf_args_name_read(event->args, &args) != TF_OK || !tf_channel_name_is_valid(args.name) ||
        event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    const tf_local list = tf_hub_members_find_list(call, args.name);
    if (list != TF_LOCAL_NONE) {
        return answer_lookup(call, list);
    }
    if (is_unanswered_question_for_members(call, args.name)) {
        const tf_result_refusal refusal = tf_rpc_describe_refusal((tf_slice){NULL, 0}, TF_REFUSAL_NOT_FOUND, 0);
        return tf_rpc_send_refusal(&call->hub->rpc, call->promise, &refusal);
    }
    tf_member_object object;
    if (tf_hub_members_find_object(call, args.name, &object)) {
        return look_up_at_member(call, args.name, &object);
    }
    return look_up_here(call, args.name, false);
}

/* -- refs ---------------------------------------------------------------------------------------------------------- */

tf_err tf_hub_serve_refs(const tf_port_call *call, const tf_router_event *event)
{
    uint8_t bytes[TF_HUB_LIST_HEAD];
    tf_writer head;
    tf_args_refs args;
    tf_session_entry entry;
    tf_result_refs result = {.time_ms = call->hub->wall_ms > 0 ? (uint64_t)call->hub->wall_ms : 0};
    if (tf_args_refs_read(event->args, &args) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    if (!tf_hub_has_room(call->port)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    tf_hub_list items = tf_hub_list_begin(call);
    uint64_t position = args.after;
    const tf_conn *conn = tf_port_owner(call->port);
    while (tf_session_next_entry(conn->session, &position, &entry)) {
        if (entry.local == call->promise && entry.local != TF_LOCAL_NONE) {
            continue; /* of this very answer: the next page would have its own */
        }
        if (!tf_hub_list_has_room(&items) || (args.limit != 0 && items.count >= args.limit)) {
            result.next = args.after;
            break;
        }
        tf_ref_state state = {.ref = entry.ref,
                              .is_export = entry.is_export,
                              .local = entry.local,
                              .is_revoked = entry.is_revoked,
                              .is_retired = entry.is_retired,
                              .retired = entry.retired,
                              .is_mentioned = entry.is_mentioned,
                              .mentioned = entry.mentioned,
                              .count = entry.count};
        tf_ref_state_write(&items.w, &state);
        items.count++;
        args.after = position;
    }
    tf_wr_init(&head, bytes, sizeof(bytes));
    tf_result_refs_write_head(&head, &result, items.count);
    return tf_hub_list_finish(call, &head, &items);
}
