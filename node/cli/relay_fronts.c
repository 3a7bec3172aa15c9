/* The relay's front ends, in the order in which they start. */
#include "node/admin/admin.h"
#include "node/bridging/front.h"
#include "node/cli/relay.h"
#include "node/enrollment/enrollment.h"
#include "node/gateway/gateway.h"
#include "node/mqtt/bridge/front.h"
#include "node/mqtt/eras_front.h"
#include "node/mqtt/front.h"
#include "node/tunnel/tcp_service.h"

const tf_front_kind *const tf_relay_fronts[] = {
    &tf_relay_enrollments_front, &tf_enrollment_front, &tf_services_front,     &tf_mqtt_eras_front, &tf_mqtt_front,
    &tf_gateway_front,           &tf_bridging_front,   &tf_mqtt_bridges_front, &tf_admin_front,     NULL,
};
