/* peer-insert URL COUNT SIZE: commits one INSERT at a time with libpq, into the table bench (seq, body). */
#include <libpq-fe.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/bench/measure.h"

static bool insert(PGconn *conn, int size)
{
    static const char body[1 << 20];
    if (size < 0 || (size_t)size > sizeof(body)) {
        return false;
    }
    const char *value = body;
    const int is_binary = 1;
    PGresult *result =
        PQexecParams(conn, "INSERT INTO bench (body) VALUES ($1)", 1, NULL, &value, &size, &is_binary, 0);
    const bool is_stored = PQresultStatus(result) == PGRES_COMMAND_OK;
    PQclear(result);
    return is_stored;
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        (void)fputs("usage: peer-insert URL COUNT SIZE\n", stderr);
        return 2;
    }
    PGconn *conn = PQconnectdb(argv[1]);
    const long count = strtol(argv[2], NULL, 10);
    const int size = (int)strtol(argv[3], NULL, 10);
    const uint64_t began = tf_measure_now();
    long stored = 0;
    while (stored < count && insert(conn, size)) {
        stored++;
    }
    tf_measure_print("acked_per_s", (double)stored * 1e9 / (double)(tf_measure_now() - began));
    (void)fputs(PQerrorMessage(conn), stderr);
    PQfinish(conn);
    return stored == count ? 0 : 1;
}
