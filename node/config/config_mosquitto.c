/* Hints for settings that were copied from mosquitto.conf. */
#include "node/config/config_internal.h"

#define SEE "; see \"From mosquitto.conf\" in the manual's page mqtt.md"
#define USE(text) "it is Mosquitto's; use " text SEE
#define NONE "it is Mosquitto's, and has no equivalent" SEE
#define NOT_NEEDED "it is Mosquitto's, and is not needed" SEE

static const struct {
    const char *name;
    const char *hint;
} settings[] = {
    {"listener", USE("[mqtt] address = IP:PORT, and [mqtt \"NAME\"] for a listener with other TLS or logins")},
    {"port", USE("[mqtt] address = IP:PORT")},
    {"bind_address", USE("[mqtt] address = IP:PORT")},
    {"protocol", USE("[websocket] address for WebSocket clients")},
    {"allow_anonymous", USE("[mqtt] anonymous")},
    {"password_file", USE("[mqtt] password_file = FILE")},
    {"acl_file", USE("[mqtt] acl_file = FILE")},
    {"certfile", USE("tls_cert")},
    {"keyfile", USE("tls_key")},
    {"cafile", USE("tls_ca")},
    {"capath", USE("tls_ca, with one PEM file")},
    {"crlfile", USE("[mqtt] tls_crl")},
    {"require_certificate", USE("[mqtt] tls_ca, with require_password = yes if clients also need a password")},
    {"use_identity_as_username", USE("[mqtt] tls_ca")},
    {"persistence", NOT_NEEDED},
    {"autosave_interval", NOT_NEEDED},
    {"pid_file", NOT_NEEDED},
    {"persistence_location", USE("[node] data")},
    {"persistent_client_expiration", USE("[mqtt] session_expiry")},
    {"max_queued_messages", NOT_NEEDED},
    {"max_queued_bytes", NOT_NEEDED},
    {"max_connections", USE("[mqtt] sessions")},
    {"max_inflight_messages", USE("[mqtt] max_inflight")},
    {"max_topic_alias", USE("[mqtt] topic_aliases")},
    {"max_packet_size", USE("[limits] max_message")},
    {"message_size_limit", USE("[limits] max_message")},
    {"log_type", USE("[log] level")},
    {"connection", USE("a [bridge \"NAME\"] section")},
    {"address", USE("broker = mqtt://HOST:PORT in a [bridge] section")},
    {"addresses", USE("broker = mqtt://HOST:PORT in a [bridge] section")},
    {"topic", USE("[bridge] push and pull")},
    {"remote_clientid", USE("[bridge] client_id")},
    {"remote_username", USE("[bridge] username")},
    {"remote_password", USE("[bridge] password_file")},
    {"password", USE("password_file")},
    {"bridge_cafile", USE("[bridge] tls_ca")},
    {"bridge_certfile", USE("[bridge] tls_cert")},
    {"bridge_keyfile", USE("[bridge] tls_key")},
    {"bridge_alpn", USE("[bridge] alpn")},
    {"bridge_protocol_version", USE("[bridge] version")},
    {"keepalive_interval", USE("[bridge] keepalive")},
    {"bridge_outgoing_retain", USE("[bridge] retain")},
    {"psk_file", NONE},
    {"psk_hint", NONE},
    {"plugin", NONE},
    {"auth_plugin", NONE},
    {"per_listener_settings", USE("an [mqtt \"NAME\"] section for each listener, with its own logins")},
    {"mount_point", NONE},
    {"include_dir", NONE},
    {"log_dest", NONE},
};

const char *tf_config_mosquitto_hint(tf_slice name)
{
    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
        if (tf_config_is_word(name, settings[i].name)) {
            return settings[i].hint;
        }
    }
    return NULL;
}
