#include "node/cli/backup_secrets.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include "handshake/key_formats.h"
#include "node/cli/report.h"
#include "node/sys/data_dir.h"

#define PREVIOUS_KEY_NAME TF_IDENTITY_FILE ".previous"
#define SECRET_MAX TF_KEY_FILE_MAX /* bytes; the relay reads no more of any of these files */

enum { KEY, PREVIOUS_KEY, ADMIN_TOKEN, TOKEN_SECRET, SECRETS = TOKEN_SECRET + TF_GATEWAY_LIST_MAX };

typedef struct secret {
    char name[32];     /* in the backup */
    tf_data_path path; /* at the relay */
    bool is_configured;
} secret;

typedef struct contents {
    uint8_t bytes[SECRET_MAX];
    size_t len;
} contents;

/* "" if the configuration names none. */
static const char *configured_path(const tf_config *config, size_t kind)
{
    if (config == NULL) {
        return "";
    }
    switch (kind) {
    case KEY:
        return config->key;
    case PREVIOUS_KEY:
        return config->previous_key;
    case ADMIN_TOKEN:
        return config->admin.token_file;
    default:
        kind -= TOKEN_SECRET;
        return kind < config->gateway.token_secrets.count ? config->gateway.token_secrets.items[kind] : "";
    }
}

/* False: this relay has no such secret. */
static bool locate(const tf_backup_secrets *secrets, size_t kind, secret *out)
{
    static const char *const names[] = {TF_IDENTITY_FILE, PREVIOUS_KEY_NAME, TF_ADMIN_TOKEN_FILE, TF_TOKEN_SECRET_FILE};
    const char *configured = configured_path(secrets->config, kind);
    if (kind <= TOKEN_SECRET) {
        (void)snprintf(out->name, sizeof(out->name), "%s", names[kind]);
    } else {
        (void)snprintf(out->name, sizeof(out->name), TF_TOKEN_SECRET_FILE ".%u", (unsigned)(kind - TOKEN_SECRET + 1));
    }
    out->is_configured = configured[0] != '\0';
    if (out->is_configured) {
        (void)snprintf(out->path.text, sizeof(out->path.text), "%s", configured);
        return true;
    }
    out->path = tf_data_path_of(secrets->store->directory, out->name);
    return kind != PREVIOUS_KEY && kind <= TOKEN_SECRET;
}

__attribute__((format(printf, 2, 3))) static void warn(const tf_backup_secrets *secrets, const char *format, ...)
{
    char text[2 * TF_PATH_MAX + TF_WHY_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    tf_report_append(secrets->warnings, TF_OBJECT(tf_field_str("message", text)));
}

static tf_slice slice_of(const contents *text)
{
    return tf_slice_of(text->bytes, text->len);
}

/* TF_ERR_CLOSED: there is no such file. */
static tf_err read_file(int directory, const char *path, contents *out, char why[TF_WHY_MAX])
{
    struct stat status;
    out->len = 0;
    const int fd = openat(directory, path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return errno == ENOENT ? TF_ERR_CLOSED : tf_why(why, "cannot open %s: %s", path, strerror(errno));
    }
    tf_err err = fstat(fd, &status) == 0 && S_ISREG(status.st_mode) ? TF_OK : tf_why(why, "%s is not a file", path);
    for (ssize_t got = 1; err == TF_OK && got > 0 && out->len < sizeof(out->bytes);) {
        got = read(fd, out->bytes + out->len, sizeof(out->bytes) - out->len);
        if (got < 0) {
            err = tf_why(why, "cannot read %s: %s", path, strerror(errno));
        } else {
            out->len += (size_t)got;
        }
    }
    (void)close(fd);
    return err;
}

/* -- backup -------------------------------------------------------------------------------------------------------- */

/* Root follows a link in another user's data directory only with the rights of that user. */
static tf_err read_original(const tf_cli_store *store, const secret *s, contents *out, char why[TF_WHY_MAX])
{
    if (store->uid == 0 || s->is_configured) {
        return read_file(AT_FDCWD, s->path.text, out, why);
    }
    const int directory = open(store->directory, O_PATH | O_DIRECTORY | O_CLOEXEC);
    const int gid = setfsgid(store->gid);
    const int uid = setfsuid(store->uid);
    const tf_err err = read_file(directory, s->name, out, why);
    (void)setfsuid((uid_t)uid);
    (void)setfsgid((gid_t)gid);
    (void)close(directory);
    return err;
}

static tf_err save(const tf_backup_secrets *secrets, const secret *s, char why[TF_WHY_MAX])
{
    contents text;
    char cause[TF_WHY_MAX];
    tf_err err = read_original(secrets->store, s, &text, cause);
    if (err == TF_OK) {
        err = tf_secret_file_create(tf_data_path_of(secrets->backup, s->name).text, slice_of(&text), why);
    } else if (err != TF_ERR_CLOSED) {
        (void)tf_why(why, "%s; use --without-secrets to copy only the store", cause);
    }
    tf_wipe(&text, sizeof(text));
    return err;
}

tf_err tf_backup_secrets_save(const tf_backup_secrets *secrets, char why[TF_WHY_MAX])
{
    secret s;
    for (size_t kind = 0; kind < SECRETS; kind++) {
        const tf_err err = locate(secrets, kind, &s) ? save(secrets, &s, why) : TF_ERR_CLOSED;
        if (err == TF_OK) {
            tf_report_append(secrets->copied, json_string(s.name));
        } else if (err != TF_ERR_CLOSED) {
            return err;
        } else if (kind == KEY) {
            warn(secrets, "the backup has no key, because %s does not exist%s", s.path.text,
                 secrets->config == NULL ? "; if the relay's configuration names one, add -c FILE" : "");
        }
    }
    return TF_OK;
}

/* -- restore ------------------------------------------------------------------------------------------------------- */

static bool exists(const secret *s)
{
    struct stat status;
    return lstat(s->path.text, &status) == 0;
}

static void warn_if_different(const tf_backup_secrets *secrets, const secret *s, size_t kind, const char *copy,
                              const contents *saved)
{
    contents present;
    if (read_file(AT_FDCWD, s->path.text, &present, NULL) != TF_OK ||
        !tf_slice_eq(slice_of(&present), slice_of(saved))) {
        warn(secrets, "kept %s, which differs from %s; %s", s->path.text, copy,
             kind <= PREVIOUS_KEY ? "peers that know only the backup's key will refuse the relay"
                                  : "the relay will refuse the tokens of the backup's secret");
    }
    tf_wipe(&present, sizeof(present));
}

static tf_err check_key(const char *copy, const contents *saved, char why[TF_WHY_MAX])
{
    tf_identity *identity = NULL;
    const tf_err err = tf_identity_parse(&identity, slice_of(saved));
    tf_identity_free(identity);
    if (err != TF_OK) {
        (void)tf_why(why, "%s %s; remove it to restore the rest", copy, tf_key_problem(slice_of(saved)));
    }
    return err == TF_OK ? TF_OK : TF_ERR_DAMAGED;
}

static tf_err create(const tf_backup_secrets *secrets, const secret *s, const contents *saved, char why[TF_WHY_MAX])
{
    const tf_err err = tf_secret_file_create(s->path.text, slice_of(saved), why);
    if (err == TF_OK) {
        tf_cli_give_file(secrets->store, s->path.text);
        tf_report_append(secrets->copied, json_string(s->name));
    }
    return err;
}

static tf_err restore(const tf_backup_secrets *secrets, const secret *s, size_t kind, char why[TF_WHY_MAX])
{
    contents saved;
    const tf_data_path copy = tf_data_path_of(secrets->backup, s->name);
    tf_err err = read_file(AT_FDCWD, copy.text, &saved, why);
    if (err == TF_OK && exists(s)) {
        warn_if_different(secrets, s, kind, copy.text, &saved);
    } else if (err == TF_OK) {
        err = kind <= PREVIOUS_KEY ? check_key(copy.text, &saved, why) : TF_OK;
        err = err != TF_OK ? err : create(secrets, s, &saved, why);
    }
    tf_wipe(&saved, sizeof(saved));
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

tf_err tf_backup_secrets_restore(const tf_backup_secrets *secrets, char why[TF_WHY_MAX])
{
    secret s;
    tf_err err = TF_OK;
    for (size_t kind = 0; err == TF_OK && kind < SECRETS; kind++) {
        err = locate(secrets, kind, &s) ? restore(secrets, &s, kind, why) : TF_OK;
    }
    if (err == TF_OK && locate(secrets, KEY, &s) && !exists(&s)) {
        warn(secrets,
             "the backup has no key, and %s does not exist; copy the relay's key there before you "
             "start it, or peers will refuse the relay",
             s.path.text);
    }
    return err;
}
