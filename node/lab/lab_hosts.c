#include "node/lab/lab_hosts.h"

#include <arpa/inet.h>
#include <stdlib.h>

#define VARIABLE "CARES_HOSTS"
#define SUFFIX ".hosts"

bool tf_lab_names_relay(const tf_lab *lab)
{
    if (lab->options->mode != TF_LAB_FORWARDERS) {
        return false;
    }
    for (uint32_t i = 0; i < lab->s->node_count; i++) {
        bool is_member = lab->options->configs[i].group.len > 0;
        bool is_machine_of_fixture = lab->options->holder != 0 && lab->s->nodes[i].has_strict_local;
        if (is_member || is_machine_of_fixture) {
            return true;
        }
    }
    return false;
}

struct in_addr tf_lab_relay_host(const tf_lab *lab, uint32_t node)
{
    bool has_forwarder = !lab->s->nodes[node].is_relay && !lab->s->nodes[node].is_direct;
    uint32_t offset = has_forwarder && tf_lab_names_relay(lab) ? 1 + node : 0;
    return (struct in_addr){.s_addr = htonl(INADDR_LOOPBACK + offset)};
}

/* A service or broker may be at a name such as localhost. */
static void copy_user_hosts(FILE *out)
{
    const char *path = getenv(VARIABLE);
    FILE *in = fopen(path != NULL && path[0] != '\0' ? path : "/etc/hosts", "re");
    if (in == NULL) {
        return;
    }
    char line[BUFSIZ];
    while (fgets(line, sizeof(line), in) != NULL) {
        bool is_of_another_lab = strstr(line, TF_LAB_RELAY_NAME) != NULL;
        if (!is_of_another_lab) {
            (void)fputs(line, out);
        }
    }
    (void)fclose(in);
}

static bool write_file(const tf_lab *lab, uint32_t node)
{
    char path[TF_LAB_PATH_MAX];
    FILE *out = fopen(tf_lab_path(lab, node, SUFFIX, path), "we");
    if (out == NULL) {
        return false;
    }
    char text[INET_ADDRSTRLEN];
    const struct in_addr host = tf_lab_relay_host(lab, node);
    (void)fprintf(out, "%s " TF_LAB_RELAY_NAME "\n", inet_ntop(AF_INET, &host, text, sizeof(text)));
    copy_user_hosts(out);
    return fclose(out) == 0;
}

bool tf_lab_hosts_write(const tf_lab *lab)
{
    for (uint32_t i = 0; tf_lab_names_relay(lab) && i < lab->s->node_count; i++) {
        if (!write_file(lab, i)) {
            return false;
        }
    }
    return true;
}

bool tf_lab_hosts_use(const tf_lab *lab, uint32_t node)
{
    char path[TF_LAB_PATH_MAX];
    return !tf_lab_names_relay(lab) || setenv(VARIABLE, tf_lab_path(lab, node, SUFFIX, path), 1) == 0;
}
