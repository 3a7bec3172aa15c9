#include "node/relay/fallback.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/config/config_compare.h"
#include "node/relay/addresses.h"
#include "node/relay/load.h"

#define NOT_GENERATED "cannot generate " TF_LIFELINE_FILE

static bool has_text(const char *path, const char *text)
{
    char *old = NULL;
    const bool is_same = tf_config_read_text(&old, path, NULL) == TF_OK && strcmp(old, text) == 0;
    free(old);
    return is_same;
}

/* Spares the card a write if the file has this text already. */
static bool write_file(const char *path, const char *text, char why[TF_WHY_MAX])
{
    return has_text(path, text) || tf_secret_file_replace(path, tf_slice_str(text), why) == TF_OK;
}

void tf_fallback_delete(const char *data, tf_log *log)
{
    static const char *const names[] = {TF_LIFELINE_FILE, TF_FALLBACK_FILE, TF_FALLBACK_MARKER_FILE};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const tf_data_path path = tf_data_path_of(data, names[i]);
        if (!tf_data_delete(path.text)) {
            TF_LOG(log, TF_LOG_WARN, "fallback_not_deleted", NULL, tf_log_str("path", path.text),
                   tf_log_str("reason", strerror(errno)));
        }
    }
}

void tf_fallback_save(tf_fallback *f)
{
    char why[TF_WHY_MAX];
    const bool is_saved = write_file(f->lifeline_path.text, f->lifeline.text, why) &&
                          write_file(f->copy_path.text, f->accepted, why) &&
                          write_file(tf_data_path_of(f->data, TF_FALLBACK_MARKER_FILE).text, "", why);
    if (!is_saved && !f->is_unsaved) {
        TF_LOG(f->log, TF_LOG_WARN, "fallback_not_saved", NULL, tf_log_str("reason", why));
    }
    f->is_unsaved = !is_saved;
    f->may_run_copy = f->may_run_copy || is_saved;
}

/* False: a file may still hold other rights. */
static bool supersede_files(const tf_fallback *f, const char *lifeline, const char *copy)
{
    const bool is_for_other_path = f->lifeline.text == NULL;
    if (is_for_other_path && !tf_data_delete(f->copy_path.text)) {
        return false;
    }
    if (!write_file(f->lifeline_path.text, lifeline, NULL) && !tf_data_delete(f->lifeline_path.text)) {
        return false;
    }
    return write_file(f->copy_path.text, copy, NULL) || tf_data_delete(f->copy_path.text);
}

/* An empty path stands for `otherwise`. */
static bool is_same_file(const char *a, const char *b, const char *otherwise)
{
    struct stat files[2];
    a = a[0] != '\0' ? a : otherwise;
    b = b[0] != '\0' ? b : otherwise;
    if (stat(a, &files[0]) != 0 || stat(b, &files[1]) != 0) {
        return strcmp(a, b) == 0;
    }
    return files[0].st_dev == files[1].st_dev && files[0].st_ino == files[1].st_ino;
}

static bool changes_key(const tf_fallback *f, const tf_config *config)
{
    const tf_config *old = f->lifeline.config;
    return old != NULL && !is_same_file(config->key, old->key, tf_data_path_of(f->data, TF_IDENTITY_FILE).text);
}

static void set_directory(tf_fallback *f, const char *data)
{
    (void)snprintf(f->data, sizeof(f->data), "%s", data);
    f->copy_path = tf_data_path_of(data, TF_FALLBACK_FILE);
    f->lifeline_path = tf_data_path_of(data, TF_LIFELINE_FILE);
}

static void discard_files(tf_fallback *f)
{
    tf_fallback_delete(f->data, f->log);
    tf_file_lock_release(&f->lock);
    f->is_kept = f->is_unsaved = f->may_run_copy = f->may_run_lifeline = false;
}

/* The files of the former directory would become outdated. */
static void move_to(tf_fallback *f, const char *data)
{
    if (f->is_kept) {
        discard_files(f);
    }
    set_directory(f, data);
    discard_files(f);
}

static tf_err replace_files(tf_fallback *f, const char *lifeline, const char *copy, char why[TF_WHY_MAX])
{
    if (!tf_file_lock_is_held(&f->lock)) {
        (void)tf_file_lock_take_directory(&f->lock, f->data);
    }
    if (!supersede_files(f, lifeline, copy)) {
        if (f->is_strict && f->may_run_copy) {
            return tf_why_failed(TF_ERR_IO,
                                 "TWOFOLD_FALLBACK: the file is not accepted, because the previous one can be neither "
                                 "replaced nor deleted in the data directory",
                                 why);
        }
        f->may_run_copy = false;
    }
    f->is_kept = f->may_run_lifeline = true;
    return TF_OK;
}

tf_err tf_fallback_accept(tf_fallback *f, const tf_config *config, const char *text, const char *data,
                          char why[TF_WHY_MAX])
{
    const bool moves = !is_same_file(data, f->data, "");
    const tf_lifeline record = moves || changes_key(f, config) ? (tf_lifeline){0} : f->lifeline;
    const bool is_wanted = f->is_strict || tf_config_joins(config);
    if (moves) {
        move_to(f, data);
    }
    if (!is_wanted && f->lifeline.text == NULL) { /* otherwise it may be running, and must get the new rights */
        discard_files(f);
        return TF_OK;
    }
    tf_lifeline lifeline = {0};
    char *copy = strdup(text);
    tf_err err = copy != NULL ? tf_lifeline_make(&lifeline, config, &f->flags, &record, NULL) : TF_ERR_NOMEM;
    if (err != TF_OK && !f->is_strict) {
        TF_LOG(f->log, TF_LOG_WARN, "fallback_not_saved", NULL, tf_log_str("reason", NOT_GENERATED));
        discard_files(f);
        free(copy);
        return TF_OK;
    }
    if (err != TF_OK) {
        (void)tf_why_failed(err, "TWOFOLD_FALLBACK: " NOT_GENERATED, why);
    } else if (is_wanted) {
        err = replace_files(f, lifeline.text, copy, why);
    } else {
        discard_files(f);
    }
    if (err != TF_OK) {
        tf_lifeline_clear(&lifeline);
        free(copy);
        return err;
    }
    tf_lifeline_clear(&f->lifeline);
    free(f->accepted);
    f->lifeline = lifeline;
    f->accepted = copy;
    f->acceptances++;
    if (f->is_kept) {
        tf_fallback_save(f); /* on a full disk, a deletion may have made room */
    }
    return TF_OK;
}

void tf_fallback_note_connected(tf_fallback *f, const tf_config *config, const tf_config_peer *peer)
{
    tf_lifeline lifeline;
    if (f->is_kept && tf_lifeline_make(&lifeline, config, &f->flags, &f->lifeline, peer) == TF_OK) {
        tf_lifeline_clear(&f->lifeline);
        f->lifeline = lifeline;
        tf_fallback_save(f);
    }
}

static bool is_empty_file(const char *path)
{
    char *text = NULL;
    const bool is_empty = tf_config_read_text(&text, path, NULL) == TF_OK && tf_config_text_is_empty(text);
    free(text);
    return is_empty;
}

/* A relay that joins through its flags may always have had an empty file. */
static tf_err check_not_emptied(const tf_fallback *f, const char *text, char why[TF_WHY_MAX])
{
    if (f->is_kept && text != NULL && tf_config_text_is_empty(text) && !is_empty_file(f->copy_path.text)) {
        return tf_why(why,
                      "the file is empty, but this node has joined a peer; to leave it, write at least one setting");
    }
    return TF_OK;
}

tf_err tf_fallback_check_file(const tf_fallback *f, const tf_config *config, const char *text, char why[TF_WHY_MAX])
{
    if (!f->is_strict) {
        return check_not_emptied(f, text, why);
    }
    if (!is_same_file(config->data, f->data, f->data)) {
        return tf_why(why, "TWOFOLD_FALLBACK: [node] data is not %s; remove it, or give the same directory with --data",
                      tf_quote(tf_slice_str(f->data)).text);
    }
    if (f->may_run_lifeline && changes_key(f, config) && !tf_lifeline_is_unproven(&f->lifeline)) {
        return tf_why(why, "TWOFOLD_FALLBACK: the file changes [node] key, so peers would not know this node");
    }
    return TF_OK;
}

void tf_fallback_describe(const tf_fallback *f, const tf_daemon_failure *failure, char out[TF_FALLBACK_CAUSE_MAX])
{
    static const char *const causes[] = {[TF_DAEMON_FLAGS] = "a flag was invalid",
                                         [TF_DAEMON_CONFIG] = "its file was invalid",
                                         [TF_DAEMON_IDENTITY] = "it could not use a key or the data directory",
                                         [TF_DAEMON_STORE] = "it could not open the store",
                                         [TF_DAEMON_LISTENERS] = "it could not listen on an address",
                                         [TF_DAEMON_PEERS] = "it could not dial a peer",
                                         [TF_DAEMON_FRONTS] = "a section of its file could not start"};
    const char *cause = causes[failure->stage];
    if (access(f->flags.config_path, R_OK) != 0) {
        cause = "its file was missing or unreadable";
    } else if (is_empty_file(f->flags.config_path)) {
        cause = "its file was empty";
    } else if (failure->line != 0) {
        (void)snprintf(out, TF_FALLBACK_CAUSE_MAX, "line %u of its file was invalid", failure->line);
        return;
    }
    (void)snprintf(out, TF_FALLBACK_CAUSE_MAX, "%s", cause);
}

tf_err tf_fallback_check_addresses(tf_fallback *f, const tf_config *config, char why[TF_WHY_MAX])
{
    tf_config *copy = NULL;
    tf_relay_load load = {.flags = &f->flags, .path = f->copy_path.text, .is_saved = true};
    const bool has_copy = f->is_strict && f->may_run_copy && tf_relay_load_config(&copy, &load) == TF_OK;
    const tf_err err = has_copy ? tf_addresses_check_replaced(config, copy, &f->flags.settings, why) : TF_OK;
    f->awaits_address = err != TF_OK;
    tf_config_free(copy);
    free(load.text);
    return err;
}

bool tf_fallback_has_addresses(tf_fallback *f)
{
    char why[TF_WHY_MAX];
    tf_config *file = NULL;
    tf_relay_load load = {.flags = &f->flags, .path = f->flags.config_path};
    const bool is_valid = tf_relay_load_config(&file, &load) == TF_OK;
    const bool has_addresses = is_valid && tf_fallback_check_addresses(f, file, why) == TF_OK;
    tf_config_free(file);
    free(load.text);
    return has_addresses;
}

bool tf_fallback_copy_equals_file(const tf_fallback *f)
{
    char *file = NULL;
    const bool is_read = tf_config_read_text(&file, f->flags.config_path, NULL) == TF_OK;
    const bool is_same = is_read && has_text(f->copy_path.text, file);
    free(file);
    return is_same;
}

/* A relay without the fallback locks only its store. A file system without locks is no reason to stop. */
static tf_err lock_directory(tf_fallback *f, char why[TF_WHY_MAX])
{
    const bool is_in_use = (!tf_file_lock_take_directory(&f->lock, f->data) && errno == EWOULDBLOCK) ||
                           tf_file_is_locked(tf_data_path_of(f->data, TF_STORE_FOLDER "/lock").text);
    if (is_in_use) {
        return tf_why(why, "%s is in use by another relay; each relay needs its own data directory", f->data);
    }
    return TF_OK;
}

/* After an error, ext4 refuses writes although it is still mounted for writing. A full disk still allows deletions. */
static bool can_change(const tf_fallback *f, const char *marker)
{
    const bool has_failed = utimensat(AT_FDCWD, marker, NULL, 0) != 0 && (errno == EROFS || errno == EIO);
    return !has_failed && access(f->data, W_OK) == 0;
}

/* Another configuration may have run without updating the files. Releases up to 0.4 do not update them, but delete
 * the empty marker when they create their admin socket. */
static void decide_what_may_run(tf_fallback *f)
{
    const tf_data_path path = tf_data_path_of(f->data, TF_FALLBACK_MARKER_FILE);
    struct stat marker;
    const bool has_marker = stat(path.text, &marker) == 0 && S_ISREG(marker.st_mode);
    f->may_run_copy = has_marker && can_change(f, path.text);
    f->may_run_lifeline = f->may_run_copy;
}

bool tf_fallback_prepare_lifeline(tf_fallback *f)
{
    char *file = NULL;
    if (!f->may_run_lifeline && tf_config_read_text(&file, f->flags.config_path, NULL) == TF_OK) {
        f->may_run_lifeline = tf_lifeline_take_access(&f->lifeline, file, &f->flags) == TF_OK;
    }
    free(file);
    return f->may_run_lifeline;
}

bool tf_fallback_applies(const tf_daemon_options *options)
{
    struct stat file;
    const char *path = options->flags.config_path;
    if (options->fallback == TF_FALLBACK_OFF || path == NULL) {
        return false;
    }
    return options->fallback == TF_FALLBACK_STRICT || stat(path, &file) != 0 || !S_ISFIFO(file.st_mode);
}

/* Finds the kept files in a directory, which need not exist. */
static tf_err look_in(tf_fallback *f, const char *data)
{
    set_directory(f, data);
    const tf_err err = tf_lifeline_read(&f->lifeline, f->lifeline_path.text, &f->flags);
    f->is_kept = err == TF_OK && (f->is_strict || f->flags.join_count > 0 || tf_config_joins(f->lifeline.config));
    if (f->is_kept) {
        decide_what_may_run(f);
    } else {
        tf_lifeline_clear(&f->lifeline);
    }
    return err == TF_ERR_USAGE ? TF_OK : err;
}

static tf_err open_strict(tf_fallback *f, char why[TF_WHY_MAX])
{
    char data[TF_PATH_MAX];
    tf_err err = tf_relay_make_data_directory(data, NULL, &f->flags, why);
    err = err != TF_OK ? err : look_in(f, data);
    return err != TF_OK ? err : lock_directory(f, why);
}

/* [node] data of a file whose other lines may be invalid. False: it has no such line. */
static bool read_data_line(char out[TF_PATH_MAX], const char *path)
{
    char *file = NULL;
    tf_config *config = NULL;
    char *line = tf_config_read_text(&file, path, NULL) == TF_OK ? tf_config_text_of_data(file) : NULL;
    tf_config_errors *errors = malloc(sizeof(*errors));
    const bool is_valid = line != NULL && errors != NULL && tf_config_parse(&config, path, line, errors) == TF_OK;
    (void)snprintf(out, TF_PATH_MAX, "%s", is_valid ? config->data : "");
    tf_config_free(config);
    free(errors);
    free(line);
    free(file);
    return out[0] != '\0';
}

/* A line [node] data may be new or mistyped, so the default directory is searched too, unless a relay is using it. */
static tf_err open_if_joined(tf_fallback *f, char why[TF_WHY_MAX])
{
    char data[TF_PATH_MAX];
    const tf_config *flagged = TF_CONFIG_CHOOSE(NULL, &f->flags.settings, data);
    const bool has_line = flagged == NULL && read_data_line(data, f->flags.config_path);
    if (flagged == NULL && !has_line && tf_data_default_path(data, NULL) != TF_OK) {
        return TF_OK; /* the start reports it */
    }
    tf_err err = look_in(f, flagged != NULL ? flagged->data : data);
    if (f->is_kept) {
        return lock_directory(f, why);
    }
    if (err == TF_OK && has_line && tf_data_default_path(data, NULL) == TF_OK) {
        err = look_in(f, data);
        f->is_kept = f->is_kept && lock_directory(f, NULL) == TF_OK;
    }
    return err;
}

tf_err tf_fallback_open(tf_fallback **out, const tf_daemon_options *options, char why[TF_WHY_MAX])
{
    tf_fallback *f = *out = malloc(sizeof(*f));
    if (f == NULL) {
        return TF_ERR_NOMEM;
    }
    *f = (tf_fallback){.flags = options->flags, .log = options->log};
    f->is_strict = options->fallback == TF_FALLBACK_STRICT;
    return f->is_strict ? open_strict(f, why) : open_if_joined(f, why);
}

void tf_fallback_free(tf_fallback *f)
{
    if (f == NULL) {
        return;
    }
    tf_file_lock_release(&f->lock);
    tf_lifeline_clear(&f->lifeline);
    free(f->accepted);
    free(f);
}
