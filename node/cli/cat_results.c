#include "node/cli/cat_results.h"

#include <inttypes.h>

#include "node/cli/report.h"
#include "node/runtime/peer.h"

typedef struct printer {
    tf_cli *cli;
    uint64_t rows_left;
    int code;
} printer;

uint64_t tf_cat_relay_time(const tf_cli *cli)
{
    tf_conn *conn = tf_peer_conn(cli->peer);
    const tf_session_clock *clock = conn != NULL ? tf_conn_session_clock(conn) : NULL;
    return (uint64_t)(clock != NULL && clock->is_known ? tf_session_clock_read(clock, tf_edge_now())
                                                       : tf_edge_wall_ms());
}

static void print_json(const tf_outcome *row)
{
    const tf_activity *command = row->command;
    json_t *report =
        TF_REPORT(tf_field_text("vehicle", row->vehicle), tf_field_str("channel", row->channel),
                  tf_field_uint("seq", command->seq), tf_field_text("id", command->id),
                  tf_field_uint("timestamp", command->timestamp_ms), tf_field_nonzero("expires", command->expires_ms),
                  tf_field_str("state", tf_command_state_name(row->state)), tf_field_nonzero("exit", row->exit),
                  tf_field_nonzero("reported", row->reported_ms), tf_field_bytes("body", command->body));
    tf_report_print(tf_out(), report, true, "");
}

static void print_text(const tf_cli *cli, const tf_outcome *row)
{
    if (cli->with_channel) {
        tf_out_record(tf_slice_str(row->channel), false, '\t');
    }
    tf_out_record(row->vehicle, false, '\t');
    (void)fprintf(tf_out(), "%" PRIu64 "\t%s", row->command->seq, tf_command_state_name(row->state));
    if (row->exit != 0) {
        (void)fprintf(tf_out(), " %u", row->exit);
    }
    (void)fputc('\t', tf_out());
    tf_out_body(row->command->body, false);
}

static bool print_row(void *ctx, const tf_outcome *row)
{
    printer *p = ctx;
    if (p->cli->json) {
        print_json(row);
    } else {
        print_text(p->cli, row);
    }
    bool broken_pipe = false;
    if (tf_out_queued() >= TF_CLI_QUEUE_MAX && !tf_out_flush("cat", &broken_pipe)) {
        p->code = broken_pipe ? TF_EXIT_OK : TF_EXIT_NEGATIVE;
        return false;
    }
    if (p->cli->interrupted || tf_edge_now() >= tf_cli_deadline(p->cli)) {
        p->code = p->cli->interrupted ? TF_EXIT_INTERRUPTED : TF_EXIT_TIMEOUT;
        return false;
    }
    return --p->rows_left > 0;
}

int tf_cat_print_outcomes(tf_cli *cli, tf_outcomes *outcomes, uint64_t count)
{
    printer p = {.cli = cli, .rows_left = count != 0 ? count : UINT64_MAX};
    tf_outcomes_visit(outcomes, tf_cat_relay_time(cli), print_row, &p);
    return p.code;
}
