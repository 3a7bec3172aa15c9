/* A program written against node/twofold.h of commit 0736398. Do not update it: it must compile and run unchanged. */
#include <stdio.h>
#include <stdlib.h>

#include "node/calls.h"
#include "node/edge_mem.h"
#include "node/keyfile.h"
#include "node/log.h"
#include "node/twofold.h"
#include "node/uri.h"
#include "node/why.h"

static char why[TF_WHY_MAX];
static tf_node *relay;
static tf_node *client;

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "%s: %s\n", tf_err_text(err), why);
        exit(1);
    }
}

static tf_node_event await(tf_node_event_type type)
{
    for (;;) {
        tf_node_event event;
        while (tf_node_next_event(client, &event)) {
            if (event.type == type) {
                return event;
            }
        }
        tf_node_run(relay, TF_SECOND / 1000);
        tf_node_run(client, 0);
    }
}

static void use_channel(tf_peer *peer)
{
    tf_remote *channel = NULL;
    must(tf_remote_open(peer, tf_slice_str("news"), &channel));
    must(tf_remote_send(channel, &(tf_remote_send_args){.body = tf_slice_str("hello")}));
    printf("ack %d\n", (int)await(TF_EVENT_ACK).seq);
    must(tf_remote_subscribe(channel, TF_START_FIRST, 0));
    tf_slice body = await(TF_EVENT_ACTIVITY).body;
    printf("message %.*s\n", (int)body.len, (const char *)body.data);
    tf_result_info info;
    must(tf_remote_ask_info(channel, 0));
    must(tf_result_info_read(await(TF_EVENT_ANSWER).data, &info));
    printf("head %d\n", (int)info.state.head);
}

static void echo(void *user, const tf_call_info *call)
{
    (void)user;
    tf_answer answer = {.promise = call->result, .kind = TF_RESOLUTION_DATA, .data = call->method};
    must(tf_node_resolve(call->node, &answer, 1));
}

static void use_object(tf_peer *peer)
{
    tf_local object = TF_LOCAL_NONE;
    tf_local result = TF_LOCAL_NONE;
    must(tf_node_export(client, &(tf_object_handler){.called = echo}, &object));
    must(tf_peer_publish(peer, tf_slice_str("echo"), object));
    (void)await(TF_EVENT_PUBLISHED);
    must(tf_peer_lookup(peer, tf_slice_str("echo"), 0));
    tf_node_message message = {.target = await(TF_EVENT_FOUND).local, .method = tf_slice_str("ping")};
    must(tf_node_send(client, &message, &result));
    tf_slice data = await(TF_EVENT_SETTLED).data;
    printf("answer %.*s\n", (int)data.len, (const char *)data.data);
}

int main(void)
{
    tf_identity *relay_key = NULL;
    tf_identity *client_key = NULL;
    tf_log *log = NULL;
    bool made = false;
    must(tf_identity_generate(&relay_key, tf_edge_rand()));
    must(tf_keyfile_load_or_create(&client_key, "frozen.key", tf_edge_rand(), &made, why));
    tf_log_config logging = {TF_LOG_ERROR, TF_LOG_LOGFMT, 2, false, tf_edge_now, tf_edge_wall_ms, tf_edge_mem()};
    must(tf_log_new(&log, &logging));
    TF_LOG(log, TF_LOG_DEBUG, "started", NULL, tf_log_bool("made", made));

    tf_node_grant grant = {.id = *tf_identity_node_id(client_key)};
    tf_node_policy policy = {.rule = {tf_slice_str("*"), {.any = true}, {.keys = &grant.id, .count = 1}}};
    must(tf_node_new(&relay, &(tf_node_config){.identity = relay_key, .grants = &grant, .grant_count = 1}, why));
    must(tf_node_set_policies(relay, &(tf_node_policies){.list = &policy, .count = 1, .restricted = true}));
    must(tf_node_listen(relay, "127.0.0.1:0", why, sizeof(why)));

    char text[TF_URI_TEXT_MAX];
    tf_uri uri;
    tf_peer *peer = NULL;
    must(tf_node_uri(relay, text, sizeof(text)) ? tf_uri_parse(&uri, text, why) : TF_ERR_USAGE);
    must(tf_node_new(&client, &(tf_node_config){.identity = client_key, .log = log}, why));
    must(tf_node_connect(client, &uri, &(tf_connect_options){.connect_timeout = TF_NEVER}, &peer));
    use_channel(peer);
    use_object(peer);

    tf_peer_stats stats;
    tf_peer_get_stats(peer, &stats);
    tf_node_free(client);
    tf_node_free(relay);
    tf_log_free(log);
    tf_identity_free(client_key);
    tf_identity_free(relay_key);
    return stats.acks == 1 && stats.routes[TF_ROUTE_STREAM].agreed ? 0 : 1;
}
