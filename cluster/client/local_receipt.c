/* A catalog deregistration is final only if the agent was reachable. The agent cannot see an outage
 * that its connection has outlasted, so it sends a receipt for each update with marks, and the
 * server responds whether that update was delayed (cluster/server/agent_receipts.c).
 *
 * Until the response, lookups omit the deregistered entry, and the agent keeps its definition. One
 * receipt is in flight at a time, and covers all earlier updates. */
#include "cluster/client/local_parts.h"

enum { RECEIPT_RETRY_MS = 250 }; /* after the connection had no room for another call */

void local_receipt_on_update(struct local_node *node, const struct reg_update *update)
{
    if (!agent_update_needs_receipt(update)) {
        return;
    }
    node->receipt.due_index = update->store_index;
    if (node->view.unverified_index == 0) {
        node->view.unverified_index = node->view.index + 1;
    }
}

static void receipt_on_response(void *arg, int status, struct slice body)
{
    struct local_node *node = arg;
    struct local_receipt *receipt = &node->receipt;
    struct rd in = rd_of(body);
    if (status != 0 || rd_u8(&in) != 0) {
        node->view.reachable_index = MAX(node->view.reachable_index, receipt->sent_index);
    }
    node->view.unverified_index = receipt->due_index != 0 ? receipt->sent_index + 1 : 0;
    receipt->sent_index = 0;
    list_splice(&node->queue, &node->unverified);
    node->options.wake(node->options.arg);
}

uint64_t local_receipt_step(struct local_node *node)
{
    struct local_receipt *receipt = &node->receipt;
    struct server_link *link = node->options.link;
    if (receipt->is_abandoned) {
        receipt->is_abandoned = false;
        local_records_show_hidden(node); /* no comparison does that without a connection */
    }
    if (receipt->due_index == 0 || receipt->sent_index != 0) {
        return UINT64_MAX;
    }
    struct buf body = BUF_INIT;
    buf_put_u64(&body, receipt->due_index);
    const int rc =
        link->call(link, AGENT_CALL_RECEIPT, local_buf_content(&body), receipt_on_response, node);
    buf_fini(&body);
    if (rc != 0) {
        return node->now_ms + RECEIPT_RETRY_MS;
    }
    receipt->sent_index = receipt->due_index;
    receipt->due_index = 0;
    return UINT64_MAX;
}

void local_receipt_abandon(struct local_node *node)
{
    node->receipt.due_index = 0;
    node->receipt.is_abandoned = node->receipt.is_abandoned || node->connected;
    node->view.unverified_index = 0;
    node->view.reachable_index = node->view.index;
}
