/* The file holds the result of reader_of (8 bytes), and then the output of tf_mqtt_protocol_write_exchanges. */
#include "node/mqtt/bridge/handover.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/sys/secret_file.h"

#define PATH_SIZE (TF_PATH_MAX + 64)
#define FILE_MAX (8 + TF_MQTT_EXCHANGES_SIZE)

static void make_path(const tf_mqtt_bridge_context *context, char out[PATH_SIZE])
{
    (void)snprintf(out, PATH_SIZE, "%s/mqtt-qos2-%016" PRIx64, context->host->data, context->settings->session);
}

/* The process that may use the file; 0: any. During a restart, another relay of a shared store may use the session, and
 * a store in memory loses the messages. */
static uint64_t reader_of(const tf_mqtt_bridge_context *context)
{
    return context->view.directory != NULL ? 0 : context->view.instance;
}

void tf_mqtt_handover_save(const tf_mqtt_bridge_context *context, const tf_mqtt_protocol *protocol)
{
    char path[PATH_SIZE];
    char why[TF_WHY_MAX];
    uint8_t *bytes = malloc(FILE_MAX);
    if (bytes == NULL) {
        return;
    }
    make_path(context, path);
    tf_writer w;
    tf_wr_init(&w, bytes, FILE_MAX);
    tf_wr_u64(&w, reader_of(context));
    if (tf_mqtt_protocol_write_exchanges(protocol, &w) &&
        tf_secret_file_replace(path, tf_slice_of(bytes, tf_wr_len(&w)), why) != TF_OK) {
        TF_MQTT_BRIDGE_LOG(context, TF_LOG_WARN, "bridge_state_not_saved", tf_log_str("reason", why));
    }
    free(bytes);
}

void tf_mqtt_handover_take(const tf_mqtt_bridge_context *context, tf_mqtt_protocol *protocol)
{
    char path[PATH_SIZE];
    make_path(context, path);
    FILE *file = fopen(path, "rbe");
    if (file == NULL) {
        return;
    }
    uint8_t *bytes = unlink(path) == 0 ? malloc(FILE_MAX) : NULL;
    tf_sync_parent(path);
    if (bytes != NULL) {
        tf_reader r;
        tf_rd_init(&r, tf_slice_of(bytes, fread(bytes, 1, FILE_MAX, file)));
        if (tf_rd_u64(&r) == reader_of(context)) {
            tf_mqtt_protocol_read_exchanges(protocol, &r);
        }
    }
    free(bytes);
    (void)fclose(file);
}
