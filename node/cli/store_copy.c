/* store copy: copies an embedded store into PostgreSQL. */
#include <inttypes.h>

#include "node/cli/cli.h"
#include "node/cli/progress.h"
#include "node/store/postgres/postgres.h"

static void print_result(const tf_postgres_copy *copy, bool json)
{
    if (json) {
        (void)printf("{\"v\":1,\"channels\":%" PRIu64 ",\"messages\":%" PRIu64 ",\"keys\":%" PRIu64
                     ",\"cursors\":%" PRIu64 ",\"mirrors_skipped\":%" PRIu64 "}\n",
                     copy->channels, copy->messages, copy->keys, copy->cursors, copy->mirrors);
        return;
    }
    (void)printf("copied %" PRIu64 " channels with %" PRIu64 " messages, %" PRIu64 " keys and %" PRIu64 " cursors\n",
                 copy->channels, copy->messages, copy->keys, copy->cursors);
    if (copy->mirrors > 0) {
        (void)printf("skipped %" PRIu64 " mirrors, which a PostgreSQL store cannot hold\n", copy->mirrors);
    }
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
    tf_cli_restore_owner(s, true);
    if (err != TF_OK) {
        tf_complain("store", "%s", why);
        return tf_cli_store_exit(err);
    }
    print_result(&copy, json);
    return tf_out_finish("store", TF_EXIT_OK);
}
