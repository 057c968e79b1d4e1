/* PUT /v1/x/maintenance: enables or disables maintenance mode for instances of a service.
 *
 * Each request that enables maintenance starts a period of its own
 * (registry/catalog/maintenance.h). The period's ID is INDEX-SELECTION-CALLER-RANDOM. The first
 * three parts find it for a client that sends only the X-Rollcall-Undo-Index, or only the same IDs
 * and Node again.
 *
 * Some periods have fixed IDs, and are shared by their callers: "agent" is that of the agent API,
 * and "maint" and "service" are those of `rollcall maint` without and with -all.
 * maintenance_scope.c has the requests without Service.
 *
 * On the node of a client agent a new check belongs to the catalog, because the agent removes agent
 * checks that it does not know. */
#include "registry/catalog/maintenance.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/console/bulk.h"
#include "api/console/handlers.h"
#include "api/console/maintenance_scope.h"
#include "api/endpoints/common.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/hash.h"
#include "base/rand.h"
#include "base/text/json_emit.h"
#include "registry/catalog/condition.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/service_names.h"
#include "registry/catalog/shared_id.h"
#include "registry/history/changelog.h"
#include "registry/history/history.h"
#include "registry/query/members.h"
#include "registry/query/visibility.h"

enum {
    PREVIEW_PERIODS_MAX = 32,
    RESUME_CHANGES_MAX = 256,                 /* that an undo examines for each check ID */
    INSTANCE_IDS = REG_MAINTENANCE_SLOTS + 1, /* the slots, and the maintenance of its host */
};

static bool is_period_of_command(const struct bulk *bulk)
{
    return slice_is(bulk->in.period, "maint") || slice_is(bulk->in.period, "service");
}

static bool matches_period(const struct bulk *bulk, const struct reg_check *check)
{
    return bulk->in.period.len == 0 || slice_is(bulk->in.period, "all") ||
           slice_eq(bulk->in.period, reg_maintenance_selector(check));
}

static bool since_is_index(const struct bulk *bulk)
{
    uint64_t index;
    return slice_to_u64(bulk->in.since, UINT64_MAX, &index);
}

static bool period_ends_before(const struct api_req *r,
                               const struct reg_check *a,
                               const struct reg_check *b)
{
    const struct reg_now now = bulk_of(r)->now;
    return reg_maintenance_ends_before(reg_maintenance_end_ns(a, now),
                                       reg_maintenance_end_ns(b, now));
}

/* Refuses the write if @added would displace a period, unless it only renews that period. */
static void require_slot(struct api_req *r, const struct reg_check *added)
{
    struct reg_iter it;
    struct reg_check old;
    unsigned kept = 0;
    reg_instance_checks(r->reader, &it, added->node, added->service_id);
    while (reg_checks_next(&it, &old)) {
        kept += reg_maintenance_period(&old).len > 0 &&
                (!slice_eq(old.notes, added->notes) || period_ends_before(r, added, &old));
    }
    reg_iter_end(&it);
    if (kept >= REG_MAINTENANCE_PERIODS_MAX) {
        stepped_write_refuse(&bulk_of(r)->write, 409,
                             "An instance already has %d maintenance periods: end one first",
                             REG_MAINTENANCE_PERIODS_MAX);
    }
}

/* ---- starting ---- */

/* Returns true if @s has the shared period of the request, and that does not end earlier. */
static bool has_shared_period(struct api_req *r, const struct reg_service *s)
{
    const struct bulk *bulk = bulk_of(r);
    struct reg_iter it;
    struct reg_check old;
    bool found = false;
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (!found && reg_checks_next(&it, &old)) {
        found =
            reg_is_operator_maintenance(&old) &&
            slice_eq(reg_maintenance_selector(&old), bulk->in.period) &&
            !reg_maintenance_ends_before(reg_maintenance_end_ns(&old, bulk->now), bulk->until_ns);
    }
    reg_iter_end(&it);
    return found;
}

static bool plan_enable(struct api_req *r, const struct reg_service *s, bool visible)
{
    struct bulk *bulk = bulk_of(r);
    if (bulk->n_matched == 0 && bulk->in.period.len == 0) {
        uint32_t random;
        rand_bytes(&random, sizeof random);
        bulk->started_period = slice_str(handler_printf(
            r, "%" PRIu64 "%s%s-%08" PRIx32, bulk->index, bulk->selection, bulk->caller, random));
    } else if (is_period_of_command(bulk)) {
        bulk->started_period = bulk->in.period;
    }
    if (bulk->in.period.len > 0 && has_shared_period(r, s)) {
        return true;
    }
    struct buf *definition = api_buf(r);
    reg_maintenance_define(definition, bulk->until_ns, bulk->deadline, bulk->started_period);
    const struct slice id = reg_maintenance_id(api_buf(r), s->id, 0);
    struct reg_check old;
    const bool replaces =
        bulk->started_period.len == 0 && reg_check_find(r->reader, s->node, id, &old);
    /* A client agent that has ended its drain would remove a check that it owns. */
    const bool takes_over = replaces && reg_is_drain(&old);
    const bool by_agent = reg_node_is_client_agent(r->reader, s->node)
                              ? replaces && !takes_over && reg_origin_is_agent(old.origin)
                              : reg_origin_is_agent(s->origin);
    const struct reg_check check = {.node = s->node,
                                    .check_id = id,
                                    .name = SLICE_LIT("Service Maintenance Mode"),
                                    .status = SLICE_LIT("critical"),
                                    .notes = bulk->in.reason.len > 0
                                                 ? bulk->in.reason
                                                 : SLICE_LIT(MAINTENANCE_DEFAULT_REASON("service")),
                                    .type = SLICE_LIT("maintenance"),
                                    .definition = buf_slice(definition),
                                    .service_id = s->id,
                                    .origin = by_agent ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG};
    if (bulk->started_period.len > 0) {
        require_slot(r, &check);
    }
    bulk_plan_check(r, &check, visible);
    if (!buf_ok(definition)) {
        stepped_write_refuse(&bulk->write, 503, "Out of memory while planning the maintenance");
    }
    return true;
}

/* ---- resuming ---- */

/* Opens the history of the check ID @number of @s. The ID is kept in @id. */
static struct reg_changelog *open_history(struct api_req *r,
                                          const struct reg_service *s,
                                          unsigned number,
                                          struct buf *id)
{
    return reg_changelog_of(r->reader, REG_KIND_CHECK, s->node,
                            number < REG_MAINTENANCE_SLOTS ? reg_maintenance_id(id, s->id, number)
                                                           : reg_host_maintenance_id(id, s->id));
}

/* Returns true if @change is the leader's removal of a period that was over. */
static bool change_is_expiry(const struct bulk *bulk, const struct reg_change *change)
{
    return change->by.address.len + change->by.accessor.len == 0 &&
           reg_maintenance_has_expired(&change->before.check, bulk->now);
}

/* Returns false if @check belonged to another instance, or to another service with the ID of @s. */
static bool belongs_to(const struct reg_check *check, const struct reg_service *s)
{
    return slice_eq(check->service_id, s->id) && slice_ieq(check->service_name, s->name);
}

/* Returns the index of the change in @log that the undo refers to, or 0. With an index in Since,
 * that is the end of the period that existed then. Otherwise it is the latest change. */
static uint64_t find_undone_change(const struct bulk *bulk,
                                   const struct reg_service *s,
                                   struct reg_changelog *log)
{
    struct reg_change change;
    for (unsigned n = 0; n < RESUME_CHANGES_MAX && reg_changelog_next(log, &change) &&
                         change.index > bulk->since_index;
         n++) {
        const struct reg_check *check = change.exists ? &change.after.check : &change.before.check;
        if (belongs_to(check, s) && matches_period(bulk, check) &&
            (!since_is_index(bulk) || (!change.exists && check->create_index <= bulk->since_index &&
                                       !change_is_expiry(bulk, &change)))) {
            return change.index;
        }
    }
    return 0;
}

/* Plans to write the deleted @check again. Returns false if its end time has passed. */
static bool resume_check(struct api_req *r,
                         const struct reg_service *s,
                         struct reg_check check,
                         bool counted)
{
    if (reg_maintenance_has_expired(&check, bulk_of(r)->now)) {
        return false;
    }
    struct reg_check current;
    const bool is_period = reg_maintenance_period(&check).len > 0;
    const bool is_active = !is_period &&
                           reg_check_find(r->reader, s->node, check.check_id, &current) &&
                           !reg_is_drain(&current) && reg_maintenance_period(&current).len == 0 &&
                           !period_ends_before(r, &current, &check);
    if (is_active || bulk_of(r)->dry_run) {
        return true;
    }
    if (reg_node_is_client_agent(r->reader, s->node)) {
        check.origin = REG_ORIGIN_CATALOG;
    }
    if (is_period) {
        require_slot(r, &check);
    }
    bulk_plan_check(r, &check, counted);
    return true;
}

/* Returns whether @s has ended periods that an undo resumes, and plans that unless this is a dry
 * run. Maintenance that is active again stays as it is, but also counts as resumed. */
static bool plan_resume(struct api_req *r, const struct reg_service *s, bool visible)
{
    const struct bulk *bulk = bulk_of(r);
    struct buf id = BUF_INIT;
    uint64_t found[INSTANCE_IDS];
    uint64_t undone = 0; /* one request ends the periods of an instance in one change */
    for (unsigned i = 0; i < INSTANCE_IDS; i++) {
        struct reg_changelog *log = open_history(r, s, i, &id);
        found[i] = find_undone_change(bulk, s, log);
        reg_changelog_end(log);
        if (found[i] != 0 && (undone == 0 || (found[i] < undone) == since_is_index(bulk))) {
            undone = found[i];
        }
    }
    bool resumes = false;
    for (unsigned i = 0; i < INSTANCE_IDS; i++) {
        if (found[i] == 0 || found[i] != undone) {
            continue;
        }
        struct reg_change change;
        struct reg_changelog *log = open_history(r, s, i, &id);
        while (reg_changelog_next(log, &change) && change.index >= found[i]) {
            resumes |=
                change.index == found[i] &&
                (change.exists || resume_check(r, s, change.before.check, visible && !resumes));
        }
        reg_changelog_end(log);
    }
    buf_fini(&id);
    return resumes;
}

/* ---- ending ---- */

/* A request ends those periods of an instance that match it best. */
enum match { MATCH_NONE, MATCH_ANY, MATCH_SELECTION, MATCH_CALLER };

/* An agent's own maintenance check can have another ID, so callers examine all checks. */
static enum match match_of(const struct api_req *r, const struct reg_check *check)
{
    const struct bulk *bulk = bulk_of(r);
    if (!reg_is_maintenance(check) || !reg_check_is_visible_on_any_node(r->acl, check) ||
        !matches_period(bulk, check)) {
        return MATCH_NONE;
    }
    if (bulk->in.period.len > 0) {
        return MATCH_ANY;
    }
    const struct slice period = reg_maintenance_period(check);
    const struct slice digits = slice_digits(period);
    const uint64_t index = slice_to_u64_or(digits, UINT64_MAX, 0);
    if (bulk->in.undo && (index == 0 || index < bulk->since_index ||
                          (since_is_index(bulk) && index != bulk->since_index))) {
        return MATCH_NONE;
    }
    const struct slice rest = slice_from(period, digits.len);
    const struct slice selection = slice_str(bulk->selection);
    if (!slice_starts(rest, selection)) {
        return MATCH_ANY;
    }
    return slice_starts(slice_from(rest, selection.len), slice_str(bulk->caller)) ? MATCH_CALLER
                                                                                  : MATCH_SELECTION;
}

/* Returns true if history has a period of @s with the request's selection and caller that ended
 * after @index. */
static bool own_period_ended(struct api_req *r, const struct reg_service *s, uint64_t index)
{
    struct buf id = BUF_INIT;
    bool found = false;
    for (unsigned slot = 0; !found && slot < REG_MAINTENANCE_SLOTS; slot++) {
        struct reg_change change;
        struct reg_changelog *log = open_history(r, s, slot, &id);
        for (unsigned n = 0; !found && n < RESUME_CHANGES_MAX && reg_changelog_next(log, &change) &&
                             change.index > index;
             n++) {
            found = !change.exists && match_of(r, &change.before.check) == MATCH_CALLER;
        }
        reg_changelog_end(log);
    }
    buf_fini(&id);
    return found;
}

/* Returns the match of the periods of @s that the request ends, which is never MATCH_NONE. A
 * request that is late or repeated must not end the periods that overlapped with its own. */
static enum match best_match(struct api_req *r, const struct reg_service *s)
{
    struct reg_iter it;
    struct reg_check check;
    enum match best = MATCH_ANY;
    uint64_t oldest = UINT64_MAX;
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (reg_checks_next(&it, &check)) {
        const enum match match = match_of(r, &check);
        best = match > best ? match : best;
        if (match != MATCH_NONE && check.create_index < oldest) {
            oldest = check.create_index;
        }
    }
    reg_iter_end(&it);
    const bool ends_others =
        best != MATCH_CALLER && oldest != UINT64_MAX && bulk_of(r)->in.period.len == 0;
    return ends_others && own_period_ended(r, s, oldest) ? MATCH_CALLER : best;
}

static bool plan_disable(struct api_req *r, const struct reg_service *s, bool visible)
{
    struct bulk *bulk = bulk_of(r);
    const enum match ended = best_match(r, s);
    struct reg_iter it;
    struct reg_txn_op op = {.kind = REG_TXN_CHECK, .verb = REG_TXN_DELETE};
    struct reg_txn_op group[INSTANCE_IDS];
    unsigned n = 0;
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (reg_checks_next(&it, &op.check)) {
        if (match_of(r, &op.check) != ended) {
            continue;
        }
        if (n < INSTANCE_IDS) {
            group[n++] = reg_maintenance_end_op(&op.check);
        } else {
            op.check.notes = slice_of(NULL, 0); /* it can be long, and a deletion ignores it */
            bulk_plan_delete(r, &op, visible);
        }
    }
    if (n > 1 && bulk->in.undo && bulk->in.period.len == 0) {
        stepped_write_refuse(&bulk->write, 409,
                             "Several maintenance periods match the undo: select one with Period");
    } else if (n > 0) {
        write_plan_add(&bulk->write.plan, group, n, visible);
    }
    reg_iter_end(&it);
    return true;
}

/* Plans the end of the saved period @check, if the request names it or its caller has started it.
 */
static bool plan_disable_saved(void *arg, bool is_host, const struct reg_check *check)
{
    struct api_req *r = arg;
    const struct bulk *bulk = bulk_of(r);
    struct shared_id_text storage;
    struct reg_service target = {.node = check->node, .id = check->service_id};
    if (is_host) {
        target = (struct reg_service){
            .origin = REG_ORIGIN_CLUSTER, .address = check->node, .id = check->service_id};
    }
    bool is_selected = bulk_selects(bulk, &target);
    target.id = shared_id_format((struct shared_id){target.id, target.address}, &storage);
    is_selected |= target.id.len > 0 && bulk_selects(bulk, &target);
    if (is_selected && slice_ieq(check->service_name, bulk->in.service) &&
        match_of(r, check) == (bulk->in.period.len > 0 ? MATCH_ANY : MATCH_CALLER)) {
        maintenance_scope_end_saved(r, is_host, check);
    }
    return bulk->n_matched <= BULK_MAX;
}

/* ---- previews ---- */

static enum bulk_effect maintenance_effect(struct api_req *r, const struct reg_service *s)
{
    const struct bulk *bulk = bulk_of(r);
    struct reg_iter it;
    struct reg_check check;
    if (bulk->in.enable) {
        return !bulk->in.undo || plan_resume(r, s, true) ? BULK_MAKES_UNHEALTHY : BULK_UNCHANGED;
    }
    const enum match ended = best_match(r, s);
    reg_host_checks(r->reader, &it, s);
    bool healthy = !reg_checks_bar(&it, false);
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (healthy && reg_checks_next(&it, &check)) {
        healthy =
            match_of(r, &check) == ended || !reg_status_bars(reg_status_of(check.status), false);
    }
    reg_iter_end(&it);
    return healthy ? BULK_MAKES_HEALTHY : BULK_MAKES_UNHEALTHY;
}

struct period_list {
    struct period_row {
        struct slice name, reason;
        int64_t until_ns;
        bool ends;
        unsigned instances;
    } rows[PREVIEW_PERIODS_MAX];
    unsigned n;
    bool truncated;
};

static void list_period(struct period_list *list, const struct reg_check *check, bool ends)
{
    const struct period_row added = {
        .name = check->service_id.len > 0 ? reg_maintenance_selector(check) : SLICE_LIT(""),
        .reason = reg_check_line(check),
        .until_ns = reg_maintenance_until(check),
        .ends = ends,
        .instances = 1};
    for (struct period_row *row = list->rows; row < list->rows + list->n; row++) {
        if (slice_eq(row->name, added.name) && slice_eq(row->reason, added.reason) &&
            row->until_ns == added.until_ns && row->ends == ends) {
            row->instances++;
            return;
        }
    }
    if (list->n < PREVIEW_PERIODS_MAX) {
        list->rows[list->n++] = added;
    } else {
        list->truncated = true;
    }
}

static void list_periods_of(struct api_req *r,
                            const struct reg_service *s,
                            struct period_list *list)
{
    const enum match ended = best_match(r, s);
    struct reg_iter its[2];
    struct reg_check check;
    reg_host_checks(r->reader, &its[0], s);
    reg_instance_checks(r->reader, &its[1], s->node, s->id);
    for (unsigned i = 0; i < 2; i++) {
        while (reg_checks_next(&its[i], &check)) {
            if (reg_is_maintenance(&check)) {
                list_period(list, &check,
                            !bulk_of(r)->in.enable && check.service_id.len > 0 &&
                                match_of(r, &check) == ended);
            }
        }
        reg_iter_end(&its[i]);
    }
}

/* Writes the current periods of the selected instances. */
static void write_periods(struct api_req *r, struct json *j)
{
    struct period_list list = {.n = 0};
    struct reg_iter it;
    struct reg_service s;
    reg_instances(r->reader, &it, bulk_of(r)->in.service);
    while (reg_instances_next(&it, &s)) {
        if (bulk_selects(bulk_of(r), &s)) {
            list_periods_of(r, &s, &list);
        }
    }
    json_arr_member(j, "Periods");
    for (const struct period_row *row = list.rows; row < list.rows + list.n; row++) {
        json_emit(j, "{Period:?,Reason:?,Until:?,Instances:?,Ends:?}", J(row->name), J(row->reason),
                  J_TIME_MS(row->until_ns / 1000000), J(row->instances), J_BOOL(row->ends));
    }
    json_arr_end(j);
    json_put_optional_bool(j, "MorePeriods", list.truncated);
    reg_iter_end(&it);
}

/* ---- the request ---- */

static void hash_selection(struct bulk *bulk)
{
    uint64_t hash = hash64(HASH64_INIT, bulk->in.node);
    for (unsigned i = 0; i < bulk->n_ids; i++) {
        hash = hash64(hash64_step(hash, 0), bulk->ids[i]);
    }
    (void)snprintf(bulk->selection, sizeof bulk->selection, "-%08" PRIx32 "-", (uint32_t)hash);
}

static void hash_caller(struct bulk *bulk, struct reg_author author)
{
    const uint64_t hash = hash64(hash64(HASH64_INIT, author.accessor), author.address);
    (void)snprintf(bulk->caller, sizeof bulk->caller, "%08" PRIx32, (uint32_t)hash);
}

static void read_clocks(struct api_req *r)
{
    reg_read_begin(r->reader);
    bulk_of(r)->now = reg_now(r->reader, clock_wall_ns());
    reg_read_end(r->reader);
}

/* Converts Duration to an end time. Responds and returns false if it is invalid. */
static bool parse_duration(struct api_req *r)
{
    struct bulk *bulk = bulk_of(r);
    int64_t duration_ns;
    if (bulk->in.duration.len == 0) {
        return true;
    }
    if (bulk->in.until.len > 0) {
        api_reply_error(r, 400, "Invalid Duration: specify either Duration or Until");
        return false;
    }
    if (duration_parse(bulk->in.duration, &duration_ns) != 0 || duration_ns <= 0 ||
        __builtin_add_overflow(bulk->now.wall_ns, duration_ns, &bulk->until_ns)) {
        api_reply_error(r, 400,
                        "Invalid Duration: must be a positive duration in s, m or h, such as 30m");
        return false;
    }
    return true;
}

static void change_maintenance(struct api_req *r)
{
    struct bulk *bulk = bulk_of(r);
    const struct bulk_request *in = &bulk->in;
    struct buf *deadline = api_buf(r);
    /* The wall clock may have jumped since the request arrived, so only the log clock is read. */
    reg_read_begin(r->reader);
    bulk->now = reg_now(r->reader, bulk->now.wall_ns);
    reg_read_end(r->reader);
    reg_maintenance_deadline(deadline, bulk->until_ns, bulk->now);
    bulk->deadline = buf_slice(deadline);
    bulk_parse_since(r);
    if (in->service.len == 0) {
        maintenance_scope_change(r);
    } else if (in->enable) {
        if (is_period_of_command(bulk) &&
            reg_reader_feature_version(r->reader) < FEATURE_SAVED_CHECKS) {
            api_set_header(r, "X-Definition-Warnings",
                           SLICE_LIT("until the upgrade is finalized, this period ends if the "
                                     "program deregisters"));
        }
        bulk_plan_each(r, in->undo ? plan_resume : plan_enable);
        bulk_apply(r, "Entered maintenance mode");
    } else {
        reg_read_begin(r->reader);
        reg_saved_checks_each(r->reader, (struct reg_scope){false, in->node}, plan_disable_saved,
                              r);
        reg_saved_checks_each(r->reader, (struct reg_scope){true, in->host}, plan_disable_saved, r);
        reg_read_end(r->reader);
        bulk_plan_each(r, plan_disable);
        bulk_apply(r, "Left maintenance mode");
    }
}

static void on_clock_advanced(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0) {
        api_reply_proposal_error(r, status, result);
    } else {
        api_await_fresh(r, false, change_maintenance);
    }
}

/* A server that has just started knows the log clock only after the next entry. */
static void start_timed_period(struct api_req *r)
{
    struct buf *noop = api_buf(r);
    reg_command_history(noop, &(struct reg_history_op){.verb = REG_HISTORY_NOOP});
    api_propose(r, noop, on_clock_advanced);
}

void maintenance_put(struct api_req *r)
{
    struct bulk *bulk = bulk_begin(r, true);
    if (bulk == NULL) {
        return;
    }
    read_clocks(r);
    if (!parse_duration(r)) {
        return;
    }
    hash_selection(bulk);
    hash_caller(bulk, api_author(r));
    const bool is_for_node = bulk->in.service.len == 0;
    const bool starts_named =
        !is_for_node && bulk->in.period.len > 0 && bulk->in.enable && !bulk->in.undo;
    const bool is_agent_period = slice_is(bulk->in.period, "agent");
    if (starts_named && !is_agent_period && !is_period_of_command(bulk)) {
        api_reply_error(r, 400, "Invalid Period: omit it, because the server names a new period");
    } else if (starts_named && is_agent_period && bulk->until_ns != 0) {
        api_reply_error(r, 400, "Invalid %s: the period \"agent\" has no end time",
                        bulk->in.until.len > 0 ? "Until" : "Duration");
    } else if (is_for_node && (bulk->dry_run || bulk->in.undo || !reg_list_absent(bulk->in.ids))) {
        api_reply_error(r, 400, "Missing Service: IDs, Undo and dry-run require it");
    } else if (bulk->dry_run) {
        bulk->extend_preview = write_periods;
        bulk_parse_since(r);
        bulk_preview(r, maintenance_effect);
    } else if (bulk->in.enable && bulk->until_ns != 0 && bulk->until_ns <= bulk->now.wall_ns) {
        api_reply_error(r, 400, "Invalid Until: the time is in the past");
    } else if (bulk->in.enable && bulk->until_ns != 0) {
        start_timed_period(r);
    } else {
        api_await_fresh(r, false, change_maintenance);
    }
}
