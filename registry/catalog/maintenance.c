/* The ends are looked for among the critical checks, and only when one of these has changed. */
#include "registry/catalog/maintenance.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/date.h"
#include "base/net/drain_reason.h"
#include "base/text/json_emit.h"
#include "base/text/json_reader.h"
#include "registry/catalog/agent_marks.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/reader_state.h"
#include "registry/query/members.h"

#define SERVICE_PREFIX "_service_maintenance:"
#define SLOT_SUFFIX "#period-"
#define NS_PER_MS INT64_C(1000000)
#define TIME_MAX_MS (INT64_MAX / NS_PER_MS)

bool reg_is_host_maintenance(const struct reg_check *check)
{
    return slice_starts(check->check_id, SLICE_LIT(REG_HOST_MAINTENANCE));
}

bool reg_is_maintenance(const struct reg_check *c)
{
    return slice_is(c->check_id, "_node_maintenance") || reg_is_host_maintenance(c) ||
           slice_starts(c->check_id, SLICE_LIT(SERVICE_PREFIX));
}

bool reg_is_drain(const struct reg_check *check)
{
    return reg_is_maintenance(check) && slice_is(check->notes, DRAIN_REASON);
}

bool reg_is_operator_maintenance(const struct reg_check *check)
{
    return reg_is_maintenance(check) && !slice_is(check->notes, DRAIN_REASON) &&
           reg_status_of(check->status) == REG_CRITICAL;
}

bool reg_check_is_local(struct reg_reader *rd, const struct reg_check *check)
{
    if (check->origin != REG_ORIGIN_CATALOG || !reg_is_maintenance(check)) {
        return reg_origin_is_agent(check->origin);
    }
    struct reg_service service;
    const struct acl *caller = reg_read_as(rd, NULL); /* the agent endpoints need no node:read */
    /* A client agent's cache lacks serfHealth while the servers have removed its node. */
    const bool local = (rd->reg->cache != NULL || reg_node_is_client_agent(rd, check->node)) &&
                       (check->service_id.len == 0 ||
                        (reg_service_find(rd, check->node, check->service_id, &service) &&
                         reg_origin_is_agent(service.origin)));
    (void)reg_read_as(rd, caller); /* it returns NULL */
    return local;
}

void reg_maintenance_deadline(struct buf *b, int64_t until_ns, struct reg_now now)
{
    if (until_ns != 0 && now.epoch != 0) {
        const int64_t left_ms = MAX(until_ns / NS_PER_MS - now.wall_ns / NS_PER_MS, 0);
        const struct reg_deadline deadline = reg_deadline_after(now, left_ms);
        buf_printf(b, "%" PRIu64 "-%" PRId64 "-%" PRId64 "-%" PRId64, deadline.epoch,
                   deadline.start_ms, deadline.end_ms, until_ns / NS_PER_MS);
    }
}

void reg_maintenance_define(struct buf *b,
                            int64_t until_ns,
                            struct slice deadline,
                            struct slice period)
{
    if (until_ns == 0 && period.len == 0) {
        return;
    }
    struct json j = json_to(b);
    json_obj(&j);
    if (until_ns != 0) {
        json_emit(&j, "Until:?", J_DATE(until_ns));
    }
    if (until_ns != 0 && deadline.len > 0) {
        json_emit(&j, "Deadline:?", J(deadline));
    }
    if (period.len > 0) {
        json_emit(&j, "Period:?", J(period));
    }
    json_obj_end(&j);
}

static struct slice maintenance_field(const struct reg_check *c, const char *name)
{
    struct rj_value v;
    struct slice key;
    if (c->definition.len == 0 || !reg_is_maintenance(c) || !rj_parse(c->definition, &v) ||
        v.type != RJ_OBJECT) {
        return SLICE_LIT("");
    }
    struct rj_iter it = rj_iter(&v);
    while (rj_next(&it, &key, &v)) {
        if (slice_is(key, name) && v.type == RJ_STRING) {
            return slice_of(v.raw.p + 1, v.raw.len - 2);
        }
    }
    return SLICE_LIT("");
}

int64_t reg_maintenance_until(const struct reg_check *c)
{
    int64_t ns;
    const struct slice text = maintenance_field(c, "Until");
    return text.len > 0 && date_parse(text, &ns) == 0 ? ns : 0;
}

/* Returns the "Deadline" of @check, or zeros if it is invalid or belongs to another "Until". */
static struct reg_deadline maintenance_read_deadline(const struct reg_check *check,
                                                     int64_t until_ns)
{
    enum { EPOCH, START, END, UNTIL, PARTS };
    uint64_t parts[PARTS];
    struct slice rest = maintenance_field(check, "Deadline");
    for (unsigned i = 0; i < PARTS; i++) {
        const struct slice digits = slice_digits(rest);
        if (digits.len == 0 || !slice_to_u64(digits, UINT64_C(1) << 62, &parts[i])) {
            return (struct reg_deadline){.epoch = 0};
        }
        rest = slice_from(rest, MIN(digits.len + 1, rest.len));
    }
    if ((int64_t)parts[UNTIL] != until_ns / NS_PER_MS) {
        return (struct reg_deadline){.epoch = 0};
    }
    return (struct reg_deadline){parts[EPOCH], (int64_t)parts[START], (int64_t)parts[END]};
}

int64_t reg_maintenance_end_ns(const struct reg_check *check, struct reg_now now)
{
    const int64_t until_ns = reg_maintenance_until(check);
    if (until_ns == 0 || now.epoch == 0) {
        return until_ns;
    }
    const struct reg_deadline deadline = maintenance_read_deadline(check, until_ns);
    if (!reg_deadline_applies(deadline, now)) {
        return until_ns;
    }
    const int64_t end_ms = now.wall_ns / NS_PER_MS + deadline.end_ms - now.clock_ms;
    return MAX(MIN(end_ms, TIME_MAX_MS), 1) * NS_PER_MS;
}

bool reg_maintenance_has_expired(const struct reg_check *check, struct reg_now now)
{
    const int64_t end_ns = reg_maintenance_end_ns(check, now);
    return end_ns != 0 && end_ns <= now.wall_ns;
}

struct slice reg_maintenance_period(const struct reg_check *c)
{
    return maintenance_field(c, "Period");
}

struct slice reg_maintenance_selector(const struct reg_check *check)
{
    const struct slice period = reg_maintenance_period(check);
    if (period.len > 0) {
        return period;
    }
    return slice_str(slice_starts(check->check_id, SLICE_LIT("_node")) ? "node" : "agent");
}

bool reg_maintenance_ends_before(int64_t a_ns, int64_t b_ns)
{
    return a_ns != 0 && (b_ns == 0 || a_ns < b_ns);
}

/* ---- slots ---- */

struct slice reg_maintenance_id(struct buf *id, struct slice service_id, unsigned slot)
{
    buf_reset(id);
    buf_add_str(id, SERVICE_PREFIX);
    buf_add_slice(id, service_id);
    if (slot > 0) {
        buf_printf(id, SLOT_SUFFIX "%u", slot);
    }
    stored_must(buf_ok(id) ? 0 : E_NOMEM, "ID of a check");
    return buf_slice(id);
}

struct slice reg_host_maintenance_id(struct buf *id, struct slice service_id)
{
    buf_reset(id);
    buf_add_str(id, REG_HOST_MAINTENANCE);
    buf_add_slice(id, service_id);
    stored_must(buf_ok(id) ? 0 : E_NOMEM, "ID of a check");
    return buf_slice(id);
}

unsigned reg_maintenance_slot(const struct reg_check *c)
{
    if (c->service_id.len == 0 || !slice_starts(c->check_id, SLICE_LIT(SERVICE_PREFIX))) {
        return REG_MAINTENANCE_SLOTS;
    }
    struct buf id = BUF_INIT;
    unsigned slot = 0;
    while (slot < REG_MAINTENANCE_SLOTS &&
           !slice_eq(c->check_id, reg_maintenance_id(&id, c->service_id, slot))) {
        slot++;
    }
    buf_fini(&id);
    return slot;
}

/* The uses of a slot for a period, from worst to best. */
enum slot_fit { FIT_NONE, FIT_OTHER_REASON, FIT_SAME_REASON, FIT_FREE, FIT_REQUESTED, FIT_SAME };

static enum slot_fit maintenance_fit(const struct reg_check *check, const struct reg_check *stored)
{
    const struct slice period = reg_maintenance_period(stored);
    if (period.len == 0 || !slice_eq(stored->service_id, check->service_id)) {
        return FIT_NONE;
    }
    if (slice_eq(period, reg_maintenance_period(check))) {
        return FIT_SAME;
    }
    return slice_eq(stored->notes, check->notes) ? FIT_SAME_REASON : FIT_OTHER_REASON;
}

bool maintenance_assign_slot(struct reg *r, struct reg_check *check, unsigned first, struct buf *id)
{
    /* Only the servers assign slots. A client agent receives the result. */
    if (r->cache != NULL || reg_maintenance_period(check).len == 0 ||
        reg_maintenance_slot(check) == REG_MAINTENANCE_SLOTS) {
        return false;
    }
    enum slot_fit fits[REG_MAINTENANCE_SLOTS];
    int64_t ends_ns[REG_MAINTENANCE_SLOTS] = {0};
    unsigned n_periods = 0;
    const struct reg_now now = age_entry_time(r);
    for (unsigned slot = first; slot < REG_MAINTENANCE_SLOTS; slot++) {
        struct reg_check stored;
        const struct slice slot_id = reg_maintenance_id(id, check->service_id, slot);
        fits[slot] = slice_eq(slot_id, check->check_id) ? FIT_REQUESTED : FIT_FREE;
        if (rows_find_check(r, check->node, slot_id, &stored)) {
            fits[slot] = maintenance_fit(check, &stored);
            ends_ns[slot] = reg_maintenance_end_ns(&stored, now);
            n_periods += fits[slot] != FIT_NONE;
        }
    }
    unsigned best = first;
    for (unsigned slot = first; slot < REG_MAINTENANCE_SLOTS; slot++) {
        if (n_periods >= REG_MAINTENANCE_PERIODS_MAX &&
            (fits[slot] == FIT_FREE || fits[slot] == FIT_REQUESTED)) {
            fits[slot] = FIT_NONE; /* the agent API needs the last slot */
        }
        if (fits[slot] == fits[best] ? reg_maintenance_ends_before(ends_ns[slot], ends_ns[best])
                                     : fits[slot] > fits[best]) {
            best = slot;
        }
    }
    if (fits[best] == FIT_NONE) {
        return false;
    }
    const struct slice best_id = reg_maintenance_id(id, check->service_id, best);
    if (!slice_eq(best_id, check->check_id) && handover_is_client_node(r, check->node)) {
        check->origin = REG_ORIGIN_CATALOG; /* the agent would remove a check that it lacks */
    }
    check->check_id = best_id;
    return true;
}

/* ---- ending a period ---- */

struct reg_txn_op reg_maintenance_end_op(const struct reg_check *c)
{
    /* The origin distinguishes it from the operations of /v1/txn. */
    return (struct reg_txn_op){.kind = REG_TXN_CHECK,
                               .verb = REG_TXN_DELETE,
                               .check = {.node = c->node,
                                         .check_id = c->check_id,
                                         .service_id = c->service_id,
                                         .definition = c->definition,
                                         .origin = REG_ORIGIN_AGENT}};
}

bool maintenance_apply_end(struct reg *r, const struct reg_txn_op *op)
{
    if (op->kind != REG_TXN_CHECK || op->check.origin != REG_ORIGIN_AGENT ||
        !reg_is_maintenance(&op->check)) {
        return false;
    }
    struct buf id = BUF_INIT;
    struct reg_check check = op->check;
    struct reg_check stored;
    (void)maintenance_assign_slot(r, &check, 0, &id); /* other checks never change their ID */
    if (rows_find_check(r, check.node, check.check_id, &stored) &&
        slice_eq(stored.definition, check.definition)) {
        const struct reg_deregister entry = {.node = check.node, .check_id = check.check_id};
        struct reg_result unused = {.ok = true};
        agent_marks_add(r, &entry, REG_MARK_DEREGISTERED);
        apply_deregister(r, &entry, &unused);
    }
    buf_fini(&id);
    return true;
}

/* Is it time to look at them? */
static bool maintenance_is_due(struct reg_reader *rd, struct reg_maintenance *m, struct reg_now now)
{
    const uint64_t index = reg_index(rd, REG_W_STATE_CHECKS, SLICE_LIT("critical"));
    const bool changed = index != m->index;
    m->index = index;
    return changed ||
           (m->next_ns != 0 && (m->next_ns <= now.wall_ns || m->next_ms <= now.clock_ms));
}

/* What is over, in the reader's bracket: up to REG_TXN_OPS_MAX checks that nobody looks after, or
 * one that an agent does (owner.h); returns how many. *@next_ns: when the next one is. */
static unsigned maintenance_find(struct reg_reader *rd,
                                 struct reg_now now,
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
        const int64_t until_ns = reg_maintenance_end_ns(&c, now);
        const bool owned = c.origin != REG_ORIGIN_CATALOG;
        if (until_ns != 0 && (*next_ns == 0 || until_ns < *next_ns)) {
            *next_ns = until_ns;
        }
        if (until_ns != 0 && until_ns <= now.wall_ns && (n == 0 || !owned)) {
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
    const struct reg_now now = reg_now(rd, now_ns);
    struct reg_txn_op *ops =
        maintenance_is_due(rd, m, now) ? calloc(REG_TXN_OPS_MAX, sizeof *ops) : NULL;
    unsigned n = 0;
    if (ops != NULL) {
        n = maintenance_find(rd, now, ops, &m->next_ns);
        m->next_ms = now.clock_ms + m->next_ns / NS_PER_MS - now.wall_ns / NS_PER_MS;
    }
    for (unsigned i = 0; i < n; i++) {
        ops[i] = reg_maintenance_end_op(&ops[i].check);
    }
    if (n > 0) {
        reg_command_txn(cmd, &(struct reg_txn){.ops = ops, .n = n});
    }
    reg_read_end(rd);
    free(ops);
    return n > 0;
}
