#include "node/bridge/losses.h"

#include <stdio.h>

#define LOSSES_MAX 1024u /* far more than the warnings show */

void tf_losses_init(tf_losses *losses, const tf_mem *mem)
{
    *losses = (tf_losses){.mem = mem};
    tf_list_init(&losses->list);
}

void tf_losses_clear(tf_losses *losses)
{
    TF_LIST_FOR_EACH (at, &losses->list) {
        tf_free(losses->mem, TF_CONTAINER(at, tf_loss, in_losses), sizeof(tf_loss));
    }
    tf_losses_init(losses, losses->mem);
}

tf_loss *tf_losses_next(const tf_losses *losses, const char *member, const tf_loss *loss)
{
    tf_list_node *at = loss != NULL ? loss->in_losses.next : losses->list.head.next;
    for (; at != &losses->list.head; at = at->next) {
        tf_loss *next = TF_CONTAINER(at, tf_loss, in_losses);
        if (strcmp(next->member, member) == 0) {
            return next;
        }
    }
    return NULL;
}

bool tf_losses_add(tf_losses *losses, const char *member, const char *target, uint64_t count)
{
    for (tf_loss *known = NULL; (known = tf_losses_next(losses, member, known)) != NULL;) {
        if (strcmp(known->target, target) == 0) {
            known->count += count;
            return true;
        }
    }
    tf_loss *loss = losses->length < LOSSES_MAX ? tf_alloc(losses->mem, sizeof(*loss)) : NULL;
    if (loss == NULL) {
        return false;
    }
    *loss = (tf_loss){.count = count};
    (void)snprintf(loss->member, sizeof(loss->member), "%s", member);
    (void)snprintf(loss->target, sizeof(loss->target), "%s", target);
    tf_list_append(&losses->list, &loss->in_losses);
    losses->length++;
    return true;
}
