#include "node/store/log/log_reader.h"

#include <errno.h>
#include <stdlib.h>

#include "node/store/log/log_file.h"

#define LATE_FILES 64u /* that come while a log is listed that is being written */
#define GROUP_RECORDS_MAX (TF_LOG_FILE_BYTES_MAX / TF_RECORD_HEADER)
#define FOLDER_FILES_MAX (1u << 24) /* kept segments included: 4 TiB of the smallest size */

struct tf_log_reader {
    tf_log_reader_config config;
    tf_log_file *files;
    size_t count;
    size_t capacity; /* of files */
    uint64_t last_kept;
    uint64_t key;      /* of the log */
    uint64_t file_key; /* of the loaded file; it differs only when salvaging */
    bool has_key;
    uint64_t durable; /* the highest LSN that any group, or the caller, says was durable */
    uint8_t *buffer;
    size_t room;        /* of the buffer */
    size_t len;         /* of the loaded file in it */
    size_t at;          /* the file that is being read */
    uint64_t offset;    /* where its next group is looked for; 0: it is to be loaded */
    tf_log_group group; /* the group that is being read; count 0: none */
    tf_slice rest;      /* of its records */
    uint64_t expected;  /* the LSN that comes next */
    bool held;          /* in item is a record; what is missing before it was handed out first */
    uint64_t reloaded;  /* live: what was expected when a file was read again because something was missing */
    tf_log_item item;
    tf_log_report report;
};

/* -- names --------------------------------------------------------------------------------------------------------- */

/* Of a name without its folder. */
static bool number_of(const char *name, void (*format)(uint64_t, tf_file_name *), uint64_t *out)
{
    tf_file_name same;
    *out = strtoull(name, NULL, 16);
    format(*out, &same);
    return strcmp(same.text + sizeof(TF_LOG_FOLDER), name) == 0;
}

bool tf_log_kept_number(const char *name, uint64_t *out)
{
    return number_of(name, tf_log_kept_name, out);
}

static int compare_numbers(const void *a, const void *b)
{
    const tf_log_file *left = a;
    const tf_log_file *right = b;
    return (left->number > right->number) - (left->number < right->number);
}

/* L15: of those that begin with the same group, the one in which it failed has nothing else, and may be torn, while its
 * number may be the higher one. */
static int compare_lsns(const void *a, const void *b)
{
    const tf_log_file *left = a;
    const tf_log_file *right = b;
    int order = (left->first > right->first) - (left->first < right->first);
    if (order == 0) {
        order = (left->reach > right->reach) - (left->reach < right->reach);
    }
    if (order == 0) {
        order = (int)left->begins_whole - (int)right->begins_whole;
    }
    return order != 0 ? order : compare_numbers(a, b);
}

static tf_err no_memory(void)
{
    errno = ENOMEM;
    return TF_ERR_NOMEM;
}

static tf_err take_names(tf_log_reader *reader, const tf_file_name *names, size_t count)
{
    reader->files = tf_alloc(reader->config.mem, count * sizeof(*reader->files));
    if (reader->files == NULL) {
        return no_memory();
    }
    reader->capacity = count;
    for (size_t i = 0; i < count; i++) {
        uint64_t number = 0;
        bool is_kept = number_of(names[i].text, tf_log_kept_name, &number);
        reader->last_kept = is_kept && number > reader->last_kept ? number : reader->last_kept;
        bool is_wanted = is_kept ? reader->config.salvage : number_of(names[i].text, tf_log_file_name, &number);
        if (reader->config.only == 0 ? is_wanted : is_kept && reader->config.only == number) {
            reader->files[reader->count++] = (tf_log_file){.number = number, .is_kept = is_kept};
        }
    }
    qsort(reader->files, reader->count, sizeof(*reader->files), compare_numbers);
    return TF_OK;
}

tf_err tf_log_list(const tf_files *files, const tf_mem *mem, tf_file_name **names, size_t *count, size_t *room)
{
    *names = NULL;
    *count = *room = 0;
    size_t found = 0;
    tf_err err = files->table->list(files->ctx, TF_LOG_FOLDER, NULL, 0, &found);
    if (err != TF_OK || found == 0) {
        return err == TF_ERR_CLOSED ? TF_OK : err;
    }
    if (found > FOLDER_FILES_MAX) {
        errno = EOVERFLOW;
        return TF_ERR_IO;
    }
    *names = tf_alloc(mem, (found + LATE_FILES) * sizeof(**names));
    if (*names == NULL) {
        return no_memory();
    }
    *room = found + LATE_FILES;
    err = files->table->list(files->ctx, TF_LOG_FOLDER, *names, *room, &found);
    *count = err != TF_OK ? 0 : found < *room ? found : *room;
    return err;
}

tf_err tf_log_find_any(const tf_files *files, const tf_mem *mem)
{
    tf_file_name *names = NULL;
    size_t count = 0;
    size_t room = 0;
    uint64_t number = 0;
    bool found = false;
    tf_err err = tf_log_list(files, mem, &names, &count, &room);
    for (size_t i = 0; i < count && !found; i++) {
        found = tf_log_kept_number(names[i].text, &number) || number_of(names[i].text, tf_log_file_name, &number);
    }
    tf_free(mem, names, room * sizeof(*names));
    return err == TF_OK && !found ? TF_ERR_CLOSED : err;
}

static tf_err list_files(tf_log_reader *reader, char why[TF_WHY_MAX])
{
    tf_file_name *names = NULL;
    size_t count = 0;
    size_t room = 0;
    tf_err err = tf_log_list(&reader->config.files, reader->config.mem, &names, &count, &room);
    if (err == TF_ERR_IO) {
        (void)tf_why(why, TF_LOG_FOLDER " cannot be listed: %s", strerror(errno));
    }
    if (count > 0) {
        err = take_names(reader, names, count);
    }
    tf_free(reader->config.mem, names, room * sizeof(*names));
    return err;
}

/* -- damaged group headers ----------------------------------------------------------------------------------------- */

/* Looks between two offsets of the buffer for records with ascending LSNs within a range. If there are any, they get a
 * new group header at `at`, in the buffer only. */
static void mend_range(tf_log_reader *reader, const tf_log_file *file, uint64_t at, uint64_t end, tf_log_range lsns)
{
    const uint8_t *start = reader->buffer + at + TF_LOG_GROUP_HEADER;
    tf_slice rest = tf_slice_of(start, (size_t)(end - at) - TF_LOG_GROUP_HEADER);
    tf_log_group group = {.segment = file->number};
    tf_log_record record;
    while (tf_record_find(&rest, reader->file_key, lsns.first, lsns.last, &record) == TF_OK) {
        uint64_t lsn = record.lsn & ~TF_RECORD_LABEL;
        if (group.first == 0) {
            group.first = lsn;
            lsns.last = lsns.last - lsn > GROUP_RECORDS_MAX ? lsn + GROUP_RECORDS_MAX : lsns.last;
        }
        lsns.first = lsn == record.lsn ? lsn + 1 : lsn;
        rest = tf_slice_of(rest.data + record.size, rest.len - record.size);
        group.count = (uint32_t)(lsns.first - group.first);
        group.size = (uint32_t)(rest.data - start);
    }
    if (group.first != 0) {
        tf_log_group_write(reader->buffer + at, reader->file_key, &group);
    }
}

/* In the file that was loaded last. */
static bool find_header(const tf_log_reader *reader, const tf_log_file *file, uint64_t *offset, tf_log_group *out)
{
    return tf_log_group_find(tf_slice_of(reader->buffer, reader->len), reader->file_key, file->number, offset, out);
}

/* Makes the records of groups with a damaged header readable (L17). Only salvaging looks past the last valid group,
 * where there may also be records that were never acknowledged (L35). */
static void mend(tf_log_reader *reader, const tf_log_file *file, bool is_cut)
{
    uint64_t at = TF_LOG_SEGMENT_HEADER;
    uint64_t low = 1;
    bool was_written = file->is_kept;
    tf_log_group group;
    for (uint64_t next = at; find_header(reader, file, &next, &group); next = at) {
        if (next > at) {
            mend_range(reader, file, at, next, (tf_log_range){low, group.first - 1});
        }
        low = group.first + group.count;
        was_written = was_written || group.count > 0;
        at = next + tf_log_group_span(group.size);
    }
    if (reader->config.salvage && (is_cut || (was_written && reader->config.from == 0)) && at < reader->len) {
        mend_range(reader, file, at, reader->len, (tf_log_range){low, TF_LOG_LSN_MAX - 1});
    }
}

/* -- files --------------------------------------------------------------------------------------------------------- */

static tf_err open_file(const tf_log_reader *reader, const tf_log_file *file, tf_file **out, char why[TF_WHY_MAX])
{
    tf_err err = tf_log_file_find(&reader->config.files, file->number, out, why);
    if (err == TF_ERR_CLOSED) {
        return reader->config.live ? TF_ERR_AGAIN : TF_ERR_IO;
    }
    return err;
}

/* The log's key is that of the newest file whose header is valid. */
static tf_err look_at_header(tf_log_reader *reader, const tf_log_file *file, char why[TF_WHY_MAX])
{
    const tf_files *files = &reader->config.files;
    uint8_t block[TF_LOG_BLOCK];
    size_t got = 0;
    tf_log_segment_header header;
    tf_file *open = NULL;
    tf_err err = open_file(reader, file, &open, why);
    if (err != TF_OK) {
        return err;
    }
    err = tf_files_read(files, open, 0, block, sizeof(block), &got);
    tf_files_close(files, open);
    if (err != TF_OK) {
        return TF_OK; /* it is unreadable, which is found when it is read whole */
    }
    err = tf_log_segment_read(tf_slice_of(block, got), &header);
    if (err == TF_ERR_USAGE) {
        return tf_why(why, "the commit log has version %u; this program supports versions up to %u", header.version,
                      TF_LOG_VERSION);
    }
    if (err == TF_OK) {
        reader->key = header.key;
        reader->has_key = true;
    }
    return TF_OK;
}

static tf_err make_room(tf_log_reader *reader, size_t size)
{
    const tf_mem *mem = reader->config.mem;
    if (size <= reader->room) {
        return TF_OK;
    }
    tf_free(mem, reader->buffer, reader->room);
    reader->room = 0;
    reader->buffer = tf_alloc(mem, size);
    if (reader->buffer == NULL) {
        return no_memory();
    }
    reader->room = size;
    return TF_OK;
}

/* True if the loaded file has only zeros from this offset on. */
static bool is_blank(const tf_log_reader *reader, size_t from)
{
    const uint8_t *bytes = reader->buffer;
    return from >= reader->len ||
           (bytes[from] == 0 && memcmp(bytes + from, bytes + from + 1, reader->len - from - 1) == 0);
}

/* What an earlier process wrote may be in the system's cache alone, because it was not synced or because a sync failed;
 * what is replayed must be on the disk. False: it cannot be brought there; what the disk has counts. */
static bool make_durable(const tf_files *files, tf_file *file)
{
    bool synced = tf_files_sync(files, file) == TF_OK || errno == EINVAL || errno == EROFS; /* a read-only medium */
    files->table->uncache(files->ctx, file);
    return synced;
}

/* False: a sync of the file has failed. */
static bool prepare_read(const tf_log_reader *reader, const tf_log_file *file, tf_file *open)
{
    const tf_files *files = &reader->config.files;
    if (reader->config.syncs_sparingly) {
        files->table->uncache(files->ctx, open);
        return !file->sync_failed;
    }
    return reader->config.live || make_durable(files, open);
}

static tf_err read_file(tf_log_reader *reader, tf_log_file *file, tf_file *open)
{
    const tf_files *files = &reader->config.files;
    tf_log_segment_header header;
    tf_err err = files->table->size(files->ctx, open, &file->size);
    if (err != TF_OK) {
        return err;
    }
    if (file->size > TF_LOG_FILE_BYTES_MAX) {
        file->size = 0;
    }
    size_t padding = reader->config.salvage ? (size_t)(-file->size % TF_LOG_BLOCK) : 0; /* for a truncated file */
    err = make_room(reader, (size_t)file->size + padding);
    if (err != TF_OK) {
        return err;
    }
    bool synced = prepare_read(reader, file, open);
    bool whole = tf_log_file_read(files, open, 0, reader->buffer, (size_t)file->size);
    reader->len = (size_t)file->size + padding;
    if (padding > 0) {
        memset(reader->buffer + file->size, 0, padding);
    }
    err = tf_log_segment_read(tf_slice_of(reader->buffer, (size_t)file->size), &header);
    file->good = err == TF_OK && whole && header.key == reader->key && header.number == file->number &&
                 header.size == file->size && synced;
    file->headless = err != TF_OK;
    file->lost = !whole || !synced || (!reader->has_key && !is_blank(reader, TF_LOG_SEGMENT_HEADER));
    reader->file_key = reader->config.salvage && err == TF_OK ? header.key : reader->key;
    mend(reader, file, err == TF_OK && header.size > file->size);
    return TF_OK;
}

/* Takes a file into the buffer. Live: TF_ERR_AGAIN if it is not what it was. */
static tf_err load(tf_log_reader *reader, tf_log_file *file)
{
    tf_file *open = NULL;
    tf_err err = open_file(reader, file, &open, NULL);
    if (err != TF_OK) {
        return err;
    }
    bool was_good = file->good;
    err = read_file(reader, file, open);
    tf_files_close(&reader->config.files, open);
    return err == TF_OK && reader->config.live && was_good && !file->good ? TF_ERR_AGAIN : err;
}

/* -- records ------------------------------------------------------------------------------------------------------- */

/* Takes the next valid record of the group into reader->item (L9, L17). TF_ERR_CLOSED: there is none; TF_ERR_USAGE. */
static tf_err take_record(tf_log_reader *reader)
{
    tf_slice *rest = &reader->rest;
    tf_log_item *item = &reader->item;
    const tf_log_group *group = &reader->group;
    const tf_log_file *file = &reader->files[reader->at];
    uint64_t last = group->count == 0 ? group->first : tf_log_group_last(group);
    tf_err err = tf_record_find(rest, reader->file_key, group->first, last, &item->record);
    if (err != TF_OK) {
        return err;
    }
    item->type = (item->record.lsn & TF_RECORD_LABEL) != 0 ? TF_LOG_LABEL : TF_LOG_RECORD;
    item->record.lsn &= ~TF_RECORD_LABEL;
    item->bytes = tf_slice_of(rest->data, item->record.size);
    item->place = (tf_log_place){.segment = file->number,
                                 .key = reader->file_key,
                                 .segment_size = (uint32_t)file->size,
                                 .offset = (uint32_t)(rest->data - reader->buffer),
                                 .size = (uint32_t)item->record.size};
    *rest = tf_slice_of(rest->data + item->record.size, rest->len - item->record.size);
    return TF_OK;
}

static void enter_group(tf_log_reader *reader)
{
    reader->rest = tf_slice_of(reader->buffer + reader->offset + TF_LOG_GROUP_HEADER, reader->group.size);
}

/* Is every record of the group there? */
static tf_err check_group(tf_log_reader *reader)
{
    tf_slice *rest = &reader->rest;
    enter_group(reader);
    for (uint32_t i = 0; i < reader->group.count; i++) {
        tf_log_record record;
        tf_err err = tf_record_read(*rest, reader->file_key, &record);
        if (err != TF_OK) {
            return err;
        }
        if (record.lsn != reader->group.first + i) {
            return TF_ERR_DAMAGED;
        }
        *rest = tf_slice_of(rest->data + record.size, rest->len - record.size);
    }
    return rest->len == 0 ? TF_OK : TF_ERR_DAMAGED;
}

/* -- what the files are -------------------------------------------------------------------------------------------- */

static tf_err check_group_at(tf_log_reader *reader, uint64_t offset, const tf_log_group *group)
{
    reader->offset = offset;
    reader->group = *group;
    tf_err err = check_group(reader);
    reader->offset = 0;
    reader->group.count = 0;
    reader->rest.len = 0;
    return err;
}

/* First and last LSN of a file, and what its groups know to be durable. */
static tf_err survey(tf_log_reader *reader, tf_log_file *file)
{
    uint64_t offset = TF_LOG_SEGMENT_HEADER;
    tf_log_group group;
    tf_err err = load(reader, file);
    if (err != TF_OK) {
        return err;
    }
    while (find_header(reader, file, &offset, &group)) {
        if (file->first == 0 && group.count > 0) {
            file->first = group.first;
            file->begins_whole = check_group_at(reader, offset, &group) == TF_OK;
        }
        file->last = tf_log_group_last(&group) > file->last ? tf_log_group_last(&group) : file->last;
        file->reach = file->last;
        if (!file->begins_whole && !file->is_kept && check_group_at(reader, offset, &group) == TF_ERR_DAMAGED) {
            file->reach = group.first - 1;
        }
        reader->durable = group.durable > reader->durable ? group.durable : reader->durable;
        offset += tf_log_group_span(group.size);
        file->used = offset;
    }
    file->has_remains = reader->config.syncs_sparingly && !is_blank(reader, (size_t)offset);
    return TF_OK;
}

/* Syncs a surveyed file if a killed writer may have left a change of it in the cache alone (L40), and surveys it again. */
static tf_err sync_if_in_doubt(tf_log_reader *reader, tf_log_file *file, char why[TF_WHY_MAX])
{
    const bool is_at_end = file->last > 0 && file->last >= reader->durable;
    if (file->used > 0 && !is_at_end) {
        return TF_OK;
    }
    tf_file *open = NULL;
    tf_err err = open_file(reader, file, &open, why);
    if (err != TF_OK) {
        return err;
    }
    *file = (tf_log_file){.number = file->number, .sync_failed = !make_durable(&reader->config.files, open)};
    tf_files_close(&reader->config.files, open);
    return survey(reader, file);
}

static tf_err survey_all(tf_log_reader *reader, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < reader->count; i++) {
        err = look_at_header(reader, &reader->files[i], why);
    }
    for (size_t i = 0; err == TF_OK && i < reader->count; i++) {
        err = survey(reader, &reader->files[i]);
    }
    for (size_t i = 0; err == TF_OK && i < reader->count; i++) {
        tf_log_file *file = &reader->files[i];
        err = reader->config.syncs_sparingly ? sync_if_in_doubt(reader, file, why) : TF_OK;
        reader->report.unreadable += file->lost || (file->headless && file->last > reader->config.from) ? 1 : 0;
    }
    return err;
}

/* A torn end is erased before the next write. If it decided which copy of a group is read, a damaged copy would hide a
 * whole one, and the next opening could find other records. */
static void order_files(tf_log_reader *reader)
{
    for (size_t i = 0; i < reader->count; i++) {
        tf_log_file *file = &reader->files[i];
        if (file->reach < reader->durable) { /* its last group was acked, so it is damaged and not torn */
            file->reach = file->last;
        }
    }
    if (reader->count > 0) {
        qsort(reader->files, reader->count, sizeof(*reader->files), compare_lsns);
    }
    for (size_t i = 0; i < reader->count; i++) {
        reader->files[i].end = i + 1 < reader->count ? reader->files[i + 1].first : UINT64_MAX;
    }
}

/* -- what counts ---------------------------------------------------------------------------------------------------- */

/* A group is acked in one piece: if one LSN of it is known durable (the index may have stopped within it), all are (L16). */
static void complete_durable(tf_log_reader *reader, const tf_log_file *file)
{
    const tf_log_group *group = &reader->group;
    uint64_t last = tf_log_group_last(group) < file->end ? tf_log_group_last(group) : file->end - 1;
    if ((file->is_kept || group->first <= reader->durable) && last > reader->durable) {
        reader->durable = last;
    }
}

/* Finds the next group of the loaded file that has something that is wanted. TF_ERR_CLOSED: there is none. */
static tf_err find_group(tf_log_reader *reader)
{
    const tf_log_file *file = &reader->files[reader->at];
    tf_log_group *group = &reader->group;
    while (find_header(reader, file, &reader->offset, group)) {
        tf_err err = TF_ERR_DAMAGED;
        bool wanted = group->count > 0 && tf_log_group_last(group) >= reader->expected && group->first < file->end;
        if (group->count == 0 && reader->config.salvage) {
            err = TF_OK;
            enter_group(reader);
        } else if (wanted) {
            complete_durable(reader, file);
            /* Above what is known durable only whole groups count: others were torn, and never acked (L16). */
            err = group->first > reader->durable ? check_group(reader) : TF_OK;
            reader->report.torn += err == TF_ERR_DAMAGED ? 1 : 0;
            enter_group(reader);
        }
        reader->offset += tf_log_group_span(group->size);
        if (err != TF_ERR_DAMAGED) {
            return err;
        }
    }
    group->count = 0;
    reader->rest = tf_slice_of(NULL, 0); /* a torn group was looked into, and has nothing to give */
    return TF_ERR_CLOSED;
}

/* The next group of any file. TF_ERR_CLOSED: that was all. */
static tf_err next_group(tf_log_reader *reader)
{
    for (; reader->at < reader->count; reader->at++, reader->offset = 0) {
        tf_log_file *file = &reader->files[reader->at];
        if (file->first == 0 || file->end <= reader->expected || file->end == file->first ||
            (file->last < reader->expected && !reader->config.live)) {
            continue;
        }
        if (reader->offset == 0) {
            tf_err err = load(reader, file);
            if (err != TF_OK) {
                return err;
            }
            reader->offset = TF_LOG_SEGMENT_HEADER;
        }
        tf_err err = find_group(reader);
        if (err != TF_ERR_CLOSED) {
            return err;
        }
    }
    return TF_ERR_CLOSED;
}

/* The next record that is wanted, in reader->item. TF_ERR_CLOSED: that was all. */
static tf_err next_record(tf_log_reader *reader)
{
    for (;;) {
        if (reader->rest.len == 0) {
            tf_err err = next_group(reader);
            if (err != TF_OK) {
                return err;
            }
        }
        tf_err err = take_record(reader);
        if (err == TF_ERR_USAGE) {
            return err;
        }
        uint64_t lsn = err == TF_OK ? reader->item.record.lsn : 0;
        if (lsn >= reader->expected && lsn < reader->files[reader->at].end &&
            (reader->item.type == TF_LOG_RECORD || reader->config.salvage)) {
            return TF_OK;
        }
    }
}

/* -- what comes out ------------------------------------------------------------------------------------------------ */

static void hand_out_damage(tf_log_reader *reader, uint64_t last, tf_log_item *out)
{
    tf_log_report *report = &reader->report;
    const tf_log_range range = {reader->expected, last};
    if (report->range_count < TF_LOG_RANGES) {
        report->ranges[report->range_count++] = range;
    } else {
        report->ranges[TF_LOG_RANGES - 1].last = last;
    }
    report->damaged += last - range.first + 1;
    reader->expected = last + 1;
    *out = (tf_log_item){.type = TF_LOG_DAMAGE, .damage = range};
}

/* The record that comes next is not there. While a file is written, its later bytes may have been read after, its
 * earlier ones before they were written: then reading it again helps. True: it was not read again yet. */
static bool read_again(tf_log_reader *reader)
{
    if (reader->reloaded == reader->expected) {
        return false;
    }
    reader->reloaded = reader->expected;
    reader->offset = 0;
    reader->rest.len = 0;
    return true;
}

/* As next_record. TF_ERR_AGAIN: the first one that is wanted was recycled. */
static tf_err next_record_live(tf_log_reader *reader)
{
    tf_err err = next_record(reader);
    while (err == TF_OK && reader->item.record.lsn > reader->expected && read_again(reader)) {
        err = next_record(reader);
    }
    bool is_first = reader->expected == reader->config.from + 1;
    return err == TF_OK && is_first && reader->item.record.lsn > reader->expected ? TF_ERR_AGAIN : err;
}

tf_err tf_log_reader_next(tf_log_reader *reader, tf_log_item *out)
{
    tf_err err = TF_OK;
    if (!reader->held) {
        err = reader->config.live ? next_record_live(reader) : next_record(reader);
    }
    if (err == TF_ERR_CLOSED && reader->expected <= reader->durable && !reader->config.live) {
        hand_out_damage(reader, reader->durable, out);
        return TF_OK;
    }
    if (err != TF_OK) {
        return err;
    }
    uint64_t lsn = reader->item.record.lsn;
    reader->held = lsn > reader->expected;
    if (reader->held) {
        hand_out_damage(reader, lsn - 1, out);
        return TF_OK;
    }
    if (reader->item.type == TF_LOG_RECORD) {
        reader->expected = lsn + 1;
        reader->report.records++;
    }
    *out = reader->item;
    return TF_OK;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_err tf_log_reader_new(tf_log_reader **out, const tf_log_reader_config *config, char why[TF_WHY_MAX])
{
    tf_log_reader *reader = tf_alloc(config->mem, sizeof(*reader));
    if (reader == NULL) {
        return no_memory();
    }
    *reader = (tf_log_reader){.config = *config, .expected = config->from + 1};
    reader->durable = config->durable > config->from ? config->durable : config->from;
    uint64_t key = 0;
    uint64_t recorded = 0;
    tf_err err = tf_log_durable_read(&config->files, &key, &recorded); /* first, because a live log goes on growing */
    err = err == TF_OK ? list_files(reader, why) : err;
    if (err == TF_OK) {
        err = survey_all(reader, why);
    }
    if (err != TF_OK) {
        tf_log_reader_free(reader);
        return err;
    }
    if (recorded > reader->durable && (!reader->has_key || key == reader->key)) {
        reader->durable = recorded;
    }
    order_files(reader);
    *out = reader;
    return TF_OK;
}

void tf_log_reader_free(tf_log_reader *reader)
{
    if (reader == NULL) {
        return;
    }
    const tf_mem *mem = reader->config.mem;
    tf_free(mem, reader->files, reader->capacity * sizeof(*reader->files));
    tf_free(mem, reader->buffer, reader->room);
    tf_free(mem, reader, sizeof(*reader));
}

const tf_log_report *tf_log_reader_report(const tf_log_reader *reader)
{
    return &reader->report;
}

tf_log_contents tf_log_reader_contents(const tf_log_reader *reader)
{
    return (tf_log_contents){.files = reader->files,
                             .count = reader->count,
                             .last_kept = reader->last_kept,
                             .has_key = reader->has_key,
                             .key = reader->key,
                             .last = reader->expected - 1};
}

uint64_t tf_log_reader_durable(const tf_log_reader *reader)
{
    return reader->durable;
}
