/* Forms of channel names, as in the pulls of a group: {peer} and {self} each stand for a whole level with a member's
 * name, and a final * for the rest. Pure. */
#ifndef TF_NODE_BASE_MARKS_H
#define TF_NODE_BASE_MARKS_H

#include "proto/limits.h"
#include "proto/types.h"

#define TF_MARK_PEER "{peer}"
#define TF_MARK_SELF "{self}"

/* What the marks stand for. Those that a form lacks are empty. */
typedef struct tf_marks {
    tf_slice peer;
    tf_slice self;
    tf_slice rest;
} tf_marks;

/* The names of a writer's channels, and of their copies at a keeper. */
typedef struct tf_copy_form {
    char original[TF_CHANNEL_NAME_MAX + 1];
    char copy[TF_CHANNEL_NAME_MAX + 1];
} tf_copy_form;

bool tf_marks_are_levels(const char *form);
/* *out points into the name. */
bool tf_marks_match(const char *form, tf_slice name, tf_marks *out);
/* Empty if the name would be too long. */
tf_slice tf_marks_fill(const char *form, const tf_marks *marks, char out[TF_CHANNEL_NAME_MAX + 1]);
/* A pattern with * in place of each mark. */
tf_slice tf_marks_widen(const char *form, char out[TF_CHANNEL_NAME_MAX + 1]);

/* Takes the patterns of the rules for an original and for its copy. True: the copy has the readers of the original,
 * because its own rule is not meant for just some of the other rule's channels. */
bool tf_copy_form_inherits(const tf_copy_form *form, tf_slice original_rule, tf_slice copy_rule);

#endif
