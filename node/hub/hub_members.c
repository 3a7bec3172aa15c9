#include "node/hub/hub_members.h"

#include "node/base/name.h"
#include "node/hub/hub_access.h"
#include "node/hub/port_peer.h"

typedef struct tf_member_names {
    tf_object list; /* its id is allocated at the first lookup */
    const tf_hub_group *group;
    void *ctx;
    tf_list lookups; /* each session limits the answers that its peer owes */
} tf_member_names;

typedef struct passed_lookup {
    tf_awaited awaited;
    tf_list_node in_lookups;
    tf_rpc *rpc;
    tf_local onward;  /* the promise of the member's answer */
    tf_local promise; /* the program's */
    bool is_starting; /* the member, when it was asked */
} passed_lookup;

bool tf_hub_is_in_group(const tf_hub *hub)
{
    return hub->member_names->group != NULL;
}

bool tf_hub_members_has_left(const tf_hub *hub, const tf_node_id *key)
{
    return tf_hub_is_in_group(hub) && hub->member_names->group->has_left(hub->member_names->ctx, key);
}

static bool is_program_of_member(const tf_port *port)
{
    return tf_hub_is_in_group(port->hub) && port->conn->config.is_local && port->config.standing != TF_STANDING_LIMITED;
}

static tf_err refuse(tf_rpc *rpc, tf_local promise, tf_refusal code, tf_slice message)
{
    tf_result_refusal refusal = tf_rpc_refusal(rpc, (tf_slice){NULL, 0}, code, 0);
    refusal.message = message;
    return tf_rpc_send_refusal(rpc, promise, &refusal);
}

/* -- ~members ------------------------------------------------------------------------------------------------------ */

static tf_err serve_list(const tf_call *call, tf_object *object)
{
    const tf_member_names *names = TF_CONTAINER(object, tf_member_names, list);
    const tf_port *port = tf_conn_port(call->conn);
    const tf_local promise = call->event->result;
    if (port == NULL || !is_program_of_member(port)) {
        return refuse(call->rpc, promise, TF_REFUSAL_FORBIDDEN,
                      tf_slice_str("only the programs of a member may list its group"));
    }
    if (!tf_slice_eq(call->event->method, tf_slice_str(TF_MEMBERS_METHOD))) {
        return refuse(call->rpc, promise, TF_REFUSAL_BAD_REQUEST,
                      tf_slice_str("the only method is " TF_MEMBERS_METHOD));
    }
    const tf_slice list = names->group->list_members(names->ctx);
    if (list.len == 0 || tf_hub_answer(call->conn, promise, list, NULL, 0) != TF_OK) {
        return refuse(call->rpc, promise, TF_REFUSAL_OVERLOADED, tf_slice_str("there is no room for the list"));
    }
    return TF_OK;
}

tf_local tf_hub_members_find_list(const tf_port_call *call, tf_slice name)
{
    static const tf_object_kind kind = {.deliver = serve_list};
    tf_rpc *rpc = &call->hub->rpc;
    tf_object *list = &call->hub->member_names->list;
    if (!is_program_of_member(call->port) || !tf_slice_eq(name, tf_slice_str(TF_MEMBERS_OBJECT))) {
        return TF_LOCAL_NONE;
    }
    if (list->kind == NULL) {
        *list = (tf_object){&kind, tf_router_new_object(rpc->router)};
    }
    return tf_map_put(&rpc->objects, list->local, (uintptr_t)list) == TF_OK ? list->local : TF_LOCAL_NONE;
}

/* -- MEMBER/NAME --------------------------------------------------------------------------------------------------- */

bool tf_hub_members_find_object(const tf_port_call *call, tf_slice name, tf_member_object *out)
{
    const tf_member_names *names = call->hub->member_names;
    return is_program_of_member(call->port) && names->group->find_object(names->ctx, name, out);
}

static void free_lookup(passed_lookup *lookup)
{
    (void)tf_map_remove(&lookup->rpc->requests, lookup->onward);
    tf_list_remove(&lookup->in_lookups);
    tf_free(lookup->rpc->mem, lookup, sizeof(*lookup));
}

static tf_err refuse_as_away(tf_rpc *rpc, tf_local promise)
{
    return refuse(rpc, promise, TF_REFUSAL_UNAVAILABLE, tf_slice_str("the member is away"));
}

tf_err tf_hub_members_refuse_as_starting(tf_rpc *rpc, tf_local promise)
{
    return refuse(rpc, promise, TF_REFUSAL_UNAVAILABLE,
                  tf_slice_str("the member has just come online, and no program there serves this name yet"));
}

/* A program would end its session over a malformed answer, and would not repeat a lookup after `disconnected`. */
static tf_err pass_answer(const passed_lookup *lookup, const tf_router_event *event)
{
    tf_rpc *rpc = lookup->rpc;
    const tf_local promise = lookup->promise;
    tf_result_refusal refusal;
    const bool is_found =
        event->kind == TF_RESOLUTION_DATA && event->ref_count == 1 && event->refs[0].kind == TF_REF_OBJECT;
    const bool is_refused = event->kind == TF_RESOLUTION_REJECTION &&
                            tf_result_refusal_read(event->data, &refusal) == TF_OK &&
                            !tf_slice_eq(refusal.code, tf_slice_str("disconnected"));
    if (!is_found && !is_refused) {
        return refuse_as_away(rpc, promise);
    }
    if (is_refused && lookup->is_starting && tf_refusal_find(refusal.code) == TF_REFUSAL_NOT_FOUND) {
        return tf_hub_members_refuse_as_starting(rpc, promise);
    }
    const tf_answer answer = {
        .promise = promise, .kind = event->kind, .data = event->data, .refs = event->refs, .ref_count = is_found};
    return tf_router_resolve(rpc->router, rpc->now, &answer, 1);
}

static void on_answer(tf_awaited *awaited, const tf_router_event *event)
{
    passed_lookup *lookup = TF_CONTAINER(awaited, passed_lookup, awaited);
    if (pass_answer(lookup, event) != TF_OK) {
        tf_hub_abandon(lookup->rpc, lookup->promise, TF_CODE_OVERLOADED);
    }
    free_lookup(lookup);
}

static tf_err ask_member(tf_rpc *rpc, const tf_member_object *object, tf_local *onward)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_args_name_write(&w, &(tf_args_name){object->name});
    TF_ASSERT(tf_wr_ok(&w));
    const tf_router_send send = {.target = tf_session_peer_root(object->conn->session),
                                 .method = tf_slice_str("lookup"),
                                 .args = tf_slice_of(bytes, tf_wr_len(&w)),
                                 .want_result = true};
    const tf_err err = tf_session_expect_calls(object->conn->session, rpc->now);
    return err != TF_OK ? err : tf_router_deliver(rpc->router, rpc->now, &send, onward);
}

tf_err tf_hub_members_pass_lookup(const tf_port_call *call, const tf_member_object *object)
{
    tf_rpc *rpc = &call->hub->rpc;
    if (call->promise == TF_LOCAL_NONE) {
        return TF_OK;
    }
    if (object->conn == NULL || object->conn->failed) {
        return refuse_as_away(rpc, call->promise);
    }
    passed_lookup *lookup = tf_alloc(rpc->mem, sizeof(*lookup));
    if (lookup == NULL) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    *lookup = (passed_lookup){
        .awaited = {on_answer}, .rpc = rpc, .promise = call->promise, .is_starting = object->is_starting};
    if (tf_map_reserve(&rpc->requests, 1) != TF_OK || ask_member(rpc, object, &lookup->onward) != TF_OK) {
        tf_free(rpc->mem, lookup, sizeof(*lookup));
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    tf_list_append(&call->hub->member_names->lookups, &lookup->in_lookups);
    return tf_map_put(&rpc->requests, lookup->onward, (uintptr_t)&lookup->awaited);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

void tf_hub_set_group(tf_hub *hub, const tf_hub_group *group, void *ctx)
{
    hub->member_names->group = group;
    hub->member_names->ctx = ctx;
}

bool tf_hub_members_init(tf_hub *hub)
{
    hub->member_names = tf_alloc(hub->config.mem, sizeof(*hub->member_names));
    if (hub->member_names == NULL) {
        return false;
    }
    *hub->member_names = (tf_member_names){.group = NULL};
    tf_list_init(&hub->member_names->lookups);
    return true;
}

void tf_hub_members_free(tf_hub *hub)
{
    tf_member_names *names = hub->member_names;
    if (names == NULL) {
        return;
    }
    while (!tf_list_is_empty(&names->lookups)) {
        free_lookup(TF_CONTAINER(tf_list_first(&names->lookups), passed_lookup, in_lookups));
    }
    if (names->list.kind != NULL) {
        (void)tf_map_remove(&hub->rpc.objects, names->list.local);
    }
    tf_free(hub->config.mem, names, sizeof(*names));
}
