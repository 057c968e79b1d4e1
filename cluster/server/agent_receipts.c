/* Tells an agent whether it was reachable when the marks of its node changed.
 *
 * A connection outlasts a short outage, and then delivers its updates as if nothing had happened.
 * Only the sender can notice that: its kernel had to send a lost packet again. A paused agent, or
 * an outage behind a TCP proxy, loses no packet of this connection, so a late receipt also counts.
 *
 * The updates that await a receipt share one measurement, which starts with the oldest of them. */
#include "cluster/server/listener_private.h"

#include "registry/cache/update.h"

enum { RECEIPT_LATE_MS = 1000 };

void agent_receipts_on_update(struct agent_conn *agent, struct slice payload)
{
    struct agent_receipts *receipts = &agent->receipts;
    struct reg_update update;
    if (reg_update_decode_header(payload, &update) != 0 || update.kind != REG_CACHE_NODE ||
        !slice_ieq(update.name, agent->hello.node.name) || !agent_update_needs_receipt(&update)) {
        return;
    }
    if (receipts->awaited_index == 0) {
        receipts->since_ms = agent->listener->awake_ms;
        receipts->losses = cluster_conn_losses(agent->conn);
    }
    receipts->awaited_index = update.store_index;
}

int agent_receipts_on_call(struct pending_call *call, struct slice body)
{
    struct agent_conn *agent = call->agent;
    struct agent_receipts *receipts = &agent->receipts;
    const uint64_t now_ms = agent->listener->awake_ms;
    struct rd in = rd_of(body);
    const uint64_t index = rd_u64(&in);
    if (!rd_ok(&in)) {
        return E_PROTO;
    }
    const bool was_delayed =
        receipts->awaited_index != 0 && (cluster_conn_losses(agent->conn) > receipts->losses ||
                                         now_ms - receipts->since_ms > RECEIPT_LATE_MS);
    if (index >= receipts->awaited_index) {
        receipts->awaited_index = 0;
    } else if (!was_delayed) {
        receipts->since_ms = now_ms;
    }
    buf_put_u8(&call->response, was_delayed);
    agent_call_finish(call, 0);
    return 0;
}
