/* What the hub knows about the message sizes that its store accepts. It learns from refused commits, and tests the
 * store while somebody asks for a larger size. A value to embed; it starts zeroed. Pure. */
#ifndef TF_NODE_HUB_ROOM_H
#define TF_NODE_HUB_ROOM_H

#include "node/store/store.h"

typedef struct tf_hub_room {
    tf_refusal refusal;    /* the store's latest; TF_REFUSAL_NONE: it has refused nothing */
    uint64_t refused_from; /* smaller sizes are expected to fit */
    uint64_t last_refused;
    bool is_wanted; /* a refused size was asked for since the last test began: */
    uint64_t least_wanted;
    uint64_t most_wanted;
    bool is_testing;
    bool has_passed; /* the last test */
    uint64_t tested;
    uint64_t shortages;
} tf_hub_room;

/* The store has refused a message with so many bytes of body and meta, or with 0 a new channel. */
void tf_hub_room_refused(tf_hub_room *room, tf_refusal refusal, uint64_t size);
/* The expected refusal of that size, or TF_REFUSAL_NONE. */
tf_refusal tf_hub_room_ask(tf_hub_room *room, uint64_t size);
/* Takes the result of a running test, and starts the next one that is needed. */
void tf_hub_room_test(tf_hub_room *room, const tf_store *store);

struct tf_hub;

/* How often the store has refused a change, or failed a test, for lack of room. */
uint64_t tf_hub_shortages(const struct tf_hub *hub);
/* The store's latest refusal, until a test shows that it would take that message. Otherwise TF_REFUSAL_NONE. */
tf_refusal tf_hub_lasting_refusal(const struct tf_hub *hub);
/* Takes the result of the previous such test, and starts the next. */
void tf_hub_test_refusal(struct tf_hub *hub);

#endif
