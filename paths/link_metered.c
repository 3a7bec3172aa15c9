#include "paths/link_metered.h"

#include "paths/link_private.h"
#include "paths/plan/budget.h"

bool tf_link_keeps_bulk_unmetered(const tf_link *link)
{
    return tf_plan_keeps_bulk_unmetered(&link->bond->plan);
}
