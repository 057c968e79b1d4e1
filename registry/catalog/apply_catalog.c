/* Nodes, services and checks: what registering, deregistering and probing mean.
 *
 * Each command is checked in full before its first write, so a refusal changes nothing. A write
 * that changes no field moves no index (Consul: idempotent registrations do not wake watchers).
 *
 * What moves which index:
 *   node     NODES, NODE; SERVICE of each name it carries
 *   service  NODE, SERVICE, AGENT; SERVICES if the map of names to tags may differ
 *   check    CHECKS, NODE_CHECKS, STATE_CHECKS (old and new); SERVICE_CHECKS and SERVICE of its
 *            service, or SERVICE of each name on the node; AGENT if the definition changed */
#include <string.h>

#include "registry/catalog/agent_marks.h"
#include "registry/catalog/apply_catalog.h"
#include "registry/catalog/apply_owned.h"
#include "registry/catalog/catalog_private.h"
#include "registry/catalog/coord.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/rejoin.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/superseded.h"
#include "registry/catalog/warmup.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/core/registered.h"
#include "registry/gc/budget.h"
#include "registry/gc/deferred_index.h"
#include "registry/gc/resume_cursor.h"
#include "registry/kv/sessions.h"
#include "registry/routes/routes.h"

static const struct slice none = {NULL, 0};

/* ---- announcing ---- */

/* @node concerns all of its services. They are announced at the end of the entry, once for all
 * commands: a node may have 100,000 of them, and a client as many changes. */
static void bump_each_service(struct reg *r, struct slice node)
{
    name_set_add(&r->catalog->nodes, node);
}

static void bump_services_of(void *arg, struct slice node)
{
    struct reg *r = arg;
    struct buf names = BUF_INIT; /* copied, because writing moves the map */
    const unsigned n = rows_count_services(r, node, gc_inline_count_max(r, COST_NAME_US));
    if (!gc_allows_inline(r, n, COST_NAME_US)) {
        deferred_index_add(r, node, false);
        r->all_changed = true;
        return;
    }
    rows_service_names(r, node, &names);
    struct rd it = rd_of(buf_slice(&names));
    while (rd_left(&it) > 0) {
        index_bump(r, REG_W_SERVICE, rd_bytes(&it));
    }
    buf_fini(&names);
}

void catalog_settle(struct reg *r)
{
    name_set_drain(&r->catalog->nodes, bump_services_of, r);
    departed_expire(r);
    agent_marks_expire(r);
    rejoin_expire(r);
}

/* The catalog takes any text for one: the index of a text that no check has any more must not stay.
 */
void catalog_announce_status(struct reg *r, struct slice status)
{
    if (reg_status_of(status) == REG_STATUS_OTHER && !rows_any_in_state(r, status)) {
        index_drop(r, REG_W_STATE_CHECKS, status);
    } else {
        index_bump(r, REG_W_STATE_CHECKS, status);
    }
}

/* Returns true if checks follow their instance. A client agent's store is not replicated, so it
 * needs no feature version. */
static bool checks_follow_instance(const struct reg *r)
{
    return r->feature_version >= FEATURE_CHECK_FOLLOWS_NAME || r->cache != NULL;
}

/* Notifies the service of the instance of @c, if @c has an outdated service name. Earlier feature
 * versions must not store an index for it, so they only invalidate the cached responses. */
static void announce_renamed_instance(struct reg *r, const struct reg_check *c)
{
    struct buf copy = BUF_INIT;
    struct reg_service s;
    if (!rows_find_service(r, c->node, c->service_id, &s) || slice_ieq(s.name, c->service_name)) {
        return;
    }
    if (!checks_follow_instance(r)) {
        index_notify(r, REG_W_SERVICE, s.name);
    } else if (rows_keep_service(r, c->node, c->service_id, &copy, &s)) {
        index_bump(r, REG_W_SERVICE, s.name);
    }
    buf_fini(&copy);
}

/* @c changed, came or went, and the tables already show it. */
static void announce_check(struct reg *r, const struct reg_check *c)
{
    index_bump(r, REG_W_CHECKS, none);
    index_bump(r, REG_W_NODE_CHECKS, c->node);
    catalog_announce_status(r, c->status);
    if (c->service_id.len == 0) {
        bump_each_service(r, c->node);
        return;
    }
    if (rows_any_bound_check(r, c->service_name)) {
        index_bump(r, REG_W_SERVICE_CHECKS, c->service_name);
    } else {
        index_drop(r, REG_W_SERVICE_CHECKS, c->service_name);
    }
    if (rows_any_instance(r, c->service_name)) {
        index_bump(r, REG_W_SERVICE, c->service_name);
    }
    announce_renamed_instance(r, c);
}

/* An instance of @name changed, came or went, and the tables already show it. The name's index goes
 * with its last instance. @written: the instance exists. */
static void announce_service(struct reg *r, struct slice name, bool map_differs, bool written)
{
    index_bump(r, REG_W_INSTANCES, none);
    if (written || rows_any_instance(r, name)) {
        index_bump(r, REG_W_SERVICE, name);
    } else {
        index_drop(r, REG_W_SERVICE, name);
        map_differs = true;
    }
    if (map_differs) {
        index_bump(r, REG_W_SERVICES, none);
    }
}

/* ---- deleting ---- */

static void delete_check(struct reg *r, struct slice node, struct slice id)
{
    struct buf keep = BUF_INIT;
    struct reg_check c;
    if (rows_keep_check(r, node, id, &keep, &c)) {
        rows_drop_check(r, &c);
        if (reg_status_of(c.status) != REG_PASSING) {
            warmup_note(r, c.node, c.service_id);
            routes_note_recovery(r, c.node, c.service_id);
        }
        announce_check(r, &c);
        index_touch(r, REG_W_AGENT, node);
        sessions_end_of_check(r, c.node, c.check_id);
    }
    buf_fini(&keep);
}

static void delete_instance_checks(struct reg *r, struct slice node, struct slice service_id)
{
    struct buf ids = BUF_INIT;
    rows_instance_check_ids(r, node, service_id, &ids);
    struct rd it = rd_of(buf_slice(&ids));
    while (rd_left(&it) > 0 && txn_goes_on(r, STEPS_DELETE)) {
        delete_check(r, node, rd_bytes(&it));
    }
    buf_fini(&ids);
}

void catalog_drop_service(struct reg *r, struct slice node, struct slice id)
{
    struct buf keep = BUF_INIT;
    struct reg_service s;
    if (rows_keep_service(r, node, id, &keep, &s)) {
        warmup_note(r, s.node, s.id);
        if (!lazy_delete_checks(r, &s)) {
            delete_instance_checks(r, node, id);
        }
        owner_forget_service(r, &s);
        departed_note(r, &s);
        if (s.origin == REG_ORIGIN_CLUSTER || r->feature_version >= FEATURE_REGISTRATION_INDEX) {
            registered_index_delete(r, &s);
        }
        rows_drop_service(r, &s);
        announce_service(r, s.name, reg_list_count(s.tags) > 0, false);
        index_bump(r, REG_W_NODE, node);
        index_touch(r, REG_W_AGENT, node);
    }
    buf_fini(&keep);
}

/* The services and checks of a node, one by one. */
static void delete_entries(struct reg *r, struct slice node)
{
    struct buf ids = BUF_INIT;
    rows_service_ids(r, node, &ids);
    struct rd it = rd_of(buf_slice(&ids));
    while (rd_left(&it) > 0 && txn_goes_on(r, STEPS_DELETE)) {
        catalog_drop_service(r, node, rd_bytes(&it));
    }
    buf_reset(&ids);
    rows_check_ids(r, node, &ids); /* those of the node itself */
    it = rd_of(buf_slice(&ids));
    while (rd_left(&it) > 0 && txn_goes_on(r, STEPS_DELETE)) {
        delete_check(r, node, rd_bytes(&it));
    }
    buf_fini(&ids);
}

static void delete_node(struct reg *r, struct slice name)
{
    struct buf keep = BUF_INIT;
    struct reg_node n;
    if (rows_keep_node(r, name, &keep, &n)) {
        rejoin_save(r, &n);
        sessions_evacuate(r, n.name);
        if (r->feature_version >=
            FEATURE_RENAME_NOTICE) { /* older servers announce in the other order */
            sessions_end_of_node(r, n.name);
        }
        if (!lazy_delete_node(r, n.name)) {
            delete_entries(r, n.name);
        }
        if (r->feature_version < FEATURE_RENAME_NOTICE) {
            sessions_end_of_node(r, n.name);
        }
        rows_drop_node(r, &n);
        coords_drop(r, name);
        resume_cursor_clear(r, name);
        index_bump(r, REG_W_NODES, none);
        index_drop(r, REG_W_NODE, name);
        index_drop(r, REG_W_NODE_CHECKS, name);
        index_touch(r, REG_W_AGENT, name);
    }
    buf_fini(&keep);
}

/* ---- what is refused ---- */

/* Consul: a name that belongs to another, living node id cannot be taken. @steal: a holder without
 * an id may be taken over. */
static bool name_is_free(struct reg *r,
                         const struct reg_node *n,
                         bool steal,
                         struct reg_result *out)
{
    struct reg_node holder;
    struct reg_check health;
    if (!rows_find_node(r, n->name, &holder) || slice_ieq(holder.id, n->id) ||
        (holder.id.len == 0 && steal)) {
        return true;
    }
    if (!rows_find_check(r, holder.name, SLICE_LIT("serfHealth"), &health) ||
        reg_status_of(health.status) == REG_CRITICAL) {
        return true;
    }
    result_fail(out, E_EXISTS,
                "failed inserting node: Error while renaming Node ID: \"%.*s\": Node name %.*s is "
                "reserved by node %.*s with name %.*s",
                (int)n->id.len, n->id.p, (int)n->name.len, n->name.p, (int)holder.id.len,
                holder.id.p, (int)holder.name.len, holder.name.p);
    return false;
}

static bool node_allowed(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    struct reg_node known;
    if ((c->flags & REG_REG_NODE) == 0) {
        if (!rows_find_node(r, c->node.name, &known)) {
            result_fail(out, E_NOTFOUND, "Missing node registration");
            return false;
        }
        return true;
    }
    bool has_id = rows_find_node_by_id(r, c->node.id, &known);
    bool same_name = has_id && slice_ieq(known.name, c->node.name);
    return c->node.id.len == 0 || same_name || name_is_free(r, &c->node, !has_id, out);
}

/* Each bound check needs its service, on the node or in the same command. */
static bool checks_allowed(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    for (unsigned i = 0; i < c->n_checks; i++) {
        struct slice id = c->checks[i].service_id;
        struct reg_service s;
        bool mine = (c->flags & REG_REG_SERVICE) != 0 && slice_eq(id, c->service.id);
        if (id.len == 0 || mine || rows_find_service(r, c->node.name, id, &s)) {
            continue;
        }
        if ((c->flags & REG_REG_CHECK_SERVICE) != 0) {
            result_fail(out, E_NOTFOUND, "ServiceID \"%.*s\" does not exist", (int)id.len, id.p);
        } else {
            result_fail(out, E_NOTFOUND, "failed inserting check: Missing service registration");
        }
        return false;
    }
    return true;
}

/* Returns whether the sender of @c was authorized to replace the row created at @create_index. */
static bool may_replace(const struct reg_register *c, uint64_t create_index)
{
    return (c->flags & REG_REG_REPLACE_AUTHORIZED) != 0 && create_index <= c->authorized_index;
}

/* What somebody else registered since the sender was vetted stays his. What this very command has
 * written, a transaction, is its own. */
static bool ids_free(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    struct reg_service s;
    struct reg_check k;
    bool named = (c->flags & REG_REG_SERVICE) != 0;
    struct slice taken = none;
    if ((c->flags & REG_REG_FREE_IDS) == 0 || r->feature_version < FEATURE_FREE_IDS) {
        return true;
    }
    if (named && rows_find_service(r, c->node.name, c->service.id, &s) &&
        !may_replace(c, s.create_index) && s.modify_index != r->state.index &&
        !slice_ieq(s.name, c->service.name)) {
        taken = c->service.id;
    }
    for (unsigned i = 0; taken.len == 0 && i < c->n_checks; i++) {
        if (rows_find_check(r, c->node.name, c->checks[i].check_id, &k) &&
            !may_replace(c, k.create_index) && k.modify_index != r->state.index &&
            !slice_eq(k.service_id, c->checks[i].service_id)) {
            taken = c->checks[i].check_id;
        }
    }
    if (taken.len > 0) {
        result_fail(out, E_DENIED, "Permission denied: another service has registered \"%.*s\"",
                    (int)taken.len, taken.p);
    }
    return taken.len == 0;
}

/* ---- registering ---- */

/* Consul: a known id under a new name is a rename; the old name goes with all that it carried, and
 * CreateIndex stays. Otherwise the name decides which node is meant. A server (@by_server) takes
 * along what was registered at it, and nobody else renames its node. */
static void register_node(struct reg *r, const struct reg_node *asked, bool by_server)
{
    struct reg_node n = *asked;
    struct reg_node was;
    struct buf keep = BUF_INIT;
    n.create_index = r->state.index;
    bool had = rows_find_node_by_id(r, n.id, &was);
    if (had && !by_server && !slice_ieq(was.name, n.name) && owner_keeps_node(r, was.name)) {
        n.id = none;
        had = false;
    }
    if (had) {
        n.create_index = was.create_index;
    }
    bool renamed = had && !slice_ieq(was.name, n.name);
    if (renamed) {
        buf_add_slice(&keep, was.name);
        if (by_server) {
            owned_rename(r, buf_slice(&keep), n.name);
        }
        delete_node(r, buf_slice(&keep));
    }
    had = rows_keep_node(r, n.name, &keep, &was);
    if (had && !renamed) {
        n.create_index = was.create_index;
    }
    if (!had || !reg_node_same(&n, &was)) {
        if (had && !slice_ieq(was.id, n.id)) {
            rows_unindex_node(r, &was);
        }
        n.modify_index = r->state.index;
        rows_put_node(r, &n);
        index_bump(r, REG_W_NODES, none);
        index_bump(r, REG_W_NODE, n.name);
        bump_each_service(r, n.name);
    }
    buf_fini(&keep);
}

/* Store @s over @was (NULL: there is none) and announce it. */
static void write_service(struct reg *r, const struct reg_service *s, const struct reg_service *was)
{
    bool map_differs;
    if (was == NULL) {
        map_differs = reg_list_count(s->tags) > 0 || !rows_any_instance(r, s->name);
    } else {
        map_differs = !slice_eq(s->tags.raw, was->tags.raw) || !slice_eq(s->name, was->name);
    }
    if (was != NULL && !slice_ieq(was->name, s->name)) {
        rows_unindex_service(r, was);
        announce_service(r, was->name, true, false);
    }
    rows_put_service(r, s);
    if (was == NULL) {
        warmup_note(r, s->node, s->id);
    }
    announce_service(r, s->name, map_differs, true);
    index_bump(r, REG_W_NODE, s->node);
    index_touch(r, REG_W_AGENT, s->node);
}

static void register_service(struct reg *r, struct slice node, const struct reg_service *asked)
{
    struct buf keep = BUF_INIT;
    struct reg_service s = *asked;
    struct reg_service was;
    s.node = node;
    bool had = rows_keep_service(r, node, s.id, &keep, &was);
    if (had) {
        s.create_index = was.create_index;
        s.node = was.node; /* the spelling of the node's name does not matter */
        owner_keep_service(r, &was, &s);
    } else {
        s.create_index = rejoin_take_index(r, &s);
    }
    if (!had || !reg_service_same(&s, &was)) {
        s.modify_index = r->state.index;
        write_service(r, &s, had ? &was : NULL);
    }
    buf_fini(&keep);
}

static bool definition_same(const struct reg_check *a, const struct reg_check *b)
{
    struct reg_check c = *a;
    c.status = b->status;
    c.output = b->output;
    return reg_check_same(&c, b);
}

/* Store @stated over @was (NULL: there is none) and announce it. */
static void write_check(struct reg *r, const struct reg_check *stated, const struct reg_check *was)
{
    char since[REG_SINCE_SIZE];
    struct reg_check now = *stated;
    const struct reg_check *const c = &now;
    now.since = slice_of(NULL, 0);
    if (r->feature_version >= FEATURE_HISTORY) {
        const bool stays = was != NULL && slice_eq(was->status, c->status);
        const struct reg_since from =
            stays ? reg_since_of(was) : (struct reg_since){c->modify_index, r->wall_ns / 1000000};
        if (from.index != 0) {
            reg_since_set(&now, from, since);
        }
    }
    if (was != NULL) {
        rows_unindex_check(r, was, c);
    }
    rows_put_check(r, c);
    if (was != NULL &&
        (reg_status_of(was->status) == REG_PASSING) != (reg_status_of(c->status) == REG_PASSING)) {
        warmup_note(r, c->node, c->service_id);
    }
    if (was != NULL && reg_status_of(was->status) != REG_PASSING &&
        (reg_status_of(c->status) == REG_PASSING || !slice_eq(was->service_id, c->service_id))) {
        routes_note_recovery(r, was->node, was->service_id);
    }
    announce_check(r, c);
    if (was != NULL && !slice_eq(was->status, c->status)) {
        catalog_announce_status(r, was->status);
    }
    if (was != NULL && (!slice_eq(was->service_id, c->service_id) ||
                        (r->feature_version >= FEATURE_RENAME_NOTICE &&
                         !slice_ieq(was->service_name, c->service_name)))) {
        announce_check(r, was);
    }
    if (was == NULL || !definition_same(c, was)) {
        index_touch(r, REG_W_AGENT, c->node);
    }
    if (reg_status_of(c->status) == REG_CRITICAL) {
        sessions_end_of_check(r, c->node, c->check_id);
    }
}

/* Returns true if @c restarts the timers of the existing @check. A catalog write does so only for
 * an external check. A reload can register unchanged checks of files, which must not keep a dead
 * TTL check passing. */
static bool restarts_timers(const struct reg *r,
                            const struct reg_register *c,
                            const struct reg_check *check)
{
    if (r->command_type != REG_CMD_REGISTER) {
        return false;
    }
    if ((c->flags & REG_REG_KEEP_STATUS) == 0) {
        return check->origin == REG_ORIGIN_CATALOG;
    }
    return check->origin != REG_ORIGIN_FILE || reg_status_of(check->status) == REG_CRITICAL;
}

/* Records that the existing instance @id was registered again, for a deregistration that is already
 * proposed and for a server that continues a timer. Client agents need neither. */
static void record_registration(struct reg *r, struct slice node, struct slice id)
{
    struct reg_service s;
    if (r->feature_version >= FEATURE_REGISTRATION_INDEX && id.len > 0 &&
        rows_find_service(r, node, id, &s) && s.create_index != r->state.index &&
        !handover_is_client_node(r, node)) {
        registered_index_put(r, &s);
    }
}

/* Restarts the timers of @check, which replaces @was. */
static void restart_timers(struct reg *r,
                           const struct reg_check *check,
                           const struct reg_check *was)
{
    if (was->probe.kind != REG_PROBE_NONE) {
        registered_notify(r, check);
    }
    if (check->probe.deregister_after_ns > 0 || was->probe.deregister_after_ns > 0) {
        record_registration(r, check->node, check->service_id);
    }
}

static void register_check(struct reg *r, const struct reg_register *c, const struct reg_check *in)
{
    struct buf keep = BUF_INIT;
    struct buf keep_service = BUF_INIT;
    struct reg_check check = *in;
    struct reg_check was;
    struct reg_service s;
    check.node = c->node.name;
    check.create_index = r->state.index;
    bool had = rows_keep_check(r, check.node, check.check_id, &keep, &was);
    if (had) {
        check.create_index = was.create_index;
        check.node = was.node;
        if ((c->flags & REG_REG_KEEP_STATUS) != 0 && !pending_is_replaced(r, &was)) {
            check.status = was.status;
            check.output = was.output;
        }
        if (owner_keep_check(r, &was, &check)) {
            index_touch(r, REG_W_AGENT, check.node);
        }
    }
    if (check.status.len == 0) {
        check.status = SLICE_LIT("critical");
    }
    if (check.service_id.len > 0 &&
        rows_keep_service(r, check.node, check.service_id, &keep_service, &s)) {
        check.service_name = s.name; /* a bound check shows its service's name and tags */
        check.service_tags = reg_check_tags(s.tags);
    }
    if (!had || !reg_check_same(&check, &was)) {
        check.modify_index = r->state.index;
        write_check(r, &check, had ? &was : NULL);
    }
    if (had && restarts_timers(r, c, &check)) {
        restart_timers(r, &check, &was);
    }
    buf_fini(&keep_service);
    buf_fini(&keep);
}

/* Registers a maintenance check without replacing another period (maintenance.h). */
static void register_maintenance(struct reg *r,
                                 const struct reg_register *c,
                                 const struct reg_check *in)
{
    struct buf id = BUF_INIT;
    struct buf keep = BUF_INIT;
    struct reg_check check = *in;
    struct reg_check moved;
    check.node = c->node.name;
    /* A check without a period needs slot 0. The catalog cannot replace an owned check there. */
    if (!maintenance_assign_slot(r, &check, 0, &id) && reg_maintenance_slot(&check) == 0 &&
        rows_keep_check(r, check.node, check.check_id, &keep, &moved) &&
        (check.origin != REG_ORIGIN_CATALOG || moved.origin == REG_ORIGIN_CATALOG) &&
        maintenance_assign_slot(r, &moved, 1, &id)) {
        register_check(r, c, &moved);
    }
    register_check(r, c, &check);
    buf_fini(&keep);
    buf_fini(&id);
}

/* Returns true if a client registers a cluster-owned instance for another host. A restore also
 * registers instances, but on behalf of their original owners. */
static bool is_from_registrar(const struct reg *r, const struct reg_register *c)
{
    return r->command_type == REG_CMD_REGISTER && c->service.origin == REG_ORIGIN_CLUSTER &&
           (c->flags & (REG_REG_OWN_IDS | REG_REG_BY_HOST)) == 0;
}

static void register_all(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    if (!node_allowed(r, c, out) || !checks_allowed(r, c, out) || !ids_free(r, c, out) ||
        !owned_ids_free(r, c, out) || !superseded_replace(r, c, out)) {
        return;
    }
    bool by_server = (c->flags & REG_REG_SERVICE) != 0 && c->service.origin == REG_ORIGIN_SYSTEM;
    if ((c->flags & REG_REG_NODE) != 0 && by_server && owned_rename_some(r, &c->node)) {
        out->ok = false;
        return;
    }
    if ((c->flags & REG_REG_NODE) != 0 && (by_server || !owner_keeps_node(r, c->node.name))) {
        register_node(r, &c->node, by_server);
    }
    if ((c->flags & REG_REG_SERVICE) != 0) {
        if ((c->flags & REG_REG_MOVE) != 0) {
            handover_take(r, c);
        }
        register_service(r, c->node.name, &c->service);
        superseded_note_registration(r, c->node.name, c->service.id);
        if (r->command_type == REG_CMD_REGISTER && reg_origin_is_agent(c->service.origin)) {
            record_registration(r, c->node.name, c->service.id); /* for its separate checks */
        }
        pending_on_register(r, c->node.name, c->service.id);
        if (is_from_registrar(r, c)) {
            departed_note_registrar(r, c->service.id);
        }
        if ((c->flags & REG_REG_REPLACE_CHECKS) != 0) {
            out->ok = replace_checks(r, c);
        }
    }
    for (unsigned i = 0; i < c->n_checks; i++) {
        if (reg_is_maintenance(&c->checks[i])) {
            register_maintenance(r, c, &c->checks[i]);
        } else {
            register_check(r, c, &c->checks[i]);
        }
    }
    rejoin_restore_maintenance(r, c);
}

void catalog_write_records(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    struct buf host = BUF_INIT;
    struct reg_register moved = *c;
    if ((c->flags & REG_REG_SERVICE) != 0 && owned_has_moved(r, c->node.name, &c->service, &host)) {
        moved.node.name = buf_slice(&host);
        moved.flags &= ~(uint32_t)REG_REG_NODE;
    }
    register_all(r, &moved, out);
    buf_fini(&host);
}

/* Stores the check @was with the name and tags of its instance @s, if they differ. */
static void refresh_check(struct reg *r, const struct reg_service *s, const struct reg_check *was)
{
    char since_storage[REG_SINCE_SIZE];
    struct reg_check now = *was;
    now.service_name = s->name;
    now.service_tags = reg_check_tags(s->tags);
    if (reg_check_same(&now, was) || !txn_goes_on(r, STEPS_DELETE)) {
        return;
    }
    if (r->cache == NULL) { /* a client agent shows the servers' index */
        const struct reg_since since = reg_since_of(was);
        now.modify_index = r->state.index;
        if (since.index != 0) {
            reg_since_set(&now, since, since_storage);
        }
    }
    rows_unindex_check(r, was, &now);
    rows_put_check(r, &now);
    announce_check(r, &now);
    if (!slice_ieq(was->service_name, now.service_name)) {
        announce_check(r, was);
    }
}

void catalog_refresh_checks(struct reg *r, struct slice node, const struct reg_service *registered)
{
    struct buf host = BUF_INIT;
    struct buf service_copy = BUF_INIT;
    struct buf check_copy = BUF_INIT;
    struct buf ids = BUF_INIT;
    struct reg_service s;
    struct reg_check check;
    if (!checks_follow_instance(r)) {
        return;
    }
    node = owned_has_moved(r, node, registered, &host) ? buf_slice(&host) : node;
    if (rows_keep_service(r, node, registered->id, &service_copy, &s)) {
        rows_first_instance_check_ids(r, &s, REG_CHECKS_MAX, &ids);
    }
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        /* A client agent changes only its own checks. The servers send the others. */
        if (rows_keep_check(r, node, rd_bytes(&it), &check_copy, &check) &&
            (r->cache == NULL || reg_origin_is_agent(check.origin))) {
            refresh_check(r, &s, &check);
        }
    }
    buf_fini(&ids);
    buf_fini(&check_copy);
    buf_fini(&service_copy);
    buf_fini(&host);
}

void apply_register(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    catalog_write_records(r, c, out);
    if ((c->flags & REG_REG_SERVICE) != 0 && out->status == 0) {
        catalog_refresh_checks(r, c->node.name, &c->service);
    }
}

/* Returns true if @c is an automatic deregistration of @s whose reason no longer applies. */
static bool deregistration_is_outdated(struct reg *r,
                                       const struct reg_deregister *c,
                                       const struct reg_service *s)
{
    struct reg_check check;
    if (c->decided_index == 0) {
        return false;
    }
    return s->modify_index > c->decided_index ||
           registered_index_get(r->tx, s) > c->decided_index ||
           !rows_find_check(r, c->node, c->check_id, &check) ||
           check.create_index > c->decided_index || reg_status_of(check.status) != REG_CRITICAL;
}

void apply_deregister(struct reg *r, const struct reg_deregister *c, struct reg_result *out)
{
    struct reg_service service;
    struct reg_check check;
    struct reg_node node;
    if (c->service_id.len > 0) {
        out->ok = rows_find_service(r, c->node, c->service_id, &service) &&
                  !deregistration_is_outdated(r, c, &service);
        if (out->ok) {
            catalog_drop_service(r, c->node, c->service_id);
        }
    } else if (c->check_id.len > 0) {
        out->ok = rows_find_check(r, c->node, c->check_id, &check);
        delete_check(r, c->node, c->check_id);
    } else {
        out->ok = rows_find_node(r, c->node, &node);
        delete_node(r, c->node);
    }
}

void apply_check_status(struct reg *r, const struct reg_check_status *c, struct reg_result *out)
{
    struct buf keep = BUF_INIT;
    struct reg_check was;
    if (!rows_keep_check(r, c->node, c->check_id, &keep, &was) ||
        (c->create_index != 0 && c->create_index != was.create_index)) {
        result_fail(out, E_NOTFOUND, "Unknown check ID \"%.*s\"", (int)c->check_id.len,
                    c->check_id.p);
    } else if (c->modify_index != 0 && c->modify_index != was.modify_index) {
        result_fail(out, E_BUSY, "Check \"%.*s\" was modified concurrently", (int)c->check_id.len,
                    c->check_id.p);
    } else if (!slice_eq(was.status, c->status) || !slice_eq(was.output, c->output)) {
        struct reg_check now = was;
        now.status = c->status;
        now.output = c->output;
        now.modify_index = r->state.index;
        write_check(r, &now, &was);
        pending_on_result(r, &now);
    }
    buf_fini(&keep);
}
