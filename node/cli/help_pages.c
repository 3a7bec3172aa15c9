#include "node/cli/help_pages.h"

#include <string.h>

#define CLIENT_OPTIONS "timeout wait identity routes connect-timeout json verbose"
#define RELAY_OPTIONS "config data json"

#define NAMES_THE_RELAY "If the relay was started with --data DIR, give this command the same option.\n"
#define MANAGES "With a URI, this needs the manage right. On the relay's machine, --data works without it.\n"
#define NEEDS_STOPPED_RELAY "Stop the relay first. " NAMES_THE_RELAY

/* Unless its text says otherwise, an example works beside the relay of the first message. */
const tf_help_page tf_help_pages[] = {
    {
        .command = "pub",
        .text = "Without MESSAGE, each line of stdin is a message. Put -- before a MESSAGE that begins with -.\n",
        .example = "twofold pub local news hello\n"
                   "twofold pub local temperature -- -5\n",
    },
    {
        .command = "sub",
        .text = "It prints only new messages unless you give --from or --durable. A new durable name starts at the\n"
                "first stored message by default. It runs until interrupted unless you give -n.\n"
                "With --results, it is a vehicle's agent: sub local cmd --exec ./obey --results ops/results\n",
        .example = "twofold pub local news hello\n"
                   "twofold sub local news --from first -n 1\n",
    },
    {
        .command = "cat",
        .text = "With --results, it shows what became of commands: cat depot 'cmd/*' --results 'ops/*/results'\n"
                "It also shows who has each file: cat depot 'files/*' --results 'ops/*/received'\n",
        .example = "twofold pub local news hello\n"
                   "twofold cat local news --from 1h\n",
    },
    {
        .command = "send",
        .text = "Below files/, each name keeps only its latest version. Any other channel keeps every file, in order.\n"
                "It prints `sent` or `unchanged`, the start of the file's SHA-256, and its name.\n",
        .example = "echo streets > city.map\n"
                   "twofold send local files/all city.map\n",
    },
    {
        .command = "receive",
        .text = "It prints the path of each file once that is whole, and runs until interrupted unless you give -n.\n"
                "With a pattern, what the * has matched names a subfolder.\n",
        .example = "echo streets > city.map\n"
                   "twofold send local files/all city.map\n"
                   "twofold receive local 'files/*' in -n 1\n",
    },
    {
        .command = "channel",
        .example = "twofold channel ls local\n",
    },
    {
        .command = "channel",
        .subcommand = "ls",
        .synopsis = "URI [PATTERN]",
        .summary = "list the channels, with their sequence numbers and sizes",
        .options = CLIENT_OPTIONS,
        .example = "twofold channel ls local 'n*'\n",
    },
    {
        .command = "channel",
        .subcommand = "info",
        .synopsis = "URI CHANNEL",
        .summary = "show a channel's size, retention limits and cursors",
        .options = CLIENT_OPTIONS,
        .example = "twofold channel info local news\n",
    },
    {
        .command = "channel",
        .subcommand = "create",
        .synopsis = "URI CHANNEL",
        .summary = "create an empty channel, unless it exists",
        .options = CLIENT_OPTIONS,
        .example = "twofold channel create local orders\n",
    },
    {
        .command = "channel",
        .subcommand = "close",
        .synopsis = "URI CHANNEL | --data DIR CHANNEL",
        .summary = "refuse all further messages to a channel; this is permanent",
        .text = "A closed channel cannot be reopened. Its messages can still be read. To use the name again, delete\n"
                "the channel with its messages.\n" MANAGES,
        .options = "data " CLIENT_OPTIONS,
        .example = "twofold pub local survey-1 'last answer'\n"
                   "twofold channel close local survey-1\n",
    },
    {
        .command = "channel",
        .subcommand = "delete",
        .synopsis = "URI CHANNEL [--refill] | --data DIR CHANNEL [--refill]",
        .summary = "delete a channel with its messages, deduplication keys and cursors",
        .text = "This cannot be undone. Its subscriptions end, and the name can be used again.\n" MANAGES,
        .options = "refill data " CLIENT_OPTIONS,
        .example = "twofold pub local scratch test\n"
                   "twofold channel delete local scratch\n",
    },
    {
        .command = "channel",
        .subcommand = "trim",
        .synopsis = "URI CHANNEL --before SEQ | --data DIR CHANNEL --before SEQ",
        .summary = "delete a channel's messages before a sequence number",
        .text = "This cannot be undone. The other messages keep their numbers.\n" MANAGES,
        .options = "before data " CLIENT_OPTIONS,
        .example = "seq 5 | twofold pub local numbers\n"
                   "twofold channel trim local numbers --before 4\n",
    },
    {
        .command = "channel",
        .subcommand = "gaps",
        .synopsis = "URI CHANNEL",
        .summary = "list the ranges of messages that are unavailable, with the reason for each",
        .options = CLIENT_OPTIONS,
        .example = "twofold channel gaps local news\n",
    },
    {
        .command = "channel",
        .subcommand = "forget-keys",
        .synopsis = "URI CHANNEL [--older-than DURATION] | --data DIR CHANNEL [--older-than DURATION]",
        .summary = "delete the message ids by which a channel recognizes repeated messages",
        .text = "If one of their messages is sent again, it is stored again.\n" MANAGES,
        .options = "older-than data " CLIENT_OPTIONS,
        .example = "twofold channel forget-keys local news --older-than 30d\n",
    },
    {
        .command = "channel",
        .subcommand = "forget-cursor",
        .synopsis = "URI CHANNEL NAME | --data DIR --owner NODEID PATTERN [NAME]",
        .summary = "delete the saved position of a durable subscriber",
        .text = "Stop the subscriber first, or its position returns. The relay then keeps no messages for it.\n"
                "`twofold status` prints this command for each subscriber that is behind.\n",
        .options = "owner keep-used data " CLIENT_OPTIONS,
        .example = "twofold sub local news --durable reader -n 1\n"
                   "twofold channel forget-cursor local news reader\n",
    },
    {
        .command = "channel",
        .subcommand = "forget-session",
        .synopsis = "[--data DIR] ID",
        .summary = "end an MQTT session, and disconnect its client",
        .text = "The relay then keeps no messages for it. `twofold status` prints this command, with the ID, for each\n"
                "session that is behind.\n",
        .options = "data json",
        .example = "twofold channel forget-session 3f9c1e7a52d8b604\n",
    },
    {
        .command = "channel",
        .subcommand = "rewind",
        .synopsis = "[--data DIR] PATTERN NAME --from WHEN",
        .summary = "make a durable subscriber or an MQTT session receive earlier messages again",
        .text = "NAME is its durable name or client identifier. Stop a durable subscriber first.\n" NAMES_THE_RELAY,
        .options = "from owner user data json",
        .example = "twofold sub local news --durable billing -n 1\n"
                   "twofold channel rewind news billing --from 2h\n",
    },
    {
        .command = "relay",
        .text =
            "By default, it listens only on this machine and accepts nobody. With --accept owner, your programs on\n"
            "this machine can use it under the name `local`. For other machines, add --listen 0.0.0.0:7420 and\n"
            "see `twofold help invite`.\n",
        .example = "twofold relay --accept owner\n",
    },
    {
        .command = "example",
        .text = "A depot or a group's relay takes --address. The other roles take a ticket from that relay.\n",
        .example = "twofold example depot --address depot.example > depot.conf\n",
    },
    {
        .command = "check",
        .example = "twofold example depot > depot.conf\n"
                   "twofold check -c depot.conf\n",
    },
    {
        .command = "status",
        .text = NAMES_THE_RELAY,
        .example = "twofold status\n",
    },
    {
        .command = "reload",
        .text = "If the file is invalid, the relay keeps its previous configuration.\n" NAMES_THE_RELAY,
        .example = "twofold reload\n",
    },
    {
        .command = "invite",
        .text = "For another machine, start the relay with --listen 0.0.0.0:7420, open that port for TCP and UDP, and\n"
                "put this machine's address in --address. Send the ticket privately, and run `twofold enroll TICKET`\n"
                "there. " NAMES_THE_RELAY,
        .example = "twofold invite laptop --address 192.0.2.1:7420\n",
    },
    {
        .command = "enroll",
        .text =
            "The remote's name then works in place of a URI. On a second machine, paste the ticket that\n"
            "`twofold invite --address HOST:PORT` has printed on the relay's machine. The example uses one machine.\n",
        .example = "ticket=$(twofold invite desk)\n"
                   "twofold enroll \"$ticket\" --as depot -i desk.key\n"
                   "twofold pub depot news hello\n",
    },
    {
        .command = "peer",
        .text = NAMES_THE_RELAY,
        .example = "twofold peer ls\n",
    },
    {
        .command = "peer",
        .subcommand = "ls",
        .synopsis = "[-c FILE | --data DIR]",
        .summary = "list the enrolled peers, with their groups and when each was last seen",
        .text = NAMES_THE_RELAY,
        .options = RELAY_OPTIONS,
        .example = "twofold peer ls\n",
    },
    {
        .command = "peer",
        .subcommand = "set",
        .synopsis = "NAME --groups LIST [-c FILE | --data DIR]",
        .summary = "replace the groups of an enrolled peer",
        .text = "`twofold peer ls` lists the names.\n" NAMES_THE_RELAY,
        .options = "groups " RELAY_OPTIONS,
        .example = "twofold peer set laptop --groups ops,cars\n",
    },
    {
        .command = "peer",
        .subcommand = "rm",
        .synopsis = "NAME [--keep-ticket] [-c FILE | --data DIR]",
        .summary = "remove an enrolled peer, and close the ticket that it enrolled with",
        .text = "`twofold peer ls` lists the names.\n" NAMES_THE_RELAY,
        .options = "keep-ticket " RELAY_OPTIONS,
        .example = "twofold peer rm laptop\n",
    },
    {
        .command = "peer",
        .subcommand = "invites",
        .synopsis = "[-c FILE | --data DIR]",
        .summary = "list the tickets that can still be used",
        .text = NAMES_THE_RELAY,
        .options = RELAY_OPTIONS,
        .example = "twofold peer invites\n",
    },
    {
        .command = "peer",
        .subcommand = "revoke",
        .synopsis = "INVITE [-c FILE | --data DIR]",
        .summary = "make a ticket invalid; peers that have used it stay enrolled",
        .text = "INVITE is the ticket, or its id from `twofold peer invites`.\n" NAMES_THE_RELAY,
        .options = RELAY_OPTIONS,
        .example = "ticket=$(twofold invite guest)\n"
                   "twofold peer revoke \"$ticket\"\n",
    },
    {
        .command = "peer",
        .subcommand = "resume",
        .synopsis = "[-c FILE | --data DIR]",
        .summary = "admit the enrolled peers that wait after a restore",
        .text = "First repeat each `peer rm`, `peer set` and `invite --replace` since the backup, and revoke the\n"
                "tickets that were closed or used since.\n" NAMES_THE_RELAY,
        .options = RELAY_OPTIONS,
        .example = "twofold peer resume\n",
    },
    {
        .command = "remote",
        .text = "`twofold enroll` also saves a remote.\n",
        .example = "twofold remote ls\n",
    },
    {
        .command = "remote",
        .subcommand = "add",
        .synopsis = "NAME URI [-i FILE]",
        .summary = "save a URI, and optionally a key file, under a name",
        .options = "identity",
        .example = "twofold remote add home local\n"
                   "twofold pub home news hello\n",
    },
    {
        .command = "remote",
        .subcommand = "ls",
        .synopsis = "[--json]",
        .summary = "list the saved remotes",
        .options = "json",
        .example = "twofold remote ls\n",
    },
    {
        .command = "remote",
        .subcommand = "rm",
        .synopsis = "NAME",
        .summary = "remove a remote, but not its key file",
        .options = "",
        .example = "twofold remote add old local\n"
                   "twofold remote rm old\n",
    },
    {
        .command = "members",
        .text = "A member must run on this machine; see `twofold example member`. The default URI is `local`.\n",
        .example = "twofold members\n",
    },
    {
        .command = "serve",
        .text = "COMMAND gets the method as its last argument and the body on stdin. Its stdout is the reply.\n"
                "Leave the example running, and see `twofold help call`.\n",
        .example = "twofold serve local text -- sh -c 'test \"$1\" = upper && tr a-z A-Z' sh\n",
    },
    {
        .command = "call",
        .text = "The example calls the object from `twofold help serve`.\n",
        .example = "twofold call local text upper hello\n",
    },
    {
        .command = "forward",
        .text = "The node must offer the service and allow your key to use it. For the example, start the relay with\n"
                "--service web=tcp:127.0.0.1:8000 --allow \"$(twofold pubkey)\".\n",
        .example = "twofold forward local web --listen 127.0.0.1:8080\n",
    },
    {
        .command = "ref",
        .example = "twofold ref ls local\n",
    },
    {
        .command = "ref",
        .subcommand = "ls",
        .synopsis = "URI | --data DIR | --admin PATH",
        .summary = "list the references of this connection, or with --data or --admin all those of a relay",
        .options = "data admin " CLIENT_OPTIONS,
        .example = "twofold ref ls local\n",
    },
    {
        .command = "doctor",
        .example = "twofold doctor local\n",
    },
    {
        .command = "ping",
        .example = "twofold ping local -n 3\n",
    },
    {
        .command = "backup",
        .text = "A backup contains the relay's key and secrets, so guard it like them. Use -c FILE if the\n"
                "configuration names their files.\n" NAMES_THE_RELAY,
        .example = "twofold backup monday\n",
    },
    {
        .command = "restore",
        .text = "The data directory must not have a store yet. The backup's key and secrets are restored too, but\n"
                "never replace existing ones. Use -c FILE if the configuration names their files.\n"
                "In the relay's own directory, removed peers stay removed. In a new one, all enrolled peers wait for\n"
                "`twofold peer resume`.\n",
        .example = "twofold backup tuesday\n"
                   "twofold restore tuesday --data restored\n",
    },
    {
        .command = "store",
        .text = NEEDS_STOPPED_RELAY,
        .example = "twofold store check\n",
    },
    {
        .command = "store",
        .subcommand = "check",
        .synopsis = "[-c FILE | --data DIR]",
        .summary = "read the whole store, and report any damage",
        .text = NEEDS_STOPPED_RELAY,
        .options = RELAY_OPTIONS,
        .example = "twofold store check\n",
    },
    {
        .command = "store",
        .subcommand = "repair",
        .synopsis = "[-c FILE | --data DIR]",
        .summary = "rebuild a damaged store from the data that is still readable",
        .text = NEEDS_STOPPED_RELAY,
        .options = RELAY_OPTIONS,
        .example = "twofold store repair\n",
    },
    {
        .command = "store",
        .subcommand = "copy",
        .synopsis = "[-c FILE | --data DIR] [URL]",
        .summary = "copy the store into an empty PostgreSQL database, and mark it as moved",
        .text = NEEDS_STOPPED_RELAY,
        .options = RELAY_OPTIONS,
        .example = "twofold store copy postgresql:///twofold\n",
    },
    {
        .command = "keygen",
        .text = "Clients and relays create a key when they first need one. A client uses another key with -i FILE.\n",
        .example = "twofold keygen -o sensor.key\n",
    },
    {
        .command = "pubkey",
        .example = "twofold keygen | twofold pubkey\n",
    },
    {
        .command = "token",
        .text = NAMES_THE_RELAY,
        .example = "twofold token alice --channel 'chat/*' --expires 1h\n",
    },
    {
        .command = "help",
        .example = "twofold help channel trim\n",
    },
    {
        .command = "version",
        .example = "twofold version\n",
    },
    {
        .command = "completion",
        .text = "To keep the completion in bash, add the example to ~/.bashrc.\n",
        .example = "eval \"$(twofold completion bash)\"\n",
    },
    {0},
};

static bool is_same_name(const char *one, const char *other)
{
    return one == NULL || other == NULL ? one == other : strcmp(one, other) == 0;
}

const tf_help_page *tf_help_page_find(const char *command, const char *subcommand)
{
    for (const tf_help_page *page = tf_help_pages; page->command != NULL; page++) {
        if (is_same_name(page->command, command) && is_same_name(page->subcommand, subcommand)) {
            return page;
        }
    }
    return NULL;
}
