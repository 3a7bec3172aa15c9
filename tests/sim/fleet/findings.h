/* The ways in which a rule can be broken. */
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
    QUIET_REFUSED,
    CONNECTED_REFUSES,
    CARD_TAKEN,
    WRONG_VALUE,
    UNREAD_DELETED,
    READER_NOT_NAMED,
    READ_NOT_DELETED,
    NOT_CONVERGED
} symptom;

/* Fails the run. */
__attribute__((format(printf, 3, 4))) void found(symptom what, circumstances given, const char *format, ...);

#endif
