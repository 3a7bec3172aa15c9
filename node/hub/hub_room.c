#include "node/hub/hub_room.h"

#include "node/hub/hub_internal.h"

void tf_hub_room_refused(tf_hub_room *room, tf_refusal refusal, uint64_t size)
{
    if (room->refusal == TF_REFUSAL_NONE || size < room->refused_from) {
        room->refused_from = size;
    }
    room->refusal = refusal;
    room->last_refused = size;
    room->shortages += refusal == TF_REFUSAL_STORE_FULL;
}

tf_refusal tf_hub_room_ask(tf_hub_room *room, uint64_t size)
{
    if (room->refusal == TF_REFUSAL_NONE || size < room->refused_from) {
        return TF_REFUSAL_NONE;
    }
    if (!room->is_wanted || size < room->least_wanted) {
        room->least_wanted = size;
    }
    if (!room->is_wanted || size > room->most_wanted) {
        room->most_wanted = size;
    }
    room->is_wanted = true;
    return room->refusal;
}

static void run_test(tf_hub_room *room, const tf_store *store)
{
    tf_err err = store->table->test_room(store->ctx, (size_t)room->tested);
    room->is_testing = err == TF_ERR_AGAIN;
    room->has_passed = err == TF_OK;
    room->shortages += err == TF_ERR_FULL && room->refusal == TF_REFUSAL_STORE_FULL;
    if (room->has_passed && room->tested >= room->refused_from) {
        room->refused_from = room->tested + 1;
    }
}

/* The smallest size goes first, so that a message that never fits holds up no other. */
void tf_hub_room_test(tf_hub_room *room, const tf_store *store)
{
    if (room->is_testing) {
        run_test(room, store);
    }
    if (room->is_testing || !room->is_wanted) {
        return;
    }
    room->is_wanted = false;
    room->tested = room->has_passed ? room->most_wanted : room->least_wanted;
    if (room->tested >= room->refused_from) {
        run_test(room, store);
    }
}

uint64_t tf_hub_shortages(const tf_hub *hub)
{
    return hub->room.shortages;
}

tf_refusal tf_hub_lasting_refusal(const tf_hub *hub)
{
    return hub->room.last_refused >= hub->room.refused_from ? hub->room.refusal : TF_REFUSAL_NONE;
}

void tf_hub_test_refusal(tf_hub *hub)
{
    if (tf_hub_room_ask(&hub->room, hub->room.last_refused) != TF_REFUSAL_NONE) {
        tf_hub_room_test(&hub->room, &hub->store);
    }
}
