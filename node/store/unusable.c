#include "node/store/unusable.h"

static void submit(void *ctx, tf_store_group *group)
{
    tf_unusable_store *store = ctx;
    for (size_t i = 0; i < group->count; i++) {
        group->ops[i].outcome = TF_REFUSAL_UNAVAILABLE;
    }
    store->has_group = true;
}

static bool take_event(void *ctx, tf_store_event_type *out)
{
    tf_unusable_store *store = ctx;
    bool had_group = store->has_group;
    store->has_group = false;
    *out = TF_STORE_GROUP_DONE;
    return had_group;
}

static tf_err channel_find(void *ctx, tf_slice name, tf_store_channel *out)
{
    (void)ctx, (void)name, (void)out;
    return TF_ERR_IO;
}

static void get_stats(void *ctx, tf_store_stats *out)
{
    (void)ctx;
    *out = (tf_store_stats){.state = TF_STORE_UNAVAILABLE};
}

static tf_err test_room(void *ctx, size_t size)
{
    (void)ctx, (void)size;
    return TF_ERR_FULL;
}

/* The functions for messages and keys need the number of a channel, which nobody can get. */
tf_store tf_unusable_store_init(tf_unusable_store *store)
{
    static const tf_store_table table = {.submit = submit,
                                         .poll = take_event,
                                         .channel_find = channel_find,
                                         .channel_next = tf_catalog_channel_next,
                                         .cursor_find = tf_catalog_cursor_find,
                                         .cursor_next = tf_catalog_cursor_next,
                                         .damage_next = tf_catalog_damage_next,
                                         .get_stats = get_stats,
                                         .test_room = test_room};
    *store = (tf_unusable_store){.has_group = false};
    return (tf_store){&table, store};
}
