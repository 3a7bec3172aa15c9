#include "node/cli/cat_results.h"

#include <inttypes.h>

#include "node/cli/report.h"
#include "node/runtime/peer.h"
#include "node/runtime/vias.h"

#define QUERIES_AT_ONCE 64u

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

/* -- removed vehicles ---------------------------------------------------------------------------------------------- */

typedef struct name_query {
    tf_outcomes *outcomes;
    const char *name;
    tf_pipe *pipe; /* NULL: it has ended */
} name_query;

static void on_answer(void *user, tf_pipe *pipe)
{
    name_query *query = user;
    const tf_pipe_info info = tf_pipe_get_info(pipe);
    if (!info.input_ended && info.state != TF_PIPE_FAILED) {
        return;
    }
    if (tf_slice_eq(info.code, tf_slice_str("not_found"))) {
        tf_outcomes_mark_removed(query->outcomes, query->name);
    }
    tf_pipe_free(pipe);
    query->pipe = NULL;
}

/* A removed vehicle's channels stay. One that the relay does not answer for counts as present. */
static int find_removed(const tf_cli *cli, tf_outcomes *outcomes)
{
    name_query queries[QUERIES_AT_ONCE] = {};
    size_t position = 0;
    for (bool is_waiting = true; is_waiting && tf_cli_stop_code(cli) == TF_EXIT_OK;) {
        is_waiting = false;
        for (name_query *query = queries; query < queries + QUERIES_AT_ONCE; query++) {
            if (query->pipe == NULL) {
                *query = (name_query){.outcomes = outcomes, .name = tf_outcomes_next_peer(outcomes, &position)};
            }
            if (query->pipe == NULL && query->name != NULL) {
                query->pipe = tf_peer_ask_key(cli->peer, query->name, &(tf_pipe_handler){on_answer, query});
            }
            is_waiting |= query->pipe != NULL;
        }
        if (is_waiting) {
            tf_node_run(cli->node, TF_SECOND);
        }
    }
    for (size_t i = 0; i < QUERIES_AT_ONCE; i++) {
        tf_pipe_free(queries[i].pipe);
    }
    return tf_cli_stop_code(cli);
}

/* -- rows ---------------------------------------------------------------------------------------------------------- */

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
    p->code = tf_cli_stop_code(p->cli);
    return p->code == TF_EXIT_OK && --p->rows_left > 0;
}

int tf_cat_print_outcomes(tf_cli *cli, tf_outcomes *outcomes, uint64_t count)
{
    printer p = {.cli = cli, .rows_left = count != 0 ? count : UINT64_MAX, .code = find_removed(cli, outcomes)};
    if (p.code == TF_EXIT_OK) {
        tf_outcomes_visit(outcomes, tf_cat_relay_time(cli), print_row, &p);
    }
    return p.code;
}
