#include "node/sys/name_servers.h"

#include "node/sys/endpoint.h"

#define DNS_PORT 53u
#define KEYWORD "nameserver"

static bool parse_server(tf_address *out, tf_slice text)
{
    tf_endpoint endpoint;
    if (text.len > 2 && text.data[0] == '[' && text.data[text.len - 1] == ']') {
        text = tf_slice_of(text.data + 1, text.len - 2);
    }
    return tf_address_parse(out, text, DNS_PORT) == TF_OK ||
           (tf_endpoint_parse(&endpoint, text, false, NULL) == TF_OK && tf_endpoint_literal(&endpoint, out) == TF_OK);
}

void tf_name_servers_add(tf_name_servers *servers, const char *list)
{
    while (servers->count < TF_NAME_SERVERS_MAX) {
        tf_address address;
        list += strspn(list, " \t,");
        size_t len = strcspn(list, " \t,#;\r\n");
        if (len == 0) {
            return;
        }
        if (parse_server(&address, tf_slice_of(list, len)) &&
            !tf_address_is_among(&address, servers->addresses, servers->count)) {
            servers->addresses[servers->count++] = address;
        }
        list += len;
    }
}

void tf_name_servers_read(tf_name_servers *servers, FILE *file)
{
    char line[512];
    for (bool starts_line = true; fgets(line, sizeof(line), file) != NULL; starts_line = strchr(line, '\n') != NULL) {
        const char *word = line + strspn(line, " \t");
        size_t len = strcspn(word, " \t");
        if (starts_line && len == strlen(KEYWORD) && memcmp(word, KEYWORD, len) == 0) {
            tf_name_servers_add(servers, word + len);
        }
    }
}

tf_name_servers tf_name_servers_of_system(void)
{
    tf_name_servers servers = {.count = 0};
    FILE *file = fopen("/etc/resolv.conf", "re");
    if (file != NULL) {
        tf_name_servers_read(&servers, file);
        (void)fclose(file);
    }
    if (servers.count == 0) {
        tf_name_servers_add(&servers, "127.0.0.1");
    }
    return servers;
}
