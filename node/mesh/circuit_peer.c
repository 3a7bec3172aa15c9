/* The roles and liveness of connections, and the limits of their keys. */
#include "node/mesh/circuit_internal.h"

#define ANY_ROLE (~0u)

static const tf_rate_limit lookup_limit = {TF_LOOKUP_RATE, TF_LOOKUP_BURST};

static tf_circuit_account *find_account(const tf_circuits *circuits, const tf_node_id *id)
{
    tf_chain *at = tf_chain_first(&circuits->accounts, tf_circuits_hash(circuits, id, sizeof(*id)));
    while (at != NULL && !tf_node_id_eq(&TF_CONTAINER(at, tf_circuit_account, same_hash)->id, id)) {
        at = at->next;
    }
    return at == NULL ? NULL : TF_CONTAINER(at, tf_circuit_account, same_hash);
}

static tf_circuit_account *need_account(tf_circuits *circuits, const tf_node_id *id)
{
    tf_circuit_account *account = find_account(circuits, id);
    if (account != NULL) {
        return account;
    }
    account = tf_alloc(circuits->rpc->mem, sizeof(*account));
    if (account == NULL ||
        tf_chain_add(&circuits->accounts, tf_circuits_hash(circuits, id, sizeof(*id)), &account->same_hash) != TF_OK) {
        tf_free(circuits->rpc->mem, account, sizeof(*account));
        return NULL;
    }
    account->id = *id;
    tf_rate_init(&account->bytes, &circuits->rate, circuits->rpc->now);
    tf_rate_init(&account->lookups, &lookup_limit, circuits->rpc->now);
    tf_list_init(&account->peers);
    tf_list_init(&account->throttled);
    return account;
}

void tf_circuit_account_release(tf_circuits *circuits, tf_circuit_account *account)
{
    if (tf_list_is_empty(&account->peers) && account->open == 0 && account->draining == 0) {
        uint64_t hash = tf_circuits_hash(circuits, &account->id, sizeof(account->id));
        tf_chain_remove(&circuits->accounts, hash, &account->same_hash);
        tf_list_remove(&account->refill.node);
        tf_free(circuits->rpc->mem, account, sizeof(*account));
    }
}

bool tf_circuit_account_take_lookup(tf_circuit_account *account, tf_time now)
{
    bool allowed = tf_rate_wait(&account->lookups, &lookup_limit, now, 1) == 0;
    tf_rate_take(&account->lookups, &lookup_limit, now, allowed ? 1 : 0);
    return allowed;
}

tf_circuit_peer *tf_circuits_find_peer(const tf_circuits *circuits, const tf_conn *conn, unsigned roles)
{
    uint64_t value = 0;
    if (!tf_map_get(&circuits->by_conn, (uintptr_t)conn, &value)) {
        return NULL;
    }
    tf_circuit_peer *peer = (tf_circuit_peer *)(uintptr_t)value;
    return (peer->roles & roles) != 0 ? peer : NULL;
}

tf_circuit_peer *tf_circuits_find_member(const tf_circuits *circuits, const tf_node_id *id)
{
    const tf_circuit_account *account = find_account(circuits, id);
    tf_circuit_peer *best = NULL;
    if (account == NULL) {
        return NULL;
    }
    for (tf_list_node *node = account->peers.head.next; node != &account->peers.head; node = node->next) {
        tf_circuit_peer *peer = TF_CONTAINER(node, tf_circuit_peer, in_account);
        if ((peer->roles & TF_CIRCUIT_MEMBER) != 0 && !peer->conn->failed && (peer->live || best == NULL)) {
            best = peer;
        }
    }
    return best;
}

static tf_circuit_peer *add_peer(tf_circuits *circuits, tf_conn *conn)
{
    tf_circuit_account *account = need_account(circuits, tf_conn_peer(conn));
    if (account == NULL) {
        return NULL;
    }
    tf_circuit_peer *peer = tf_alloc(circuits->rpc->mem, sizeof(*peer));
    if (peer == NULL || tf_map_put(&circuits->by_conn, (uintptr_t)conn, (uintptr_t)peer) != TF_OK) {
        tf_free(circuits->rpc->mem, peer, sizeof(*peer));
        tf_circuit_account_release(circuits, account);
        return NULL;
    }
    *peer = (tf_circuit_peer){.conn = conn, .account = account, .live = true};
    tf_list_init(&peer->sides);
    tf_list_append(&account->peers, &peer->in_account);
    tf_list_append(&circuits->peers, &peer->in_peers);
    return peer;
}

static void remove_peer(tf_circuits *circuits, tf_circuit_peer *peer)
{
    (void)tf_map_remove(&circuits->by_conn, (uintptr_t)peer->conn);
    tf_list_remove(&peer->grace.node);
    tf_list_remove(&peer->in_account);
    tf_list_remove(&peer->in_peers);
    tf_circuit_account_release(circuits, peer->account);
    tf_free(circuits->rpc->mem, peer, sizeof(*peer));
}

static void change_roles(tf_circuits *circuits, tf_circuit_peer *peer, unsigned roles)
{
    unsigned lost = peer->roles & ~roles;
    tf_circuit_abort_all(peer, lost);
    if ((lost & TF_CIRCUIT_TRANSIT) != 0) {
        tf_lookup_remove_neighbour(peer);
    }
    circuits->stats.members -= (peer->roles & TF_CIRCUIT_MEMBER) != 0 ? 1 : 0;
    circuits->stats.members += (roles & TF_CIRCUIT_MEMBER) != 0 ? 1 : 0;
    peer->roles = roles;
}

tf_err tf_circuits_set_roles(tf_circuits *circuits, tf_time now, tf_conn *conn, unsigned roles)
{
    tf_hub_clock(circuits->rpc, now);
    tf_circuit_peer *peer = tf_circuits_find_peer(circuits, conn, ANY_ROLE);
    if (peer == NULL && roles != 0) {
        peer = add_peer(circuits, conn);
    }
    if (peer == NULL) {
        return roles == 0 ? TF_OK : TF_ERR_NOMEM;
    }
    tf_err err = (roles & ~peer->roles & TF_CIRCUIT_TRANSIT) != 0 ? tf_lookup_add_neighbour(circuits, peer) : TF_OK;
    if (err == TF_OK) {
        change_roles(circuits, peer, roles);
    }
    if (peer->roles == 0) {
        remove_peer(circuits, peer);
    }
    return err;
}

static void on_grace_over(tf_circuits *circuits, tf_circuit_timer *timer)
{
    (void)circuits;
    tf_circuit_abort_all(TF_CONTAINER(timer, tf_circuit_peer, grace), ANY_ROLE);
}

void tf_circuits_set_live(tf_circuits *circuits, tf_time now, tf_conn *conn, bool live)
{
    tf_circuit_peer *peer = tf_circuits_find_peer(circuits, conn, ANY_ROLE);
    if (peer == NULL) {
        return;
    }
    peer->live = live;
    if (live) {
        tf_list_remove(&peer->grace.node);
    } else if (!tf_list_has(&peer->grace.node) && !tf_list_is_empty(&peer->sides)) {
        tf_hub_clock(circuits->rpc, now);
        tf_circuits_arm(circuits, &peer->grace, TF_DELAY_GRACE, on_grace_over);
    }
}

void tf_circuits_set_limits(tf_circuits *circuits, uint32_t per_peer, uint32_t rate)
{
    if (per_peer == circuits->per_peer && rate == circuits->rate.per_second) {
        return;
    }
    circuits->per_peer = per_peer;
    circuits->rate = (tf_rate_limit){rate, rate / 4 + 2};
    for (tf_list_node *node = circuits->peers.head.next; node != &circuits->peers.head; node = node->next) {
        tf_circuit_peer *peer = TF_CONTAINER(node, tf_circuit_peer, in_peers);
        tf_rate_init(&peer->account->bytes, &circuits->rate, circuits->rpc->now);
        if (per_peer == 0) {
            tf_circuit_abort_all(peer, ANY_ROLE);
        }
    }
}
