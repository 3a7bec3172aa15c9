/* The uplinks of a case as nets with bottlenecks, and what plain TCP achieves on them. */
#ifndef TF_TESTS_SIM_NARROW_UPLINKS_H
#define TF_TESTS_SIM_NARROW_UPLINKS_H

#include "tests/sim/narrow/case.h"

#define NARROW_START (60 * TF_SECOND) /* of the backlog */

void narrow_shape(net *n, const narrow_case *c, unsigned uplink);
void narrow_shape_lan(net *n);
tf_time narrow_time(int second);
void narrow_apply(net *n, const narrow_case *c, const narrow_change *change);
/* The bytes that plain TCP in place of the backlog delivers from `settled` to the end, in all directions of the case. */
uint64_t narrow_plain_tcp(const narrow_case *c, uint64_t seed);
/* The IP bytes that the uplink could carry in the same time. */
uint64_t narrow_capacity(const narrow_case *c, unsigned uplink);

#endif
