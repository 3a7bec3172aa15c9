/* How the access rules treat a caller. It follows from how the caller was admitted. */
#ifndef TF_NODE_BASE_STANDING_H
#define TF_NODE_BASE_STANDING_H

typedef enum tf_standing {
    TF_STANDING_PLAIN,      /* the rights of the lists that name it or have `any`; without rules, all rights */
    TF_STANDING_NEEDS_RULE, /* the same, but none without rules: an access group, or a token without channels */
    TF_STANDING_LIMITED,    /* only the rights of the lists that name it */
    TF_STANDING_LOCAL,      /* a local program: plain, and it manages what it may write, unless the rule has `manage` */
    TF_STANDING_OWNER       /* all rights, except those whose list is `none` */
} tf_standing;

#endif
