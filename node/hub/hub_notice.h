/* Refusals that name their cause, and notices for the log. */
#ifndef TF_NODE_HUB_NOTICE_H
#define TF_NODE_HUB_NOTICE_H

#include "node/hub/port.h"

bool tf_hub_notices_init(tf_hub *hub);
void tf_hub_notices_free(tf_hub *hub);
/* call->port may be NULL. */
void tf_hub_notify(const tf_port_call *call, const char *event, tf_slice reason);
/* The reason is the parts joined, and cut to fit. peer may be NULL. */
void tf_hub_report(tf_hub *hub, const char *event, const tf_node_id *peer, tf_slice name, const tf_slice *parts,
                   size_t count);
/* Reports that the port may read no channel of a list. `which` completes the words "any channel". */
void tf_hub_report_no_read_right(const tf_port *port, tf_slice pattern, tf_slice which);
TF_MUST_CHECK tf_err tf_hub_refuse_with(const tf_port_call *call, tf_slice client_id, tf_refusal refusal,
                                        tf_slice message);
void tf_hub_notify_step(tf_hub *hub, int64_t step_ms);
/* These refuse the call with a message that names the right or limit. */
TF_MUST_CHECK tf_err tf_hub_forbid(const tf_port_call *call, unsigned right);
TF_MUST_CHECK tf_err tf_hub_forbid_name(const tf_port_call *call, tf_slice name, unsigned right, tf_slice client_id);
TF_MUST_CHECK tf_err tf_hub_forbid_object(const tf_port_call *call, tf_slice name); /* its publication */
TF_MUST_CHECK tf_err tf_hub_refuse_creation(const tf_port_call *call, tf_slice name);
TF_MUST_CHECK tf_err tf_hub_refuse_limit(const tf_port_call *call, tf_slice name, tf_refusal refusal, uint64_t limit,
                                         tf_slice what);

#endif
