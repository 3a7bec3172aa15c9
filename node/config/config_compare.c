#include "node/config/config_compare.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/config/config_internal.h"

typedef struct reader {
    tf_config_text text;
    tf_slice line;    /* as written */
    tf_slice key;     /* the start of the line */
    tf_slice head;    /* the line that began the section */
    tf_slice section; /* its first word */
    bool is_named;    /* a name follows that word */
} reader;

static reader reader_of(const char *text)
{
    return (reader){.text = tf_config_text_of(tf_slice_str(text))};
}

static void begin_section(reader *r, tf_slice head)
{
    const tf_slice inside = tf_config_trim(tf_slice_of(head.data + 1, head.len - 1));
    size_t len = 0;
    while (len < inside.len && isalpha(inside.data[len])) {
        len++;
    }
    const tf_slice rest = tf_config_trim(tf_slice_of(inside.data + len, inside.len - len));
    r->head = head;
    r->section = tf_slice_of(inside.data, len);
    r->is_named = rest.len > 0 && rest.data[0] != ']';
}

/* Skips comments and empty lines. False: the text has ended. */
static bool next_line(reader *r)
{
    while (r->text.rest.len > 0) {
        r->line = tf_config_take_line(&r->text);
        const tf_slice content = tf_config_trim(r->line);
        if (content.len == 0 || content.data[0] == '#' || content.data[0] == ';') {
            continue;
        }
        if (content.data[0] == '[') {
            begin_section(r, content);
        }
        r->key = tf_config_trim(tf_config_before_separator(content));
        return true;
    }
    return false;
}

static bool is_in(const reader *r, config_section section)
{
    return tf_config_is_word(r->section, tf_config_section_name(section));
}

typedef bool line_kind(const reader *r, const tf_config *running);

static bool gives_access(const reader *r, const tf_config *running)
{
    (void)running;
    if (r->is_named) {
        return is_in(r, CONFIG_PEER) || is_in(r, CONFIG_SERVICE);
    }
    return is_in(r, CONFIG_NODE) && tf_config_is_word(r->key, "accept");
}

static bool names_data(const reader *r, const tf_config *running)
{
    (void)running;
    return !r->is_named && is_in(r, CONFIG_NODE) && tf_config_is_word(r->key, "data");
}

static bool needs_restart(const reader *r, const tf_config *running)
{
    if (r->is_named) {
        const bool has_mqtt = running->mqtt.has_listener || running->gateway.has_listener;
        return is_in(r, CONFIG_MQTT) && !has_mqtt;
    }
    size_t count = 0;
    const config_key *keys = tf_config_keys(&count);
    for (size_t i = 0; i < count; i++) {
        if (is_in(r, keys[i].section) && tf_config_is_word(r->key, keys[i].name)) {
            return keys[i].needs_restart;
        }
    }
    return false;
}

static void put_line(FILE *out, tf_slice line)
{
    (void)fprintf(out, "%.*s\n", (int)line.len, (const char *)line.data);
}

/* The lines of `base`, with those of one kind replaced by the lines of that kind in `other`. */
static char *combine(const char *base, const char *other, line_kind *is_of_kind, const tf_config *running)
{
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    if (out == NULL) {
        return NULL;
    }
    for (reader r = reader_of(base); next_line(&r);) {
        if (!is_of_kind(&r, running)) {
            put_line(out, r.line);
        }
    }
    for (reader r = reader_of(other); next_line(&r);) {
        if (!is_of_kind(&r, running)) {
            continue;
        }
        if (!r.is_named) { /* a named section comes whole, with its head */
            put_line(out, r.head);
        }
        put_line(out, r.line);
    }
    const bool is_whole = ferror(out) == 0;
    if (fclose(out) != 0 || !is_whole) {
        free(text);
        return NULL;
    }
    return text;
}

char *tf_config_text_in_force(const char *started, const tf_config *running, const char *reloaded)
{
    return combine(reloaded, started, needs_restart, running);
}

char *tf_config_text_with_access(const char *base, const char *other)
{
    return combine(base, other, gives_access, NULL);
}

char *tf_config_text_of_data(const char *text)
{
    return combine("", text, names_data, NULL);
}

bool tf_config_text_is_empty(const char *text)
{
    for (reader r = reader_of(text); next_line(&r);) {
        if (tf_config_trim(r.line).data[0] != '[') {
            return false;
        }
    }
    return true;
}

static bool are_loopback(const tf_config_list *addresses)
{
    for (size_t i = 0; i < addresses->count; i++) {
        char why[TF_WHY_MAX];
        tf_address address;
        if (tf_config_address_parse(&address, tf_slice_str(addresses->items[i]), why) != TF_OK ||
            !tf_address_is_loopback(&address)) {
            return false;
        }
    }
    return true;
}

static bool moves_exposed(const tf_config_list *running, const tf_config_list *next)
{
    return !are_loopback(running) && !tf_config_list_eq(running, next);
}

bool tf_config_moves_exposed_listener(const tf_config *running, const tf_config *next)
{
    return moves_exposed(&running->mqtt.unnamed.addresses, &next->mqtt.unnamed.addresses) ||
           moves_exposed(&running->gateway.addresses, &next->gateway.addresses) ||
           moves_exposed(&running->admin.addresses, &next->admin.addresses);
}
