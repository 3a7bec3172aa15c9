/* completion: prints a script for bash, zsh or fish, generated from the command and option tables. */
#include "node/cli/cli.h"

#define WORDS_MAX 512u
#define LIST_REMOTES " remote ls 2>/dev/null | cut -d' ' -f1" /* follows the program's name */

/* The candidates for an argument. */
typedef struct choices {
    enum { CHOOSE_WORD, CHOOSE_FILE, CHOOSE_DIRECTORY } kind;
    char words[WORDS_MAX]; /* separated by spaces; may be empty */
    bool remotes;          /* names of remotes follow the words, or come first if there are none */
} choices;

typedef struct shell {
    const char *name;
    const char *head;
    void (*command)(const tf_command *command, const choices *operands);
    void (*option)(const tf_command *command, const tf_option *option, const choices *values);
    const char *tail;
} shell;

static choices values_of(const tf_option *option)
{
    static const struct {
        const char *placeholder;
        choices values;
    } known[] = {
        {"FILE", {.kind = CHOOSE_FILE}},
        {"PATH", {.kind = CHOOSE_FILE}},
        {"DIR", {.kind = CHOOSE_DIRECTORY}},
        {"ROUTES", {.words = "stream datagram both"}},
        {"WHOM", {.words = "pinned owner local any"}},
        {"HOW", {.words = "line sha256"}},
        {"URI", {.remotes = true}},
    };
    for (size_t i = 0; option->value != NULL && i < sizeof(known) / sizeof(known[0]); i++) {
        if (strcmp(option->value, known[i].placeholder) == 0) {
            return known[i].values;
        }
    }
    return (choices){.kind = CHOOSE_WORD};
}

/* A synopsis begins with the subcommands, as in "check|repair". */
static choices operands_of(const tf_command *command)
{
    const char *synopsis = command->synopsis;
    choices out = {.kind = CHOOSE_WORD, .remotes = strstr(synopsis, "URI") != NULL};
    if (command->run == tf_cmd_help) {
        (void)snprintf(out.words, WORDS_MAX, "uri");
        for (const tf_command *each = tf_commands; each->name != NULL; each++) {
            size_t at = strlen(out.words);
            (void)snprintf(out.words + at, WORDS_MAX - at, " %s", each->name);
        }
    } else if (synopsis[0] >= 'a' && synopsis[0] <= 'z') {
        (void)snprintf(out.words, WORDS_MAX, "%.*s", (int)strcspn(synopsis, " "), synopsis);
        for (char *bar = out.words; (bar = strchr(bar, '|')) != NULL;) {
            *bar = ' ';
        }
    } else if (strstr(synopsis, "DEST") != NULL || strstr(synopsis, "SRC") != NULL ||
               strstr(synopsis, "FOLDER") != NULL) {
        out.kind = CHOOSE_DIRECTORY;
    } else if (strcmp(synopsis, "[FILE]") == 0 || strstr(synopsis, "ARGUMENT") != NULL ||
               strstr(synopsis, "FILE...") != NULL) {
        out.kind = CHOOSE_FILE;
    }
    return out;
}

/* Writes text that stands between single quotes, with a backslash before each `special` character. */
static void put_quoted(const char *text, const char *special)
{
    for (; *text != '\0'; text++) {
        if (*text == '\'') {
            (void)fputs("'\\''", stdout);
        } else {
            (void)printf("%s%c", strchr(special, *text) != NULL ? "\\" : "", *text);
        }
    }
}

/* -- bash ---------------------------------------------------------------------------------------------------------- */

static const char *bash_choices(const choices *c)
{
    return c->kind == CHOOSE_WORD ? c->words : c->kind == CHOOSE_FILE ? "-f" : "-d";
}

static void bash_command(const tf_command *command, const choices *operands)
{
    (void)printf("    operands[%s]='%s'\n", command->name, bash_choices(operands));
    if (operands->remotes) {
        (void)printf("    takes_uri[%s]=1\n", command->name);
    }
}

static void bash_option(const tf_command *command, const tf_option *option, const choices *values)
{
    (void)printf("    options[%s]+=' --%s'", command->name, option->name);
    if (option->value != NULL) {
        (void)printf(" values[%s,--%s]='%s'", command->name, option->name,
                     values->remotes ? "-r" : bash_choices(values));
    }
    if (option->value != NULL && option->letter != '\0') {
        (void)printf(" values[%s,-%c]='%s'", command->name, option->letter, bash_choices(values));
    }
    (void)putchar('\n');
}

static const char bash_head[] = "_twofold_remotes() { \"$1\"" LIST_REMOTES "; }\n"
                                "_twofold() {\n"
                                "    local -A operands options values takes_uri\n";
static const char bash_tail[] = "    local command=${COMP_WORDS[1]} current=$2 previous=$3 choices word\n"
                                "    [[ $previous = = ]] && previous=${COMP_WORDS[COMP_CWORD - 2]}\n"
                                "    if ((COMP_CWORD == 1)); then\n"
                                "        choices=${!operands[*]}\n"
                                "    elif [[ ${values[$command,$previous]+set} ]]; then\n"
                                "        choices=${values[$command,$previous]}\n"
                                "    elif [[ $current = -* ]]; then\n"
                                "        choices=${options[$command]-}\n"
                                "    else\n"
                                "        choices=${operands[$command]-}\n"
                                "        for word in \"${COMP_WORDS[@]:2:COMP_CWORD-2}\"; do\n"
                                "            [[ \" $choices \" = *\" $word \"* ]] && choices=\n"
                                "        done\n"
                                "        if [[ ${takes_uri[$command]-} && $choices != [a-z]* ]]; then\n"
                                "            local names=\" $(_twofold_remotes \"$1\" | tr '\\n' ' ')\" given=\n"
                                "            for word in \"${COMP_WORDS[@]:2:COMP_CWORD-2}\"; do\n"
                                "                [[ $word = twofold* || \" --$names\" = *\" $word \"* ]] && given=1\n"
                                "            done\n"
                                "            [[ $given ]] || choices=-r\n"
                                "        fi\n"
                                "    fi\n"
                                "    [[ $choices = -r ]] && choices=$(_twofold_remotes \"$1\")\n"
                                "    COMPREPLY=()\n"
                                "    case $choices in\n"
                                "    -f) compopt -o default ;;\n"
                                "    -d) compopt -o dirnames ;;\n"
                                "    *) mapfile -t COMPREPLY < <(compgen -W \"$choices\" -- \"$current\") ;;\n"
                                "    esac\n"
                                "}\n"
                                "complete -F _twofold twofold\n";

/* -- zsh ----------------------------------------------------------------------------------------------------------- */

static void zsh_action(const choices *c)
{
    if (c->remotes && c->words[0] == '\0') {
        (void)fputs("_twofold_remotes", stdout);
    } else if (c->kind == CHOOSE_WORD) {
        (void)printf("(%s)", c->words);
    } else {
        (void)fputs(c->kind == CHOOSE_FILE ? "_files" : "_files -/", stdout);
    }
}

static void zsh_command(const tf_command *command, const choices *operands)
{
    (void)printf("    names+=('%s:", command->name);
    put_quoted(command->summary, "\\");
    bool has_first = operands->kind == CHOOSE_WORD || operands->remotes;
    (void)printf("')\n    [[ $words[2] = %s ]] && specs+=(%s %s '%s:argument:", command->name,
                 !has_first                      ? ""
                 : operands->kind == CHOOSE_WORD ? "'*: :()'"
                                                 : "'*:argument:_files'",
                 operands->remotes && operands->words[0] != '\0' ? "'2:remote:_twofold_remotes'" : "",
                 has_first ? "1" : "*");
    zsh_action(operands);
    (void)puts("')");
}

static void zsh_option(const tf_command *command, const tf_option *option, const choices *values)
{
    bool has_value = option->value != NULL;
    (void)printf("    [[ $words[2] = %s ]] && specs+=('*'", command->name);
    if (option->letter != '\0') {
        (void)printf("{-%c%s,", option->letter, has_value ? "+" : "");
    }
    (void)printf("--%s%s%s'[", option->name, has_value ? "=" : "", option->letter != '\0' ? "}" : "");
    put_quoted(option->help, "\\[]:");
    (void)putchar(']');
    if (has_value) {
        (void)putchar(':');
        put_quoted(option->value, ":");
        (void)putchar(':');
        zsh_action(values);
    }
    (void)puts("')");
}

static const char zsh_head[] = "#compdef twofold\n"
                               "_twofold_remotes() { compadd -- $(twofold" LIST_REMOTES "); }\n"
                               "_twofold() {\n"
                               "    local -a names specs\n";
static const char zsh_tail[] = "    if ((CURRENT == 2)); then\n"
                               "        _describe command names\n"
                               "    elif (($#specs)); then\n"
                               "        shift words\n"
                               "        ((CURRENT--))\n"
                               "        _arguments -S : $specs\n"
                               "    fi\n"
                               "}\n"
                               "if [[ $funcstack[1] = _twofold ]]; then _twofold; else compdef _twofold twofold; fi\n";

/* -- fish ---------------------------------------------------------------------------------------------------------- */

static void fish_choices(const choices *c)
{
    if (c->kind == CHOOSE_FILE) {
        (void)fputs(" -F", stdout);
    } else if (c->remotes && c->words[0] == '\0') {
        (void)fputs(" -f -a '(__twofold_remotes)'", stdout);
    } else {
        (void)printf(" -f -a '%s'", c->kind == CHOOSE_WORD ? c->words : "(__fish_complete_directories)");
    }
}

static void fish_description(const char *text)
{
    (void)fputs(" -d '", stdout);
    put_quoted(text, "\\");
    (void)puts("'");
}

static void fish_command(const tf_command *command, const choices *operands)
{
    (void)printf("complete -c twofold -n __fish_use_subcommand -a %s", command->name);
    fish_description(command->summary);
    (void)printf("complete -c twofold -n '__twofold_in %s %s'", command->name, operands->words);
    fish_choices(operands);
    (void)putchar('\n');
    if (operands->remotes && (operands->words[0] != '\0' || operands->kind == CHOOSE_FILE)) {
        (void)printf("complete -c twofold -n '__twofold_in %s%s%s' -a '(__twofold_remotes)'\n", command->name,
                     operands->words[0] != '\0' ? "; and __fish_seen_subcommand_from " : "", operands->words);
    }
}

static void fish_option(const tf_command *command, const tf_option *option, const choices *values)
{
    (void)printf("complete -c twofold -n '__twofold_in %s' -l %s", command->name, option->name);
    if (option->letter != '\0') {
        (void)printf(" -s %c", option->letter);
    }
    if (option->value != NULL) {
        (void)fputs(" -r", stdout);
        fish_choices(values);
    }
    fish_description(option->help);
}

static const char fish_head[] = "# True within the command $argv[1], unless one of the other arguments follows it.\n"
                                "function __twofold_in\n"
                                "    set -l words (commandline -opc)\n"
                                "    for word in $words[3..-1]\n"
                                "        contains -- $word $argv[2..-1]; and return 1\n"
                                "    end\n"
                                "    test \"$words[2]\" = $argv[1]\n"
                                "end\n"
                                "# The names of the remotes, unless one of them is already an argument.\n"
                                "function __twofold_remotes\n"
                                "    set -l names (twofold" LIST_REMOTES ")\n"
                                "    __fish_seen_subcommand_from $names; or string join \\n -- $names\n"
                                "end\n"
                                "complete -c twofold -f\n";

/* -- the command --------------------------------------------------------------------------------------------------- */

static void print_script(const shell *s)
{
    static const tf_option help = {0, "help", NULL, .help = "show help for this command"};
    (void)fputs(s->head, stdout);
    for (const tf_command *command = tf_commands; command->name != NULL; command++) {
        const choices operands = operands_of(command);
        s->command(command, &operands);
        for (const tf_option *option = tf_options_of(command); option != NULL && option->name != NULL; option++) {
            const choices values = values_of(option);
            s->option(command, option, &values);
        }
        s->option(command, &help, &(choices){.kind = CHOOSE_WORD});
    }
    (void)fputs(s->tail, stdout);
}

int tf_cmd_completion(int argc, char **argv)
{
    static const shell shells[] = {
        {"bash", bash_head, bash_command, bash_option, bash_tail},
        {"zsh", zsh_head, zsh_command, zsh_option, zsh_tail},
        {"fish", fish_head, fish_command, fish_option, ""},
    };
    for (size_t i = 0; argc == 2 && i < sizeof(shells) / sizeof(shells[0]); i++) {
        if (strcmp(argv[1], shells[i].name) == 0) {
            print_script(&shells[i]);
            return tf_out_finish("completion", TF_EXIT_OK);
        }
    }
    return tf_usage("completion", "expected one argument: bash, zsh or fish");
}
