#include "node/mqtt/access/access_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/config/secret.h"
#include "node/sys/edge_mem.h"

#define FILE_MAX ((off_t)32 * 1024 * 1024)
#define PATH_SHOWN 80u

typedef enum file_kind { PASSWORDS, ACL, AUTHORITIES, CRLS } file_kind;

/* Returns NULL, or what is wrong. */
static const char *read_all(tf_mqtt_file_text *text, int fd)
{
    struct stat about;
    if (fstat(fd, &about) != 0 || !S_ISREG(about.st_mode) || about.st_size > FILE_MAX) {
        return "expected a regular file of at most 32 MiB";
    }
    size_t room = (size_t)about.st_size + 1;
    text->bytes = malloc(room);
    if (text->bytes == NULL) {
        return "out of memory";
    }
    for (ssize_t got = 1; got != 0 && text->len < room;) {
        got = read(fd, text->bytes + text->len, room - text->len);
        if (got < 0 && errno != EINTR) {
            return strerror(errno);
        }
        text->len += got > 0 ? (size_t)got : 0;
    }
    return text->len != (size_t)about.st_size ? "it changed while it was read" : NULL;
}

static tf_err parse(tf_mqtt_files *files, file_kind kind, tf_mqtt_file_text text, char why[TF_WHY_MAX])
{
    tf_slice all = tf_slice_of(text.bytes, text.len);
    switch (kind) {
    case PASSWORDS:
        return tf_mqtt_passwords_parse(&files->passwords, all, why);
    case ACL:
        return tf_mqtt_acl_parse(&files->acl, all, why);
    case AUTHORITIES:
        return tf_mqtt_authorities_parse(&files->authorities, all, why);
    case CRLS:
        return tf_mqtt_authorities_add_crls(files->authorities, all, why);
    }
    TF_UNREACHABLE();
}

static tf_err load(tf_mqtt_files *files, file_kind kind, const char *path, char why[TF_WHY_MAX])
{
    char detail[TF_WHY_MAX];
    bool has_lines = kind == PASSWORDS || kind == ACL; /* these borrow their text, and errors start with a line */
    tf_mqtt_file_text text = {0};
    if (path[0] == '\0') {
        return TF_OK;
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO must not block */
    const char *problem = fd < 0 ? strerror(errno) : read_all(&text, fd);
    if (fd >= 0) {
        (void)close(fd);
    }
    if (problem == NULL && has_lines && text.len > 0 && memchr(text.bytes, '\0', text.len) != NULL) {
        problem = "it contains NUL bytes; if it is encoded as UTF-16, save it as UTF-8";
    }
    tf_err err = problem == NULL ? parse(files, kind, text, detail) : TF_ERR_USAGE;
    if (has_lines) {
        *(kind == ACL ? &files->acl_text : &files->password_text) = text;
    } else {
        free(text.bytes);
    }
    if (err != TF_ERR_USAGE) {
        return err == TF_OK ? TF_OK : tf_why_failed(err, "cannot read a file of [mqtt]", why);
    }
    size_t cut = strlen(path) > PATH_SHOWN ? strlen(path) - PATH_SHOWN : 0;
    (void)tf_why(why, "%s%s:%s%s", cut > 0 ? "..." : "", path + cut, problem != NULL || !has_lines ? " " : "",
                 problem != NULL ? problem : detail);
    (void)tf_withhold_secrets(why, true);
    return err;
}

tf_err tf_mqtt_files_load(tf_mqtt_files *files, const tf_config_mqtt_listener *config, char why[TF_WHY_MAX])
{
    tf_err err = load(files, PASSWORDS, config->password_file, why);
    if (err == TF_OK) {
        err = load(files, ACL, config->acl_file, why);
    }
    if (err == TF_OK) {
        err = load(files, AUTHORITIES, config->tls_ca, why);
    }
    return err == TF_OK ? load(files, CRLS, config->tls_crl, why) : err;
}

void tf_mqtt_files_clear(tf_mqtt_files *files)
{
    tf_mqtt_passwords_free(files->passwords);
    tf_mqtt_acl_free(files->acl);
    tf_mqtt_authorities_free(files->authorities);
    if (files->password_text.bytes != NULL) {
        tf_wipe(files->password_text.bytes, files->password_text.len);
    }
    free(files->password_text.bytes);
    free(files->acl_text.bytes);
    *files = (tf_mqtt_files){0};
}

static void check_crls(tf_mqtt_files *files, const tf_config_mqtt_listener *listener, tf_findings *findings)
{
    char why[TF_WHY_MAX];
    if (load(files, AUTHORITIES, listener->tls_ca, why) != TF_OK) {
        return; /* the listener's check reports it */
    }
    if (load(files, CRLS, listener->tls_crl, why) != TF_OK) {
        tf_findings_error(findings, tf_config_mqtt_label_of(listener->name, "tls_crl").text, why);
        return;
    }
    const char *warning = tf_mqtt_authorities_warning(files->authorities, tf_edge_wall_ms());
    if (warning != NULL) {
        tf_findings_warn(
            findings, tf_config_mqtt_label_of(listener->name, listener->tls_crl[0] != '\0' ? "tls_crl" : "tls_ca").text,
            warning);
    }
}

bool tf_mqtt_files_admit_nobody(const tf_mqtt_files *files, const tf_config *config,
                                const tf_config_mqtt_listener *listener, char why[TF_WHY_MAX])
{
    bool needs_password =
        listener->tls_ca[0] != '\0' ? listener->require_password : !tf_config_mqtt_admits_anonymous(config, listener);
    bool has_logins = !needs_password || config->gateway.token_secrets.count + config->gateway.token_keys.count > 0;
    (void)tf_why(why, "nobody can log in except with a token from `twofold token`; add users to a password_file, or %s",
                 listener->require_password ? "remove require_password" : "set tls_ca or anonymous = yes");
    return listener->addresses.count > 0 && !has_logins && tf_mqtt_passwords_decoy(files->passwords) == NULL;
}

bool tf_mqtt_files_have_doubtful_rule(const tf_mqtt_files *files, char why[TF_WHY_MAX])
{
    const unsigned line = tf_mqtt_acl_doubtful_line(files->acl);
    (void)tf_why(why, "line %u: a Unicode space or a trailing comment is part of the topic or name", line);
    return line != 0;
}

void tf_mqtt_files_check(const tf_config *config, const tf_config_mqtt_listener *listener, tf_findings *findings)
{
    char why[TF_WHY_MAX];
    tf_mqtt_files files = {0};
    if (load(&files, PASSWORDS, listener->password_file, why) != TF_OK) {
        tf_findings_error(findings, tf_config_mqtt_label_of(listener->name, "password_file").text, why);
    } else if (tf_mqtt_files_admit_nobody(&files, config, listener, why)) {
        tf_findings_warn(findings, tf_config_mqtt_label_of(listener->name, "").text, why);
    }
    if (load(&files, ACL, listener->acl_file, why) != TF_OK) {
        tf_findings_error(findings, tf_config_mqtt_label_of(listener->name, "acl_file").text, why);
    } else if (tf_mqtt_files_have_doubtful_rule(&files, why)) {
        tf_findings_warn(findings, tf_config_mqtt_label_of(listener->name, "acl_file").text, why);
    }
    check_crls(&files, listener, findings);
    tf_mqtt_files_clear(&files);
}
