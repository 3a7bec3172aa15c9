/* How often a bridge repeats a message that its broker keeps refusing. */
#include "node/lab/sim/support.h"
#include "node/mqtt/bridge/outflow.h"
#include "tests/support/check_main.h"

#define TEN_MINUTES (600 * TF_SECOND)

/* Returns the attempts in the hour after the first ten minutes, and checks every pause. */
static unsigned attempts_per_hour(size_t size, tf_time longest_pause)
{
    static const uint8_t payload[200000];
    const tf_mqtt_outgoing message = {.seq = 1, .qos = 1, .topic = tf_slice_str("t"), .payload = {payload, size}};
    const tf_mqtt_terms terms = {.version = TF_MQTT_V5, .max_qos = 1, .max_in_flight = 1, .max_packet = UINT32_MAX};
    tf_mqtt_outflow *outflow = tf_mqtt_outflow_new(tf_test_mem());
    tf_mqtt_queue queue;
    unsigned attempts = 0;
    tf_mqtt_queue_add(outflow, &queue);
    tf_mqtt_outflow_connect(outflow, &terms);
    ck_assert_int_eq(tf_mqtt_queue_put(outflow, &queue, &message), TF_OK);
    for (tf_time now = 0, next = 0; now < 7 * TEN_MINUTES; now = next) {
        tf_mqtt_packet packet;
        ck_assert(tf_mqtt_outflow_next(outflow, now, 0, &packet));
        const tf_mqtt_packet refusal = {.type = TF_MQTT_PUBACK, .id = packet.id, .reason = TF_MQTT_UNSPECIFIED_ERROR};
        ck_assert(!tf_mqtt_outflow_answer(outflow, now, &refusal));
        next = tf_mqtt_outflow_deadline(outflow, now);
        ck_assert_uint_lt(next - now, now < TEN_MINUTES ? 30 * TF_SECOND : longest_pause);
        ck_assert(!tf_mqtt_outflow_next(outflow, next - 1, 0, &packet));
        attempts += now >= TEN_MINUTES;
    }
    tf_mqtt_queue_remove(outflow, &queue);
    tf_mqtt_outflow_free(outflow);
    return attempts;
}

START_TEST(outflow_repeats_a_large_message_less_often_than_a_small_one)
{
    ck_assert_uint_le(attempts_per_hour(200, 30 * TF_SECOND), 180);
    ck_assert_uint_le(attempts_per_hour(200000, 300 * TF_SECOND), 18);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {outflow_repeats_a_large_message_less_often_than_a_small_one, NULL};
    return tf_test_run("mqtt/outflow", tests);
}
