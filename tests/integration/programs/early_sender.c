/* early_sender blocking|async KEYFILE URI [SPOOL]: queues a message with a lifetime of 300 s without waiting for the relay,
 * prints a line, and then waits until it is stored. */
#include <stdio.h>
#include <twofold_async.h>

#define LIFETIME TF_OPTIONS("ttl", "300s")

static void announce(void)
{
    (void)puts("queued");
    (void)fflush(stdout);
}

static bool send_blocking(const char *uri, tf_options_list options)
{
    tf_relay *relay = NULL;
    const bool is_queued = tf_relay_connect(&relay, uri, options, 0) == TF_OK &&
                           tf_relay_publish(relay, "c", "m", 1, LIFETIME, 0) == TF_OK;
    announce();
    const bool is_stored = is_queued && tf_relay_flush(relay, TF_FOREVER) == TF_OK;
    return tf_relay_close(relay, TF_FOREVER) == TF_OK && is_stored;
}

static bool send_async(const char *uri, tf_options_list options)
{
    tf_async *client = NULL;
    const bool is_queued =
        tf_async_open(&client, uri, &(tf_async_request){.cookie = 1, .options = options}) == TF_OK &&
        tf_async_publish(client, "c", "m", 1, &(tf_async_request){.cookie = 2, .options = LIFETIME}) == TF_OK &&
        tf_async_flush(client, &(tf_async_request){.cookie = 3}) == TF_OK;
    const tf_event *event = NULL;
    announce();
    do {
        event = is_queued ? tf_async_pull(client, TF_FOREVER) : NULL;
    } while (event != NULL && tf_event_number(event, "cookie") != 3);
    const bool is_stored = tf_event_type(event) == TF_EVENT_DONE;
    tf_async_free(client);
    return is_stored;
}

int main(int argc, char **argv)
{
    const char *const options[] = {"identity", argv[2], argc > 4 ? "spool" : NULL, argv[4], NULL};
    return (argv[1][0] == 'b' ? send_blocking : send_async)(argv[3], options) ? 0 : 1;
}
