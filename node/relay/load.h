/* Reads a relay's configuration file and applies its flags, at the start and for each reload. */
#ifndef TF_NODE_RELAY_LOAD_H
#define TF_NODE_RELAY_LOAD_H

#include <jansson.h>

#include "node/relay/relay.h"
#include "node/sys/keyfile.h"

/* Errors and warnings go to the log, so that a stalled reader of stderr does not block a running relay. */
typedef struct tf_relay_load {
    const tf_relay_flags *flags;
    const char *path;         /* NULL: there is no file */
    const char *given;        /* NULL, or the text to use instead of reading the file */
    bool is_saved;            /* the file is one that the fallback has saved */
    const tf_config *current; /* NULL: the relay is starting */
    tf_log *log;
    json_t *messages; /* also receives them; may be NULL */

    /* Set by tf_relay_load_config. */
    char *text;        /* of the file, if it was read and is valid; the caller frees it */
    bool is_json;      /* the log takes only events */
    bool is_valid;     /* so far */
    bool has_bad_flag; /* at the start, this error is not logged */
    char first_error[TF_CONFIG_TEXT_MAX];
    unsigned error_line; /* of that error, or 0 */
} tf_relay_load;

/* *out starts as NULL. At the start, it also sets the log's level and format. TF_ERR_USAGE, or an internal error. */
TF_MUST_CHECK tf_err tf_relay_load_config(tf_config **out, tf_relay_load *load);
/* The ticket of --enroll, or NULL. */
const tf_ticket *tf_relay_flag_ticket(const tf_relay_flags *flags);
/* Finds and creates the data directory. With `config` NULL, [node] data does not count. */
TF_MUST_CHECK tf_err tf_relay_make_data_directory(char out[TF_PATH_MAX], const tf_config *config,
                                                  const tf_relay_flags *flags, char why[TF_WHY_MAX]);
/* Appends a text to a JSON array, which may be NULL. */
void tf_relay_collect_line(void *array, const char *text);

#endif
