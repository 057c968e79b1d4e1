/* The plan that restores deregistered instances.
 *
 * It reads the service's changes from the newest to the oldest, so each instance is restored as it
 * was at its latest deregistration. An instance and its checks form one group of the plan, because
 * an instance without checks would be healthy. A missing node is restored before its instances. */

#include "api/console/bulk.h"
#include "api/console/health/deregistration.h"
#include "api/console/health/transitions.h"
#include "base/hash.h"
#include "base/text/json_emit.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/restored_check.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/superseded.h"
#include "registry/history/changelog.h"
#include "registry/query/members.h"
#include "registry/query/visibility.h"

enum {
    SHUTDOWN_MS = 60 * 1000,     /* between the deregistration of a check and of its instance */
    INCIDENT_MS = 10 * 60 * 1000 /* between the first and the last deregistration of one ID */
};

/* Facts that the planning records about a name, or about an ID on a node or at an address. */
enum fact { ID_FOUND, INSTANCE_SEEN, OWNED_SEEN, NODE_SEEN, NODE_UNHEALTHY, CHECK_PLANNED };

struct restore {
    struct bulk *bulk;
    /* Both readers are unfiltered: a filter would report a reused ID as a deregistration. */
    struct reg_reader *history, *now;
    struct hash_map facts; /* the time of the deregistration at which each was recorded */
    int64_t change_ms;     /* the time of the current deregistration */
    VECTOR(struct reg_txn_op) group;
    bool out_of_memory;
};

/* Returns the time of a known fact, or else NULL. With @record, adds it. @scope ignores case. */
static const uint64_t *find_fact(struct restore *p,
                                 enum fact fact,
                                 struct slice scope,
                                 struct slice id,
                                 bool record)
{
    const uint64_t hash = hash64_mix(health_instance_hash(scope, id) + fact);
    const uint64_t *known = hash_map_find(&p->facts, hash);
    if (known == NULL && record) {
        (void)hash_map_put(&p->facts, hash, (uint64_t)p->change_ms);
    }
    return known;
}

/* Adds a check-and-set to the group. The record's ModifyIndex is the expected one. */
static void add_op(struct restore *p, struct reg_txn_op op)
{
    op.verb = REG_TXN_CAS;
    p->out_of_memory |= !vector_push(&p->group, &op);
}

static void add_restored_check(struct restore *p, struct reg_check check)
{
    reg_check_reset_result(&check);
    check.modify_index = bulk_replaced_check(p->bulk, p->now, &check);
    if (find_fact(p, CHECK_PLANNED, check.node, check.check_id, true)) {
        stepped_write_refuse(&p->bulk->write, 409,
                             "Several of the entries had the check %.*s: restore fewer instances",
                             SLICE_ARGS(check.check_id));
    }
    add_op(p, (struct reg_txn_op){.kind = REG_TXN_CHECK, .check = check});
}

static void finish_group(struct restore *p, uint32_t n_instances)
{
    write_plan_add(&p->bulk->write.plan, p->group.items, p->group.len, n_instances);
    p->group.len = 0;
}

/* Plans the checks that @node had in the view of the history reader, and that it lacks now. */
static void add_node_checks(struct restore *p, struct slice node)
{
    struct reg_iter it;
    struct reg_check check;
    struct reg_check existing;
    reg_instance_checks(p->history, &it, node, SLICE_LIT(""));
    while (reg_checks_next(&it, &check)) {
        if (!reg_check_find(p->now, node, check.check_id, &existing)) {
            (void)find_fact(p, NODE_UNHEALTHY, node, SLICE_LIT(""), true);
            add_restored_check(p, check);
        }
    }
    reg_iter_end(&it);
}

static bool has_instances(struct reg_reader *rd, struct slice node)
{
    struct reg_iter it;
    struct reg_service s;
    reg_node_services(rd, &it, node);
    const bool any = reg_node_services_next(&it, &s);
    reg_iter_end(&it);
    return any;
}

/* Plans the node @name and its checks, if the node was deregistered at or after @index. */
static void plan_missing_node(struct restore *p, struct slice name, uint64_t index)
{
    struct stepped_write *write = &p->bulk->write;
    struct reg_node node;
    struct reg_change change;
    const bool exists = reg_node_find(p->now, name, &node);
    /* A restored node check is critical, and would make the node's current instances unhealthy. */
    if (exists && (!acl_may(p->bulk->write.acl, ACL_NODE, name, ACL_WRITE) ||
                   has_instances(p->now, name) || reg_node_is_client_agent(p->now, name))) {
        return;
    }
    struct reg_changelog *log = reg_changelog_of(p->history, REG_KIND_NODE, name, SLICE_LIT(""));
    bool deleted = false;
    while (!deleted && reg_changelog_next(log, &change) && change.index >= index) {
        deleted = !change.exists;
    }
    if (!exists && (!deleted || (change.before.node.id.len > 0 &&
                                 reg_node_find_id(p->now, change.before.node.id, &node)))) {
        /* Registering a known node ID under its old name would delete the renamed node. */
        stepped_write_refuse(write, 409, "The node %.*s cannot be restored: register it first",
                             SLICE_ARGS(name));
    } else if (deleted) {
        if (!exists) {
            stepped_write_require(write, ACL_NODE, name);
            change.before.node.modify_index = 0;
            add_op(p, (struct reg_txn_op){.kind = REG_TXN_NODE, .node = change.before.node});
        }
        reg_changelog_read_before(log);
        add_node_checks(p, name);
        finish_group(p, 0);
    }
    reg_changelog_end(log);
}

/* Plans the checks that @old has in the view of the history reader, for the node @node. */
static void add_instance_checks(struct restore *p,
                                const struct reg_service *old,
                                struct slice node,
                                bool with_maintenance)
{
    struct reg_iter it;
    struct reg_check check;
    const bool host_is_saved = reg_saved_checks_exist(p->now, old, true);
    reg_instance_checks(p->history, &it, old->node, old->id);
    while (reg_checks_next(&it, &check)) {
        check.node = node;
        if (!reg_is_maintenance(&check) ||
            (with_maintenance && !(host_is_saved && reg_is_host_maintenance(&check)))) {
            add_restored_check(p, check);
        }
    }
    reg_iter_end(&it);
}

/* Plans @s with the checks of @old, which the current change of @log deleted. */
static void plan_instance(struct restore *p,
                          struct reg_changelog *log,
                          struct reg_service s,
                          const struct reg_service *old)
{
    struct bulk *bulk = p->bulk;
    struct reg_iter it;
    /* Saved maintenance returns with the registration. */
    const bool is_saved = reg_saved_checks_exist(p->now, &s, false);
    s.modify_index = 0;
    add_op(p, (struct reg_txn_op){.kind = REG_TXN_SERVICE, .service = s});
    reg_changelog_read_before(log);
    add_instance_checks(p, old, s.node, !is_saved);
    if (p->group.len == 1) {
        /* Some clients deregister their checks first. Without them the instance would be healthy.
         */
        reg_changelog_read_before_check_deletions(log, old, SHUTDOWN_MS);
        add_instance_checks(p, old, s.node, false);
    }
    reg_host_checks(p->now, &it, &s);
    bulk->n_restored_healthy += !reg_checks_bar(&it, false) && p->group.len == 1 && !is_saved &&
                                !reg_saved_checks_exist(p->now, &s, true) &&
                                !find_fact(p, NODE_UNHEALTHY, s.node, SLICE_LIT(""), false);
    finish_group(p, 1);
    if (bulk->dry_run) {
        json_emit(&bulk->listed, "{ID:?,Node:?}", J(s.id), J(s.node));
    } else {
        json_str(&bulk->listed, s.id);
    }
}

/* Returns whether the deletion @change only moved an instance to another server or address. A
 * request that names the node can still restore a superseded entry. */
static bool is_move(struct restore *p, struct reg_changelog *log, const struct reg_change *change)
{
    struct reg_service other;
    reg_changelog_read_after(log);
    return deregistration_is_move(p->history, &change->before.service, &other) ||
           (p->bulk->in.node.len == 0 && change->by.server.len == 0 &&
            slice_starts(change->by.note, SLICE_LIT(REG_SUPERSEDED_NOTE)));
}

/* Returns whether @s has been registered again. A cluster-owned instance can be on any server. */
static bool is_registered(struct restore *p, const struct reg_service *s)
{
    struct reg_service other;
    if (reg_service_find(p->now, s->node, s->id, &other)) {
        if (!slice_ieq(other.name, s->name)) {
            stepped_write_refuse(&p->bulk->write, 409,
                                 "Another service now uses the ID %.*s on the node %.*s",
                                 SLICE_ARGS(s->id), SLICE_ARGS(s->node));
        }
        return true;
    }
    return deregistration_is_move(p->now, s, &other) ||
           (s->origin == REG_ORIGIN_CLUSTER &&
            reg_owned_find_at(p->now, s->address, s->id, NULL, &other));
}

/* Returns whether the client agent that @s has in the view of the history reader was replaced. */
static bool has_other_agent(struct restore *p, const struct reg_service *s)
{
    struct reg_node then;
    struct reg_node now;
    return reg_origin_is_agent(s->origin) && reg_node_is_client_agent(p->history, s->node) &&
           reg_node_find(p->history, s->node, &then) && reg_node_find(p->now, s->node, &now) &&
           !slice_ieq(then.id, now.id);
}

static void plan_deletion(struct restore *p, struct reg_changelog *log, struct reg_change *change)
{
    struct bulk *bulk = p->bulk;
    struct reg_service s = change->before.service;
    struct reg_node node;
    const bool is_owned = s.origin == REG_ORIGIN_CLUSTER;
    p->change_ms = change->ms;
    if (!is_owned && reg_origin_is_agent(s.origin) &&
        deregistration_cause(p->history, log, &change->by, &s) == DEREGISTERED_WITH_AGENT) {
        (void)find_fact(p, INSTANCE_SEEN, s.node, s.id, true);
        return; /* the agent registers it again when it returns */
    }
    const uint64_t *latest_ms = find_fact(p, ID_FOUND, SLICE_LIT(""), s.id, true);
    if (latest_ms != NULL && bulk->in.since.len == 0 &&
        (int64_t)*latest_ms - change->ms > INCIDENT_MS) {
        return; /* an instance that was retired earlier, on another node or at another address */
    }
    if (is_owned && !reg_node_find(p->now, s.node, &node)) {
        s.node = slice_str(bulk->server->node); /* its server was removed from the cluster */
    }
    if (find_fact(p, INSTANCE_SEEN, s.node, s.id, true) ||
        (is_owned && find_fact(p, OWNED_SEEN, s.address, s.id, true))) {
        return;
    }
    if (!reg_instance_is_visible(bulk->write.acl, s.name, s.node)) {
        bulk->write.filtered = true;
        return;
    }
    bulk->n_matched++;
    if (is_registered(p, &s)) {
        return;
    }
    if (deregistration_is_final(p->history, log, change) || has_other_agent(p, &s)) {
        /* The servers never had the definitions of its checks. */
        stepped_write_refuse(&bulk->write, 409,
                             "The instance %.*s cannot be restored here: register it again with "
                             "the client agent on the node %.*s. An undo works for 24 hours, if "
                             "that agent and all servers support it",
                             SLICE_ARGS(s.id), SLICE_ARGS(s.node));
        return;
    }
    if (!find_fact(p, NODE_SEEN, s.node, SLICE_LIT(""), true)) {
        plan_missing_node(p, s.node, change->index);
    }
    plan_instance(p, log, s, &change->before.service);
}

/* Refuses the write if a requested ID is neither in history nor registered. */
static void require_all_ids(struct restore *p)
{
    struct bulk *bulk = p->bulk;
    struct reg_iter it;
    struct reg_service s;
    (void)reg_read_as(p->now, bulk->write.acl);
    reg_instances(p->now, &it, bulk->in.service);
    while (reg_instances_next(&it, &s)) {
        (void)find_fact(p, ID_FOUND, SLICE_LIT(""), s.id, bulk_selects(bulk, &s));
    }
    reg_iter_end(&it);
    if (bulk->n_matched == 0) {
        stepped_write_refuse(&bulk->write, 410,
                             "No deregistration of these instances was found in history");
    }
    for (unsigned i = 0; i < bulk->n_ids; i++) {
        if (!find_fact(p, ID_FOUND, SLICE_LIT(""), bulk->ids[i], false)) {
            stepped_write_refuse(&bulk->write, 410,
                                 "No deregistration of the instance %.*s was found in history",
                                 SLICE_ARGS(bulk->ids[i]));
        }
    }
}

static void plan_all(struct restore *p)
{
    struct bulk *bulk = p->bulk;
    struct reg_change change;
    struct reg_changelog *log = reg_changelog_backward(p->history, UINT64_MAX);
    reg_changelog_filter_kinds(log, 1U << REG_KIND_SERVICE);
    reg_changelog_filter_service(log, bulk->in.service, false);
    while (bulk->write.status == 0 && reg_changelog_next(log, &change) &&
           change.index > bulk->since_index) {
        const struct reg_service *s = &change.before.service;
        if (!change.exists && s->origin != REG_ORIGIN_SYSTEM &&
            slice_ieq(s->name, bulk->in.service) && bulk_selects(bulk, s) &&
            !is_move(p, log, &change)) {
            plan_deletion(p, log, &change);
        }
    }
    reg_changelog_end(log);
    require_all_ids(p);
}

void bulk_plan_restore(void *arg)
{
    struct bulk *bulk = arg;
    struct restore p = {.bulk = bulk};
    const bool opened = reg_reader_open(bulk->server->store, NULL, NULL, &p.now) == 0 &&
                        reg_reader_open(bulk->server->store, NULL, NULL, &p.history) == 0;
    if (opened) {
        reg_read_begin(p.now);
        reg_read_begin(p.history);
        plan_all(&p);
        reg_read_end(p.history);
        reg_read_end(p.now);
    }
    if (!opened || p.out_of_memory || p.facts.failed || !buf_ok(bulk->listed.b)) {
        stepped_write_refuse(&bulk->write, 503, "Out of memory while searching the history");
    }
    bulk->write.growth = (int64_t)bulk->write.plan.steps.len;
    reg_reader_close(p.history);
    reg_reader_close(p.now);
    hash_map_fini(&p.facts);
    vector_fini(&p.group);
}
