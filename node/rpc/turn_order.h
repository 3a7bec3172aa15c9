/* Decides which ready source of a connection sends next. Pure.
 *
 * Classes are served in order of priority, and a lower one keeps a twentieth of the bytes. Within a class, all sources
 * are in a deficit round robin. A source that wakes with little to send is also "fresh" until it has sent that much.
 * Fresh sources go first, the smallest and then the latest of them, but the round keeps a quarter of the bytes. */
#ifndef TF_NODE_RPC_TURN_ORDER_H
#define TF_NODE_RPC_TURN_ORDER_H

#include "node/rpc/source.h"

#define TF_FRESH_LEVELS 4u
#define TF_FRESH_MAX 32768u /* a source that wakes with more bytes is a backlog */

typedef struct tf_turn_class {
    tf_list fresh[TF_FRESH_LEVELS];
    tf_list round;
    size_t count;
    int64_t owed;       /* above 0: the class goes before higher ones */
    int64_t round_owed; /* above 0: the round goes before fresh sources */
} tf_turn_class;

typedef struct tf_turn_order {
    tf_turn_class classes[TF_PRIORITY_COUNT]; /* the highest first */
    size_t count;
    size_t overdrawn; /* bytes sent since there was last room */
} tf_turn_order;

typedef struct tf_turn {
    tf_source *source; /* NULL: none. Set it to NULL if the source leaves during its turn */
    size_t rank;
    bool is_fresh;
    bool is_overdraft;
    bool is_outranked; /* a higher class was ready */
} tf_turn;

size_t tf_turn_order_rank(const tf_source *source);

void tf_turn_order_init(tf_turn_order *order);
/* waiting: the bytes that it has to send, or UINT64_MAX for a source that must not be fresh. */
void tf_turn_order_add(tf_turn_order *order, tf_source *source, uint64_t waiting);
void tf_turn_order_remove(tf_turn_order *order, tf_source *source);
/* Without room, only fresh sources with a small message get turns, for a few quanta in all. */
tf_turn tf_turn_order_next(tf_turn_order *order, size_t quantum, bool has_room);
/* A turn for the first fresh source of the highest class that has one. */
tf_turn tf_turn_order_next_fresh(const tf_turn_order *order);
/* At most that many bytes of the overdraft are still on their way. */
void tf_turn_order_refund(tf_turn_order *order, size_t unacked);
void tf_turn_order_charge(tf_turn_order *order, const tf_turn *turn, size_t bytes);

#endif
