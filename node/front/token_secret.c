/* The file that holds the key for tokens. */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/base/name.h"
#include "node/front/token.h"
#include "node/sys/data_dir.h"
#include "node/sys/edge_mem.h"

#define DIGITS 64u

void tf_token_secret_path(const tf_config_gateway *config, const char *data, char out[TF_PATH_MAX + 16])
{
    bool is_set = config->token_secrets.count > 0;
    (void)snprintf(out, TF_PATH_MAX + 16, is_set ? "%s" : "%s/" TF_TOKEN_SECRET_FILE,
                   is_set ? config->token_secrets.items[0] : data);
}

static tf_err create_file(const char *path, char why[TF_WHY_MAX])
{
    uint8_t text[DIGITS + 1] = {[DIGITS] = '\n'};
    for (size_t at = 0; at < DIGITS; at += 16) {
        tf_hex16(tf_rand_u64(tf_edge_rand()), text + at);
    }
    tf_err err = tf_secret_file_create(path, tf_slice_of(text, sizeof(text)), why);
    tf_wipe(text, sizeof(text));
    return access(path, F_OK) == 0 ? TF_OK : err; /* another process may have been first */
}

tf_err tf_token_secret_load(tf_token_secret *out, const char *path, bool create, char why[TF_WHY_MAX])
{
    struct stat status;
    tf_quoted name = tf_quote(tf_slice_str(path));
    if (create && access(path, F_OK) != 0 && errno == ENOENT && create_file(path, why) != TF_OK) {
        return TF_ERR_IO;
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return tf_why(why, "cannot open the token secret %s: %s", name.text, strerror(errno));
    }
    out->is_exposed = fstat(fd, &status) == 0 && (status.st_mode & S_IROTH) != 0;
    ssize_t got = read(fd, out->bytes, sizeof(out->bytes));
    int error = errno;
    (void)close(fd);
    if (got < 0) {
        return tf_why(why, "cannot read the token secret %s: %s", name.text, strerror(error));
    }
    const uint8_t *end = memchr(out->bytes, '\n', (size_t)got);
    out->len = end == NULL ? (size_t)got : (size_t)(end - out->bytes);
    out->len -= out->len > 0 && out->bytes[out->len - 1] == '\r';
    if (out->len == 0 || out->len > TF_TOKEN_SECRET_MAX || memchr(out->bytes, '\0', out->len) != NULL) {
        return tf_why(why, "the first line of the token secret %s must be text of 1 to %u bytes", name.text,
                      TF_TOKEN_SECRET_MAX);
    }
    return TF_OK;
}
