#include "node/store/postgres/values.h"

#include <stdlib.h>

#include "proto/wire.h"

#define ARRAY_HEAD 20u     /* dimensions, flags, element type, length, lower bound */
#define KEPT_BYTES 262144u /* larger buffers are freed between statements */

enum { OID_BYTEA = 17, OID_INT8 = 20, OID_BYTEA_ARRAY = 1001, OID_INT8_ARRAY = 1016 };

static bool is_array(char type)
{
    return type == 'I' || type == 'B';
}

/* Adds `len` bytes to the parameter and returns a writer for them, which is full if there is no memory. */
static tf_writer extend(tf_pg_args *args, tf_pg_arg *arg, size_t len)
{
    if (arg->bytes == NULL || arg->len + len > arg->capacity) {
        size_t capacity = 2 * (arg->len + len) + 64;
        uint8_t *bytes = realloc(arg->bytes, capacity);
        if (bytes == NULL) {
            args->failed = true;
            return (tf_writer){.full = true};
        }
        arg->bytes = bytes;
        arg->capacity = capacity;
    }
    tf_writer w;
    tf_wr_init(&w, arg->bytes + arg->len, len);
    arg->len += len;
    return w;
}

void tf_pg_args_begin(tf_pg_args *args, const char *types)
{
    TF_ASSERT(strlen(types) <= TF_PG_ARGS_MAX);
    args->types = types;
    args->next = 0;
    args->failed = false;
    for (size_t i = 0; types[i] != '\0'; i++) {
        tf_pg_arg *arg = &args->at[i];
        if (arg->capacity > KEPT_BYTES) {
            free(arg->bytes);
            *arg = (tf_pg_arg){0};
        }
        arg->len = arg->elements = 0;
        (void)extend(args, arg, is_array(types[i]) ? ARRAY_HEAD : 0);
    }
}

void tf_pg_args_clear(tf_pg_args *args)
{
    for (size_t i = 0; i < TF_PG_ARGS_MAX; i++) {
        free(args->at[i].bytes);
    }
    *args = (tf_pg_args){0};
}

void tf_pg_seek(tf_pg_args *args, size_t index)
{
    args->next = index;
}

void tf_pg_put_bytes(tf_pg_args *args, tf_slice bytes)
{
    bool is_element = is_array(args->types[args->next]);
    tf_pg_arg *arg = &args->at[args->next++];
    tf_writer w = extend(args, arg, bytes.len + (is_element ? 4u : 0u));
    if (is_element) {
        tf_wr_u32(&w, (uint32_t)bytes.len);
        arg->elements++;
    }
    tf_wr_bytes(&w, bytes);
}

void tf_pg_put(tf_pg_args *args, uint64_t value)
{
    uint8_t bytes[8];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_wr_u64(&w, value);
    tf_pg_put_bytes(args, tf_slice_of(bytes, sizeof(bytes)));
}

static Oid finish(const tf_pg_arg *arg, char type)
{
    bool is_number = type == 'i' || type == 'I';
    Oid element = is_number ? OID_INT8 : OID_BYTEA;
    if (!is_array(type)) {
        return element;
    }
    const uint32_t head[] = {1, 0, element, arg->elements, 1};
    tf_writer w;
    tf_wr_init(&w, arg->bytes, ARRAY_HEAD);
    for (size_t i = 0; i < sizeof(head) / sizeof(head[0]); i++) {
        tf_wr_u32(&w, head[i]);
    }
    return is_number ? OID_INT8_ARRAY : OID_BYTEA_ARRAY;
}

/* The parameters as libpq takes them. */
typedef struct parameters {
    int count;
    Oid types[TF_PG_ARGS_MAX];
    const char *values[TF_PG_ARGS_MAX];
    int lengths[TF_PG_ARGS_MAX];
    int formats[TF_PG_ARGS_MAX];
} parameters;

static bool get_parameters(const tf_pg_args *args, parameters *out)
{
    *out = (parameters){0};
    if (args != NULL && args->failed) {
        return false;
    }
    for (int i = 0; args != NULL && args->types[i] != '\0'; i++) {
        out->types[i] = finish(&args->at[i], args->types[i]);
        out->values[i] = (const char *)args->at[i].bytes;
        out->lengths[i] = (int)args->at[i].len;
        out->formats[i] = 1;
        out->count++;
    }
    return true;
}

bool tf_pg_send(PGconn *conn, const char *sql, const tf_pg_args *args)
{
    parameters p;
    return get_parameters(args, &p) &&
           tf_libpq.sendQueryParams(conn, sql, p.count, p.types, p.values, p.lengths, p.formats, 1) == 1;
}

bool tf_pg_send_named(PGconn *conn, const char *name, const char *sql, const tf_pg_args *args)
{
    parameters p;
    return get_parameters(args, &p) && (sql == NULL || tf_libpq.sendPrepare(conn, name, sql, p.count, p.types) == 1) &&
           tf_libpq.sendQueryPrepared(conn, name, p.count, p.values, p.lengths, p.formats, 1) == 1;
}

tf_slice tf_pg_get_bytes(tf_pg_row *row)
{
    int column = row->column++;
    if (row->index >= tf_libpq.ntuples(row->result) || column >= tf_libpq.nfields(row->result)) {
        return (tf_slice){NULL, 0};
    }
    return tf_slice_of(tf_libpq.getvalue(row->result, row->index, column),
                       (size_t)tf_libpq.getlength(row->result, row->index, column));
}

uint64_t tf_pg_get(tf_pg_row *row)
{
    tf_reader r;
    tf_slice bytes = tf_pg_get_bytes(row);
    if (bytes.len == 0) {
        return 0;
    }
    tf_rd_init(&r, bytes);
    return tf_rd_u64(&r);
}

bool tf_pg_get_node(tf_pg_row *row, tf_node_id *out)
{
    tf_slice bytes = tf_pg_get_bytes(row);
    if (bytes.len == sizeof(out->bytes)) {
        memcpy(out->bytes, bytes.data, bytes.len);
    }
    return bytes.len == sizeof(out->bytes);
}

uint64_t tf_pg_scalar(const PGresult *result)
{
    return tf_pg_get(&(tf_pg_row){.result = result});
}

bool tf_pg_succeeded(const PGresult *result)
{
    return tf_libpq.resultStatus(result) == PGRES_TUPLES_OK || tf_libpq.resultStatus(result) == PGRES_COMMAND_OK;
}
