/*     result ──► queue ──► hc_publisher_flush() ──► the log ──► on_status_done()
 *                  ▲                                                 │
 *                  └──────────────── a newer result ─────────────────┘
 *
 * Every event passes through publisher_dispatch(), which is the only caller of check_write_step().
 */
#include "healthcheck/publisher.h"

#include <stdlib.h>

#include "base/log/log.h"
#include "base/log/metrics.h"
#include "healthcheck/check.h"
#include "healthcheck/checker.h"

/* When the kept outputs exceed options.outputs_max, further ones are truncated to this size. */
enum { OUTPUT_UNDER_PRESSURE_MAX = 256 };

struct hc_status_proposal {
    struct hc_proposal proposal;
    struct hc_check *check; /* NULL: the check has been freed */
    struct list waiters;
};

const char *hc_status_text(enum reg_status status)
{
    switch (status) {
        case REG_PASSING:
            return "passing";
        case REG_WARNING:
            return "warning";
        case REG_CRITICAL:
        case REG_STATUS_OTHER: /* no check has this result */
            break;
    }
    return "critical";
}

static void publisher_reply(struct reg_probe_req *heartbeat, int code)
{
    heartbeat->code = code;
    /* A closed queue means that the sender has stopped. */
    (void)queue_push_reply(heartbeat->reply.to, &heartbeat->reply.link);
}

static void publisher_reply_all(struct list *waiters, int code)
{
    for (struct list *link; (link = list_pop(waiters)) != NULL;) {
        publisher_reply(container_of(link, struct reg_probe_req, reply.link), code);
    }
}

static void publisher_drop_text(struct hc_check *check)
{
    check->hc->publisher.text_bytes -= check->publication.text.cap;
    buf_fini(&check->publication.text);
}

/* Applies @event and performs its actions. @output is that of a result or row. Heartbeats that need
 * no further proposal get @code. */
static void publisher_dispatch(struct hc_check *check,
                               const struct check_write_event *event,
                               struct slice output,
                               int code)
{
    struct hc *hc = check->hc;
    struct hc_publication *publication = &check->publication;
    const struct check_write_actions actions = check_write_step(&publication->write, event);
    if (actions.drop_text) {
        publisher_drop_text(check);
    }
    if (actions.keep_text) {
        buf_add_slice(&publication->text, output); /* without memory, the output is empty */
        hc->publisher.text_bytes += publication->text.cap;
    }
    if (actions.enqueue) {
        list_push(&hc->publisher.queue, &publication->link);
    }
    if (actions.start_flush_timer) { /* as in Consul, between 0.5 and 1.5 update intervals */
        const uint64_t interval_ns = (uint64_t)hc->options.settings.update_interval_ns;
        const uint64_t delay_ns = interval_ns / 2 + rng_below(&hc->loop.rng, interval_ns);
        hc_schedule_set(&hc->loop.schedule, &publication->flush_timer, hc_loop_now() + delay_ns);
    }
    if (actions.stop_flush_timer) {
        hc_schedule_clear(&hc->loop.schedule, &publication->flush_timer);
    }
    if (actions.release_waiters) {
        publisher_reply_all(&publication->waiters, code);
    }
}

static void publisher_send(struct hc_check *check, enum check_write_event_kind kind, int code)
{
    publisher_dispatch(check, &(struct check_write_event){.kind = kind}, slice_of(NULL, 0), code);
}

/* ---- events of a check ---- */

static void on_flush_timer(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_check *check = container_of(timer, struct hc_check, publication.flush_timer);
    publisher_send(check, WRITE_FLUSH, 0);
    hc_publisher_flush(check->hc);
}

void hc_publisher_add(struct hc_check *check)
{
    struct hc_publication *publication = &check->publication;
    *publication = (struct hc_publication){
        .write.writes_every_output = check->hc->options.settings.update_interval_ns == 0,
    };
    hc_timer_init(&publication->flush_timer, on_flush_timer);
    list_init(&publication->link);
    list_init(&publication->waiters);
}

void hc_publisher_remove(struct hc_check *check, int code)
{
    struct hc_publication *publication = &check->publication;
    hc_schedule_clear(&check->hc->loop.schedule, &publication->flush_timer);
    list_remove(&publication->link);
    publisher_reply_all(&publication->waiters, code);
    if (publication->proposal != NULL) {
        publication->proposal->check = NULL; /* its waiters get the reply of the proposal */
    }
    publisher_drop_text(check);
}

void hc_publisher_take_row(struct hc_check *check, const struct check_row *row)
{
    const struct check_write *write = &check->publication.write;
    const struct check_write_event event = check_row_write_event(row);
    const struct check_write before = *write;
    check->publication.modify_index = row->stored->modify_index;
    publisher_dispatch(check, &event, row->stored->output, 0);
    if (before.has_result && !write->has_result) {
        log_debug("agent", "Check status changed by another writer: check=%.*s from=%s to=%s",
                  SLICE_ARGS(check->id), hc_status_text(before.newest.status),
                  hc_status_text(write->newest.status));
    }
}

void hc_publisher_take_result(struct hc_check *check, enum reg_status status, struct slice output)
{
    const struct hc *hc = check->hc;
    struct hc_publication *publication = &check->publication;
    if (hc->options.settings.discard_output && !check->state.owner.is_awaited) {
        output.len = 0;
    }
    if (hc->publisher.text_bytes > hc->options.outputs_max &&
        output.len > OUTPUT_UNDER_PRESSURE_MAX) {
        output.len = OUTPUT_UNDER_PRESSURE_MAX;
    }
    if (status != publication->write.newest.status) {
        log_info("agent", "Check status changed: check=%.*s service=%.*s from=%s to=%s",
                 SLICE_ARGS(check->id), SLICE_ARGS(check->service_id),
                 hc_status_text(publication->write.newest.status), hc_status_text(status));
    }
    const struct check_write_event event = {WRITE_RESULT, check_report_of(status, output)};
    publisher_dispatch(check, &event, output, 0);
    if (publication->proposal != NULL) { /* an outdated status must not be written after a stall */
        atomic_store(&publication->proposal->proposal.request.perishable,
                     check_write_is_outdated(&publication->write));
    }
}

void hc_publisher_expedite(struct hc_check *check)
{
    publisher_send(check, WRITE_EXPEDITE, 0);
}

void hc_publisher_write_output(struct hc_check *check)
{
    publisher_send(check, WRITE_EXPEDITE, 0); /* for an output behind a proposal in flight */
    publisher_send(check, WRITE_FLUSH, 0);
}

void hc_publisher_require(struct hc_check *check)
{
    publisher_send(check, WRITE_REQUIRE, 0);
}

void hc_publisher_acknowledge(struct hc_check *check, struct reg_probe_req *heartbeat)
{
    struct hc_publication *publication = &check->publication;
    switch (check_write_wait_for(&publication->write)) {
        case WRITE_WAIT_NONE:
            publisher_reply(heartbeat, 0);
            break;
        case WRITE_WAIT_CURRENT:
            list_push(&publication->proposal->waiters, &heartbeat->reply.link);
            break;
        case WRITE_WAIT_NEXT:
            list_push(&publication->waiters, &heartbeat->reply.link);
            break;
    }
}

struct slice hc_publisher_output(const struct hc_check *check)
{
    struct reg_check stored;
    if (!check->publication.write.has_text &&
        reg_check_find(check->hc->reader, check->node, check->id, &stored)) {
        return stored.output;
    }
    return buf_slice(&check->publication.text);
}

/* ---- proposals ---- */

static void publisher_applied(struct hc_check *check, const struct reg_result *result)
{
    struct hc_publication *publication = &check->publication;
    const bool is_overtaken = result->index <= publication->modify_index;
    log_debug("agent", "Check status published: node=%.*s check=%.*s status=%s index=%llu",
              SLICE_ARGS(check->node), SLICE_ARGS(check->id),
              hc_status_text(publication->write.proposed.status),
              (unsigned long long)result->index);
    if (check->external && result->changed && !is_overtaken) {
        publication->modify_index = result->index; /* the condition of the next proposal */
    }
    publisher_send(check, is_overtaken ? WRITE_OVERTAKEN : WRITE_APPLIED, 0);
    hc_changes_status_applied(&check->hc->changes, result->index);
}

/* The next reading removes the check, or finds its current row and proposes the result again. */
static void publisher_refused(struct hc_check *check, int code)
{
    if (check->external) {
        check->publication.modify_index = 0;
    }
    hc_changes_mark(&check->hc->changes, check->external ? HC_TOPIC_EXTERNAL : HC_TOPIC_CHECKS);
    publisher_send(check, WRITE_REFUSED, code);
}

static void publisher_free_proposal(struct hc_status_proposal *status)
{
    buf_fini(&status->proposal.request.cmd);
    free(status);
}

static void on_status_done(struct hc_proposal *proposal, int code)
{
    struct hc_status_proposal *status = container_of(proposal, struct hc_status_proposal, proposal);
    struct hc_check *check = status->check;
    publisher_reply_all(&status->waiters, code);
    if (check != NULL) {
        check->publication.proposal = NULL;
        if (code == 0) {
            publisher_applied(check, &proposal->request.result);
        } else if (proposal->request.status == 0) {
            publisher_refused(check, code);
        } else {
            publisher_send(check, code == E_UNKNOWN ? WRITE_UNKNOWN : WRITE_FAILED, code);
        }
    }
    publisher_free_proposal(status);
}

/* Encodes the newest result. History attributes it to the sender of the last heartbeat, if any. */
static void publisher_encode(const struct hc_check *check, struct buf *out)
{
    const struct hc_publication *publication = &check->publication;
    const struct reg_check_status command = {
        .node = check->node,
        .check_id = check->id,
        .status = slice_str(hc_status_text(publication->write.newest.status)),
        .output = buf_slice(&publication->text),
        .create_index = check->create_index,
        .modify_index = check->external ? publication->modify_index : 0,
    };
    reg_command_check_status(out, &command);
    if (list_empty(&publication->waiters)) {
        return;
    }
    const struct reg_probe_req *last =
        container_of(publication->waiters.prev, struct reg_probe_req, reply.link);
    if (last->by.server.len > 0) {
        reg_command_sign(out, &last->by);
    }
}

/* Proposes the newest result of @check, with the heartbeats that wait for it. Returns 0, E_NOMEM or
 * the proposer's error. */
static int publisher_propose(struct hc_check *check)
{
    struct hc *hc = check->hc;
    struct hc_publication *publication = &check->publication;
    struct hc_status_proposal *status = calloc(1, sizeof *status);
    if (status == NULL) {
        return E_NOMEM;
    }
    status->proposal.done = on_status_done;
    status->check = check;
    list_init(&status->waiters);
    publisher_encode(check, &status->proposal.request.cmd);
    const int rc = hc_proposals_submit(&hc->proposals, &status->proposal);
    if (rc != 0) {
        publisher_free_proposal(status);
        return rc;
    }
    const bool changes_status =
        publication->write.newest.status != publication->write.stored.status;
    metrics_count(hc->publisher.changes_metric, changes_status ? 1 : 0);
    publication->proposal = status;
    list_splice(&status->waiters, &publication->waiters);
    return 0;
}

void hc_publisher_flush(struct hc *hc)
{
    struct list *queue = &hc->publisher.queue;
    while (!list_empty(queue) && hc_proposals_have_capacity(&hc->proposals)) {
        struct hc_check *check = container_of(queue->next, struct hc_check, publication.link);
        const bool is_due = check_write_is_due(&check->publication.write);
        const int rc = is_due ? publisher_propose(check) : 0;
        if (rc == E_FULL || rc == E_NOMEM) {
            hc_proposals_pause(&hc->proposals);
            return;
        }
        if (rc != 0) { /* the server is stopping, or the command is too large */
            log_warn("agent", "Cannot write a check status: check=%.*s error=%s",
                     SLICE_ARGS(check->id), err_text(rc));
        }
        list_remove(&check->publication.link);
        publisher_send(check, is_due && rc == 0 ? WRITE_SUBMITTED : WRITE_SKIPPED, rc);
    }
}

void hc_publisher_init(struct hc_publisher *publisher)
{
    *publisher = (struct hc_publisher){0};
    list_init(&publisher->queue);
    publisher->changes_metric = metrics_declare(
        &(struct metric_spec){.kind = METRIC_COUNTER,
                              .name = "rollcall.check.status_changes",
                              .help = "Check status changes written by this server."});
}
