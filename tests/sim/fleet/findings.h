/* The ways in which a rule can be broken, and the list of those that are expected today. */
#ifndef TF_TESTS_SIM_FLEET_FINDINGS_H
#define TF_TESTS_SIM_FLEET_FINDINGS_H

#include "tests/sim/fleet/plan.h"

typedef enum symptom {
    REPEATED,
    REORDERED,
    ALTERED,
    OLD_COMMAND,
    LATE,
    NOT_STORED,
    LOSS_NOT_REPORTED,
    NOT_DELIVERED,
    SESSION_LOST,
    SESSION_ENDED,
    COSTLY_WAIT,
    COSTLY_AFTERWARDS,
    WRONG_TIME,
    EXPIRED_DELIVERED,
    EXPIRED_TICKET_ADMITS,
    UNAUTHORIZED,
    WRONG_REGISTRY,
    CLONE_UNNOTICED,
    FALSE_CONFLICT,
    STAYS_FULL,
    NOT_CONVERGED
} symptom;

/* A finding is expected if it has the symptom, all the circumstances of `all`, and one of `any` unless that is empty. */
typedef struct signature {
    symptom symptom;
    circumstances all;
    circumstances any;
} signature;

typedef struct expected_failure {
    const char *name;
    circumstances shown_by; /* the setup and incidents of the shifts in which --expect looks for it */
    signature signatures[3];
} expected_failure;

/* expected.c. The last entry has no name. */
extern const expected_failure expected_failures[];

/* Fails the run, unless the finding is expected. */
__attribute__((format(printf, 3, 4))) void found(symptom what, circumstances given, const char *format, ...);
/* Findings that match this entry fail the run from now on. */
void findings_forbid(const expected_failure *entry);
/* The entries that have matched since the last call, as bits by index. */
uint64_t findings_take_matches(void);

#endif
