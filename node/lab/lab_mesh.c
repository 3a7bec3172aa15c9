/* The configuration and URIs that connect real processes into a mesh. */
#include <unistd.h>

#include "node/lab/lab.h"
#include "node/sys/keyfile.h"

static const char *id_of(const tf_lab *lab, uint32_t node, char out[TF_NODE_ID_TEXT_LEN + 1])
{
    tf_node_id_format(tf_identity_node_id(lab->identities[node]), out);
    return out;
}

bool tf_lab_mesh_configure(const tf_lab *lab, uint32_t node, FILE *file)
{
    const tf_scenario_node *nodes = lab->s->nodes;
    char key[TF_LAB_PATH_MAX];
    char why[TF_WHY_MAX];
    char id[TF_NODE_ID_TEXT_LEN + 1];
    (void)snprintf(key, sizeof(key), "%s/%s.key", lab->folder, nodes[node].name);
    if (access(key, F_OK) != 0 && tf_keyfile_create(key, lab->identities[node], why) != TF_OK) {
        (void)fprintf(stderr, "%s\n", why);
        return false;
    }
    (void)fprintf(file, "[node]\nkey = %s\n", key);
    for (uint32_t i = 0; i < lab->s->node_count; i++) {
        bool dials = (tf_scenario_via_set(&nodes[node]) & 1u << i) != 0;
        bool accepts = nodes[i].is_relay && !nodes[i].is_member && (tf_scenario_via_set(&nodes[i]) & 1u << node) != 0;
        if (dials || accepts) {
            (void)fprintf(file, "[peer \"node%u\"]\nkey = %s\n%s = yes\n", (unsigned)i, id_of(lab, i, id),
                          nodes[node].is_member ? "join" : "transit");
        }
        if (dials) {
            (void)fprintf(file, "uri = twofold://%s@%s:%u\n", id, lab->kind->listen_host, (unsigned)lab->ports[i]);
        }
    }
    return true;
}

void tf_lab_mesh_uri(const tf_lab *lab, uint32_t client, char uri[TF_URI_TEXT_MAX])
{
    const tf_scenario_node *node = &lab->s->nodes[client];
    char id[TF_NODE_ID_TEXT_LEN + 1];
    (void)snprintf(uri, TF_URI_TEXT_MAX, "twofold://%s", id_of(lab, lab->s->relay, id));
    for (uint32_t i = 0; i < node->via_count; i++) {
        size_t len = strlen(uri);
        (void)snprintf(uri + len, TF_URI_TEXT_MAX - len, "%cvia=%s@%s:%u", i == 0 ? '?' : '&',
                       id_of(lab, node->vias[i], id), lab->kind->listen_host,
                       tf_lab_forwarders_port(lab->net, client, i));
    }
}
