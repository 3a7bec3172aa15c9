#include "node/store/tools/manifest.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include <openssl/evp.h>

#define PIECE ((size_t)256 * 1024)
#define SUM_BYTES 32u

static void to_hex(const uint8_t *bytes, char out[TF_SUM_TEXT])
{
    for (size_t i = 0; i < SUM_BYTES; i++) {
        (void)snprintf(out + 2 * i, 3, "%02x", bytes[i]);
    }
}

/* -- the text ------------------------------------------------------------------------------------------------------ */

size_t tf_manifest_format(const tf_manifest *m, char out[TF_MANIFEST_MAX])
{
    uint8_t digest[EVP_MAX_MD_SIZE];
    char sum[TF_SUM_TEXT];
    int len = snprintf(out, TF_MANIFEST_MAX,
                       "twofold-backup %u\ntwofold %s\ncreated %s\napplied-lsn %" PRIu64 "\nchannels %" PRIu64
                       "\nmessages %" PRIu64 "\nfile %s %" PRIu64 " %s\n",
                       TF_MANIFEST_VERSION, m->twofold, m->created, m->applied_lsn, m->channels, m->messages,
                       TF_MANIFEST_DB, m->size, m->sum);
    TF_ASSERT(len > 0 && (size_t)len < TF_MANIFEST_MAX - 2 * TF_SUM_TEXT);
    int summed = EVP_Digest(out, (size_t)len, digest, NULL, EVP_sha256(), NULL);
    TF_ASSERT(summed == 1); /* SHA-256 of a short text */
    to_hex(digest, sum);
    return (size_t)len + (size_t)snprintf(out + len, TF_MANIFEST_MAX - (size_t)len, "sum %s\n", sum);
}

/* Copies the printable characters that follow `key`, as far as they fit. Returns the rest of the text. */
static const char *take(const char *text, const char *key, char *out, size_t cap)
{
    size_t len = 0;
    text += strncmp(text, key, strlen(key)) == 0 ? strlen(key) : 0;
    for (; len + 1 < cap && text[len] > ' ' && text[len] <= '~'; len++) {
        out[len] = text[len];
    }
    out[len] = '\0';
    return text + len;
}

static const char *take_number(const char *text, const char *key, uint64_t *out)
{
    char digits[20];
    const char *rest = take(text, key, digits, sizeof(digits));
    *out = digits[strspn(digits, "0123456789")] == '\0' ? strtoull(digits, NULL, 10) : 0;
    return rest;
}

/* The fields are read leniently. Formatting them must then reproduce the input, which verifies its syntax and sum. */
tf_err tf_manifest_parse(tf_manifest *out, tf_slice bytes, char why[TF_WHY_MAX])
{
    static const char magic[] = "twofold-backup ";
    char text[TF_MANIFEST_MAX] = "";
    uint64_t version = 0;
    if (bytes.len > 0) {
        memcpy(text, bytes.data, bytes.len < sizeof(text) ? bytes.len : sizeof(text) - 1);
    }
    const char *at = take_number(text, magic, &version);
    if (version > TF_MANIFEST_VERSION && *at == '\n' && strncmp(text, magic, strlen(magic)) == 0) {
        return tf_why(why, "the backup has version %" PRIu64 "; this program supports versions up to %u", version,
                      TF_MANIFEST_VERSION);
    }
    at = take(at, "\ntwofold ", out->twofold, sizeof(out->twofold));
    at = take(at, "\ncreated ", out->created, sizeof(out->created));
    at = take_number(at, "\napplied-lsn ", &out->applied_lsn);
    at = take_number(at, "\nchannels ", &out->channels);
    at = take_number(at, "\nmessages ", &out->messages);
    at = take_number(at, "\nfile " TF_MANIFEST_DB " ", &out->size);
    (void)take(at, " ", out->sum, sizeof(out->sum));
    if (out->twofold[0] == '\0' || out->created[0] == '\0' || strspn(out->sum, "0123456789abcdef") != TF_SUM_TEXT - 1 ||
        !tf_slice_eq(bytes, tf_slice_of(text, tf_manifest_format(out, text)))) {
        (void)tf_why(why, "the %s is damaged or is not from a twofold backup", TF_MANIFEST_NAME);
        return TF_ERR_DAMAGED;
    }
    return TF_OK;
}

/* -- the file ------------------------------------------------------------------------------------------------------ */

tf_err tf_manifest_sum(const tf_files *files, const char *name, const tf_files *to_files, tf_file *to, tf_manifest *out)
{
    tf_file *file = NULL;
    EVP_MD_CTX *hash = EVP_MD_CTX_new();
    uint8_t *piece = malloc(PIECE);
    uint8_t sum[EVP_MAX_MD_SIZE];
    tf_err err = hash == NULL || piece == NULL ? TF_ERR_NOMEM : tf_files_open(files, name, TF_FILE_READ, &file);
    if (err == TF_OK && EVP_DigestInit_ex(hash, EVP_sha256(), NULL) != 1) {
        err = TF_ERR_CRYPTO;
    }
    out->size = 0;
    for (size_t got = PIECE; got == PIECE && err == TF_OK; out->size += got) {
        err = tf_files_read(files, file, out->size, piece, PIECE, &got);
        if (err == TF_OK && got > 0 && to != NULL) {
            err = tf_files_write(to_files, to, out->size, tf_slice_of(piece, got));
        }
        if (err == TF_OK && EVP_DigestUpdate(hash, piece, got) != 1) {
            err = TF_ERR_CRYPTO;
        }
    }
    if (err == TF_OK && EVP_DigestFinal_ex(hash, sum, NULL) != 1) {
        err = TF_ERR_CRYPTO;
    }
    if (err == TF_OK) {
        to_hex(sum, out->sum);
    }
    tf_files_close(files, file);
    free(piece);
    EVP_MD_CTX_free(hash);
    return err;
}
