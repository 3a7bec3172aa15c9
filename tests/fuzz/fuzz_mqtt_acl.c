/* node/mqtt/access/acl: any text is refused with a line number and a printable reason, or gives consistent decisions.
 * Input: a line each for the user, the client identifier and a topic, then the file. */
#include "node/hub/public.h"
#include "node/mqtt/access/acl.h"
#include "node/mqtt/access/lines.h"
#include "node/mqtt/codec/topic.h"
#include "tests/fuzz/fuzz.h"

static void decide(const tf_mqtt_acl_view *view, tf_slice topic)
{
    bool is_denied = tf_mqtt_filter_is_valid(topic) && tf_mqtt_acl_denies_all(view, topic);
    if (tf_mqtt_topic_is_valid(topic)) {
        TF_ASSERT(!(tf_mqtt_acl_allows(view, topic, TF_RIGHT_READ) && is_denied));
        (void)tf_mqtt_acl_allows(view, topic, TF_RIGHT_WRITE);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char why[TF_WHY_MAX];
    tf_mqtt_acl *acl = NULL;
    if (size == 0) {
        return 0;
    }
    tf_slice text = tf_slice_of(data, size);
    tf_slice user = tf_mqtt_lines_cut(&text, "\n");
    tf_slice client_id = tf_mqtt_lines_cut(&text, "\n");
    tf_slice topic = tf_mqtt_lines_cut(&text, "\n");
    if (tf_mqtt_acl_parse(&acl, text, why) == TF_OK) {
        tf_mqtt_acl_view view = tf_mqtt_acl_view_of(acl, user, client_id);
        decide(&view, topic);
        tf_mqtt_acl_free(acl);
        return 0;
    }
    TF_ASSERT(acl == NULL && why[0] >= '1' && why[0] <= '9');
    for (const char *at = why; *at != '\0'; at++) {
        TF_ASSERT((uint8_t)*at >= ' ');
    }
    return 0;
}
