/* store copy: copies an embedded store into PostgreSQL, and marks it as moved. */
#include "node/cli/store_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "node/cli/progress.h"
#include "node/cli/report.h"
#include "node/store/postgres/postgres.h"

#define MARK "moved-to-postgres"

/* -- the mark ------------------------------------------------------------------------------------------------------ */

typedef struct file_path {
    char text[TF_PATH_MAX + 32];
} file_path;

static file_path path_in(const char *store, const char *name)
{
    file_path path;
    (void)snprintf(path.text, sizeof(path.text), "%s/%s", store, name);
    return path;
}

/* The mark holds the identity of the store that has the copy, or nothing. False: errno says why. */
static bool write_mark(const char *store, const uint8_t *id, size_t len)
{
    file_path path = path_in(store, MARK);
    (void)unlink(path.text);
    int fd = open(path.text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return false;
    }
    bool is_written = write(fd, id, len) == (ssize_t)len && fsync(fd) == 0;
    return close(fd) == 0 && is_written;
}

void tf_moved_mark_unused(const char *path, const uint8_t *id, tf_log *log)
{
    uint8_t marked[TF_SHARED_STORE_ID_LEN];
    if (access(path_in(path, "index.db").text, F_OK) != 0) {
        return;
    }
    int fd = open(path_in(path, MARK).text, O_RDONLY | O_CLOEXEC);
    bool is_copied = false;
    if (fd >= 0) {
        is_copied = read(fd, marked, sizeof(marked)) == sizeof(marked) && memcmp(marked, id, sizeof(marked)) == 0;
        (void)close(fd);
    } else {
        (void)write_mark(path, id, 0); /* the warning is enough where the directory is read-only */
    }
    if (!is_copied) {
        TF_LOG(log, TF_LOG_WARN, "store_ignored", NULL, tf_log_str("path", path),
               tf_log_str("reason", "this embedded store is not served, and has no record of a copy to this database; "
                                    "run `twofold store copy`, or delete it if it is no longer needed"));
    }
}

void tf_moved_unmark(const char *path, tf_log *log)
{
    if (unlink(path_in(path, MARK).text) == 0) {
        TF_LOG(log, TF_LOG_WARN, "store_was_moved", NULL, tf_log_str("path", path),
               tf_log_str("reason", "this embedded store had been moved to PostgreSQL, and lacks the messages that "
                                    "were sent there"));
    }
}

bool tf_moved_refuses(const tf_cli_store *s)
{
    file_path path = path_in(s->path, MARK);
    if (access(path.text, F_OK) != 0) {
        return false;
    }
    tf_complain(s->command,
                "this store was moved to PostgreSQL and gets no new messages; use the tools of PostgreSQL, such as "
                "pg_dump, or remove %s to back up the old store",
                path.text);
    return true;
}

/* -- the command --------------------------------------------------------------------------------------------------- */

static void print_result(const tf_postgres_copy *copy, bool json)
{
    json_t *report = TF_REPORT(tf_field_uint("channels", copy->channels), tf_field_uint("messages", copy->messages),
                               tf_field_uint("keys", copy->keys), tf_field_uint("cursors", copy->cursors),
                               tf_field_uint("mirrors_skipped", 0), tf_field_nonzero("mirrors", copy->mirrors),
                               tf_field_nonzero("missing", copy->missing));
    tf_report_print(stdout, report, json,
                    "copied {channels} channels with {messages} messages, {keys} keys and {cursors} cursors\n"
                    "[mirrors?{mirrors} mirrors became ordinary channels, which no longer follow their homes\n]"
                    "[missing?{missing} messages were missing from the store already; readers get a gap for them\n]");
}

int tf_cli_store_copy(tf_cli_store *s, const char *url, bool json)
{
    char target[TF_CONFIG_URL_MAX] = "";
    char why[TF_WHY_MAX] = "out of memory";
    s->url = target;
    int code = tf_cli_find_store(s);
    s->url = NULL;
    if (code != TF_EXIT_OK) {
        return code;
    }
    if (url != NULL && !tf_cli_take_url(target, url, why)) {
        return tf_usage("store", "%s", why);
    }
    if (target[0] == '\0') {
        return tf_usage("store", "copy needs the URL of the database, as an argument or as [store] url");
    }
    tf_postgres_copy copy = {.directory = s->path, .segment_size = s->segment_size, .url = target};
    tf_cli_note_owner(s, false);
    tf_progress_begin("copying");
    tf_err err = tf_postgres_copy_store(&copy, why);
    tf_progress_end();
    if (err == TF_OK && !write_mark(s->path, copy.store_id, sizeof(copy.store_id))) {
        tf_complain("store", "warning: cannot mark %s as moved: %s", s->path, strerror(errno));
    }
    tf_cli_restore_owner(s, true);
    if (err != TF_OK) {
        tf_complain("store", "%s", why);
        return tf_cli_store_exit(err);
    }
    print_result(&copy, json);
    return tf_out_finish("store", TF_EXIT_OK);
}
