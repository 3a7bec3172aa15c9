#include "node/cli/suggest.h"

#include "node/cli/cli.h"
#include "node/cli/help_pages.h"

#define PREFIX_MIN 3u /* shorter beginnings fit too many names */

/* What other tools, or twofold's other commands, call the same thing. */
static const struct {
    const char *typed;
    const char *meant;
} synonyms[] = {
    {"send", "pub"},      {"produce", "pub"},    {"receive", "sub"},    {"consume", "sub"},   {"listen", "sub"},
    {"tail", "sub"},      {"read", "cat"},       {"server", "relay"},   {"broker", "relay"},  {"start", "relay"},
    {"run", "relay"},     {"topic", "channel"},  {"topics", "channel"}, {"ticket", "invite"}, {"join", "enroll"},
    {"genkey", "keygen"}, {"validate", "check"}, {"verify", "check"},   {"list", "ls"},       {"show", "info"},
    {"add", "create"},    {"new", "create"},     {"create", "add"},     {"rm", "delete"},     {"remove", "delete"},
    {"delete", "rm"},     {"del", "rm"},         {"remove", "rm"},      {"purge", "trim"},    {"tickets", "invites"},
};

/* A later one is a better match. */
typedef enum likeness { UNRELATED, SAME_BEGINNING, ONE_TYPO, SYNONYM, SAME } likeness;

typedef struct match {
    const char *name;
    likeness likeness;
} match;

static bool is_synonym(const char *typed, const char *name)
{
    for (size_t i = 0; i < sizeof(synonyms) / sizeof(synonyms[0]); i++) {
        if (strcmp(synonyms[i].typed, typed) == 0 && strcmp(synonyms[i].meant, name) == 0) {
            return true;
        }
    }
    return false;
}

/* Both texts begin at their first difference, and neither is empty. */
static bool is_one_typo(const char *typed, const char *name)
{
    const bool is_wrong = strcmp(typed + 1, name + 1) == 0;
    const bool is_extra = strcmp(typed + 1, name) == 0;
    const bool is_missing = strcmp(typed, name + 1) == 0;
    const bool is_swapped = typed[0] == name[1] && typed[1] == name[0] && strcmp(typed + 2, name + 2) == 0;
    return is_wrong || is_extra || is_missing || is_swapped;
}

static likeness likeness_of(const char *typed, const char *name)
{
    if (strcmp(typed, name) == 0) {
        return SAME;
    }
    if (is_synonym(typed, name)) {
        return SYNONYM;
    }
    size_t shared = 0;
    while (typed[shared] != '\0' && typed[shared] == name[shared]) {
        shared++;
    }
    if (typed[shared] == '\0' || name[shared] == '\0') {
        return shared >= PREFIX_MIN ? SAME_BEGINNING : UNRELATED;
    }
    return is_one_typo(typed + shared, name + shared) ? ONE_TYPO : UNRELATED;
}

static void consider(match *best, const char *typed, const char *name)
{
    const likeness found = likeness_of(typed, name);
    if (found > best->likeness) {
        *best = (match){name, found};
    }
}

static tf_suggestion suggestion_of(match best)
{
    tf_suggestion out = {""};
    if (best.likeness != UNRELATED && best.likeness != SAME) {
        (void)snprintf(out.text, sizeof(out.text), "; did you mean '%s'?", best.name);
    }
    return out;
}

tf_suggestion tf_suggest_subcommand(const char *command, const char *typed)
{
    if (strcmp(command, "peer") == 0 && strcmp(typed, "add") == 0) {
        return (tf_suggestion){"; to add a peer, use `twofold invite`"};
    }
    match best = {.likeness = UNRELATED};
    for (const tf_help_page *page = tf_help_pages; page->command != NULL; page++) {
        if (page->subcommand != NULL && strcmp(page->command, command) == 0) {
            consider(&best, typed, page->subcommand);
        }
    }
    return suggestion_of(best);
}

int tf_unknown_command(const char *typed)
{
    match best = {.likeness = UNRELATED};
    for (const tf_command *command = tf_commands; command->name != NULL; command++) {
        consider(&best, typed, command->name);
    }
    return tf_usage("", "unknown command '%s'%s", typed, suggestion_of(best).text);
}
