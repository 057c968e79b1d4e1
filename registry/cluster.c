#include "registry/cluster.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* The more there it is, the smaller. */
static int rank(enum reg_server_status status)
{
    switch (status) {
        case REG_SERVER_ALIVE:
            return 0;
        case REG_SERVER_LEAVING:
            return 1;
        case REG_SERVER_FAILED:
            return 2;
        case REG_SERVER_LEFT:
        case REG_SERVER_NONE:
            break;
    }
    return 3;
}

static bool is_before(const struct reg_server *x, const struct reg_server *y)
{
    int by_status = rank(x->status) - rank(y->status);
    return by_status != 0 ? by_status > 0 : x->last_contact_ms > y->last_contact_ms;
}

bool reg_server_replaced(const struct reg_cluster_view *v, const struct reg_server *x)
{
    for (unsigned i = 0; x->status != REG_SERVER_ALIVE && i < v->n; i++) {
        const struct reg_server *other = &v->servers[i];
        if (other->raft_id != x->raft_id && strcmp(other->name, x->name) == 0 &&
            is_before(x, other)) {
            return true;
        }
    }
    return false;
}

enum reg_erasure_state reg_server_erasure(const struct reg_server *server, uint64_t index)
{
    if (index != 0 && server->erasure.erased_index >= index) {
        return REG_ERASURE_COMPLETE;
    }
    if (server->status != REG_SERVER_ALIVE && server->status != REG_SERVER_LEAVING) {
        return REG_ERASURE_UNREACHABLE;
    }
    return server->erasure.state != 0 && server->erasure.state <= REG_ERASURE_FAILED
               ? (enum reg_erasure_state)server->erasure.state
               : REG_ERASURE_FAILED;
}

bool reg_server_is_expected(const struct reg_cluster_view *view, const struct reg_server *server)
{
    return server->configured ||
           (server->status != REG_SERVER_LEFT && !reg_server_replaced(view, server));
}

const char *reg_server_label(const struct reg_server *server)
{
    return server->name[0] != '\0'          ? server->name
           : server->stored_name[0] != '\0' ? server->stored_name
                                            : "unknown";
}

void reg_view_add_problem(struct reg_cluster_view *view,
                          enum condition condition,
                          const struct reg_server *server,
                          const char *format,
                          ...)
{
    struct reg_view_problem added = {.condition = condition};
    if (server != NULL) {
        const bool has_name = server->name[0] != '\0' || server->stored_name[0] != '\0';
        (void)snprintf(added.subject, sizeof added.subject, "%s",
                       has_name ? reg_server_label(server) : server->address); /* it fits */
        added.raft_id = server->raft_id;
    }
    unsigned at = 0;
    for (; at < view->n_problems && view->problems[at].condition <= condition; at++) {
        if (view->problems[at].condition == condition &&
            strcmp(view->problems[at].subject, added.subject) == 0) {
            return;
        }
    }
    if (at == REG_VIEW_PROBLEMS_MAX) {
        return;
    }
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(added.cause, sizeof added.cause, format, arguments); /* it may be truncated */
    va_end(arguments);
    view->n_problems += view->n_problems < REG_VIEW_PROBLEMS_MAX;
    memmove(&view->problems[at + 1], &view->problems[at],
            (view->n_problems - 1 - at) * sizeof added);
    view->problems[at] = added;
}

const char *reg_view_unsafe_cause(const struct reg_cluster_view *view)
{
    for (unsigned i = 0; i < view->n_problems; i++) {
        if ((conditions[view->problems[i].condition].flags & UNSAFE_RESTART) != 0) {
            return view->problems[i].cause;
        }
    }
    return "";
}
