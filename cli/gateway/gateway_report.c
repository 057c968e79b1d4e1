/* Sends PUT /v1/routes/gateways/NAME. If the server is too old or denies the request, the report is
 * repeated after an hour. */
#include "cli/gateway/gateway_report.h"

#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/date.h"
#include "base/text/json_emit.h"
#include "base/vector.h"

enum { RETRY_S = 30, RETRY_REJECTED_S = 3600 };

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
}

void gateway_report_set_index(struct gateway_report *r, uint64_t index, bool changed)
{
    if (r->index == 0 && index != 0) {
        r->change = REPORT_NEW_STATE;
    } else if (changed || index != r->index) {
        /* The servers compare the index with their own, even if the configuration is the same. */
        r->change = MAX(r->change, REPORT_NEW_INDEX);
    }
    if (changed || r->index == 0) {
        r->since_ns = clock_wall_ns();
    }
    r->index = index;
}

void gateway_report_set_problem(struct gateway_report *r,
                                enum report_problem_kind kind,
                                uint64_t index,
                                struct slice reason)
{
    struct report_problem *problem = &r->problems[kind];
    /* A release applies to the reported index of the hold. */
    if (!problem->is_active || !slice_eq(reason, buf_slice(&problem->reason)) ||
        (kind == REPORT_WAITING && index != problem->index)) {
        r->change = REPORT_NEW_STATE;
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
    r->change = REPORT_NEW_STATE;
    if (kind == REPORT_REFUSED) {
        r->due_ms[REPORT_NEW_STATE] = 0; /* the token may have regained the permission to report */
    }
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
    struct buf *body = cli_buf(r->call);
    report_encode(r, body);
    struct cli_request *q = cli_request(r->call, "PUT", "/v1/routes/gateways/%s", r->name);
    q->body = slice_str(cli_string(body));
    q->any_status = true;
    /* Earlier servers ignore a header, but would reject a new parameter or field. */
    q->client.headers = r->lists_instances
                            ? "X-Rollcall-Each-Index: true\r\nX-Rollcall-Instances: true\r\n"
                            : "X-Rollcall-Each-Index: true\r\n";
    if (!cli_try(q)) {
        return RETRY_S; /* the next request for the routes prints the error */
    }
    const int status = q->response.status;
    if (status != 200 && status != 404 && status != 409 && status < 500) {
        (void)cli_error("The server rejected the status report of gateway %s: %s%s", r->name,
                        cli_string(&q->response.body),
                        status == 403 ? "; -gateway selects another name" : "");
    }
    return status == 200 ? 0 : status >= 500 || status == 409 ? RETRY_S : RETRY_REJECTED_S;
}

uint64_t gateway_report_send(struct gateway_report *r)
{
    static const unsigned gaps_s[REPORT_CHANGES] = {
        [REPORT_NO_CHANGE] = REPORT_PERIOD_S, [REPORT_NEW_INDEX] = REPORT_GAP_S};
    if (r->index == 0 && !r->problems[REPORT_REFUSED].is_active &&
        !r->problems[REPORT_WAITING].is_active) {
        return UINT64_MAX; /* nothing is known yet */
    }
    if (clock_mono_ms() >= r->due_ms[r->change]) {
        const size_t mark = cli_mark(r->call);
        const unsigned retry_s = report_upload(r);
        cli_release(r->call, mark);
        for (int change = 0; change < REPORT_CHANGES; change++) {
            r->due_ms[change] =
                clock_mono_ms() + ((retry_s > 0 ? retry_s : gaps_s[change]) * 1000ULL);
        }
        r->change = retry_s > 0 ? r->change : REPORT_NO_CHANGE;
    }
    const uint64_t earliest_ms = clock_mono_ms() + 1000;
    return MAX(r->due_ms[r->change], earliest_ms);
}
