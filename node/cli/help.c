/* help: what there is, and each command with its options. */
#include "node/cli/cli.h"

const tf_option *tf_options_of(const char *command)
{
    if (strcmp(command, "relay") == 0) {
        return tf_relay_options();
    }
    if (strcmp(command, "status") == 0) {
        return tf_status_options();
    }
    if (strcmp(command, "reload") == 0) {
        return tf_reload_options();
    }
    if (strcmp(command, "pub") == 0) {
        return tf_pub_options();
    }
    if (strcmp(command, "sub") == 0) {
        return tf_sub_options();
    }
    if (strcmp(command, "ping") == 0) {
        return tf_ping_options();
    }
    if (strcmp(command, "doctor") == 0) {
        return tf_doctor_options();
    }
    if (strcmp(command, "check") == 0) {
        return tf_check_options();
    }
    if (strcmp(command, "channel") == 0) {
        return tf_channel_options();
    }
    if (strcmp(command, "cat") == 0) {
        return tf_cat_options();
    }
    if (strcmp(command, "serve") == 0) {
        return tf_serve_options();
    }
    if (strcmp(command, "call") == 0) {
        return tf_call_options();
    }
    if (strcmp(command, "forward") == 0) {
        return tf_forward_options();
    }
    if (strcmp(command, "ref") == 0) {
        return tf_ref_options();
    }
    if (strcmp(command, "backup") == 0) {
        return tf_backup_options();
    }
    if (strcmp(command, "restore") == 0) {
        return tf_restore_options();
    }
    if (strcmp(command, "store") == 0) {
        return tf_store_options();
    }
    if (strcmp(command, "token") == 0) {
        return tf_token_options();
    }
    return strcmp(command, "keygen") == 0 ? tf_keygen_options() : NULL;
}

static const char exit_codes[] =
    "Exit codes: 0 success, 1 failure, 2 usage error, 3 unreachable, 4 permanently refused, 5 timeout,\n"
    "6 degraded, 7 damaged data, 8 invalid configuration, 70 internal error, 130 interrupted.\n";

static void print_all(void)
{
    (void)printf("twofold: send messages over two routes and deliver each once, in order.\n\n"
                 "Usage: twofold COMMAND [arguments]\n\n");
    for (const tf_command *command = tf_commands; command->name != NULL; command++) {
        (void)printf("  %-10s %s\n", command->name, command->summary);
    }
    (void)printf("\n"
                 "A relay's URI is twofold://NODEID@HOST:PORT; `twofold relay --print-uri` prints it.\n"
                 "A member's is twofold://NODEID?via=RELAYID@HOST:PORT&via=...\n"
                 "To fail over between relays that share a store, add ?or=NODEID@HOST:PORT&or=...\n"
                 "URI options: ?datagram=HOST:PORT&stream-bind=ADDR&datagram-bind=ADDR\n"
                 "             &stream-copy=always|standby&datagram-copy=always|standby\n"
                 "             &uplinks=auto|NAME,...&metered=NAME,...&bond=yes&max-delay=DURATION\n"
                 "%sSee `twofold help COMMAND`.\n",
                 exit_codes);
}

static void print_one(const tf_command *command)
{
    const tf_option *table = tf_options_of(command->name);
    (void)printf("twofold %s %s\n\n%s\n", command->name, command->synopsis, command->summary);
    if (table != NULL) {
        (void)printf("\n");
        tf_options_print(table, stdout);
    }
    (void)printf("\n%s", exit_codes);
}

int tf_cmd_help(int argc, char **argv)
{
    if (argc > 2) {
        return tf_usage("help", "unexpected argument '%s'; give one command name", argv[2]);
    }
    if (argc < 2) {
        print_all();
        return tf_out_finish("help", TF_EXIT_OK);
    }
    for (const tf_command *command = tf_commands; command->name != NULL; command++) {
        if (strcmp(command->name, argv[1]) == 0) {
            print_one(command);
            return tf_out_finish("help", TF_EXIT_OK);
        }
    }
    return tf_usage("", "unknown command '%s'", argv[1]);
}
