#include "node/relay/push_hint.h"

#include <stdio.h>

#define SEPARATOR ", "
#define LIST_MAX (TF_PUSH_HINT_MAX - sizeof("only  and 99999 more reach the depot"))

typedef struct source_list {
    const char *named[LIST_MAX];
    size_t count;
    size_t len; /* of the named ones, with a separator after each */
    size_t omitted;
} source_list;

static void add_source(source_list *list, const char *source)
{
    for (size_t i = 0; i < list->count; i++) {
        if (strcmp(list->named[i], source) == 0) {
            return;
        }
    }
    if (list->len + strlen(source) > LIST_MAX) {
        list->omitted++;
        return;
    }
    list->named[list->count++] = source;
    list->len += strlen(source) + strlen(SEPARATOR);
}

static void append(char out[TF_PUSH_HINT_MAX + 1], const char *text)
{
    const size_t len = strlen(out);
    (void)snprintf(out + len, TF_PUSH_HINT_MAX + 1 - len, "%s", text);
}

tf_slice tf_push_hint_write(const tf_config *config, char out[TF_PUSH_HINT_MAX + 1])
{
    source_list list = {};
    for (size_t b = 0; b < config->bridge_count; b++) {
        for (size_t i = 0; i < config->bridges[b].push.count; i++) {
            add_source(&list, config->bridges[b].push.list[i].names.source);
        }
    }
    out[0] = '\0';
    if (list.count == 0) {
        return tf_slice_str(out);
    }
    append(out, "only ");
    append(out, list.named[0]);
    for (size_t i = 1; i < list.count; i++) {
        append(out, i + 1 == list.count && list.omitted == 0 ? " and " : SEPARATOR);
        append(out, list.named[i]);
    }
    if (list.omitted > 0) {
        char more[TF_PUSH_HINT_MAX];
        (void)snprintf(more, sizeof(more), " and %zu more", list.omitted);
        append(out, more);
    }
    append(out, list.count + list.omitted == 1 ? " reaches the depot" : " reach the depot");
    return tf_slice_str(out);
}
