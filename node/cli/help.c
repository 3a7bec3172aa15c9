/* help: the overview, and a page for each command, for each subcommand and for URIs. */
#include "node/cli/cli.h"
#include "node/cli/help_pages.h"
#include "node/cli/suggest.h"

const tf_option *tf_options_of(const tf_command *command)
{
    return command->run == tf_cmd_relay ? tf_relay_options() : command->options;
}

const tf_command *tf_command_find(const char *name)
{
    for (const tf_command *command = tf_commands; command->name != NULL; command++) {
        if (strcmp(command->name, name) == 0) {
            return command;
        }
    }
    return NULL;
}

static const char exit_codes[] =
    "Exit codes: 0 success, 1 failure, 2 usage error, 3 unreachable, 4 permanently refused, 5 timeout,\n"
    "6 degraded, 7 damaged data, 8 invalid configuration, 70 internal error, 130 interrupted.\n";

static const char first_message[] = "To send a first message, start a relay and leave it running:\n"
                                    "    twofold relay --accept owner\n"
                                    "In a second terminal, publish and read. `local` is the relay on this machine:\n"
                                    "    twofold pub local news hello\n"
                                    "    twofold sub local news --from first -n 1\n";

static const char second_machine[] =
    "To add a second machine, restart the relay so that it listens on the network (TCP and UDP):\n"
    "    twofold relay --accept owner --listen 0.0.0.0:7420\n"
    "In a second terminal, print a ticket. Replace HOST with this machine's address:\n"
    "    twofold invite laptop --address HOST:7420\n"
    "On the second machine, enroll with that TICKET, and use the relay by the name that you give it:\n"
    "    twofold enroll TICKET --as depot\n"
    "    twofold pub depot news hello\n";

static const char uri_page[] =
    "A command names its relay in one of these ways:\n"
    "  local, local:PORT             the relay on this machine; the default port is 7420\n"
    "  NAME                          a remote, saved by `twofold enroll` or `twofold remote add`\n"
    "  twofold://NODEID@HOST:PORT    any relay; `twofold relay --print-uri` prints its URI\n"
    "$TWOFOLD_URI supplies a URI that is left out.\n"
    "\n"
    "A peer behind a relay is PEER@NAME, or twofold://NODEID?via=RELAYID@HOST:PORT&via=...\n"
    "To fail over between relays that share a store, add ?or=NODEID@HOST:PORT&or=...\n"
    "\n"
    "Each form takes options, which `man twofold` describes:\n"
    "  ?uplinks=auto|NAME,...&metered=NAME,...&bond=yes&max-delay=DURATION&copies=N|all\n"
    "  &keepalive=DURATION&redial-max=DURATION&proxy=HOST:PORT&direct=no&compress=yes\n"
    "  &datagram=HOST:PORT&stream-bind=ADDR&datagram-bind=ADDR&bind=strict\n"
    "  &stream-copy=always|standby&datagram-copy=always|standby&fanout=auto|always\n";

static const char uri_example[] = "twofold pub 'local?fanout=always' news hello --receipts\n";

static void print_overview(void)
{
    (void)printf("twofold: send messages over two routes and deliver each once, in order.\n\n%s\n"
                 "Usage: twofold COMMAND [arguments]\n",
                 first_message);
    const char *group = "";
    for (const tf_command *command = tf_commands; command->name != NULL; command++) {
        if (strcmp(command->group, group) != 0) {
            group = command->group;
            (void)printf("\n%s:\n", group);
        }
        (void)printf("  %-10s %s\n", command->name, command->summary);
    }
    (void)printf("\n%s\n%s\n"
                 "`twofold help COMMAND` shows a command's options and an example.\n"
                 "`twofold help uri` shows the other ways to name a relay, such as twofold://NODEID@HOST:PORT.\n",
                 second_machine, exit_codes);
}

static void print_example(const char *lines)
{
    (void)printf("\nExample:\n");
    for (const char *end = NULL; (end = strchr(lines, '\n')) != NULL; lines = end + 1) {
        (void)printf("    %.*s\n", (int)(end - lines), lines);
    }
}

static void print_subcommands(const tf_command *command)
{
    bool has_any = false;
    for (const tf_help_page *page = tf_help_pages; page->command != NULL; page++) {
        if (page->subcommand != NULL && strcmp(page->command, command->name) == 0) {
            (void)printf("%s  %-15s %s\n", has_any ? "" : "\nSubcommands:\n", page->subcommand, page->summary);
            has_any = true;
        }
    }
    if (has_any) {
        (void)printf("`twofold help %s SUBCOMMAND` shows its arguments and an example.\n", command->name);
    }
}

static bool has_word(const char *list, const char *word)
{
    while (*list != '\0') {
        const size_t len = strcspn(list, " ");
        if (tf_slice_eq(tf_slice_of(list, len), tf_slice_str(word))) {
            return true;
        }
        list += len + strspn(list + len, " ");
    }
    return false;
}

static void print_options(const tf_option *table, const tf_help_page *page)
{
    const char *heading = "\nOptions:\n";
    for (const tf_option *option = table; option != NULL && option->name != NULL; option++) {
        if (page->options == NULL || has_word(page->options, option->name)) {
            (void)fputs(heading, stdout);
            heading = "";
            tf_option_print(option, stdout);
        }
    }
}

static void print_page(const tf_command *command, const tf_help_page *page)
{
    const char *synopsis = page->subcommand != NULL ? page->synopsis : command->synopsis;
    if (page->subcommand != NULL) {
        (void)printf("twofold %s %s %s\n\n%s\n", command->name, page->subcommand, synopsis, page->summary);
    } else {
        (void)printf("twofold %s %s\n\n%s\n", command->name, synopsis, command->summary);
    }
    if (page->text != NULL) {
        (void)printf("\n%s", page->text);
    }
    if (strstr(synopsis, "URI") != NULL) {
        (void)printf("\n%s.\n", TF_CLI_URI_FORMS);
    }
    if (page->subcommand == NULL) {
        print_subcommands(command);
    }
    print_options(tf_options_of(command), page);
    print_example(page->example);
    (void)printf("\n%s", exit_codes);
}

int tf_help_for_arguments(const tf_command *command, int argc, char **argv)
{
    const tf_help_page *page = NULL;
    for (int i = 1; i < argc && page == NULL; i++) {
        page = tf_help_page_find(command->name, argv[i]);
    }
    page = page != NULL ? page : tf_help_page_find(command->name, NULL);
    TF_ASSERT(page != NULL);
    print_page(command, page);
    return tf_out_finish("help", TF_EXIT_OK);
}

int tf_cmd_help(int argc, char **argv)
{
    if (argc < 2) {
        print_overview();
        return tf_out_finish("help", TF_EXIT_OK);
    }
    const bool has_subcommand = argc > 2 && tf_help_page_find(argv[1], argv[2]) != NULL;
    const int expected = has_subcommand ? 3 : 2;
    if (argc > expected) {
        return tf_usage("help", "unexpected argument '%s'; give one command, and at most one of its subcommands%s",
                        argv[expected], tf_suggest_subcommand(argv[1], has_subcommand ? "" : argv[2]).text);
    }
    if (strcmp(argv[1], "uri") == 0) {
        (void)fputs(uri_page, stdout);
        print_example(uri_example);
        return tf_out_finish("help", TF_EXIT_OK);
    }
    const tf_command *command = tf_command_find(argv[1]);
    return command != NULL ? tf_help_for_arguments(command, argc - 1, argv + 1)
                           : tf_unknown_command(tf_commands, argv[1]);
}
