/* help: what there is, and each command with its options. */
#include "node/cli/cli.h"

const tf_option *tf_options_of(const tf_command *command)
{
    return command->run == tf_cmd_relay ? tf_relay_options() : command->options;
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
                 "The default port is 7420. A remote's NAME or NAME?OPTIONS works in place of a URI,\n"
                 "and $TWOFOLD_URI supplies a URI that is left out.\n"
                 "A member's URI is twofold://NODEID?via=RELAYID@HOST:PORT&via=...\n"
                 "To fail over between relays that share a store, add ?or=NODEID@HOST:PORT&or=...\n"
                 "URI options: ?uplinks=auto|NAME,...&metered=NAME,...&bond=yes&max-delay=DURATION&copies=N|all\n"
                 "             &keepalive=DURATION&redial-max=DURATION&proxy=HOST:PORT&direct=no&compress=yes\n"
                 "             &datagram=HOST:PORT&stream-bind=ADDR&datagram-bind=ADDR&bind=strict\n"
                 "             &stream-copy=always|standby&datagram-copy=always|standby\n"
                 "%sSee `twofold help COMMAND`.\n",
                 exit_codes);
}

static void print_one(const tf_command *command)
{
    const tf_option *table = tf_options_of(command);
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
