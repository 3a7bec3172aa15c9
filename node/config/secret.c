#include "node/config/secret.h"

#include <ctype.h>
#include <string.h>

#include "handshake/public.h"
#include "node/sys/ticket.h"

#define BASE64 "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
#define FRAGMENT_MIN 36u

static const char note[] = "<secret key withheld>";

static bool begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Paths, names and node ids are mostly in one case. */
static bool looks_random(const char *text, size_t len)
{
    size_t upper = 0;
    size_t lower = 0;
    for (size_t i = 0; i < len; i++) {
        upper += isupper((uint8_t)text[i]) != 0;
        lower += islower((uint8_t)text[i]) != 0;
    }
    return len >= FRAGMENT_MIN && upper >= len / 7 && lower >= len / 7;
}

/* The length of the secret at the start of the text, which begins with `run` base64 characters; 0 if there is none. */
static size_t secret_length(const char *text, size_t run, bool fragments)
{
    if (begins(text, "PRIVATE KEY-----")) {
        return strcspn(text, "\"'");
    }
    bool padded = text[run] == '=';
    if (padded && run == TF_IDENTITY_TEXT_LEN - 1) { /* our own format, whatever it begins with */
        return run + strspn(text + run, "=");
    }
    if (begins(text, "AAAAC3NzaC1lZDI1NTE5") || begins(text, "MCowBQYDK2Vw")) { /* public keys: OpenSSH, X.509 */
        return 0;
    }
    bool secret = begins(text, "MC4CAQAwBQYDK2Vw") /* PKCS #8 */ || ((padded || fragments) && looks_random(text, run));
    return secret ? run + strspn(text + run, "=") : 0;
}

/* Cuts database URLs that may hold a password down to their scheme. */
static bool withhold_urls(char *text)
{
    bool found = false;
    while ((text = strcasestr(text, "postgres")) != NULL) {
        text += strspn(text, "postgreqlPOSTGREQL");
        if (!begins(text, "://")) {
            continue;
        }
        text += 3;
        size_t len = strcspn(text, "\"'");
        size_t word = strcspn(text, " \"'");
        if (word >= 3 && strcspn(text, ":=") < word && !begins(text, "USER@")) {
            memset(text, '.', 3);
            memmove(text + 3, text + len, strlen(text + len) + 1);
            found = true;
        }
    }
    return found;
}

bool tf_withhold_secrets(char *text, bool fragments)
{
    bool found = withhold_urls(text);
    found = tf_ticket_withhold(text) || found;
    while (*text != '\0') {
        size_t run = strspn(text, BASE64);
        size_t len = secret_length(text, run, fragments);
        if (len >= sizeof(note)) {
            run = sizeof(note) - 1;
            memcpy(text, note, run);
            memmove(text + run, text + len, strlen(text + len) + 1);
            found = true;
        }
        text += run > 0 ? run : 1;
    }
    return found;
}
