/* store copy: copies an embedded store into PostgreSQL, and marks it as moved. */
#include "node/cli/store_copy.h"

#include <errno.h>
#include <unistd.h>

#include "node/cli/progress.h"
#include "node/cli/report.h"
#include "node/relay/moved.h"
#include "node/store/postgres/postgres.h"

bool tf_moved_refuses(const tf_cli_store *s)
{
    char path[TF_PATH_MAX + 32];
    (void)snprintf(path, sizeof(path), "%s/" TF_MOVED_MARK, s->path);
    if (access(path, F_OK) != 0) {
        return false;
    }
    tf_complain(s->command,
                "this store was moved to PostgreSQL and gets no new messages; use the tools of PostgreSQL, such as "
                "pg_dump, or remove %s to back up the old store",
                path);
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
    tf_cli_name_default_store(s, "copying");
    tf_cli_note_owner(s, false);
    tf_progress_begin("copying");
    tf_err err = tf_postgres_copy_store(&copy, why);
    tf_progress_end();
    if (err == TF_OK && !tf_moved_mark(s->path, copy.store_id, sizeof(copy.store_id))) {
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
