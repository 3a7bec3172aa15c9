/* The part of the budget that protects metered legs. Pure. */
#ifndef TF_PATHS_PLAN_BUDGET_H
#define TF_PATHS_PLAN_BUDGET_H

#include "paths/plan/plan.h"

/* See tf_link_keeps_bulk_unmetered. */
bool tf_plan_keeps_bulk_unmetered(const tf_plan *plan);

#endif
