#include "node/api/async/command.h"

#include <stdlib.h>

#include "node/base/keep.h"

static size_t size_of(const char *text)
{
    return text != NULL ? strlen(text) + 1 : 0;
}

static const void *keep(uint8_t **room, const void *data, size_t len)
{
    return len > 0 ? tf_keep(room, tf_slice_of(data, len)).data : NULL;
}

static const char *keep_text(uint8_t **room, const char *text)
{
    return keep(room, text, size_of(text));
}

tf_async_command *tf_async_command_copy(const tf_async_command *from)
{
    size_t texts_size = size_of(from->name) + size_of(from->method) + size_of(from->code) + size_of(from->text);
    size_t words = 0;
    for (; from->options != NULL && from->options[words] != NULL; words++) {
        texts_size += size_of(from->options[words]);
    }
    const size_t references_size = from->payload.reference_count * sizeof(tf_local);
    const size_t list_size = (words + 1) * sizeof(char *);
    const size_t size = sizeof(*from) + references_size + list_size + texts_size + from->payload.len;
    tf_async_command *copy = malloc(size);
    if (copy == NULL) {
        return NULL;
    }
    *copy = *from;
    copy->size = size;

    uint8_t *room = (uint8_t *)(copy + 1); /* the parts follow in the order of their alignment */
    copy->payload.references = keep(&room, from->payload.references, references_size);
    const char **options = (void *)room;
    room += list_size;
    for (size_t i = 0; i < words; i++) {
        options[i] = keep_text(&room, from->options[i]);
    }
    options[words] = NULL;
    copy->options = options;
    copy->name = keep_text(&room, from->name);
    copy->method = keep_text(&room, from->method);
    copy->code = keep_text(&room, from->code);
    copy->text = keep_text(&room, from->text);
    copy->payload.data = keep(&room, from->payload.data, from->payload.len);
    return copy;
}
