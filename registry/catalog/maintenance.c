/* The ends are looked for among the critical checks, and only when one of these has changed. */
#include "registry/catalog/maintenance.h"

#include <stdlib.h>

#include "base/date.h"
#include "registry/command.h"
#include "registry/query/members.h"
#include "registry/routes/route_json.h"

bool reg_is_maintenance(const struct reg_check *c)
{
    return slice_is(c->check_id, "_node_maintenance") ||
           slice_starts(c->check_id, SLICE_LIT("_node_maintenance:")) ||
           slice_starts(c->check_id, SLICE_LIT("_service_maintenance:"));
}

bool reg_check_is_local(struct reg_reader *rd, const struct reg_check *check)
{
    if (check->origin != REG_ORIGIN_CATALOG || !reg_is_maintenance(check)) {
        return reg_origin_is_agent(check->origin);
    }
    struct reg_service service;
    const struct acl *caller = reg_read_as(rd, NULL); /* the agent endpoints need no node:read */
    const bool local = reg_node_is_client_agent(rd, check->node) &&
                       reg_service_find(rd, check->node, check->service_id, &service) &&
                       reg_origin_is_agent(service.origin);
    (void)reg_read_as(rd, caller); /* it returns NULL */
    return local;
}

void reg_maintenance_define(struct buf *b, int64_t until_ns)
{
    buf_add_str(b, "{\"Until\":\"");
    date_format(b, until_ns);
    buf_add_str(b, "\"}");
}

int64_t reg_maintenance_until(const struct reg_check *c)
{
    struct rj_value v;
    struct slice key;
    int64_t ns;
    if (c->definition.len == 0 || !reg_is_maintenance(c) || !rj_parse(c->definition, &v) ||
        v.type != RJ_OBJECT) {
        return 0;
    }
    struct rj_iter it = rj_iter(&v);
    while (rj_next(&it, &key, &v)) {
        if (slice_is(key, "Until") && v.type == RJ_STRING &&
            date_parse(slice_of(v.raw.p + 1, v.raw.len - 2), &ns) == 0) {
            return ns;
        }
    }
    return 0;
}

/* Is it time to look at them? */
static bool maintenance_is_due(struct reg_reader *rd, struct reg_maintenance *m, int64_t now_ns)
{
    const uint64_t index = reg_index(rd, REG_W_STATE_CHECKS, SLICE_LIT("critical"));
    const bool changed = index != m->index;
    m->index = index;
    return changed || (m->next_ns != 0 && m->next_ns <= now_ns);
}

/* What is over, in the reader's bracket: up to REG_TXN_OPS_MAX checks that nobody looks after, or
 * one that an agent does (owner.h); returns how many. *@next_ns: when the next one is. */
static unsigned maintenance_find(struct reg_reader *rd,
                                 int64_t now_ns,
                                 struct reg_txn_op *ops,
                                 int64_t *next_ns)
{
    struct reg_iter it;
    struct reg_check c;
    unsigned n = 0;
    bool full = false;
    *next_ns = 0;
    reg_state_checks(rd, &it, SLICE_LIT("critical"));
    while (!full && reg_checks_next(&it, &c)) {
        const int64_t until_ns = reg_maintenance_until(&c);
        const bool owned = c.origin != REG_ORIGIN_CATALOG;
        if (until_ns != 0 && (*next_ns == 0 || until_ns < *next_ns)) {
            *next_ns = until_ns;
        }
        if (until_ns != 0 && until_ns <= now_ns && (n == 0 || !owned)) {
            ops[n++] =
                (struct reg_txn_op){.kind = REG_TXN_CHECK, .verb = REG_TXN_DELETE, .check = c};
            full = owned || n == REG_TXN_OPS_MAX;
        }
    }
    reg_iter_end(&it);
    return n;
}

bool reg_maintenance_over(struct reg_reader *rd,
                          struct reg_maintenance *m,
                          int64_t now_ns,
                          struct buf *cmd)
{
    reg_read_begin(rd);
    struct reg_txn_op *ops =
        maintenance_is_due(rd, m, now_ns) ? calloc(REG_TXN_OPS_MAX, sizeof *ops) : NULL;
    const unsigned n = ops == NULL ? 0 : maintenance_find(rd, now_ns, ops, &m->next_ns);
    if (n > 0 && ops[0].check.origin != REG_ORIGIN_CATALOG &&
        !reg_node_is_client_agent(rd, ops[0].check.node)) {
        reg_command_deregister(cmd, &(struct reg_deregister){.node = ops[0].check.node,
                                                             .check_id = ops[0].check.check_id});
    } else if (n > 0) {
        reg_command_txn(cmd, &(struct reg_txn){.ops = ops, .n = n});
    }
    reg_read_end(rd);
    free(ops);
    return n > 0;
}
