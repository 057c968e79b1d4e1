/* GET /v1/x/status: the problems that this server knows (base/log/problems.h). It reads no record
 * and passes no read barrier, so it works without a leader. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/kubernetes/sync_report.h"
#include "base/log/problems.h"
#include "base/text/json_emit.h"

static bool status_may_read_all(const struct acl *acl, enum acl_resource resource)
{
    return acl == NULL || acl_check_all(acl, resource, ACL_READ);
}

static bool status_is_visible(const struct acl *acl, const struct problem *problem)
{
    const struct slice subject = slice_str(problem->subject);
    if (problem->is_of_agent && !acl_may(acl, ACL_NODE, slice_str(problem->node), ACL_READ)) {
        return false;
    }
    switch (conditions[problem->condition].access) {
        case NEEDS_OPERATOR:
            return acl_may(acl, ACL_OPERATOR, SLICE_LIT(""), ACL_READ);
        case NEEDS_SERVICE:
            return acl_may(acl, ACL_SERVICE, subject, ACL_READ);
        case NEEDS_INSTANCES:
            return status_may_read_all(acl, ACL_NODE) &&
                   (subject.len > 0 ? acl_may(acl, ACL_SERVICE, subject, ACL_READ)
                                    : status_may_read_all(acl, ACL_SERVICE));
        case NEEDS_ALL_SERVICES:
            return acl_may(acl, ACL_OPERATOR, SLICE_LIT(""), ACL_READ) &&
                   status_may_read_all(acl, ACL_SERVICE) && status_may_read_all(acl, ACL_NODE);
        case NEEDS_NODE:
            return acl_may(acl, ACL_NODE, subject, ACL_READ);
        case NEEDS_QUERY: /* as in GET /v1/query, acl:write can read every query */
            return acl_may(acl, ACL_OPERATOR, SLICE_LIT(""), ACL_READ) &&
                   (acl_may(acl, ACL_QUERY, subject, ACL_READ) ||
                    acl_may(acl, ACL_ACL, SLICE_LIT(""), ACL_WRITE));
        case NEEDS_SYNC_KEYS:
            return sync_is_visible(acl, subject);
    }
    return false;
}

/* It runs under the lock of all problems, so it only copies. */
static void status_copy_problem(void *copies, const struct problem *problem)
{
    buf_add(copies, problem, sizeof *problem);
}

/* Returns the cause without the details at its end that @acl cannot read. */
static struct slice status_visible_cause(const struct acl *acl, const struct problem *problem)
{
    const char *details = NULL;
    if (problem->condition == CONDITION_ROUTE_WAITING && !status_may_read_all(acl, ACL_SERVICE)) {
        details = strstr(problem->cause, ", because "); /* they name the other service */
    } else if (!acl_may(acl, ACL_ACL, SLICE_LIT(""), ACL_READ)) {
        details = strstr(problem->cause, PROBLEM_TOKEN_DESCRIPTION);
    }
    return details == NULL ? slice_str(problem->cause)
                           : slice_of(problem->cause, (size_t)(details - problem->cause));
}

static void status_put_problem(struct api_req *r, struct json *j, const struct problem *problem)
{
    const struct condition_row *row = &conditions[problem->condition];
    const bool is_of_cluster = problem->source == FROM_STORE;
    const char *node = problem->node[0] != '\0' || is_of_cluster ? problem->node : r->server->node;
    json_emit(j, "{Condition:?,Severity:?,Node:?,Subject:?,Cause:?", J(row->name),
              J(severity_names[row->severity]), J(node), J(problem->subject),
              J(status_visible_cause(r->acl, problem)));
    json_emit(j, "NextStep:?,Since:?,UnsafeToRestart:?}", J(problem_next_step(problem)),
              J_TIME_MS(problem->since_ms), J_BOOL(problem_is_unsafe(problem)));
}

/* Writes the live servers whose own problems are unknown. */
static void status_put_unchecked(struct api_req *r, struct json *j)
{
    const struct reg_cluster_view *view = handler_cluster(r);
    json_arr_member(j, "UncheckedServers");
    for (const struct reg_server *s = view->servers; s < view->servers + view->n; s++) {
        if (!s->self && s->status == REG_SERVER_ALIVE && !s->has_sent_problems &&
            acl_may(r->acl, ACL_OPERATOR, SLICE_LIT(""), ACL_READ)) {
            json_cstr(j, s->name);
        }
    }
    json_arr_end(j);
}

void operator_status_get(struct api_req *r)
{
    if (!api_reads_any(r, ACL_SERVICE) && !api_reads_any(r, ACL_NODE) &&
        !api_allowed(r, ACL_OPERATOR, SLICE_LIT(""), ACL_READ)) {
        return;
    }
    struct buf *copies = api_buf(r);
    bool is_cut[CONDITION_COUNT];
    bool is_listed[CONDITION_COUNT] = {false};
    bool has_hidden = false;
    problems_each(status_copy_problem, copies, is_cut);
    const struct problem *problems = (const void *)copies->p;
    const size_t count = copies->len / sizeof *problems;

    struct json j = json_to(api_buf(r));
    const bool names_server = acl_may(r->acl, ACL_OPERATOR, SLICE_LIT(""), ACL_READ) ||
                              acl_may(r->acl, ACL_NODE, slice_str(r->server->node), ACL_READ);
    json_emit(&j, "{Server:?,Problems:[", J(names_server ? r->server->node : ""));
    for (enum severity severity = 0; severity < SEVERITY_COUNT; severity++) {
        for (size_t i = 0; i < count; i++) {
            if (conditions[problems[i].condition].severity != severity) {
                continue;
            }
            const bool is_visible = status_is_visible(r->acl, &problems[i]);
            if (is_visible) {
                status_put_problem(r, &j, &problems[i]);
                is_listed[problems[i].condition] = true;
            }
            has_hidden = has_hidden || !is_visible;
        }
    }
    json_emit(&j, "],CutConditions:[");
    for (int condition = 0; condition < CONDITION_COUNT; condition++) {
        if (is_cut[condition] && is_listed[condition]) {
            json_cstr(&j, conditions[condition].name);
        }
    }
    json_arr_end(&j);
    status_put_unchecked(r, &j);
    json_emit(&j, "FilteredByACLs:?}", J_BOOL(has_hidden));
    if (buf_ok(copies) && buf_ok(j.b)) {
        api_reply_json(r, buf_slice(j.b));
    } else {
        api_reply_error(r, 500, "%s", err_text(E_NOMEM));
    }
}
