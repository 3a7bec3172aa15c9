#include "node/runtime/dial_warning.h"

#include <xxhash.h>

#define WARNING_PAUSE (3600 * TF_SECOND) /* a rotated log still shows the outage */

bool tf_dial_warning_is_due(tf_dial_warning *last, const tf_peer *relay, tf_dial_fault fault, const char *text)
{
    /* The text of a failed connect varies with the address, and with the progress of the dial over UDP. */
    const uint64_t cause =
        fault.stage == TF_STAGE_CONNECT ? (uint64_t)fault.system_error : XXH3_64bits(text, strlen(text));
    if (cause == last->cause && tf_edge_now() < last->next_at && tf_peer_carries_group(relay)) {
        return false;
    }
    *last = (tf_dial_warning){.cause = cause, .next_at = tf_edge_now() + WARNING_PAUSE};
    return true;
}
