#include "node/cli/restored_fleet.h"

#include "node/cli/cli.h"
#include "node/cli/report.h"
#include "node/relay/enrollment/enrollment.h"
#include "node/relay/enrollment/rollback.h"
#include "node/sys/edge_mem.h"

#define LATER_PEERS "peers that enrolled after the backup may need `twofold invite NAME --key NODE_ID`"
#define HELD                                                                                                           \
    "enrolled peers and tickets will wait; start the relay, repeat each later `peer rm`, `peer set` and "              \
    "`invite --replace`, then run `twofold peer resume`; "

/* Reads the block at the table's position, or skips the gap there. */
static tf_err read_block(tf_table *table, tf_db *db, const tf_store_channel *channel)
{
    tf_db_block *block = NULL;
    tf_db_gap gap = {.last = UINT64_MAX};
    tf_stored stored;
    uint32_t outcome = 0;
    tf_err err = tf_db_load(db, channel->number, tf_table_position(table), &block, &gap);
    if (err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED) {
        return tf_table_skip(table, (gap.last < channel->head ? gap.last : channel->head) + 1);
    }
    while (err == TF_OK && tf_db_block_message(block, tf_table_position(table), &stored)) {
        const tf_table_message message = {
            .seq = stored.seq, .epoch = stored.epoch, .time_ms = tf_stored_clock(&stored), .body = stored.body};
        if (tf_table_read(table, &message, &outcome) == TF_ERR_NOMEM) {
            err = TF_ERR_NOMEM;
        }
    }
    tf_db_block_free(block);
    return err;
}

static tf_err load(tf_table **table, tf_db *db, const tf_store_channel *channel)
{
    const tf_table_config config = {.mem = tf_edge_mem(), .rand = tf_edge_rand(), .rules = tf_registry_rules()};
    tf_err err = tf_table_new(table, &config);
    if (err == TF_OK) {
        err = tf_table_begin(*table, &(tf_table_log){channel->epoch, channel->first, channel->head});
    }
    while (err == TF_OK && !tf_table_is_current(*table)) {
        err = read_block(*table, db, channel);
    }
    return err;
}

static json_t *open_invitations(const tf_rows *rows)
{
    json_t *list = json_array();
    tf_registry_invitation invitation;
    for (const tf_row *at = NULL; tf_registry_next_invitation(rows, tf_edge_wall_ms(), &at, &invitation);) {
        tf_report_append(list, tf_registrar_invitation_json(&invitation));
    }
    return list;
}

void tf_restored_fleet_read(json_t **out, tf_db *db, const char *data)
{
    tf_store_channel channel;
    tf_table *table = NULL;
    uint64_t position = 0;
    do {
        if (tf_db_channel_next(db, &position, &channel) != TF_OK) {
            return;
        }
    } while (!tf_slice_eq(channel.name, tf_slice_str(TF_REGISTRY_TABLE)));
    tf_err err = load(&table, db, &channel);
    const bool is_held = err != TF_OK || tf_rollback_will_hold(data, tf_table_rows(table));
    *out = TF_OBJECT(tf_field_str("warning", is_held ? HELD LATER_PEERS : LATER_PEERS), tf_field_bool("held", is_held));
    if (err == TF_OK) {
        (void)TF_REPORT_ADD(*out, tf_field_uint("peers", tf_registry_peer_count(tf_table_rows(table))),
                            tf_field_json("invitations", open_invitations(tf_table_rows(table))));
    } else {
        tf_complain("restore", "warning: cannot list the open tickets (%s); run `twofold peer invites`",
                    tf_err_text(err));
    }
    tf_table_free(table);
}

void tf_restored_fleet_print(const json_t *fleet)
{
    const json_t *invitations = json_object_get(fleet, "invitations");
    tf_report_render(tf_out(), fleet, "warning: {warning}\n");
    if (!json_is_true(json_object_get(fleet, "held"))) {
        (void)fputs("the relay will repeat the later removals, changes of groups and closings of tickets\n", tf_out());
    } else if (json_array_size(invitations) > 0) {
        (void)fputs("open tickets; close those that were used or revoked since with `twofold peer revoke INVITE`:\n",
                    tf_out());
        tf_cli_print_invitations(invitations);
    } else if (invitations != NULL) {
        (void)fputs("open tickets: none\n", tf_out());
    }
}
