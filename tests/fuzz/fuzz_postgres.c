/* node/store/postgres: URLs, and the rows of a database that somebody has edited. */
#include "node/base/name.h"
#include "node/store/postgres/reads.h"
#include "node/store/postgres/replica.h"
#include "proto/wire.h"
#include "tests/fuzz/fuzz.h"

#define COLUMNS 12

/* Each field is a length and its bytes. A length above 127 stands for the number that it is above 128. */
static PGresult *result_of(tf_slice in)
{
    static char name[] = "column";
    PGresAttDesc columns[COLUMNS];
    tf_reader r;
    PGresult *result = PQmakeEmptyPGresult(NULL, PGRES_TUPLES_OK);
    for (size_t i = 0; i < COLUMNS; i++) {
        columns[i] = (PGresAttDesc){.name = name, .format = 1};
    }
    TF_ASSERT(PQsetResultAttrs(result, COLUMNS, columns) != 0);
    tf_rd_init(&r, in);
    for (int field = 0; tf_rd_left(&r) > 0; field++) {
        uint8_t len = tf_rd_u8(&r);
        char value[128] = {[7] = (char)(len & 127)};
        tf_slice bytes = tf_rd_bytes(&r, len < 128 ? len : 0);
        memcpy(value, bytes.data, bytes.len);
        TF_ASSERT(PQsetvalue(result, field / COLUMNS, field % COLUMNS, value, len < 128 ? (int)bytes.len : 8) != 0);
    }
    return result;
}

static void check_replica(tf_slice in)
{
    tf_pg_replica replica;
    tf_pg_replica_init(&replica);
    for (int round = 0; round < 3; round++) {
        tf_slice name;
        bool is_new = false;
        uint64_t number = 0;
        uint64_t messages = 0;
        PGresult *result = result_of(in);
        tf_err err = tf_pg_replica_apply(&replica, &result, round != 1);
        PQclear(result);
        while (err == TF_OK && tf_pg_replica_changed_next(&replica, &name, &is_new)) {
            TF_ASSERT(tf_channel_name_is_valid(name) || tf_table_name_is_valid(name));
        }
        while (err == TF_OK && tf_pg_replica_changed_hidden_next(&replica, &name)) {
            TF_ASSERT(tf_channel_name_is_valid(name) || tf_table_name_is_valid(name));
        }
        for (const tf_catalog_channel *c; (c = tf_numbered_next(&replica.catalog.channels, &number)) != NULL;) {
            TF_ASSERT(c->state.first >= 1 && c->state.first <= c->state.head + 1);
            messages += c->is_table ? 0 : c->state.head + 1 - c->state.first;
        }
        TF_ASSERT(messages == replica.catalog.messages);
    }
    tf_pg_replica_clear(&replica);
}

/* Whatever the page holds, a reader gets a valid message or moves forward. */
static void check_page(tf_slice in)
{
    static tf_pg_reads reads;
    const tf_store_channel channel = {.number = 1, .first = 1, .head = 9};
    tf_stored m;
    TF_ASSERT(tf_pg_reads_message(&reads, &channel, 1, &m) == TF_STORE_LATER);
    tf_pg_link link = {.results = {result_of(in)}};
    reads.asked[reads.asked_count++] = &reads.questions[0];
    TF_ASSERT(tf_pg_reads_take(&reads, &link));
    tf_store_presence presence = TF_STORE_HERE;
    for (uint64_t seq = 1; seq <= channel.head && presence == TF_STORE_HERE; seq++) {
        presence = tf_pg_reads_message(&reads, &channel, seq, &m);
        if (presence == TF_STORE_HERE) {
            TF_ASSERT(m.seq == seq && m.client_id.len >= 1 && m.client_id.len <= TF_CLIENT_ID_MAX);
        } else {
            TF_ASSERT(presence == TF_STORE_LATER ? seq > 1 : m.seq > seq && m.seq <= channel.head + 1);
        }
    }
    tf_pg_reads_clear(&reads);
    TF_ASSERT(reads.bytes == 0 && reads.open_count == 0);
}

static void check_url(tf_slice in)
{
    char url[256] = "postgresql://user:SECRET";
    char why[TF_WHY_MAX] = "";
    size_t len = strlen(url);
    memcpy(url + len, in.data, in.len < sizeof(url) - len ? in.len : sizeof(url) - len - 1);
    TF_ASSERT((tf_postgres_check_url(url, why) == TF_OK) == (why[0] == '\0') && strstr(why, "SECRET") == NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char why[TF_WHY_MAX];
    TF_ASSERT(tf_libpq_load(why) == TF_OK);
    if (size > 0) {
        check_replica(tf_slice_of(data, size));
        check_page(tf_slice_of(data, size));
        check_url(tf_slice_of(data, size));
    }
    return 0;
}
