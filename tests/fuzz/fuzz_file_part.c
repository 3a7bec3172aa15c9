/* node/cli/file_part: parts and reports come from other machines. A part that is accepted stays in its folder, has no
 * special mode bit, and is written and read back unchanged. Whatever a vehicle reports, a file has one row for it.
 * Input: three lines, which are a part's metadata, the name of its channel, and a report. */
#include <stdio.h>

#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/cli/file_part.h"
#include "node/cli/outcomes.h"
#include "tests/fuzz/fuzz.h"

static const size_t body_lens[] = {0, 1, 5, TF_PART_BYTES};
static const char *const patterns[] = {"*", "files/*", "ops/*/files", "*s", "?*/*?", "files/*.img"};

static void check_visible(const char *name)
{
    TF_ASSERT(name[0] != '\0' && name[0] != '.' && strchr(name, '/') == NULL && strlen(name) <= TF_FILE_NAME_MAX);
    for (; *name != '\0'; name++) {
        TF_ASSERT((uint8_t)*name >= ' ' && *name != 0x7f);
    }
}

static void check_part(const tf_file_part *part, size_t body_len)
{
    char meta[TF_META_SMALL];
    char level[TF_FILE_LEVEL_MAX + 1];
    tf_file_part again;
    tf_file_part written = *part;
    check_visible(part->name);
    TF_ASSERT(part->mode <= 0777 && part->offset + body_len <= part->size && part->size <= TF_FILE_BYTES_MAX);
    TF_ASSERT(tf_file_part_is_last(part) == (part->offset + body_len == part->size));
    tf_file_level(part->name, level);
    TF_ASSERT(tf_channel_name_is_valid(tf_slice_str(level)) && strchr(level, '/') == NULL);
    (void)snprintf(written.transfer, sizeof(written.transfer), "%s", TF_DIGEST(part->transfer).text);
    TF_ASSERT(tf_file_part_read(tf_file_part_write(&written, meta), body_len, &again) == NULL);
    TF_ASSERT(strcmp(part->name, again.name) == 0 && strcmp(part->sha256.text, again.sha256.text) == 0);
    TF_ASSERT(part->size == again.size && part->offset == again.offset && part->mode == again.mode);
    TF_ASSERT(part->is_latest == again.is_latest);
}

static void check_subfolders(const char *channel)
{
    for (size_t i = 0; i < 2 * sizeof(patterns) / sizeof(patterns[0]); i++) {
        char subfolder[TF_SUBFOLDER_MAX + 1];
        tf_slice origin;
        if (tf_pattern_matches(tf_slice_str(patterns[i / 2]), tf_slice_str(channel)) &&
            tf_file_origin(patterns[i / 2], channel, i % 2 == 0, &origin)) {
            tf_file_subfolder(origin, subfolder);
            check_visible(subfolder);
        }
    }
}

static bool count_row(void *ctx, const tf_outcome *row)
{
    TF_ASSERT(tf_slice_eq(row->vehicle, tf_slice_str("car")) && row->state != TF_COMMAND_READY);
    ++*(unsigned *)ctx;
    return true;
}

static void check_rows(tf_slice meta, size_t body_len, tf_slice report)
{
    static const uint8_t body[TF_PART_BYTES];
    const tf_activity part = {.seq = 1, .meta = meta, .body = tf_slice_of(body, body_len)};
    const tf_activity record = {.seq = 1, .body = report};
    tf_outcomes *outcomes = tf_outcomes_new("files/*", "ops/*/received");
    unsigned rows = 0;
    TF_ASSERT(outcomes != NULL && tf_outcomes_add_command(outcomes, "files/all/name", &part, true) == TF_OK);
    TF_ASSERT(tf_outcomes_add_results(outcomes, "ops/car/received") == TF_OK);
    TF_ASSERT(tf_outcomes_add_record(outcomes, "ops/car/received", &record) == TF_OK);
    tf_outcomes_visit(outcomes, 0, count_row, &rows);
    TF_ASSERT(rows == 1);
    tf_outcomes_free(outcomes);
}

static tf_slice next_line(tf_slice *input)
{
    const uint8_t *end = input->len > 0 ? memchr(input->data, '\n', input->len) : NULL;
    const tf_slice line = tf_fuzz_bytes(input, end != NULL ? (size_t)(end - input->data) + 1 : input->len);
    return tf_slice_of(line.data, line.len - (end != NULL));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice input = tf_slice_of(data, size);
    const tf_slice meta = next_line(&input);
    const tf_slice channel = next_line(&input);
    const tf_slice body = next_line(&input);
    for (size_t i = 0; i < sizeof(body_lens) / sizeof(body_lens[0]); i++) {
        tf_file_part part;
        if (tf_file_part_read(meta, body_lens[i], &part) == NULL) {
            check_part(&part, body_lens[i]);
            check_rows(meta, body_lens[i], body);
        }
    }
    char text[TF_FILE_REPORT_MAX + 1];
    if (tf_channel_name_is_valid(channel)) {
        (void)snprintf(text, sizeof(text), "%.*s", (int)channel.len, (const char *)channel.data);
        check_subfolders(text);
    }
    tf_file_report report;
    if (tf_file_report_read(body, &report) && memchr(body.data, '\0', body.len) == NULL) {
        TF_ASSERT(tf_slice_eq(tf_file_report_write(&report, text), body));
    }
    return 0;
}
