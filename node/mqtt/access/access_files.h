/* The files of a listener that decide on logins and rights: password_file, acl_file, tls_ca and tls_crl. */
#ifndef TF_NODE_MQTT_ACCESS_ACCESS_FILES_H
#define TF_NODE_MQTT_ACCESS_ACCESS_FILES_H

#include "node/front/front.h"
#include "node/mqtt/access/acl.h"
#include "node/mqtt/access/authorities.h"
#include "node/mqtt/access/passwords.h"

typedef struct tf_mqtt_file_text {
    uint8_t *bytes;
    size_t len;
} tf_mqtt_file_text;

/* Zeroed, it has no files. */
typedef struct tf_mqtt_files {
    tf_mqtt_passwords *passwords;
    tf_mqtt_acl *acl;
    tf_mqtt_authorities *authorities;
    tf_mqtt_file_text password_text;
    tf_mqtt_file_text acl_text;
} tf_mqtt_files;

/* Clear the files after an error, too. TF_ERR_USAGE, TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_files_load(tf_mqtt_files *files, const tf_config_mqtt_listener *config,
                                        char why[TF_WHY_MAX]);
void tf_mqtt_files_clear(tf_mqtt_files *files);
/* Likely mistakes in files that have loaded. If the result is true, `why` has the warning. */
bool tf_mqtt_files_admit_nobody(const tf_mqtt_files *files, const tf_config *config,
                                const tf_config_mqtt_listener *listener, char why[TF_WHY_MAX]);
bool tf_mqtt_files_have_doubtful_rule(const tf_mqtt_files *files, char why[TF_WHY_MAX]);
/* For `twofold check`. It also warns if nobody, or more clients than intended, can log in. */
void tf_mqtt_files_check(const tf_config *config, const tf_config_mqtt_listener *listener, tf_findings *findings);

#endif
