#include "node/cli/suggest.h"

#include "node/cli/help_pages.h"
#include "node/config/config_keys.h"

#define PREFIX_MIN 3u  /* shorter beginnings fit too many names */
#define NAMES_MAX 128u /* more than the commands, or the options of one */

/* What other tools, or twofold's other commands, call the same thing. */
static const struct {
    const char *typed;
    const char *meant;
} synonyms[] = {
    {"cp", "send"},       {"produce", "pub"},    {"upload", "send"},    {"consume", "sub"},   {"listen", "sub"},
    {"tail", "sub"},      {"read", "cat"},       {"server", "relay"},   {"broker", "relay"},  {"start", "relay"},
    {"run", "relay"},     {"topic", "channel"},  {"topics", "channel"}, {"ticket", "invite"}, {"join", "enroll"},
    {"genkey", "keygen"}, {"validate", "check"}, {"verify", "check"},   {"list", "ls"},       {"show", "info"},
    {"add", "create"},    {"new", "create"},     {"create", "add"},     {"rm", "delete"},     {"remove", "delete"},
    {"delete", "rm"},     {"del", "rm"},         {"remove", "rm"},      {"purge", "trim"},    {"tickets", "invites"},
};

typedef struct candidates {
    const char *names[NAMES_MAX];
    size_t count;
} candidates;

static void add(candidates *known, const char *name)
{
    TF_ASSERT(known->count < NAMES_MAX);
    known->names[known->count++] = name;
}

static bool is_synonym(const char *typed, const char *name)
{
    for (size_t i = 0; i < sizeof(synonyms) / sizeof(synonyms[0]); i++) {
        if (strcmp(synonyms[i].typed, typed) == 0 && strcmp(synonyms[i].meant, name) == 0) {
            return true;
        }
    }
    return false;
}

/* Prefers the completion of an abbreviation, then the correction of a typo, then a name that begins alike. */
static const char *most_likely(const char *typed, const candidates *known)
{
    const char *begun = NULL;
    size_t longest = 1;
    for (size_t i = 0; i < known->count; i++) {
        const char *name = known->names[i];
        size_t shared = 0;
        while (typed[shared] != '\0' && typed[shared] == name[shared]) {
            shared++;
        }
        if (shared > longest) {
            begun = name;
            longest = shared;
        }
    }
    const bool is_abbreviation = begun != NULL && typed[longest] == '\0';
    const char *nearest = is_abbreviation ? NULL : tf_config_nearest(typed, known->names, known->count);
    if (nearest != NULL) {
        return nearest;
    }
    return is_abbreviation || longest >= PREFIX_MIN ? begun : NULL;
}

static tf_suggestion suggest_command(const char *typed, const candidates *known)
{
    tf_suggestion out = {""};
    const char *meant = most_likely(typed, known);
    for (size_t i = 0; i < known->count; i++) {
        if (strcmp(typed, known->names[i]) == 0) {
            return out;
        }
        meant = is_synonym(typed, known->names[i]) ? known->names[i] : meant;
    }
    if (meant != NULL) {
        (void)snprintf(out.text, sizeof(out.text), "; did you mean '%s'?", meant);
    }
    return out;
}

tf_suggestion tf_suggest_subcommand(const char *command, const char *typed)
{
    if (strcmp(command, "peer") == 0 && strcmp(typed, "add") == 0) {
        return (tf_suggestion){"; to add a peer, use `twofold invite`"};
    }
    candidates known = {.count = 0};
    for (const tf_help_page *page = tf_help_pages; page->command != NULL; page++) {
        if (page->subcommand != NULL && strcmp(page->command, command) == 0) {
            add(&known, page->subcommand);
        }
    }
    return suggest_command(typed, &known);
}

const char *tf_suggest_option(const tf_option *table, tf_slice typed)
{
    char word[TF_SUGGESTION_MAX];
    candidates known = {.count = 0};
    for (const tf_option *option = table; option->name != NULL; option++) {
        add(&known, option->name);
    }
    (void)snprintf(word, sizeof(word), "%.*s", (int)typed.len, (const char *)typed.data);
    return most_likely(word, &known);
}

int tf_unknown_command(const tf_command *commands, const char *typed)
{
    candidates known = {.count = 0};
    for (const tf_command *command = commands; command->name != NULL; command++) {
        add(&known, command->name);
    }
    return tf_usage("", "unknown command '%s'%s", typed, suggest_command(typed, &known).text);
}
