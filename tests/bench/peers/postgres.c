/* A bare libpq client for tests/bench/postgres. It inserts batches of 512 messages and their keys into the relay's tables,
 * one transaction at a time, without looking for duplicates. Usage: peer-postgres URL SECONDS */
#include <stdio.h>
#include <stdlib.h>

#include "node/base/name.h"
#include "node/store/postgres/connect.h"
#include "node/sys/edge_mem.h"
#include "tests/bench/measure.h"

#define BATCH 512u

static const char insert_sql[] =
    "WITH r AS (SELECT unnest($2) AS seq, unnest($3) AS digest, unnest($4) AS origin, unnest($5) AS client_id, "
    "unnest($6) AS body), "
    "m AS (INSERT INTO twofold.message SELECT 1, seq, 1, $1, 0, 1, seq * 150, origin, client_id, '', body FROM r) "
    "INSERT INTO twofold.key SELECT 1, seq, 1, $1, digest, 1, origin, client_id FROM r";

static void fill(tf_pg_args *args, uint64_t first)
{
    static const uint8_t bytes[128];
    tf_pg_args_begin(args, "iIIBBB");
    tf_pg_put(args, (uint64_t)tf_edge_wall_ms());
    for (uint64_t seq = first; seq < first + BATCH; seq++) {
        uint8_t id[TF_CLIENT_ID_MAX];
        tf_pg_seek(args, 1);
        tf_pg_put(args, seq);
        tf_pg_put(args, tf_store_digest(tf_slice_of(bytes, sizeof(bytes))));
        tf_pg_put_bytes(args, tf_slice_of(bytes, TF_NODE_ID_LEN));
        tf_pg_put_bytes(args, tf_slice_of(id, tf_client_id_make(1, seq, id)));
        tf_pg_put_bytes(args, tf_slice_of(bytes, sizeof(bytes)));
    }
}

int main(int argc, char **argv)
{
    char why[TF_WHY_MAX] = "usage: peer-postgres URL SECONDS";
    PGconn *conn = NULL;
    tf_pg_schema schema;
    tf_pg_args args = {0};
    tf_err err = argc == 3 ? tf_pg_prepare(&conn, argv[1], &schema, why) : TF_ERR_USAGE;
    uint64_t began = tf_measure_now();
    uint64_t count = 0;
    for (; err == TF_OK && (double)(tf_measure_now() - began) < strtod(argv[2], NULL) * 1e9; count += BATCH) {
        fill(&args, count + 1);
        err = tf_pg_run(conn, insert_sql, &args, NULL, why);
    }
    if (err == TF_OK) {
        tf_measure_print("acked_per_s", (double)count * 1e9 / (double)(tf_measure_now() - began));
    } else {
        (void)fprintf(stderr, "%s\n", why);
    }
    tf_pg_args_clear(&args);
    PQfinish(conn);
    return err == TF_OK ? 0 : 1;
}
