/* IDs are never reused, so a late response cannot complete another call. */
#include "cluster/client/calls.h"

#include "base/log/rpc_metric.h"

static struct pending_call *call_table_find(struct call_table *table, uint64_t id)
{
    for (size_t i = 0; i < AGENT_CALLS_MAX; i++) {
        if (table->slots[i].id == id) {
            return &table->slots[i];
        }
    }
    return NULL;
}

int call_table_start(struct call_table *table,
                     struct server_link *link,
                     enum agent_call_kind kind,
                     struct slice body,
                     server_link_done_fn *done,
                     void *arg)
{
    struct pending_call *slot = call_table_find(table, 0);
    if (slot == NULL) {
        return E_FULL;
    }
    const struct agent_call call = {.id = ++table->last_id, .kind = (uint8_t)kind, .body = body};
    struct buf frame = BUF_INIT;
    agent_call_encode(&frame, &call);
    const int rc = buf_ok(&frame) ? link->send(link, AGENT_CALL, buf_slice(&frame)) : E_FULL;
    buf_fini(&frame);
    if (rc == 0) {
        *slot = (struct pending_call){.id = call.id, .done = done, .arg = arg};
        rpc_metric_count_request();
    }
    return rc;
}

static void call_table_finish(struct pending_call *slot, int status, struct slice body)
{
    const struct pending_call call = *slot;
    slot->id = 0; /* `done` may start another call */
    if (status != 0) {
        rpc_metric_count_failure();
    }
    call.done(call.arg, status, body);
}

int call_table_complete(struct call_table *table, struct slice payload)
{
    struct agent_response response;
    if (agent_response_decode(payload, &response) != 0 || response.id == 0 || response.status > 0) {
        return E_PROTO;
    }
    struct pending_call *slot = call_table_find(table, response.id);
    if (slot != NULL) {
        call_table_finish(slot, response.status, response.body);
    }
    return 0;
}

void call_table_fail(struct call_table *table, int status)
{
    const uint64_t last_id = table->last_id;
    for (size_t i = 0; i < AGENT_CALLS_MAX; i++) {
        if (table->slots[i].id != 0 && table->slots[i].id <= last_id) {
            call_table_finish(&table->slots[i], status, slice_of(NULL, 0));
        }
    }
}
