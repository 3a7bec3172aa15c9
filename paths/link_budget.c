/* How much the link takes from its user. */
#include "paths/link_private.h"

#define BUDGET ((size_t)256 * 1024)

size_t tf_link_budget_left(const tf_link *link)
{
    return link->bond->ring.bytes < BUDGET ? BUDGET - link->bond->ring.bytes : 0;
}

size_t tf_link_piece_size(const tf_link *link)
{
    (void)link;
    return TF_PIECE_MIN;
}

tf_err tf_link_send_once(tf_link *link, tf_time now, tf_slice message)
{
    return tf_link_send(link, now, message);
}

bool tf_link_is_metered(const tf_link *link)
{
    bool any = false;
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        any = any || (leg->leg.metered && (leg->standby[0].released || leg->standby[1].released));
    }
    return any;
}

tf_link_capacity tf_link_get_capacity(const tf_link *link)
{
    (void)link;
    return (tf_link_capacity){.budget = BUDGET};
}
