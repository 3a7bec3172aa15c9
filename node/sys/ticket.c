#include "node/sys/ticket.h"

#include <stdio.h>
#include <strings.h>
#include <unistd.h>
#include <xxhash.h>

#include "node/sys/target.h"
#include "proto/base32.h"
#include "proto/wire.h"

#define VERSION 1u
#define PREFIX_LEN (sizeof(TF_TICKET_PREFIX) - 1)
#define CHECKSUM_LEN 4u
#define NEVER_EXPIRES UINT32_MAX
#define LIST_BYTES_MAX (1 + TF_TICKET_RELAYS_MAX * (TF_NODE_ID_LEN + 3 + TF_ENDPOINT_HOST_MAX))
#define BYTES_MAX (1 + TF_TICKET_SECRET_LEN + 4 + 1 + TF_PEER_NAME_MAX + LIST_BYTES_MAX + CHECKSUM_LEN)
#define WITHHELD "[a ticket]"
#define REMOTE_LIKE_MAX 64u /* a shorter word with the prefix may be the name of a remote, a file or a peer */

static_assert(PREFIX_LEN + TF_BASE32_LEN(BYTES_MAX) < TF_TICKET_TEXT_MAX, "every ticket fits");
static_assert(1 + TF_PEER_NAME_MAX + LIST_BYTES_MAX <= TF_ENROLL_ANSWER_MAX, "every answer fits");
static_assert(2 + TF_TICKET_SECRET_LEN + TF_PEER_NAME_MAX <= TF_ENROLL_REQUEST_MAX, "every request fits");
static_assert(TF_TICKET_RELAYS_MAX == 1 + TF_URI_OR_MAX, "a list is a URI");

/* -- fields -------------------------------------------------------------------------------------------------------- */

static void write_text(tf_writer *w, const char *text)
{
    const tf_slice bytes = tf_slice_str(text);
    tf_wr_u8(w, (uint8_t)bytes.len);
    tf_wr_bytes(w, bytes);
}

static void read_bytes(tf_reader *r, uint8_t *out, size_t len)
{
    const tf_slice bytes = tf_rd_bytes(r, len);
    if (bytes.len > 0) {
        memcpy(out, bytes.data, bytes.len);
    }
}

static void read_name(tf_reader *r, char out[TF_PEER_NAME_MAX + 1])
{
    const tf_slice name = tf_rd_bytes(r, tf_rd_u8(r));
    out[0] = '\0';
    if (tf_peer_name_is_valid(name)) {
        memcpy(out, name.data, name.len);
        out[name.len] = '\0';
    } else if (name.len > 0) {
        tf_rd_fail(r);
    }
}

static void write_list(tf_writer *w, const tf_relay_list *list)
{
    tf_wr_u8(w, (uint8_t)list->count);
    for (const tf_uri_via *relay = list->items; relay < list->items + list->count; relay++) {
        tf_wr_bytes(w, tf_slice_of(relay->node.bytes, TF_NODE_ID_LEN));
        tf_wr_u16(w, relay->address.port);
        write_text(w, relay->address.host);
    }
}

/* False: the host is not usable here, such as an address with the scope of an interface that this machine lacks. */
static bool read_relay(tf_reader *r, tf_uri_via *out)
{
    char text[TF_ENDPOINT_TEXT_MAX];
    tf_endpoint raw = {.host = ""};
    read_bytes(r, out->node.bytes, TF_NODE_ID_LEN);
    raw.port = tf_rd_u16(r);
    const size_t len = tf_rd_u8(r);
    read_bytes(r, (uint8_t *)raw.host, len);
    return strlen(raw.host) == len && strpbrk(raw.host, "&?@= \t\r\n") == NULL &&
           tf_endpoint_parse(&out->address, tf_slice_str(tf_endpoint_format(&raw, text)), false, NULL) == TF_OK;
}

static void read_list(tf_reader *r, tf_relay_list *out)
{
    const size_t count = tf_rd_u8(r);
    if (count > TF_TICKET_RELAYS_MAX) {
        tf_rd_fail(r);
    }
    out->count = 0;
    for (size_t i = 0; i < count && tf_rd_ok(r); i++) {
        out->count += read_relay(r, &out->items[out->count]) ? 1u : 0u;
    }
}

/* -- tickets ------------------------------------------------------------------------------------------------------- */

const char *tf_ticket_format(const tf_ticket *ticket, char out[TF_TICKET_TEXT_MAX])
{
    uint8_t bytes[BYTES_MAX];
    tf_writer w;
    const uint64_t seconds = (uint64_t)ticket->expires_ms / 1000;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_wr_u8(&w, VERSION);
    tf_wr_bytes(&w, tf_slice_of(ticket->secret, TF_TICKET_SECRET_LEN));
    tf_wr_u32(&w, seconds < NEVER_EXPIRES ? (uint32_t)seconds : NEVER_EXPIRES);
    write_text(&w, ticket->name);
    write_list(&w, &ticket->relays);
    tf_wr_u32(&w, XXH32(bytes, tf_wr_len(&w), 0));
    memcpy(out, TF_TICKET_PREFIX, sizeof(TF_TICKET_PREFIX));
    tf_base32_encode(tf_slice_of(bytes, tf_wr_len(&w)), out + PREFIX_LEN);
    explicit_bzero(bytes, sizeof(bytes));
    return out;
}

static bool is_space(uint8_t c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

static tf_slice trim(tf_slice text)
{
    if (text.len >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0) {
        text = tf_slice_of(text.data + 3, text.len - 3);
    }
    while (text.len > 0 && is_space(text.data[0])) {
        text = tf_slice_of(text.data + 1, text.len - 1);
    }
    while (text.len > 0 && is_space(text.data[text.len - 1])) {
        text.len--;
    }
    return text;
}

/* Returns the bytes before the checksum; none if the text is damaged. Each ticket has only one text. */
static tf_slice decode(tf_slice text, uint8_t out[BYTES_MAX])
{
    const tf_slice none = {out, 0};
    const size_t len = tf_base32_decode(text, out, BYTES_MAX);
    if (len <= CHECKSUM_LEN) {
        return none;
    }
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(out + len - CHECKSUM_LEN, CHECKSUM_LEN));
    return tf_rd_u32(&r) == XXH32(out, len - CHECKSUM_LEN, 0) ? tf_slice_of(out, len - CHECKSUM_LEN) : none;
}

static tf_err read_ticket(tf_ticket *out, tf_slice bytes, char why[TF_WHY_MAX])
{
    tf_reader r;
    tf_rd_init(&r, bytes);
    if (bytes.len == 0) {
        return tf_why(why, "the ticket is damaged or incomplete; copy the whole line that `twofold invite` printed");
    }
    if (tf_rd_u8(&r) != VERSION) {
        return tf_why(why, "the ticket comes from a newer release; upgrade twofold on this machine");
    }
    read_bytes(&r, out->secret, TF_TICKET_SECRET_LEN);
    const uint32_t seconds = tf_rd_u32(&r);
    out->expires_ms = seconds == NEVER_EXPIRES ? INT64_MAX : (int64_t)seconds * 1000;
    read_name(&r, out->name);
    read_list(&r, &out->relays);
    if (tf_rd_end(&r) != TF_OK) {
        return tf_why(why, "the ticket is damaged: it has an invalid field");
    }
    return out->relays.count > 0 ? TF_OK : tf_why(why, "the ticket has no address that this machine can use");
}

tf_err tf_ticket_parse(tf_ticket *out, tf_slice text, char why[TF_WHY_MAX])
{
    uint8_t bytes[BYTES_MAX];
    tf_ticket ticket = {.name = ""};
    text = trim(text);
    if (text.len < PREFIX_LEN || memcmp(text.data, TF_TICKET_PREFIX, PREFIX_LEN) != 0) {
        return tf_why(why, "the ticket is %s; `twofold invite` prints a line that begins with " TF_TICKET_PREFIX,
                      text.len == 0 ? "empty" : "damaged, or is not a ticket");
    }
    tf_err err = read_ticket(&ticket, decode(tf_slice_of(text.data + PREFIX_LEN, text.len - PREFIX_LEN), bytes), why);
    if (err == TF_OK) {
        *out = ticket;
    }
    explicit_bzero(bytes, sizeof(bytes));
    explicit_bzero(ticket.secret, sizeof(ticket.secret));
    return err;
}

bool tf_ticket_is_meant(const char *text)
{
    const char *word = (const char *)trim(tf_slice_str(text)).data;
    return text != NULL && text[0] != '\0' && strncmp(word, TF_TICKET_PREFIX, PREFIX_LEN) == 0 &&
           strcspn(word, "?@") > REMOTE_LIKE_MAX;
}

bool tf_ticket_withhold(char *text)
{
    bool found = false;
    for (char *at = text; (at = strstr(at, TF_TICKET_PREFIX)) != NULL; at++) {
        const size_t len = strspn(at, TF_BASE32_ALPHABET);
        if (len >= 2 * PREFIX_LEN) { /* the secret comes first, so a shortened quote has some of it */
            memmove(at + sizeof(WITHHELD) - 1, at + len, strlen(at + len) + 1);
            memcpy(at, WITHHELD, sizeof(WITHHELD) - 1); /* NOLINT(bugprone-not-null-terminated-result) */
            found = true;
        }
    }
    return found;
}

/* -- the request and its answer ------------------------------------------------------------------------------------ */

enum { HAS_SECRET = 1, MUST_APPLY = 2, HAS_KEYS = 4 };

const char *tf_ticket_use_text(tf_ticket_use use)
{
    static const char *const texts[] = {
        [TF_TICKET_PENDING] = "the relay will apply it when its store works again",
        [TF_TICKET_UNNAMED] =
            "this key is already enrolled, and the ticket does not name it; use `invite NAME --replace`",
        [TF_TICKET_OTHER_NAME] = "this key is already enrolled under another name",
        [TF_TICKET_CLOSED] = "it has expired, was revoked, or was used by another key",
        [TF_TICKET_UNKNOWN] = "the relay has no such invitation",
        [TF_TICKET_CONFIGURED] = "the relay's configuration already has this key",
        [TF_TICKET_INAPPLICABLE] = "the relay cannot apply it to this key, which may have too many groups"};
    return texts[use];
}

tf_slice tf_enroll_request_write(const tf_enroll_request *request, uint8_t buf[TF_ENROLL_REQUEST_MAX])
{
    tf_writer w;
    tf_wr_init(&w, buf, TF_ENROLL_REQUEST_MAX);
    tf_wr_u8(&w, (uint8_t)((request->has_secret ? HAS_SECRET : 0) | (request->must_apply ? MUST_APPLY : 0) |
                           (request->saved.len > 0 ? HAS_KEYS : 0)));
    if (request->has_secret) {
        tf_wr_bytes(&w, tf_slice_of(request->secret, TF_TICKET_SECRET_LEN));
        write_text(&w, request->name);
    }
    const size_t len = request->saved.len < tf_wr_left(&w) ? request->saved.len
                                                           : (tf_wr_left(&w) - 1) / TF_KEY_TAG_LEN * TF_KEY_TAG_LEN;
    if (len > 0) {
        tf_wr_u8(&w, (uint8_t)len);
        tf_wr_bytes(&w, tf_slice_of(request->saved.bytes, len));
    }
    return tf_slice_of(buf, tf_wr_len(&w));
}

tf_err tf_enroll_request_read(tf_enroll_request *out, tf_slice bytes)
{
    tf_reader r;
    tf_rd_init(&r, bytes);
    const unsigned flags = tf_rd_u8(&r);
    *out = (tf_enroll_request){.has_secret = (flags & HAS_SECRET) != 0, .must_apply = (flags & MUST_APPLY) != 0};
    if (out->has_secret) {
        read_bytes(&r, out->secret, TF_TICKET_SECRET_LEN);
        read_name(&r, out->name);
    }
    if ((flags & HAS_KEYS) != 0) {
        const tf_slice tags = tf_rd_bytes(&r, tf_rd_u8(&r));
        out->saved = tf_key_tags_of(tags);
        if (out->saved.len != tags.len || bytes.len > TF_ENROLL_REQUEST_MAX) {
            tf_rd_fail(&r);
        }
    }
    return tf_rd_ok(&r) ? TF_OK : TF_ERR_PEER_SYNTAX;
}

tf_slice tf_enroll_answer_write(const tf_enroll_answer *answer, uint8_t buf[TF_ENROLL_ANSWER_MAX])
{
    tf_writer w;
    tf_wr_init(&w, buf, TF_ENROLL_ANSWER_MAX);
    write_text(&w, answer->name);
    write_list(&w, &answer->relays);
    if (answer->use != TF_TICKET_USED || answer->changes.count > 0) {
        tf_wr_u8(&w, (uint8_t)answer->use);
    }
    if (answer->changes.count > 0) { /* all fit, unless eight host names average 190 characters */
        const size_t room = (tf_wr_left(&w) - 1) / sizeof(tf_key_change);
        const size_t count = answer->changes.count < room ? answer->changes.count : room;
        tf_wr_u8(&w, (uint8_t)count);
        for (size_t i = 0; i < count; i++) {
            tf_wr_bytes(&w, tf_slice_of(answer->changes.items[i].previous.bytes, TF_NODE_ID_LEN));
            tf_wr_bytes(&w, tf_slice_of(answer->changes.items[i].key.bytes, TF_NODE_ID_LEN));
        }
    }
    return tf_slice_of(buf, tf_wr_len(&w));
}

tf_err tf_enroll_answer_read(tf_enroll_answer *out, tf_slice bytes)
{
    tf_reader r;
    tf_rd_init(&r, bytes);
    read_name(&r, out->name);
    read_list(&r, &out->relays);
    const unsigned use = tf_rd_left(&r) > 0 ? tf_rd_u8(&r) : TF_TICKET_USED;
    out->use = use < TF_TICKET_INAPPLICABLE ? (tf_ticket_use)use : TF_TICKET_INAPPLICABLE;
    const size_t count = tf_rd_left(&r) > 0 ? tf_rd_u8(&r) : 0;
    const bool is_whole = count <= TF_TICKET_RELAYS_MAX && count * sizeof(tf_key_change) <= tf_rd_left(&r);
    out->changes.count = is_whole ? count : 0;
    for (size_t i = 0; i < out->changes.count; i++) {
        read_bytes(&r, out->changes.items[i].previous.bytes, TF_NODE_ID_LEN);
        read_bytes(&r, out->changes.items[i].key.bytes, TF_NODE_ID_LEN);
    }
    return tf_rd_ok(&r) ? TF_OK : TF_ERR_PEER_SYNTAX;
}

/* -- lists of relays ----------------------------------------------------------------------------------------------- */

static bool names_relays(const char *options)
{
    for (const char *at = options; *at != '\0'; at += strcspn(at, "&"), at += strspn(at, "&")) {
        if (strncmp(at, "or=", 3) == 0 || strncmp(at, "via=", 4) == 0) {
            return true;
        }
    }
    return false;
}

tf_err tf_relay_list_uri(const tf_relay_list *list, const char *options, char out[TF_URI_TEXT_MAX],
                         char why[TF_WHY_MAX])
{
    char id[TF_NODE_ID_TEXT_LEN + 1];
    char address[TF_ENDPOINT_TEXT_MAX];
    tf_target uri;
    options += options[0] == '?' ? 1 : 0;
    if (names_relays(options)) {
        return tf_why(why, "or= and via= cannot be used here, because the ticket names the relays");
    }
    tf_node_id_format(&list->items[0].node, id);
    size_t len =
        (size_t)snprintf(out, TF_URI_TEXT_MAX, "twofold://%s@%s%s%s", id,
                         tf_endpoint_format(&list->items[0].address, address), options[0] != '\0' ? "?" : "", options);
    if (len >= TF_URI_TEXT_MAX) {
        return tf_why(why, "the options are too long");
    }
    for (size_t i = 1; i < list->count; i++) {
        tf_node_id_format(&list->items[i].node, id);
        const size_t added =
            (size_t)snprintf(out + len, TF_URI_TEXT_MAX - len, "%cor=%s@%s", strchr(out, '?') != NULL ? '&' : '?', id,
                             tf_endpoint_format(&list->items[i].address, address));
        len += len + added < TF_URI_TEXT_MAX && tf_target_parse_literal(&uri, out, NULL) == TF_OK ? added : 0;
        out[len] = '\0';
    }
    return tf_target_parse_literal(&uri, out, why);
}

void tf_relay_list_of_uri(tf_relay_list *out, const tf_target *uri)
{
    out->count = 1 + uri->alternative_count;
    out->items[0] = (tf_uri_via){uri->node, uri->stream};
    memcpy(out->items + 1, uri->alternatives, uri->alternative_count * sizeof(tf_uri_via));
}

uint64_t tf_relay_list_hash(const tf_relay_list *list)
{
    uint8_t bytes[LIST_BYTES_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    write_list(&w, list);
    return XXH3_64bits(bytes, tf_wr_len(&w));
}

bool tf_relay_list_has(const tf_relay_list *list, const tf_node_id *id)
{
    for (size_t i = 0; i < list->count; i++) {
        if (tf_node_id_eq(&list->items[i].node, id)) {
            return true;
        }
    }
    return false;
}

bool tf_relay_list_has_entry(const tf_relay_list *list, const tf_uri_via *entry)
{
    for (const tf_uri_via *at = list->items; at < list->items + list->count; at++) {
        if (tf_node_id_eq(&at->node, &entry->node) && tf_endpoint_eq(&at->address, &entry->address)) {
            return true;
        }
    }
    return false;
}

/* The addresses of `via` are kept, because one of them has just worked, and the reported one may not work from here. */
bool tf_relay_list_refresh(tf_relay_list *list, const tf_relay_list *reported, const tf_node_id *via)
{
    const size_t before = list->count;
    size_t kept = 0;
    if (reported->count == 0) {
        return false;
    }
    for (size_t i = 0; i < before; i++) {
        if (tf_node_id_eq(&list->items[i].node, via) || tf_relay_list_has(reported, &list->items[i].node)) {
            list->items[kept++] = list->items[i];
        }
    }
    list->count = kept;
    bool has_changed = kept != before;
    for (const tf_uri_via *entry = reported->items; entry < reported->items + reported->count; entry++) {
        if (tf_relay_list_has_entry(list, entry)) {
            continue;
        }
        size_t at = list->count;
        while (at == TF_TICKET_RELAYS_MAX && kept > 0) { /* a full list gives up an address that is not reported */
            kept--;
            at = tf_relay_list_has_entry(reported, &list->items[kept]) || tf_node_id_eq(&list->items[kept].node, via)
                     ? at
                     : kept;
        }
        if (at < TF_TICKET_RELAYS_MAX) {
            list->items[at] = *entry;
            list->count += at == list->count ? 1u : 0u;
            has_changed = true;
        }
    }
    return has_changed;
}

/* -- new keys ------------------------------------------------------------------------------------------------------ */

const tf_node_id *tf_key_changes_follow(const tf_key_changes *changes, const tf_node_id *id)
{
    for (size_t i = 0; i < changes->count; i++) {
        if (tf_node_id_eq(&changes->items[i].previous, id)) {
            return &changes->items[i].key;
        }
    }
    return id;
}

void tf_key_changes_merge(tf_key_changes *changes, const tf_key_changes *later, const tf_relay_list *kept)
{
    tf_key_change all[2 * TF_TICKET_RELAYS_MAX];
    size_t count = 0;
    for (const tf_key_change *old = changes->items; old < changes->items + changes->count; old++) {
        const tf_node_id *key = tf_key_changes_follow(later, &old->key);
        if (tf_key_changes_follow(later, &old->previous) == &old->previous && !tf_node_id_eq(key, &old->previous)) {
            all[count++] = (tf_key_change){old->previous, *key};
        }
    }
    memcpy(all + count, later->items, later->count * sizeof(*all));
    count += later->count;
    changes->count = 0;
    for (size_t i = 0; i < count && changes->count < TF_TICKET_RELAYS_MAX; i++) {
        if (changes->count + count - i <= TF_TICKET_RELAYS_MAX || tf_relay_list_has(kept, &all[i].previous)) {
            changes->items[changes->count++] = all[i];
        }
    }
}

bool tf_relay_list_follow(tf_relay_list *list, const tf_key_changes *changes)
{
    const uint64_t before = tf_relay_list_hash(list);
    const size_t count = list->count;
    list->count = 0;
    for (size_t i = 0; i < count; i++) {
        const tf_uri_via entry = {*tf_key_changes_follow(changes, &list->items[i].node), list->items[i].address};
        if (!tf_relay_list_has_entry(list, &entry)) {
            list->items[list->count++] = entry;
        }
    }
    return tf_relay_list_hash(list) != before;
}

/* -- host names ---------------------------------------------------------------------------------------------------- */

bool tf_is_default_host_name(const char *name)
{
    return strcasecmp(name, "localhost") == 0 || strcasecmp(name, "localhost.localdomain") == 0;
}

bool tf_host_peer_name(char out[TF_PEER_NAME_MAX + 1])
{
    char host[256] = "";
    (void)gethostname(host, sizeof(host) - 1);
    if (!tf_peer_name_is_valid(tf_slice_str(host))) {
        host[strcspn(host, ".")] = '\0';
    }
    const size_t len = tf_peer_name_is_valid(tf_slice_str(host)) ? strlen(host) : 0;
    memcpy(out, host, len);
    out[len] = '\0';
    return len > 0;
}
