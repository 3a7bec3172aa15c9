/* Sends with a receipt (paths/link_receipt.h). The faster route brings the ack, so its event waits until the other routes
 * have reported too. Until it is queued as an event, the send's note is in one of the client's two lists of receipts. */
#include "node/client/client_internal.h"

static tf_item *first_in(const tf_list *list)
{
    tf_list_node *node = tf_list_first(list);
    return node == NULL ? NULL : TF_CONTAINER(node, tf_item, note.in_events);
}

tf_err tf_client_receipt_begin(tf_item *item)
{
    tf_client *client = item->request.client;
    if (item->receipt_id == 0) {
        item->receipt_id = tf_link_receipt_open(client->conn->link);
        if (item->receipt_id == 0) {
            return TF_ERR_NOMEM;
        }
        tf_list_append(&client->receipts.unanswered, &item->note.in_events);
    }
    tf_source_set_receipt(&item->request.channel->source, item->receipt_id);
    return TF_OK;
}

void tf_client_receipt_end(tf_item *item)
{
    if (item->receipt_id != 0) {
        item->note.event.receipt = tf_link_receipt_take(item->request.client->conn->link, item->receipt_id);
        item->receipt_id = 0;
        tf_list_remove(&item->note.in_events);
    }
}

void tf_client_receipt_await(tf_item *item)
{
    tf_client *client = item->request.client;
    item->receipt_due = tf_link_receipt_ask(client->conn->link, client->rpc->now, item->receipt_id);
    item->request.channel->notes++; /* keeps the channel in memory */
    tf_list_remove(&item->note.in_events);
    tf_list_append(&client->receipts.acked, &item->note.in_events);
}

static void report(tf_item *item)
{
    tf_client_receipt_end(item);
    item->request.channel->notes--;
    tf_client_queue(item->request.client, &item->note);
}

tf_time tf_client_receipts_deadline(const tf_client *client)
{
    const tf_item *item = first_in(&client->receipts.acked);
    return item == NULL ? TF_NEVER : item->receipt_due;
}

void tf_client_receipts_run(tf_client *client)
{
    for (tf_item *item; (item = first_in(&client->receipts.acked)) != NULL;) {
        if (client->rpc->now < item->receipt_due && tf_link_receipt_is_pending(client->conn->link, item->receipt_id)) {
            return;
        }
        report(item);
    }
}

void tf_client_receipts_end(tf_client *client)
{
    for (tf_item *item; (item = first_in(&client->receipts.acked)) != NULL;) {
        report(item);
    }
    for (tf_item *item; (item = first_in(&client->receipts.unanswered)) != NULL;) {
        tf_client_receipt_end(item);
    }
}
