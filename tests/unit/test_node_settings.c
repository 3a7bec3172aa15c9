/* The rows of the relay's settings: their flags, their reloading, and the documents that describe them. */
#include <stdio.h>
#include <stdlib.h>

#include "node/config/config_internal.h"
#include "tests/support/check_main.h"

#define LINE_MAX_LEN 1024u

static const config_key *first_key(void)
{
    size_t count = 0;
    return tf_config_keys(&count);
}

static const config_key *end_of_keys(void)
{
    size_t count = 0;
    const config_key *keys = tf_config_keys(&count);
    return keys + count;
}

static bool is_number(const config_key *key)
{
    return key->type == CONFIG_TYPE_COUNT || key->type == CONFIG_TYPE_SIZE || key->type == CONFIG_TYPE_DURATION;
}

static bool is_in_config(const config_key *key)
{
    return key->section != CONFIG_PEER && key->section != CONFIG_CHANNEL && key->section != CONFIG_SERVICE &&
           key->section != CONFIG_BRIDGE && key->section != CONFIG_TOPIC;
}

static bool has_default(const config_key *key)
{
    bool is_keyword = key->type == CONFIG_TYPE_BOOL || key->type == CONFIG_TYPE_ACCEPT ||
                      key->type == CONFIG_TYPE_LEVEL || key->type == CONFIG_TYPE_FORMAT ||
                      key->type == CONFIG_TYPE_STORE_KIND;
    return is_in_config(key) && (is_keyword || (is_number(key) && key->initial >= key->min));
}

/* Valid until the next call. */
static char *document(const char *name)
{
    static char text[128 * 1024];
    char path[4096];
    (void)snprintf(path, sizeof(path), "%s/%s", DEPLOY_DIR, name);
    FILE *file = fopen(path, "re");
    ck_assert_msg(file != NULL, "cannot open %s", path);
    text[fread(text, 1, sizeof(text) - 1, file)] = '\0';
    (void)fclose(file);
    return text;
}

/* Follows the first "[section" of each line. */
static void note_section(const char *line, config_section *section)
{
    const char *head = strchr(line, '[');
    for (int i = 0; head != NULL && i < CONFIG_SECTIONS; i++) {
        const char *name = tf_config_section_name((config_section)i);
        if (strncmp(head + 1, name, strlen(name)) == 0 && strchr("] ", head[1 + strlen(name)]) != NULL) {
            *section = (config_section)i;
        }
    }
}

static const config_key *key_named(config_section section, const char *name, size_t len)
{
    for (const config_key *key = first_key(); key != end_of_keys(); key++) {
        if (key->section == section && tf_config_is_word(tf_slice_of(name, len), key->name)) {
            return key;
        }
    }
    ck_abort_msg("[%s] has no key %.*s", tf_config_section_name(section), (int)len, name);
    return NULL;
}

/* The value, up to any of the characters in `ends`, must be `expected` when the key reads it. */
static void check_value(const config_key *key, const char *text, const char *ends, uint64_t expected)
{
    static tf_config got;
    static tf_config wanted;
    char why[TF_WHY_MAX];
    text += strspn(text, " `");
    tf_slice value = tf_config_trim(tf_slice_of(text, strcspn(text, ends)));
    ck_assert_msg(tf_config_set(key, NULL, &got, value, why) == TF_OK, "%s: %s", key->name, why);
    tf_config_store_value(key, &wanted, expected);
    ck_assert_msg(memcmp((char *)&got + key->offset, (char *)&wanted + key->offset, key->size) == 0,
                  "%s: the row does not say %.*s", key->name, (int)value.len, text);
}

START_TEST(settings_example_file_has_each_key_and_its_default)
{
    bool seen[CONFIG_KEYS_MAX] = {false};
    config_section section = CONFIG_NODE;
    char *rest = document("relay.conf.example");
    for (char *line = NULL; (line = strsep(&rest, "\n")) != NULL;) {
        const char *name = line + strspn(line, ";# ");
        size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_");
        if (name[0] == '[' && line[0] != '#') {
            note_section(line, &section);
        } else if (strncmp(name + len, " = ", 3) == 0) {
            const config_key *key = key_named(section, name, len);
            seen[key - first_key()] = true;
            const bool is_turned_on = strcmp(key->name, "udp_handshake") == 0;
            if (has_default(key)) {
                check_value(key, name + len + 3, "", is_turned_on ? 1 : key->initial);
            }
        }
    }
    for (const config_key *key = first_key(); key != end_of_keys(); key++) {
        ck_assert_msg(seen[key - first_key()], "%s is missing", key->name);
    }
}
END_TEST

/* The line after ".TP" is: \fBkey\fR, \fBother_key\fR (default: value; minimum to maximum) */
static void check_default_and_range(const config_key *key, const char *line)
{
    if (has_default(key)) {
        const char *initial = strstr(line, "(default:");
        ck_assert_msg(initial != NULL, "%s has no default", key->name);
        check_value(key, initial + strlen("(default:"), ";)", key->initial);
    }
    if (key->section == CONFIG_LIMITS && key->min > 0) {
        const char *range = strchr(line, ';');
        const char *to = strstr(line, " to ");
        ck_assert_msg(range != NULL && to != NULL, "%s has no range", key->name);
        char minimum[LINE_MAX_LEN];
        (void)snprintf(minimum, sizeof(minimum), "%.*s", (int)(to - range - 1), range + 1);
        check_value(key, minimum, "", key->min);
        check_value(key, to + strlen(" to "), ")", key->max);
    }
}

START_TEST(settings_man_page_has_each_key_with_its_default_and_range)
{
    bool seen[CONFIG_KEYS_MAX] = {false};
    config_section section = CONFIG_NODE;
    char *rest = strstr(document("man/twofold.conf.5"), ".SS [node]");
    ck_assert_ptr_nonnull(rest);
    bool names_keys = false;
    for (char *line = NULL; (line = strsep(&rest, "\n")) != NULL && strncmp(line, ".SH", 3) != 0;) {
        if (strncmp(line, ".SS", 3) == 0) {
            note_section(line, &section);
        }
        for (const char *name = line; names_keys && (name = strstr(name, "\\fB")) != NULL;) {
            name += strlen("\\fB");
            const config_key *key = key_named(section, name, strcspn(name, "\\"));
            seen[key - first_key()] = true;
            check_default_and_range(key, line);
        }
        names_keys = strcmp(line, ".TP") == 0;
    }
    for (const config_key *key = first_key(); key != end_of_keys(); key++) {
        ck_assert_msg(seen[key - first_key()], "%s is missing", key->name);
    }
}
END_TEST

static void append_name(void *text, const char *name)
{
    size_t len = strlen(text);
    (void)snprintf((char *)text + len, LINE_MAX_LEN - len, "%s;", name);
}

START_TEST(settings_that_need_a_restart_are_named)
{
    static const char *const rows[][2] = {
        {"[limits]\nrate=1\nrate_bytes=1\n[node]\naccept=any\n[mesh]\ncircuits=1\n[log]\nlevel=debug\n", ""},
        {"[gateway]\nconnections=1\ndeny=a\n[websocket]\njoins=1\n[admin]\nhosts=a\n", ""},
        {"[limits]\npeers=1\nkeepalive=1s\n[store]\nkind=memory\nlog_size=1GiB\n", "[store];[limits];"},
        {"[listen]\naddress=none\n[node]\nkey=/k\ndata=/d\n", "[node] data;[node] key;[listen];"},
        {"[admin]\naddress=127.0.0.1:1\n[websocket]\naddress=127.0.0.1:2\n[gateway]\nrealm=r\n",
         "[gateway] realm;[websocket] address;[admin] address;"},
    };
    static tf_config_errors errors;
    tf_config *defaults = NULL;
    ck_assert_int_eq(tf_config_new(&defaults), TF_OK);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char names[LINE_MAX_LEN] = "";
        tf_config *config = NULL;
        ck_assert_int_eq(tf_config_parse(&config, "f", rows[i][0], &errors), TF_OK);
        ck_assert(tf_config_needs_restart(config, defaults, append_name, names) == (rows[i][1][0] != '\0'));
        ck_assert_str_eq(names, rows[i][1]);
        ck_assert(!tf_config_needs_restart(config, config, append_name, names));
        tf_config_free(config);
    }
    tf_config_free(defaults);
}
END_TEST

START_TEST(settings_any_number_can_be_overridden_by_a_flag)
{
    for (const config_key *key = first_key(); key != end_of_keys(); key++) {
        ck_assert(is_in_config(key) || (key->flag.name == NULL && key->initial == 0 && !key->needs_restart));
        if (!is_number(key) || !is_in_config(key)) {
            continue;
        }
        char text[CONFIG_NUMBER_MAX];
        tf_config_flags flags = {0};
        tf_config *config = NULL;
        ck_assert(tf_config_new(&flags.values) == TF_OK && tf_config_new(&config) == TF_OK);
        uint64_t value = key->initial == key->max ? key->min : key->max;
        ck_assert_int_eq(tf_config_set_flag(&flags, key, tf_config_number(text, key->type, value), NULL), TF_OK);
        ck_assert_int_ne(memcmp((char *)config, (char *)flags.values, sizeof(*config)), 0);
        tf_config_override(config, &flags);
        ck_assert_int_eq(memcmp((char *)config, (char *)flags.values, sizeof(*config)), 0);
        tf_config_free(config);
        tf_config_free(flags.values);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        settings_example_file_has_each_key_and_its_default, settings_man_page_has_each_key_with_its_default_and_range,
        settings_that_need_a_restart_are_named, settings_any_number_can_be_overridden_by_a_flag, NULL};
    return tf_test_run("node/settings", tests);
}
