/* The prose and the examples of `twofold help`. tests/integration/test_cli_help.py runs every example. */
#ifndef TF_NODE_CLI_HELP_PAGES_H
#define TF_NODE_CLI_HELP_PAGES_H

#include <stddef.h>

typedef struct tf_help_page {
    const char *command;
    const char *text;    /* whole lines that follow the summary; NULL: none */
    const char *example; /* whole lines for a shell */
    /* Only for a subcommand. A command has its synopsis and summary in tf_commands, and shows all its options. */
    const char *subcommand;
    const char *synopsis;
    const char *summary;
    const char *options; /* the long names of those that apply, separated by spaces */
} tf_help_page;

/* Ended by a page without a command. */
extern const tf_help_page tf_help_pages[];

/* With subcommand NULL, the page of the command itself. NULL: there is no such page. */
const tf_help_page *tf_help_page_find(const char *command, const char *subcommand);

#endif
