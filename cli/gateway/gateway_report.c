/* Sends PUT /v1/routes/gateways/NAME. If the server rejects the report, it is repeated after an
 * hour. */
#include "cli/gateway/gateway_report.h"

#include <stdio.h>
#include <unistd.h>

#include "api/gateways/reports/gateway_report.h"
#include "base/clock.h"
#include "base/date.h"
#include "base/text/json_emit.h"
#include "base/vector.h"

enum { RETRY_MAX_S = 30, RETRY_REJECTED_S = 3600 };

/* A token bucket for each kind of change. Constant changes of instances cannot use up the budget
 * for splits. The manual has these numbers. */
static const struct {
    uint64_t interval_ms, burst;
} budgets[REPORT_CHANGES] =
    {[REPORT_NO_CHANGE] = {300000, 1}, [REPORT_ROUTINE] = {10000, 3}, [REPORT_URGENT] = {2000, 10}};

void gateway_report_init(struct gateway_report *r,
                         struct cli_call *call,
                         const char *format,
                         const char *name)
{
    *r = (struct gateway_report){.call = call, .format = format};
    if (name != NULL || gethostname(r->name, sizeof r->name - 1) != 0) {
        /* The server would reject a longer name. */
        (void)snprintf(r->name, sizeof r->name, "%s", name != NULL ? name : "localhost");
    }
}

void gateway_report_fini(struct gateway_report *r)
{
    for (int kind = 0; kind < REPORT_PROBLEMS; kind++) {
        buf_fini(&r->problems[kind].reason);
    }
    buf_fini(&r->applied);
}

void gateway_report_set_index(struct gateway_report *r, uint64_t index, bool changed)
{
    if ((r->index == 0 && index != 0) || r->has_new_split) {
        r->change = REPORT_URGENT;
    } else if (changed || index != r->index) {
        /* The servers compare the index with their own, even if the configuration is the same. */
        r->change = MAX(r->change, REPORT_ROUTINE);
    }
    if (changed || r->index == 0) {
        r->since_ns = clock_wall_ns();
    }
    r->index = index;
    r->has_new_split = false;
}

void gateway_report_set_applied(struct gateway_report *r, uint64_t index, json_t *withheld)
{
    struct buf value = {.max = GATEWAY_APPLIED_MAX};
    bool is_valid = index != 0;
    buf_add_u64(&value, index);
    for (void *it = json_object_iter(withheld); it != NULL;
         it = json_object_iter_next(withheld, it)) {
        const char *service = json_object_iter_key(it);
        for (const char *c = service; *c != '\0'; c++) { /* the header has no escapes */
            is_valid = is_valid && (unsigned char)*c > ' ' && *c != ',' && *c != '\x7f';
        }
        buf_printf(&value, ",%s", service);
    }
    if (!is_valid || !buf_ok(&value)) {
        buf_fini(&value); /* an incomplete list would confirm a withheld service */
        value = (struct buf)BUF_INIT;
    }
    if (!slice_eq(buf_slice(&value), buf_slice(&r->applied))) {
        r->change = MAX(r->change, r->has_new_split ? REPORT_URGENT : REPORT_ROUTINE);
        r->has_new_split = false;
    }
    buf_fini(&r->applied);
    r->applied = value;
}

void gateway_report_set_problem(struct gateway_report *r,
                                enum report_problem_kind kind,
                                uint64_t index,
                                struct slice reason)
{
    struct report_problem *problem = &r->problems[kind];
    /* A release applies to the reported index of the hold. */
    if (!problem->is_active || (kind == REPORT_WAITING && index != problem->index)) {
        r->change = REPORT_URGENT;
    } else if (!slice_eq(reason, buf_slice(&problem->reason))) {
        r->change = MAX(r->change, REPORT_ROUTINE); /* a check may print the time */
    }
    if (!problem->is_active) {
        problem->since_ns = clock_wall_ns();
    }
    problem->is_active = true;
    problem->index = index;
    buf_reset(&problem->reason);
    buf_add_slice(&problem->reason, reason);
}

void gateway_report_end_problem(struct gateway_report *r, enum report_problem_kind kind)
{
    if (!r->problems[kind].is_active) {
        return;
    }
    r->problems[kind].is_active = false;
    r->change = REPORT_URGENT;
    if (kind == REPORT_REFUSED) {
        r->retry_ms = 0; /* the token may have regained the permission to report */
    }
}

void gateway_report_expect_split(struct gateway_report *r)
{
    r->has_new_split = true;
}

/* ---- sending ---- */

static void report_encode(const struct gateway_report *r, struct buf *out)
{
    struct json j = json_to(out);
    json_emit(&j, "{Format:?,Index:?", J(r->format), J(r->index));
    if (r->index != 0) {
        json_emit(&j, "Since:?", J_DATE(r->since_ns));
    }
    for (int kind = 0; kind < REPORT_PROBLEMS; kind++) {
        const struct report_problem *problem = &r->problems[kind];
        const char *member = kind == REPORT_REFUSED ? "Refused" : "Waiting";
        if (problem->is_active) {
            json_emit(&j, "?:{Index:?,Since:?,Error:?}", J(member), J(problem->index),
                      J_DATE(problem->since_ns), J(buf_slice(&problem->reason)));
        }
    }
    json_obj_end(&j);
}

/* Returns 0 if the report was accepted, and otherwise the seconds until the next attempt. */
static unsigned report_upload(const struct gateway_report *r)
{
    const unsigned retry_s = MIN(MAX(2 * r->retry_s, 1U), (unsigned)RETRY_MAX_S);
    struct buf *body = cli_buf(r->call);
    report_encode(r, body);
    struct cli_request *q = cli_request(r->call, "PUT", "/v1/routes/gateways/%s", r->name);
    q->body = slice_str(cli_string(body));
    q->any_status = true;
    struct buf *headers = cli_buf(r->call);
    buf_add_str(headers, "X-Rollcall-Each-Index: true\r\n");
    buf_add_str(headers, r->lists_instances ? "X-Rollcall-Instances: true\r\n" : "");
    if (r->applied.len > 0) {
        buf_printf(headers, "X-Rollcall-Applied: %.*s\r\n", SLICE_ARGS(r->applied));
    }
    q->client.headers = cli_string(headers);
    if (!cli_try(q)) {
        return retry_s; /* the next request for the routes prints the error */
    }
    const int status = q->response.status;
    if (status != 200 && status != 409 && status < 500) {
        (void)cli_error("The server rejected the status report of gateway %s: %s%s", r->name,
                        cli_string(&q->response.body),
                        status == 403 ? "; -gateway selects another name" : "");
    }
    return status == 200 ? 0 : status >= 500 || status == 409 ? retry_s : RETRY_REJECTED_S;
}

static uint64_t report_due_ms(const struct gateway_report *r)
{
    const uint64_t credit_ms = (budgets[r->change].burst - 1) * budgets[r->change].interval_ms;
    const uint64_t full_ms = r->full_ms[r->change];
    return MAX(full_ms > credit_ms ? full_ms - credit_ms : 0, r->retry_ms);
}

uint64_t gateway_report_send(struct gateway_report *r)
{
    if (r->index == 0 && !r->problems[REPORT_REFUSED].is_active &&
        !r->problems[REPORT_WAITING].is_active) {
        return UINT64_MAX; /* nothing is known yet */
    }
    if (clock_mono_ms() < report_due_ms(r)) {
        return report_due_ms(r);
    }
    const size_t mark = cli_mark(r->call);
    r->retry_s = report_upload(r);
    cli_release(r->call, mark);
    const uint64_t now_ms = clock_mono_ms();
    r->retry_ms = now_ms + (r->retry_s * 1000ULL);
    if (r->retry_s == 0) {
        r->full_ms[r->change] = MAX(r->full_ms[r->change], now_ms) + budgets[r->change].interval_ms;
        r->full_ms[REPORT_NO_CHANGE] = now_ms + budgets[REPORT_NO_CHANGE].interval_ms;
        r->change = REPORT_NO_CHANGE;
    }
    return report_due_ms(r);
}
