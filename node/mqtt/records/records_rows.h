/* The stored form of records (records.h): the requests that change them, and the rows that hold them. ../README.md has the
 * format. Pure. */
#ifndef TF_NODE_MQTT_RECORDS_RECORDS_ROWS_H
#define TF_NODE_MQTT_RECORDS_RECORDS_ROWS_H

#include "node/mqtt/records/records.h"
#include "proto/wire.h"

#define TF_MQTT_REQUEST_HEADER_LEN 24u
#define TF_MQTT_PIECE_MAX 1520u     /* bytes of a record's content in one row */
#define TF_MQTT_SHORT_KEY_MAX 128u  /* a longer key is replaced by its digest, and starts the content */
#define TF_MQTT_CHANGE_OVERHEAD 10u /* beside the id and the piece */
#define TF_MQTT_ROW_RELAY 15u       /* the kind of the row that has a relay's last request */

typedef enum tf_mqtt_request_outcome {
    TF_MQTT_REQUEST_APPLIED,
    TF_MQTT_REQUEST_REPEATED, /* its number was used before */
    TF_MQTT_REQUEST_EARLY,    /* an earlier one is missing */
    TF_MQTT_REQUEST_MALFORMED
} tf_mqtt_request_outcome;

typedef struct tf_mqtt_request_header {
    uint64_t relay;
    uint64_t number;
    uint64_t committed; /* the last number that its writer knew to be applied */
} tf_mqtt_request_header;

/* Names a record among those of one relay. */
typedef struct tf_mqtt_record_id {
    size_t len;
    uint8_t bytes[2 + TF_MQTT_SHORT_KEY_MAX];
} tf_mqtt_record_id;

tf_mqtt_record_id tf_mqtt_record_id_of(const tf_mqtt_records_table *table, tf_mqtt_record_kind kind, tf_slice key);

/* A request is a header and any number of changes. The caller appends the `len` bytes of a piece. A put follows the
 * `parts` other pieces of its record, each of which has a request of its own. */
void tf_mqtt_request_write_header(tf_writer *w, const tf_mqtt_request_header *header);
void tf_mqtt_request_write_part(tf_writer *w, size_t index, size_t len);
void tf_mqtt_request_write_put(tf_writer *w, const tf_mqtt_record_id *id, size_t parts, size_t len);
void tf_mqtt_request_write_remove(tf_writer *w, const tf_mqtt_record_id *id);

/* The table's rules. Returns a tf_mqtt_request_outcome. */
uint32_t tf_mqtt_request_apply(tf_rows *rows, tf_slice request, int64_t time_ms);

/* The number of the relay's last request; 0: it has none. */
uint64_t tf_mqtt_rows_last_request(const tf_rows *rows, uint64_t relay);
/* Iterates over the relays that have written, from *at = NULL. */
bool tf_mqtt_rows_next_relay(const tf_rows *rows, const tf_row **at, uint64_t *relay);

/* Returns false for a row that is no record. *id is valid otherwise. */
bool tf_mqtt_row_read_record(const tf_row *row, uint64_t *relay, tf_mqtt_record_id *id);
/* Returns false for a row that is not the one of a relay, with its last request. */
bool tf_mqtt_row_read_relay(const tf_row *row, uint64_t *relay, uint64_t *last);

typedef struct tf_mqtt_rows_reader {
    const tf_mem *mem;
    const tf_rows *rows;
    uint64_t relay;
    tf_mqtt_record_visit *visit;
    void *ctx;
} tf_mqtt_rows_reader;

/* These leave out a record that has lost a piece. TF_ERR_NOMEM, or the visitor's error. */
TF_MUST_CHECK tf_err tf_mqtt_rows_each(const tf_mqtt_rows_reader *reader, tf_mqtt_record_kind kind);
TF_MUST_CHECK tf_err tf_mqtt_rows_find(const tf_mqtt_rows_reader *reader, const tf_mqtt_record_id *id);
/* Like tf_mqtt_rows_each on these rows, and removes each record after its visit. The visitor may be NULL. */
TF_MUST_CHECK tf_err tf_mqtt_rows_take(tf_rows *rows, const tf_mqtt_rows_reader *reader, tf_mqtt_record_kind kind);
bool tf_mqtt_rows_has(const tf_rows *rows, uint64_t relay, const tf_mqtt_record_id *id);

#endif
