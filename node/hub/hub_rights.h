/* Who may read and write which channels: rules with a pattern of channel names each, of which the first that matches a
 * name counts, and only that one. Default deny: what no rule allows is forbidden. Not for: who is let in at all.
 * Immutable once made. Pure. Any thread. */
#ifndef TF_NODE_HUB_RIGHTS_H
#define TF_NODE_HUB_RIGHTS_H

#include "node/base/marks.h"
#include "node/base/roster.h"
#include "node/base/standing.h"
#include "node/hub/public.h"
#include "proto/limits.h"
#include "proto/types.h"

/* Beyond those of public.h: */
#define TF_RIGHT_MANAGE 4u /* trim, close, delete, forget keys or another's cursor */
#define TF_RIGHTS_ALL (TF_RIGHT_READ | TF_RIGHT_WRITE | TF_RIGHT_MANAGE)

#define TF_PUSH_HINT_MAX 112u /* bytes; what a refusal has room for */

typedef struct tf_hub_rights tf_hub_rights;

/* The entries of an access list that name keys through the roster. */
typedef struct tf_hub_members {
    tf_slice groups; /* see tf_roster_is_listed */
    bool owner;      /* the peer whose name {peer} has matched */
    bool none;       /* the list refuses even TF_STANDING_OWNER */
} tf_hub_members;

/* The parts of a rule that the public tf_hub_rule cannot hold. */
typedef struct tf_hub_rule_extra {
    tf_hub_members read;
    tf_hub_members write;
    tf_hub_members manage;
    tf_hub_access manage_keys;
    bool has_managers;
} tf_hub_rule_extra;

/* The channels that hold other members' messages, in a group with keepers. Only a keeper lets the group's members read
 * them: as its rules say, and as tf_copy_form_inherits says. */
typedef struct tf_hub_copies {
    const tf_copy_form *forms; /* zero-padded */
    size_t count;
    bool is_keeper;
} tf_hub_copies;

/* Everything is copied. TF_ERR_NOMEM. *out is the caller's. */
TF_MUST_CHECK tf_err tf_hub_rights_new(tf_hub_rights **out, const tf_mem *mem, const tf_hub_rule *rules, size_t count);
/* Once, before use: adds an extra to each rule. The roster is borrowed, and may change. TF_ERR_NOMEM: free the rights. */
TF_MUST_CHECK tf_err tf_hub_rights_extend(tf_hub_rights *rights, const tf_hub_rule_extra *extras,
                                          const tf_roster *roster);
/* Once, before use. TF_ERR_NOMEM: free the rights. */
TF_MUST_CHECK tf_err tf_hub_rights_set_copies(tf_hub_rights *rights, const tf_hub_copies *copies);
/* Before use: copies a clause for refusals, which names the channels that this node pushes. */
void tf_hub_rights_set_push_hint(tf_hub_rights *rights, tf_slice hint);
/* NULL is fine. */
void tf_hub_rights_free(tf_hub_rights *rights);

/* True if both have the same rules and roster. Either may be NULL. */
bool tf_hub_rights_eq(const tf_hub_rights *a, const tf_hub_rights *b);

/* What that key may do with the channel of that name: TF_RIGHT_ bits. `rights` NULL: there are no rules. A bounded number
 * of steps: the rules, and twice the logarithm of the keys. */
unsigned tf_hub_rights_of(const tf_hub_rights *rights, const tf_node_id *key, tf_standing standing, tf_slice channel);
/* True if there are no rules, and that gives this standing all rights. */
bool tf_hub_rights_are_open(const tf_hub_rights *rights, tf_standing standing);
/* False only if the key can read no name that matches the pattern. It leaves out what a keeper's copies inherit.
 * Without `with_any`, it leaves out what `any` grants. */
bool tf_hub_rights_may_read_under(const tf_hub_rights *rights, const tf_node_id *key, tf_slice pattern, bool with_any);
/* True if some rule lets the key read, other than as {peer}. */
bool tf_hub_rights_list_reader(const tf_hub_rights *rights, const tf_node_id *key, bool with_any);
/* True if some rule names the key, or one of its groups, as a writer. */
bool tf_hub_rights_list_writer(const tf_hub_rights *rights, const tf_node_id *key);
/* True if only the rule "*" applies to the name, and lets nobody write. */
bool tf_hub_rights_needs_section(const tf_hub_rights *rights, tf_slice name);
/* Empty if the node pushes nothing. */
tf_slice tf_hub_rights_push_hint(const tf_hub_rights *rights);
/* The pattern of the rule that applies; empty if there is none. */
tf_slice tf_hub_rights_pattern(const tf_hub_rights *rights, tf_slice channel);
/* True if the rule has {peer}, and the name has a level "." or "..". As a path, it could be another peer's. */
bool tf_hub_rights_is_escape(const tf_hub_rights *rights, tf_slice channel);
/* The peer that {peer} names in this channel, if that lets it read but not write. Otherwise NULL. */
const tf_node_id *tf_hub_rights_addressee(const tf_hub_rights *rights, tf_slice channel);
/* True if every key has the same rights to both names. */
bool tf_hub_rights_are_same(const tf_hub_rights *rights, tf_slice a, tf_slice b);
/* True if a list has one of the groups of this entry. */
bool tf_hub_rights_list_groups(const tf_hub_rights *rights, const tf_known_key *key);
/* NULL for NULL, and if they were not extended. */
const tf_roster *tf_hub_rights_roster(const tf_hub_rights *rights);
/* True if tf_roster_find gives the key this kind. */
bool tf_hub_rights_knows_as(const tf_hub_rights *rights, const tf_node_id *key, tf_known_kind kind);

/* -- hub_access.c: the rights of a hub, besides tf_hub_set_rights -- */

struct tf_hub;
struct tf_conn;

/* Takes the rights, which may be NULL as in tf_hub_set_rights, and ends what they no longer allow. */
void tf_hub_use_rights(struct tf_hub *hub, tf_time now, tf_hub_rights *rights);
const tf_hub_rights *tf_hub_get_rights(const struct tf_hub *hub);
/* After a change of the roster: ends what all sessions, or one, may no longer do. The second also sets its
 * standing, and returns false if the session must restart for that. */
void tf_hub_review_all(struct tf_hub *hub, tf_time now);
bool tf_hub_review_conn(struct tf_hub *hub, tf_time now, struct tf_conn *conn, tf_standing standing);

#endif
