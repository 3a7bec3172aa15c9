/* Names the command, subcommand or option that a user probably means. It only suggests, and never runs it. */
#ifndef TF_NODE_CLI_SUGGEST_H
#define TF_NODE_CLI_SUGGEST_H

#include "node/cli/cli.h"

#define TF_SUGGESTION_MAX 64u /* holds the longest command with its subcommand */

typedef struct tf_suggestion {
    char text[TF_SUGGESTION_MAX]; /* the end of a message, such as "; did you mean 'pub'?"; "": nothing is close */
} tf_suggestion;

/* It suggests nothing for a word that is a subcommand already. */
tf_suggestion tf_suggest_subcommand(const char *command, const char *typed);
/* The name of an option in the table, or NULL. */
const char *tf_suggest_option(const tf_option *table, tf_slice typed);
/* Reports it with a suggestion, and returns TF_EXIT_USAGE. */
int tf_unknown_command(const tf_command *commands, const char *typed);

#endif
