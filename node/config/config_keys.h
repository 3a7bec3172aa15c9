/* The relay's settings, one row each, and the command-line flags that override them. */
#ifndef TF_NODE_CONFIG_CONFIG_KEYS_H
#define TF_NODE_CONFIG_CONFIG_KEYS_H

#include "node/config/config.h"

#define CONFIG_KEYS_MAX 136u

typedef enum config_section {
    CONFIG_NODE,
    CONFIG_LISTEN,
    CONFIG_PEER,
    CONFIG_CHANNEL,
    CONFIG_SERVICE,
    CONFIG_BRIDGE,
    CONFIG_MESH,
    CONFIG_STORE,
    CONFIG_LIMITS,
    CONFIG_LOG,
    CONFIG_GATEWAY,
    CONFIG_WEBSOCKET,
    CONFIG_ADMIN,
    CONFIG_MQTT,
    CONFIG_TOPIC,
    CONFIG_SECTIONS
} config_section;

typedef enum config_type {
    CONFIG_TYPE_PATH,
    CONFIG_TYPE_ACCEPT,
    CONFIG_TYPE_LISTEN,
    CONFIG_TYPE_SERVICE,
    CONFIG_TYPE_NODE_ID,
    CONFIG_TYPE_URI,
    CONFIG_TYPE_TICKET,
    CONFIG_TYPE_TICKET_FILE,
    CONFIG_TYPE_URI_OPTIONS,
    CONFIG_TYPE_BOOL,
    CONFIG_TYPE_PRIORITY,
    CONFIG_TYPE_COPY, /* tf_routes; max: the route */
    CONFIG_TYPE_STORE_KIND,
    CONFIG_TYPE_WHEN_FULL,
    CONFIG_TYPE_ON_DAMAGE,
    CONFIG_TYPE_ON_RENAME,
    CONFIG_TYPE_START,
    CONFIG_TYPE_STALL,
    CONFIG_TYPE_URL,
    CONFIG_TYPE_ACCESS,
    CONFIG_TYPE_LIST, /* tf_config_list; max: its kind */
    CONFIG_TYPE_REALM,
    CONFIG_TYPE_NAME,
    CONFIG_TYPE_ENDPOINT,
    CONFIG_TYPE_BRIDGE_RULE,
    CONFIG_TYPE_BROKER,
    CONFIG_TYPE_MQTT_TEXT, /* a string as long as its field allows */
    CONFIG_TYPE_MQTT_VERSION,
    CONFIG_TYPE_REFUSED,
    CONFIG_TYPE_COUNT,
    CONFIG_TYPE_SIZE,
    CONFIG_TYPE_DURATION,
    CONFIG_TYPE_LEVEL,
    CONFIG_TYPE_FORMAT
} config_type;

typedef struct config_key {
    const char *name;
    config_section section;
    config_type type;
    size_t offset; /* in tf_config, or in the record of a section with a name */
    size_t size;
    uint64_t min; /* of counts, sizes and durations */
    uint64_t max;
    uint64_t initial; /* the default, for fields of tf_config only */
    bool needs_restart;
    struct {
        unsigned line;    /* among the options in `twofold help relay`, from 1 */
        const char *name; /* NULL: no flag. Only fields of tf_config can have one. */
        const char *value;
        const char *help;
    } flag;
} config_key;

const config_key *tf_config_keys(size_t *count);
const char *tf_config_section_name(config_section section);

typedef struct tf_config_flags {
    tf_config *values;
    bool given[CONFIG_KEYS_MAX];
} tf_config_flags;

/* Takes the value of a key's flag. TF_ERR_USAGE, TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_config_set_flag(tf_config_flags *flags, const config_key *key, const char *value,
                                        char why[TF_WHY_MAX]);
/* Copies the given flags into `config`, except paths and lists: read those with TF_CONFIG_CHOOSE. */
void tf_config_override(tf_config *config, const tf_config_flags *flags);
/* flags->values if the flag for the field at this offset was given, otherwise `config`. */
const tf_config *tf_config_choose(const tf_config *config, const tf_config_flags *flags, size_t offset);
#define TF_CONFIG_CHOOSE(config, flags, field) tf_config_choose(config, flags, offsetof(tf_config, field))

/* The entry of `names` for which `name` is most likely a typo, or NULL. The command line uses it too. */
const char *tf_config_nearest(const char *name, const char *const *names, size_t count);

#endif
