/* Replaces the rest of this folder in a build without libpq. */
#include "node/store/postgres/postgres.h"

tf_err tf_postgres_check_url(const char *url, char why[TF_WHY_MAX])
{
    (void)url;
    return tf_why(why, "this build has no PostgreSQL support; use the Debian package or the container image, or "
                       "install libpq-dev and build twofold from source");
}

tf_err tf_postgres_open_tracked(tf_store *out, const char *url, const char *commit_path, tf_log *log,
                                char why[TF_WHY_MAX])
{
    (void)out, (void)commit_path, (void)log;
    return tf_postgres_check_url(url, why);
}

void tf_postgres_claim_key(const tf_store *store, const tf_node_id *key, const char *directory)
{
    (void)store, (void)key, (void)directory;
}

void tf_postgres_close(tf_store *store)
{
    (void)store;
}

tf_err tf_postgres_copy_store(tf_postgres_copy *copy, char why[TF_WHY_MAX])
{
    return tf_postgres_check_url(copy->url, why);
}
