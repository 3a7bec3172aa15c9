#include "node/cli/file_part.h"

#include <jansson.h>
#include <stdio.h>
#include <sys/stat.h>

#include "node/sys/unsafe_text.h"
#include "proto/amounts.h"
#include "proto/mp.h"

#define PLAIN_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"
#define LEVEL_STEM_MAX 40u
#define LEVEL_HASH_DIGITS 16
#define DEFAULT_MODE 0666
#define MODE_MAX 0177777 /* as stat gives it */

/* -- names --------------------------------------------------------------------------------------------------------- */

const char *tf_file_name_fault(tf_slice name)
{
    if (name.len == 0 || name.len > TF_FILE_NAME_MAX) {
        return "the name must have 1 to 255 bytes";
    }
    if (name.data[0] == '.') {
        return "the name begins with a dot";
    }
    if (!tf_utf8_is_valid(name)) {
        return "the name is not UTF-8";
    }
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] == '/') {
            return "the name has a slash";
        }
        if (name.data[i] < ' ' || name.data[i] == 0x7f || tf_unsafe_char_at(name, i).len > 0) {
            return "the name has a control character";
        }
    }
    return NULL;
}

void tf_file_level(const char *name, char out[TF_FILE_LEVEL_MAX + 1])
{
    const size_t plain = strspn(name, PLAIN_CHARACTERS);
    if (name[plain] == '\0' && plain <= TF_FILE_LEVEL_MAX) {
        memcpy(out, name, plain + 1);
        return;
    }
    size_t len = 0;
    for (const char *at = name; *at != '\0' && len < LEVEL_STEM_MAX; at++) {
        const bool continues_character = ((uint8_t)*at & 0xc0) == 0x80;
        if (!continues_character) {
            out[len++] = *(strchr(PLAIN_CHARACTERS, *at) != NULL ? at : "_");
        }
    }
    const tf_hash digest = TF_DIGEST(name);
    (void)snprintf(out + len, TF_FILE_LEVEL_MAX + 1 - len, ":%.*s", LEVEL_HASH_DIGITS, digest.text);
}

bool tf_file_origin(const char *pattern, const char *channel, bool is_latest, tf_slice *out)
{
    const size_t begin = strcspn(pattern, "*?");
    if (pattern[begin] == '\0') {
        return false;
    }
    size_t end = strlen(channel);
    for (const char *at = pattern + strlen(pattern) - 1; *at != '*' && *at != '?'; at--) {
        end--;
    }
    if (is_latest && strchr(channel + end, '/') == NULL) { /* the match reaches into the level of the name */
        const char *slash = memrchr(channel + begin, '/', end - begin);
        if (slash == NULL) {
            return false;
        }
        end = (size_t)(slash - channel);
    }
    *out = tf_slice_of(channel + begin, end - begin);
    return true;
}

void tf_file_subfolder(tf_slice origin, char out[TF_SUBFOLDER_MAX + 1])
{
    TF_ASSERT(origin.len <= TF_CHANNEL_NAME_MAX);
    if (origin.len == 0 || origin.data[0] == '.') {
        *out++ = '=';
    }
    for (size_t i = 0; i < origin.len; i++) {
        *out++ = (char)(origin.data[i] == '/' ? '+' : origin.data[i]);
    }
    *out = '\0';
}

/* -- parts --------------------------------------------------------------------------------------------------------- */

size_t tf_file_part_len(const tf_file_part *part)
{
    return (size_t)tf_min(TF_PART_BYTES, part->size - part->offset);
}

bool tf_file_part_is_last(const tf_file_part *part)
{
    return part->size - part->offset <= TF_PART_BYTES;
}

tf_slice tf_file_part_write(const tf_file_part *part, char out[TF_META_SMALL])
{
    json_t *object =
        json_pack("{s:s, s:I, s:s, s:s, s:I, s:i, s:o*}", "name", part->name, "size", (json_int_t)part->size, "sha256",
                  part->sha256.text, "transfer", part->transfer, "offset", (json_int_t)part->offset, "mode",
                  (int)part->mode, "latest", part->is_latest ? json_true() : NULL);
    const size_t len = json_dumpb(object, out, TF_META_SMALL, JSON_COMPACT);
    json_decref(object);
    TF_ASSERT(len <= TF_META_SMALL);
    return tf_slice_of(out, len);
}

static bool is_hex(tf_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if ((text.data[i] < '0' || text.data[i] > '9') && (text.data[i] < 'a' || text.data[i] > 'f')) {
            return false;
        }
    }
    return true;
}

static const char *read_fields(json_t *object, tf_file_part *out)
{
    const char *name = NULL;
    const char *sha256 = NULL;
    const char *transfer = NULL;
    size_t name_len = 0;
    json_int_t size = 0;
    json_int_t offset = 0;
    json_int_t mode = DEFAULT_MODE;
    int is_latest = 0;
    if (json_unpack(object, "{s:s%, s:I, s:s, s:s, s:I, s?I, s?b}", "name", &name, &name_len, "size", &size, "sha256",
                    &sha256, "transfer", &transfer, "offset", &offset, "mode", &mode, "latest", &is_latest) != 0 ||
        strlen(sha256) != TF_HASH_DIGITS || !is_hex(tf_slice_str(sha256))) {
        return "it is not a part of a file";
    }
    if (size < 0 || (uint64_t)size > TF_FILE_BYTES_MAX) {
        return "the size is invalid";
    }
    if (offset < 0 || offset % TF_PART_BYTES != 0 || (offset >= size && offset != 0)) {
        return "the offset is invalid";
    }
    if (mode < 0 || mode > MODE_MAX) {
        return "the mode is invalid";
    }
    *out = (tf_file_part){.size = (uint64_t)size,
                          .offset = (uint64_t)offset,
                          .mode = (unsigned)mode & ACCESSPERMS,
                          .is_latest = is_latest != 0};
    (void)snprintf(out->name, sizeof(out->name), "%s", name);
    (void)snprintf(out->sha256.text, sizeof(out->sha256.text), "%s", sha256);
    (void)snprintf(out->transfer, sizeof(out->transfer), "%s", transfer);
    return tf_file_name_fault(tf_slice_of(name, name_len));
}

const char *tf_file_part_read(tf_slice meta, size_t body_len, tf_file_part *out)
{
    json_t *object = meta.len > 0 ? json_loadb((const char *)meta.data, meta.len, JSON_ALLOW_NUL, NULL) : NULL;
    const char *fault = read_fields(object, out);
    json_decref(object);
    return fault == NULL && body_len != tf_file_part_len(out) ? "the length does not match the size and offset" : fault;
}

/* -- reports ------------------------------------------------------------------------------------------------------- */

tf_slice tf_file_report_write(const tf_file_report *report, char out[TF_FILE_REPORT_MAX + 1])
{
    (void)snprintf(out, TF_FILE_REPORT_MAX + 1, "%s %.*s %.*s", report->is_ok ? "ok" : "failed", TF_HASH_SHORT_DIGITS,
                   (const char *)report->hash.data, (int)report->path.len, (const char *)report->path.data);
    return tf_slice_str(out);
}

bool tf_file_report_read(tf_slice body, tf_file_report *out)
{
    const uint8_t *space = body.len > 0 ? memchr(body.data, ' ', body.len) : NULL;
    const tf_slice state = tf_slice_of(body.data, space != NULL ? (size_t)(space - body.data) : 0);
    const size_t path_at = state.len + TF_HASH_SHORT_DIGITS + 2;
    if (space == NULL || body.len <= path_at || body.len - path_at > TF_FILE_PATH_MAX) {
        return false;
    }
    *out = (tf_file_report){.is_ok = tf_slice_eq(state, tf_slice_str("ok")),
                            .hash = tf_slice_of(space + 1, TF_HASH_SHORT_DIGITS),
                            .path = tf_slice_of(body.data + path_at, body.len - path_at)};
    return (out->is_ok || tf_slice_eq(state, tf_slice_str("failed"))) && is_hex(out->hash) &&
           body.data[path_at - 1] == ' ';
}
