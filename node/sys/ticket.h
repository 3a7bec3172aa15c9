/* Tickets, and the bytes of enrollment in HELLO and WELCOME (PROTOCOL.md, "Enrollment"). Any thread. */
#ifndef TF_NODE_SYS_TICKET_H
#define TF_NODE_SYS_TICKET_H

#include "node/base/key_tags.h"
#include "node/base/name.h"
#include "node/sys/target.h"

#define TF_TICKET_PREFIX "tfticket"
#define TF_TICKET_SECRET_LEN 16u
#define TF_TICKET_RELAYS_MAX 8u
#define TF_TICKET_TEXT_MAX 3900u /* with its NUL */
#define TF_ENROLL_REQUEST_MAX 64u
#define TF_ENROLL_ANSWER_MAX 2400u

/* The relays of one store. A port is never 0. */
typedef struct tf_relay_list {
    size_t count;
    tf_uri_via items[TF_TICKET_RELAYS_MAX];
} tf_relay_list;

typedef struct tf_key_change {
    tf_node_id previous;
    tf_node_id key;
} tf_key_change;

/* Relays that have a new key. */
typedef struct tf_key_changes {
    size_t count;
    tf_key_change items[TF_TICKET_RELAYS_MAX];
} tf_key_changes;

typedef struct tf_ticket {
    tf_relay_list relays; /* at least one; the first has issued the ticket */
    uint8_t secret[TF_TICKET_SECRET_LEN];
    char name[TF_PEER_NAME_MAX + 1]; /* "": the node chooses */
    int64_t expires_ms;              /* since 1970; INT64_MAX: never. Only used to explain a refusal */
} tf_ticket;

/* Writes one word of lower-case letters and digits. Returns `out`. */
const char *tf_ticket_format(const tf_ticket *ticket, char out[TF_TICKET_TEXT_MAX]);
/* Ignores surrounding white space and a byte order mark. TF_ERR_USAGE: `why` explains, and never quotes the text. */
TF_MUST_CHECK tf_err tf_ticket_parse(tf_ticket *out, tf_slice text, char why[TF_WHY_MAX]);
/* True if the text is meant as a ticket, even a damaged one. */
bool tf_ticket_is_meant(const char *text);
/* Replaces each ticket in the text with a shorter note. True if there was one. */
bool tf_ticket_withhold(char *text);

/* A dialler's request. Without a secret it only asks for the answer. */
typedef struct tf_enroll_request {
    bool has_secret;
    uint8_t secret[TF_TICKET_SECRET_LEN];
    char name[TF_PEER_NAME_MAX + 1]; /* with a secret: the name that it wants; "": it has none */
    bool must_apply; /* from `enroll`: an enrolled key also wants a ticket without a name, and a refusal if it fails */
    tf_key_tags saved; /* the relays' keys that it would dial after a restart */
} tf_enroll_request;

/* What became of the ticket of a key that the relay admits anyway. These numbers are on the wire. */
typedef enum tf_ticket_use {
    TF_TICKET_USED, /* by this key, now or earlier; or the relay does not say */
    TF_TICKET_PENDING,
    TF_TICKET_UNNAMED,
    TF_TICKET_OTHER_NAME,
    TF_TICKET_CLOSED,
    TF_TICKET_UNKNOWN,
    TF_TICKET_CONFIGURED,
    TF_TICKET_INAPPLICABLE /* also stands for the higher numbers of later releases */
} tf_ticket_use;

/* Why the ticket was not used; NULL for TF_TICKET_USED. */
const char *tf_ticket_use_text(tf_ticket_use use);
#define TF_KEY_KEPT_WARNING                                                                                            \
    "a new ticket does not change the node's key; for that, delete its key file, and restart it with an unused "       \
    "ticket from `invite NAME --replace`"

typedef struct tf_enroll_answer {
    char name[TF_PEER_NAME_MAX + 1]; /* of the dialler; "": the relay admits its key without enrollment */
    tf_relay_list relays;            /* may be empty */
    tf_ticket_use use;
    tf_key_changes changes; /* `relays` has their previous keys */
} tf_enroll_answer;

/* The writers return the bytes in `buf`. The readers return TF_ERR_PEER_SYNTAX, and ignore bytes after the last field. */
tf_slice tf_enroll_request_write(const tf_enroll_request *request, uint8_t buf[TF_ENROLL_REQUEST_MAX]);
TF_MUST_CHECK tf_err tf_enroll_request_read(tf_enroll_request *out, tf_slice bytes);
tf_slice tf_enroll_answer_write(const tf_enroll_answer *answer, uint8_t buf[TF_ENROLL_ANSWER_MAX]);
TF_MUST_CHECK tf_err tf_enroll_answer_read(tf_enroll_answer *out, tf_slice bytes);

/* Writes the URI of a list that is not empty, with `options` such as "uplinks=a,b", which may be "". Relays that do not
 * fit are left out. TF_ERR_USAGE: the options are invalid, or name relays. */
TF_MUST_CHECK tf_err tf_relay_list_uri(const tf_relay_list *list, const char *options, char out[TF_URI_TEXT_MAX],
                                       char why[TF_WHY_MAX]);
/* The relay of a URI, and those of its or=. */
void tf_relay_list_of_uri(tf_relay_list *out, const tf_target *uri);
uint64_t tf_relay_list_hash(const tf_relay_list *list);
bool tf_relay_list_has(const tf_relay_list *list, const tf_node_id *id);
bool tf_relay_list_has_entry(const tf_relay_list *list, const tf_uri_via *entry);
/* Takes the relays that `via` has reported. Known ones keep their order, and `via` is kept even if it is not reported.
 * True if the list has changed. */
bool tf_relay_list_refresh(tf_relay_list *list, const tf_relay_list *reported, const tf_node_id *via);

/* The new key of that relay, or else `id`. */
const tf_node_id *tf_key_changes_follow(const tf_key_changes *changes, const tf_node_id *id);
/* Adds later changes, so that each earlier key leads to the newest. If there is no room, the oldest change is dropped
 * whose previous key is not in `kept`. */
void tf_key_changes_merge(tf_key_changes *changes, const tf_key_changes *later, const tf_relay_list *kept);
/* Replaces previous keys, and drops the entries that then repeat. True if the list has changed. */
bool tf_relay_list_follow(tf_relay_list *list, const tf_key_changes *changes);

#define TF_DEFAULT_HOST_NAME_WARNING                                                                                   \
    "enrolled as localhost, and a peer cannot be renamed; give each machine its own host name before its first start"

/* True for the host name of a machine that has not been given one. */
bool tf_is_default_host_name(const char *name);
/* The host name, or its first label if the whole is no valid name of a peer. False, and "": neither is valid. */
bool tf_host_peer_name(char out[TF_PEER_NAME_MAX + 1]);

#endif
