/* The two files that a relay keeps in the data directory: a copy of the last accepted configuration, and its
 * lifeline. Neither outlasts the acceptance of another configuration, so a withdrawn right cannot return.
 * After an older release has run, or in a read-only directory, they may be outdated and are not trusted. */
#ifndef TF_NODE_RELAY_FALLBACK_H
#define TF_NODE_RELAY_FALLBACK_H

#include "node/relay/lifeline.h"
#include "node/store/log/file_lock.h"
#include "node/sys/data_dir.h"

#define TF_FALLBACK_CAUSE_MAX 64u

typedef struct tf_fallback {
    tf_relay_flags flags;
    tf_log *log;
    tf_file_lock lock; /* on the data directory, since the lifeline has no store to keep a second relay out */
    char data[TF_PATH_MAX];
    tf_data_path copy_path;
    tf_data_path lifeline_path;
    tf_lifeline lifeline; /* also the record of connections, even if it may not run */
    char *accepted;       /* the text of the copy; NULL before tf_fallback_accept */
    unsigned acceptances; /* successes of that function */
    bool is_strict;       /* TF_FALLBACK_STRICT */
    bool is_kept;         /* the last accepted configuration is one to fall back to */
    bool may_run_copy;
    bool may_run_lifeline;
    bool awaits_address; /* the last tf_fallback_check_addresses has failed */
    bool is_unsaved;     /* tf_fallback_save should be repeated */
} tf_fallback;

/* True if the options ask for the fallback, and name a file that can be read more than once. */
bool tf_fallback_applies(const tf_daemon_options *options);
/* The caller frees *out after an error, too. */
TF_MUST_CHECK tf_err tf_fallback_open(tf_fallback **out, const tf_daemon_options *options, char why[TF_WHY_MAX]);
/* NULL is fine. */
void tf_fallback_free(tf_fallback *f);
/* For a relay that runs without the fallback, and would leave the files outdated. */
void tf_fallback_delete(const char *data, tf_log *log);

/* A lifeline that may be outdated gets the peers and services of the file, whose other parts may be invalid.
 * False: it may not run. The lifeline must exist. */
bool tf_fallback_prepare_lifeline(tf_fallback *f);
/* TF_ERR_USAGE: the file has been emptied, or in strict mode names another data directory or key. `text` may be NULL. */
TF_MUST_CHECK tf_err tf_fallback_check_file(const tf_fallback *f, const tf_config *config, const char *text,
                                            char why[TF_WHY_MAX]);
/* Why the file did not start, without any of its text, which may hold a secret. */
void tf_fallback_describe(const tf_fallback *f, const tf_daemon_failure *failure, char out[TF_FALLBACK_CAUSE_MAX]);
/* TF_ERR_IO: a missing listen address replaces one of the copy, so it is probably mistyped. */
TF_MUST_CHECK tf_err tf_fallback_check_addresses(tf_fallback *f, const tf_config *config, char why[TF_WHY_MAX]);
/* True if the file is valid, and passes that check now. */
bool tf_fallback_has_addresses(tf_fallback *f);
bool tf_fallback_copy_equals_file(const tf_fallback *f);
/* Replaces both files, or else deletes them. `data` is the directory with which the configuration runs.
 * After an error, the configuration must not take effect. */
TF_MUST_CHECK tf_err tf_fallback_accept(tf_fallback *f, const tf_config *config, const char *text, const char *data,
                                        char why[TF_WHY_MAX]);
/* Records that a joined peer of the accepted configuration has connected with its own URI. */
void tf_fallback_note_connected(tf_fallback *f, const tf_config *config, const tf_config_peer *peer);
void tf_fallback_save(tf_fallback *f);

#endif
