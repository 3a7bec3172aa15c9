/* Named remotes: a saved URI and, optionally, the key file to use with it.
 *
 * Each is one file, remotes/NAME.conf beside the default key, with the lines "uri = URI", "identity = PATH" and
 * "enrolled = NAME". A file appears whole or not at all, so readers and writers need no lock. Any thread. */
#ifndef TF_NODE_SYS_URI_REMOTES_H
#define TF_NODE_SYS_URI_REMOTES_H

#include "node/sys/keyfile.h"
#include "node/sys/ticket.h"

#define TF_REMOTES_NAME_MAX 64u

typedef struct tf_saved_remote {
    char uri[TF_URI_TEXT_MAX];           /* may contain a proxy's password */
    char identity[TF_PATH_MAX];          /* an absolute path; "": none */
    char enrolled[TF_PEER_NAME_MAX + 1]; /* this key's name at the relay; "": it was not saved by enrollment */
    bool has_former;
    tf_node_id former;   /* the last key that a relay has replaced; a spool may know no other */
    uint16_t local_port; /* unless 0, the remote stands for local:PORT; the lab gives each machine its `local` so */
} tf_saved_remote;

/* Like tf_target_parse, and also gives the key file of a remote: "" if it has none or the text is a URI.
 * TF_ERR_AGAIN: the text is `local`, no remote has that name, and no relay on this machine answers. A peer
 * for *out waits for it. */
TF_MUST_CHECK tf_err tf_target_resolve(tf_target *out, const char *text, char identity[TF_PATH_MAX],
                                       char why[TF_WHY_MAX]);

/* True if the text is NAME or NAME?OPTIONS and a remote of that name is saved, even a damaged one. */
bool tf_remotes_has(const char *text);
/* True for `local`, unless a saved remote has that name. */
bool tf_remotes_means_local(const char *text);

/* TF_ERR_USAGE: the name is invalid or taken. */
TF_MUST_CHECK tf_err tf_remotes_check_new(const char *name, char why[TF_WHY_MAX]);
/* Saves a URI, or a copy of another remote with options, under a new name. `identity` may be NULL or relative, and its
 * directory must exist. TF_ERR_USAGE, also if the name is taken; TF_ERR_IO. */
TF_MUST_CHECK tf_err tf_remotes_add(const char *name, const char *uri, const char *identity, char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_remotes_remove(const char *name, char why[TF_WHY_MAX]);
/* Calls `visit` with each name, in ASCII order. */
TF_MUST_CHECK tf_err tf_remotes_list(void (*visit)(void *user, const char *name), void *user, char why[TF_WHY_MAX]);

/* Reads a remote and the relays of its URI. False: there is none of this name, or it is damaged. */
bool tf_remotes_find(tf_saved_remote *out, tf_relay_list *relays, const char *name);
/* Creates or replaces a remote. TF_ERR_USAGE, TF_ERR_IO. */
TF_MUST_CHECK tf_err tf_remotes_save(const char *name, const tf_saved_remote *remote, char why[TF_WHY_MAX]);
/* Replaces the relays of an enrolled remote, unless it is gone or no longer has the relay `via`. */
TF_MUST_CHECK tf_err tf_remotes_set_relays(const char *name, const tf_relay_list *relays, const tf_node_id *via,
                                           char why[TF_WHY_MAX]);
/* These change only the struct. The URI keeps its other options. */
TF_MUST_CHECK tf_err tf_saved_remote_set_relays(tf_saved_remote *remote, const tf_relay_list *relays,
                                                char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_saved_remote_set_identity(tf_saved_remote *remote, const char *path, char why[TF_WHY_MAX]);

/* Parses the contents of a remote's file, which has the syntax of a configuration. */
TF_MUST_CHECK tf_err tf_remotes_parse(tf_saved_remote *out, tf_slice text, char why[TF_WHY_MAX]);
/* The length of the first option. After a relay, "?" also ends it, because scripts append "?NAME=VALUE" to a printed URI
 * that may have via= already. Elsewhere "?" can be part of a glob or a password. */
size_t tf_target_option_len(const char *options);
/* Takes NAME=VALUE. True if a URI has an option of that name (target.c). */
bool tf_target_option_is_known(tf_slice option);
/* Each of `options` replaces all options of that name in the URI; one with an empty value only removes them. */
TF_MUST_CHECK tf_err tf_remotes_override(char uri[TF_URI_TEXT_MAX], const char *options, char why[TF_WHY_MAX]);

#endif
