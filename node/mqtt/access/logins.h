/* The relay's logins and rights: passwords, tokens, certificates, the ACL file and the channels' rights. */
#ifndef TF_NODE_MQTT_ACCESS_LOGINS_H
#define TF_NODE_MQTT_ACCESS_LOGINS_H

#include "node/front/front.h"
#include "node/mqtt/access/access.h"

extern const tf_mqtt_access tf_mqtt_logins_access;

/* They are usable after a first prepare and reload. These mean the same as in tf_front_kind, and cover each listener's
 * password file, ACL file and revocations, and [gateway]. NULL: out of memory. */
tf_mqtt_logins *tf_mqtt_logins_new(const tf_front_host *host, tf_hub *hub);
TF_MUST_CHECK tf_err tf_mqtt_logins_prepare(tf_mqtt_logins *logins, const tf_config *config, char why[TF_WHY_MAX]);
void tf_mqtt_logins_reload(tf_mqtt_logins *logins, bool is_accepted);
bool tf_mqtt_logins_have_password_user(const tf_mqtt_logins *logins, tf_slice name);
/* Release each login first. NULL is fine. */
void tf_mqtt_logins_free(tf_mqtt_logins *logins);

#endif
