/* Mosquitto's ACL files. A client's own lines decide first, then the patterns; within each, deny beats a grant. */
#ifndef TF_NODE_MQTT_ACCESS_ACL_H
#define TF_NODE_MQTT_ACCESS_ACL_H

#include "node/sys/why.h"

typedef struct tf_mqtt_acl tf_mqtt_acl;

/* The text must outlive the result. TF_ERR_USAGE: `why` starts with the number of the line and a colon. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_acl_parse(tf_mqtt_acl **out, tf_slice text, char why[TF_WHY_MAX]);
/* The first line whose topic or name has a Unicode space, or something like a comment; 0: none. Takes NULL. */
unsigned tf_mqtt_acl_doubtful_line(const tf_mqtt_acl *acl);
/* NULL is fine. */
void tf_mqtt_acl_free(tf_mqtt_acl *acl);

/* The lines that apply to one client. It borrows the file and both names. */
typedef struct tf_mqtt_acl_view {
    const tf_mqtt_acl *acl;
    tf_slice user; /* empty: anonymous */
    tf_slice client_id;
    size_t first;
    size_t end;
    bool has_patterns;
} tf_mqtt_acl_view;

tf_mqtt_acl_view tf_mqtt_acl_view_of(const tf_mqtt_acl *acl, tf_slice user, tf_slice client_id);
/* `right` is TF_RIGHT_READ or TF_RIGHT_WRITE. The topic is valid. */
bool tf_mqtt_acl_allows(const tf_mqtt_acl_view *view, tf_slice topic, unsigned right);
/* True if one deny line withholds every topic that matches this valid filter. */
bool tf_mqtt_acl_denies_all(const tf_mqtt_acl_view *view, tf_slice filter);

#endif
