#include "node/mqtt/access_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/config/secret.h"

#define FILE_MAX ((off_t)32 * 1024 * 1024)
#define PATH_SHOWN 80u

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
    if (text->len != (size_t)about.st_size) {
        return "it changed while it was read";
    }
    return memchr(text->bytes, '\0', text->len) != NULL
               ? "it contains NUL bytes; if it is encoded as UTF-16, save it as UTF-8"
               : NULL;
}

static tf_err load(tf_mqtt_files *files, bool is_acl, const char *path, char why[TF_WHY_MAX])
{
    char at_line[TF_WHY_MAX];
    tf_mqtt_file_text *text = is_acl ? &files->acl_text : &files->password_text;
    if (path[0] == '\0') {
        return TF_OK;
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO must not block */
    const char *problem = fd < 0 ? strerror(errno) : read_all(text, fd);
    if (fd >= 0) {
        (void)close(fd);
    }
    tf_err err = TF_ERR_USAGE;
    if (problem == NULL) {
        tf_slice all = tf_slice_of(text->bytes, text->len);
        err = is_acl ? tf_mqtt_acl_parse(&files->acl, all, at_line)
                     : tf_mqtt_passwords_parse(&files->passwords, all, at_line);
    }
    if (err != TF_ERR_USAGE) {
        return err == TF_OK ? TF_OK : tf_why_failed(err, "cannot read a file of [mqtt]", why);
    }
    size_t cut = strlen(path) > PATH_SHOWN ? strlen(path) - PATH_SHOWN : 0;
    (void)tf_why(why, "%s%s:%s%s", cut > 0 ? "..." : "", path + cut, problem != NULL ? " " : "",
                 problem != NULL ? problem : at_line);
    (void)tf_withhold_secrets(why, true);
    return err;
}

tf_err tf_mqtt_files_load(tf_mqtt_files *files, const tf_config_mqtt *config, char why[TF_WHY_MAX])
{
    tf_err err = load(files, false, config->password_file, why);
    return err == TF_OK ? load(files, true, config->acl_file, why) : err;
}

void tf_mqtt_files_clear(tf_mqtt_files *files)
{
    tf_mqtt_passwords_free(files->passwords);
    tf_mqtt_acl_free(files->acl);
    if (files->password_text.bytes != NULL) {
        tf_wipe(files->password_text.bytes, files->password_text.len);
    }
    free(files->password_text.bytes);
    free(files->acl_text.bytes);
    *files = (tf_mqtt_files){0};
}

void tf_mqtt_files_check(const tf_config *config, tf_findings *findings)
{
    const tf_config_mqtt *mqtt = &config->mqtt;
    char why[TF_WHY_MAX];
    tf_mqtt_files files = {0};
    bool has_logins = tf_config_mqtt_admits_anonymous(config) || mqtt->tls_ca[0] != '\0' ||
                      config->gateway.token_secrets.count + config->gateway.token_keys.count > 0;
    if (load(&files, false, mqtt->password_file, why) != TF_OK) {
        tf_findings_error(findings, "[mqtt] password_file", why);
    } else if (mqtt->addresses.count > 0 && !has_logins && tf_mqtt_passwords_decoy(files.passwords) == NULL) {
        tf_findings_warn(findings, "[mqtt]",
                         "nobody can log in except with a token from `twofold token`; add users to a password_file, "
                         "or set tls_ca or anonymous = yes");
    }
    if (load(&files, true, mqtt->acl_file, why) != TF_OK) {
        tf_findings_error(findings, "[mqtt] acl_file", why);
    }
    tf_mqtt_files_clear(&files);
}
