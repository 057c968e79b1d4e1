/* The catalog after a restore.
 *
 * Every node and instance of the previous state is live, however it was registered, and keeps
 * exactly its record and its checks. The exception is an instance that an earlier restore added and
 * whose checks are all still pending, unless an operator has put it into maintenance.
 *
 * An instance that only the archive has is a returning instance. Its checks become pending
 * (restore_pending.h). It is left out if clients could confuse it with a live instance. */
#include <string.h>

#include "base/net/ip.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/owned_move.h"
#include "registry/catalog/rejoin.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/write/addresses.h"
#include "registry/catalog/write/announce.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/gc/live.h"
#include "registry/snapshot/restore_merge.h"
#include "registry/snapshot/restore_options.h"

static const struct slice none = {NULL, 0};
static const struct slice serf_health = {"serfHealth", 10};

static bool trusts_health(const struct merge *m)
{
    return (m->options & REG_RESTORE_TRUST_HEALTH) != 0;
}

static bool is_recovery(const struct merge *m)
{
    return (m->options & REG_RESTORE_RECOVERY) != 0;
}

/* A placeholder stays pending after a failed probe, which only changes its output. */
static bool awaits_result(const struct reg_check *c)
{
    return reg_check_is_pending(c) || reg_check_is_placeholder(c);
}

/* ---- indexes of blocking queries ---- */

static void update_index(struct reg *r, enum reg_watch_kind kind, struct slice name, bool exists)
{
    if (exists) {
        index_bump(r, kind, name);
    } else {
        index_drop(r, kind, name);
    }
}

static void restored_service_announce(struct reg *r, const struct reg_service *s)
{
    index_bump(r, REG_W_INSTANCES, none);
    index_bump(r, REG_W_SERVICES, none);
    index_bump(r, REG_W_NODE, s->node);
    update_index(r, REG_W_SERVICE, s->name, rows_any_instance(r, s->name));
}

static void restored_check_announce(struct reg *r, const struct reg_check *c)
{
    index_bump(r, REG_W_CHECKS, none);
    index_bump(r, REG_W_NODE_CHECKS, c->node);
    announce_status(r, c->status);
    if (c->service_id.len == 0) {
        name_set_add(&r->changed_nodes, c->node);
    } else if (c->service_name.len > 0) {
        update_index(r, REG_W_SERVICE_CHECKS, c->service_name,
                     rows_any_bound_check(r, c->service_name));
        update_index(r, REG_W_SERVICE, c->service_name, rows_any_instance(r, c->service_name));
    }
}

/* ---- instances ---- */

struct check_counts {
    unsigned total; /* without maintenance */
    unsigned pending;
    bool has_period; /* an operator has started it */
};

static struct check_counts count_checks(struct reg *r, struct slice node, struct slice service_id)
{
    struct check_counts counts = {.total = 0};
    struct buf ids = BUF_INIT;
    struct reg_check c;
    rows_instance_check_ids(r, node, service_id, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        if (!rows_find_check(r, node, rd_bytes(&it), &c)) {
            continue;
        }
        counts.has_period |= reg_maintenance_period(&c).len > 0;
        if (!reg_is_maintenance(&c)) {
            counts.total++;
            counts.pending += awaits_result(&c);
        }
    }
    buf_fini(&ids);
    return counts;
}

/* Removes an instance and its checks, if it exists. @announce is false for the previous state. */
static void drop_instance(struct reg *r, struct slice node, struct slice id, bool announce)
{
    struct buf ids = BUF_INIT;
    struct buf record = BUF_INIT;
    struct reg_check c;
    struct reg_service s;
    rows_instance_check_ids(r, node, id, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        if (rows_keep_check(r, node, rd_bytes(&it), &record, &c)) {
            rows_drop_check(r, &c);
            if (announce) {
                restored_check_announce(r, &c);
            }
        }
    }
    if (rows_keep_service(r, node, id, &record, &s)) {
        rows_take_service(r, &s);
        if (announce) {
            restored_service_announce(r, &s);
        }
    }
    buf_fini(&record);
    buf_fini(&ids);
}

/* Removes from the previous state the instances whose checks are all pending. They are not live, so
 * that undoing a restore removes them again. */
static void forget_pending_instances(const struct merge *m)
{
    struct reg *r = m->r;
    struct buf instances = BUF_INIT;
    struct reg_check c;
    struct key critical;
    struct slice key;
    struct slice value;
    key_reset(&critical);
    key_name(&critical, SLICE_LIT("critical"));
    key_separator(&critical);
    merge_use_previous(m, true);
    struct live walk = live_begin(r->tx, T_BY_STATE, key_slice(&critical));
    for (bool more = live_seek(&walk, walk.within, &key, &value); more;
         more = live_next(&walk, &key, &value)) {
        stored_must(tx_get(r->tx, T_CHECKS, value, &value) ? 0 : E_CORRUPT, "index of checks");
        stored_must(reg_check_decode(value, &c), "check");
        if (c.service_id.len > 0 && awaits_result(&c)) {
            buf_put_bytes(&instances, c.node);
            buf_put_bytes(&instances, c.service_id);
        }
    }
    live_end(&walk);
    stored_must(buf_ok(&instances) ? 0 : E_NOMEM, "list of instances");
    struct slice last_node = none;
    struct slice last_id = none;
    for (struct rd it = rd_of(buf_slice(&instances)); rd_left(&it) > 0;) {
        const struct slice node = rd_bytes(&it);
        const struct slice id = rd_bytes(&it);
        if (slice_eq(node, last_node) && slice_eq(id, last_id)) {
            continue;
        }
        last_node = node;
        last_id = id;
        const struct check_counts counts = count_checks(r, node, id);
        if (counts.total > 0 && counts.pending == counts.total &&
            (!counts.has_period || r->feature_version < FEATURE_SAVED_CHECKS)) {
            drop_instance(r, node, id, false);
        }
    }
    merge_use_previous(m, false);
    buf_fini(&instances);
}

/* Returns true if the instance is live, or the node if @service_id is empty. */
static bool is_live(const struct merge *m, struct slice node, struct slice service_id)
{
    struct reg_node n;
    struct reg_service s;
    merge_use_previous(m, true);
    const bool live = service_id.len == 0 ? rows_find_node(m->r, node, &n)
                                          : rows_find_service(m->r, node, service_id, &s);
    merge_use_previous(m, false);
    return live;
}

/* Returns true if the live node @node accepts a node check or a file-defined instance of @origin
 * from the archive. That needs trusted health, and a server without live instances, as in a new
 * cluster. */
static bool inherits(const struct merge *m, struct slice node, uint8_t origin)
{
    if (!trusts_health(m) || origin == REG_ORIGIN_SYSTEM) {
        return false;
    }
    merge_use_previous(m, true);
    const bool unused = rows_node_is_server(m->r, node) && rows_count_services(m->r, node, 2) == 1;
    merge_use_previous(m, false);
    return unused;
}

/* The previous release finds no IP address in a URL. */
static bool is_same_ip(const struct reg *r, struct slice a, struct slice b)
{
    return reg_same_ip(a, b) && (r->feature_version >= FEATURE_URL_ADDRESSES ||
                                 (ip_version(a) != 0 && ip_version(b) != 0));
}

/* Returns true if the previous state has an instance on @server that clients address in the same
 * way as @s: by the same ID, or by the same shared ID and address. */
static bool has_successor_on(struct reg *r, struct slice server, const struct reg_service *s)
{
    struct reg_service live;
    struct shared_id_text room;
    if (rows_find_service(r, server, s->id, &live) &&
        (live.origin == REG_ORIGIN_CLUSTER || s->origin == REG_ORIGIN_CLUSTER)) {
        return true;
    }
    if (r->feature_version < FEATURE_URL_ADDRESSES && ip_version(s->address) == 0) {
        return false;
    }
    const struct slice plain = shared_id_plain(s->id, s->address);
    const struct slice other_id =
        plain.len < s->id.len ? plain
                              : shared_id_format((struct shared_id){s->id, s->address}, &room);
    return other_id.len > 0 && rows_find_service(r, server, other_id, &live) &&
           is_same_ip(r, live.address, s->address);
}

/* Returns true if the cluster-owned instance @s has moved to the client agent of its host
 * (handover.h). A live agent is in the @previous state, and one that has left is in the archive. */
static bool has_successor_on_agent(const struct merge *m,
                                   const struct reg_service *s,
                                   bool previous)
{
    enum { NODES_MAX = 256 };
    struct reg *r = m->r;
    struct buf nodes = BUF_INIT;
    struct reg_node node;
    struct reg_service moved = {.id = shared_id_plain(s->id, s->address),
                                .origin = REG_ORIGIN_AGENT};
    struct reg_service live;
    bool found = false;
    merge_use_previous(m, previous);
    addresses_nodes_using(r->tx, s->address, NODES_MAX, &nodes);
    stored_must(buf_ok(&nodes) ? 0 : E_NOMEM, "list of nodes");
    for (struct rd it = rd_of(buf_slice(&nodes)); !found && rd_left(&it) > 0;) {
        moved.node = rd_bytes(&it);
        if (!rows_find_node(r, moved.node, &node) || !is_same_ip(r, node.address, s->address)) {
            continue;
        }
        found = previous ? handover_is_client_node(r, moved.node) &&
                               rows_find_service(r, moved.node, moved.id, &live) &&
                               slice_ieq(live.name, s->name)
                         : !trusts_health(m) && rejoin_awaits(r, &moved);
    }
    merge_use_previous(m, false);
    buf_fini(&nodes);
    return found;
}

static bool may_return(const struct merge *m, const struct reg_service *s)
{
    if (!trusts_health(m) && rejoin_awaits(m->r, s)) {
        return false; /* its agent returns with the current route order and maintenance */
    }
    if (s->origin == REG_ORIGIN_SYSTEM || s->origin == REG_ORIGIN_FILE) {
        /* A live server defines these itself. */
        return !is_live(m, s->node, none) || inherits(m, s->node, s->origin);
    }
    bool replaced = s->origin == REG_ORIGIN_CLUSTER &&
                    (has_successor_on_agent(m, s, true) || has_successor_on_agent(m, s, false));
    merge_use_previous(m, true);
    for (struct rd it = rd_of(buf_slice(&m->servers));
         !replaced && s->origin != REG_ORIGIN_CATALOG && rd_left(&it) > 0;) {
        replaced = has_successor_on(m->r, rd_bytes(&it), s);
    }
    merge_use_previous(m, false);
    return !replaced;
}

/* Returns true if a heartbeat for a live check could reach the returning check @c of @s. */
static bool hides_live_check(const struct merge *m,
                             const struct reg_service *s,
                             const struct reg_check *c)
{
    struct reg_check live;
    bool hides = false;
    merge_use_previous(m, true);
    for (struct rd it = rd_of(buf_slice(&m->servers));
         !hides && s->origin == REG_ORIGIN_CLUSTER && rd_left(&it) > 0;) {
        hides = rows_find_check(m->r, rd_bytes(&it), c->check_id, &live);
    }
    merge_use_previous(m, false);
    return hides;
}

/* The servers run the definition of a catalog check only on such nodes (healthcheck/external.c). */
static bool catalog_check_is_probed(struct reg *r, const struct reg_check *c)
{
    struct reg_node node;
    return c->probe.kind != REG_PROBE_NONE && rows_find_node(r, c->node, &node) &&
           slice_is(reg_map_value(node.meta, "external-node"), "true") &&
           slice_is(reg_map_value(node.meta, "external-probe"), "true");
}

/* Returns true if the returning check @c must wait for a fresh result. A node check that is not
 * probed keeps its status, because the instances on the node have pending checks of their own. The
 * pending serfHealth of a server tells the leader to remove that server's node. */
static bool needs_result(const struct merge *m, const struct reg_check *c)
{
    if (c->origin == REG_ORIGIN_SYSTEM) {
        return true;
    }
    if (is_recovery(m) && c->origin == REG_ORIGIN_CATALOG) {
        return catalog_check_is_probed(m->r, c);
    }
    return !trusts_health(m) && !reg_is_maintenance(c) &&
           (c->service_id.len > 0 || c->probe.kind != REG_PROBE_NONE);
}

/* ---- live rows ---- */

static void keep_node(struct reg *r, const struct reg_node *live)
{
    struct buf record = BUF_INIT;
    struct buf name = BUF_INIT;
    struct reg_node saved;
    if (rows_find_node_by_id(r, live->id, &saved) && !slice_ieq(saved.name, live->name)) {
        /* The node was renamed. Its former name gives up the ID. */
        buf_add_slice(&name, saved.name);
        stored_must(buf_ok(&name) ? 0 : E_NOMEM, "name of a node");
        if (rows_keep_node(r, buf_slice(&name), &record, &saved)) {
            rows_unindex_node(r, &saved);
            saved.id = none;
            rows_put_node(r, &saved);
        }
    }
    if (rows_keep_node(r, live->name, &record, &saved)) {
        rows_unindex_node(r, &saved);
    }
    rows_put_node(r, live);
    index_bump(r, REG_W_NODES, none);
    index_bump(r, REG_W_NODE, live->name);
    name_set_add(&r->changed_nodes, live->name);
    buf_fini(&name);
    buf_fini(&record);
}

static void keep_service(struct reg *r, const struct reg_service *live)
{
    struct buf record = BUF_INIT;
    struct reg_service saved;
    if (rows_keep_service(r, live->node, live->id, &record, &saved) &&
        !slice_ieq(saved.name, live->name)) {
        rows_unindex_service(r, &saved);
        restored_service_announce(r, &saved);
    }
    rows_put_service(r, live);
    restored_service_announce(r, live);
    buf_fini(&record);
}

static void keep_check(const struct merge *m, const struct reg_check *live)
{
    struct reg *r = m->r;
    struct buf record = BUF_INIT;
    struct reg_check saved;
    const bool had = rows_keep_check(r, live->node, live->check_id, &record, &saved);
    if (had && reg_check_is_pending(live) && live->service_id.len == 0 &&
        saved.service_id.len == 0 && !needs_result(m, &saved)) {
        /* An earlier restore made this node check pending. It now gets its saved status. */
        announce_status(r, live->status);
        restored_check_announce(r, &saved);
        buf_fini(&record);
        return;
    }
    if (had && saved.service_id.len > 0 && !is_live(m, saved.node, saved.service_id)) {
        drop_instance(r, saved.node, saved.service_id, true); /* it would lack this check */
    } else if (had) {
        rows_unindex_check(r, &saved, live);
    }
    rows_put_check(r, live);
    restored_check_announce(r, live);
    if (had &&
        (!slice_eq(saved.status, live->status) || !slice_eq(saved.service_id, live->service_id) ||
         !slice_eq(saved.service_name, live->service_name))) {
        restored_check_announce(r, &saved);
    }
    buf_fini(&record);
}

static void keep_live_rows(const struct merge *m, enum table t, const struct merge_diff *d)
{
    struct reg_node node;
    struct reg_service service;
    struct reg_check check;
    for (struct rd it = rd_of(buf_slice(&d->live)); rd_left(&it) > 0;) {
        (void)rd_bytes(&it); /* the key follows from the record */
        const struct slice record = rd_bytes(&it);
        if (t == T_NODES) {
            stored_must(reg_node_decode(record, &node), "node");
            keep_node(m->r, &node);
        } else if (t == T_SERVICES) {
            stored_must(reg_service_decode(record, &service), "service");
            keep_service(m->r, &service);
        } else {
            stored_must(reg_check_decode(record, &check), "check");
            keep_check(m, &check);
        }
    }
}

/* ---- rows that only the archive has ---- */

static void make_pending(struct reg *r, const struct reg_check *saved)
{
    char since[REG_SINCE_SIZE];
    struct reg_check pending = *saved;
    pending_mark(r, &pending, r->state.index, since);
    rows_unindex_check(r, saved, &pending);
    rows_put_check(r, &pending);
    announce_status(r, saved->status);
    restored_check_announce(r, &pending);
}

static void admit_check(const struct merge *m, const struct reg_check *c)
{
    struct reg *r = m->r;
    struct reg_service s;
    const bool bound = c->service_id.len > 0;
    if ((is_live(m, c->node, c->service_id) && (bound || !inherits(m, c->node, c->origin))) ||
        (bound && !rows_find_service(r, c->node, c->service_id, &s))) {
        rows_drop_check(r, c);
        restored_check_announce(r, c);
    } else if (bound && hides_live_check(m, &s, c)) {
        drop_instance(r, c->node, c->service_id, true);
    } else if (needs_result(m, c) && !reg_check_is_pending(c)) {
        make_pending(r, c);
    }
}

/* Returns true if a check keeps the returning instance @s critical until a fresh result. */
static bool restored_is_guarded(struct reg *r, const struct reg_service *s)
{
    return count_checks(r, s->node, s->id).total > 0 ||
           (s->origin == REG_ORIGIN_CATALOG && count_checks(r, s->node, none).pending > 0);
}

/* Returns true if only a placeholder can keep @s critical, and it needs one. After a recovery, only
 * client agents register their instances again. */
static bool needs_placeholder(const struct merge *m, const struct reg_service *s)
{
    if (trusts_health(m) || s->origin == REG_ORIGIN_SYSTEM || restored_is_guarded(m->r, s)) {
        return false;
    }
    return !is_recovery(m) ||
           (s->origin != REG_ORIGIN_CATALOG && !rows_node_is_server(m->r, s->node));
}

static void admit_service(const struct merge *m, const struct reg_service *s)
{
    struct reg *r = m->r;
    if (!may_return(m, s)) {
        drop_instance(r, s->node, s->id, true);
    } else if (needs_placeholder(m, s)) {
        pending_put_placeholder(r, s);
        restored_check_announce(r, &(struct reg_check){.node = s->node,
                                                       .status = SLICE_LIT("critical"),
                                                       .service_id = s->id,
                                                       .service_name = s->name});
    }
}

static void admit_restored_rows(struct merge *m, enum table t, const struct merge_diff *d)
{
    struct buf record = BUF_INIT;
    struct reg_node node;
    struct reg_service service;
    struct reg_check check;
    for (struct rd it = rd_of(buf_slice(&d->restored)); rd_left(&it) > 0;) {
        if (!merge_copy_row(m, t, rd_bytes(&it), &record)) {
            continue; /* it was dropped with its instance */
        }
        if (t == T_NODES) {
            stored_must(reg_node_decode(buf_slice(&record), &node), "node");
            buf_put_bytes(&m->added, node.name);
            buf_put_bytes(&m->added, none);
        } else if (t == T_SERVICES) {
            stored_must(reg_service_decode(buf_slice(&record), &service), "service");
            admit_service(m, &service);
            buf_put_bytes(&m->added, service.node);
            buf_put_bytes(&m->added, service.id);
        } else {
            stored_must(reg_check_decode(buf_slice(&record), &check), "check");
            admit_check(m, &check);
        }
    }
    buf_fini(&record);
}

/* The proposer omits deregistered instances, so the archive can name services that have none. */
static void drop_unused_names(const struct merge *m)
{
    struct merge_diff d;
    struct key prefix;
    merge_diff_init(&d, m, T_SERVICE_INDEX, none);
    for (struct rd it = rd_of(buf_slice(&d.restored)); rd_left(&it) > 0;) {
        const struct slice name = rd_bytes(&it);
        if (name.len == 0 || name.len >= KEY_SIZE) {
            continue;
        }
        memcpy(prefix.p, name.p, name.len);
        prefix.len = name.len;
        key_separator(&prefix);
        if (!tx_any(m->r->tx, T_BY_NAME, key_slice(&prefix))) {
            (void)tx_del(m->r->tx, T_SERVICE_INDEX, name); /* it was found */
            index_bump(m->r, REG_W_SERVICES, none);
        }
    }
    merge_diff_fini(&d);
}

void merge_catalog(struct merge *m)
{
    struct merge_diff nodes;
    struct merge_diff services;
    struct merge_diff checks;
    forget_pending_instances(m);
    merge_use_previous(m, true);
    rows_server_nodes(m->r, &m->servers);
    merge_use_previous(m, false);
    merge_diff_init(&nodes, m, T_NODES, none);
    merge_diff_init(&services, m, T_SERVICES, none);
    merge_diff_init(&checks, m, T_CHECKS, none);
    keep_live_rows(m, T_NODES, &nodes);
    keep_live_rows(m, T_SERVICES, &services);
    keep_live_rows(m, T_CHECKS, &checks);
    admit_restored_rows(m, T_NODES, &nodes);
    admit_restored_rows(m, T_CHECKS, &checks);
    admit_restored_rows(m, T_SERVICES, &services);
    if (checks.restored.len > 0) { /* aside_add() has made some of them pending */
        index_bump(m->r, REG_W_CHECKS, none);
        announce_status(m->r, SLICE_LIT("critical"));
    }
    drop_unused_names(m);
    merge_keep_rows(m, T_INDEX, SLICE_LIT("tags\0")); /* overridden tags: owner.c */
    merge_diff_fini(&checks);
    merge_diff_fini(&services);
    merge_diff_fini(&nodes);
}

void merge_saved_checks(const struct merge *m)
{
    stored_must(buf_ok(&m->added) ? 0 : E_NOMEM, "list of instances");
    for (struct rd it = rd_of(buf_slice(&m->added)); rd_left(&it) > 0;) {
        const struct slice node = rd_bytes(&it);
        const struct slice id = rd_bytes(&it);
        if (id.len == 0) {
            saved_checks_restore_node(m->r, node);
        } else {
            saved_checks_restore_instance(m->r, node, id);
        }
    }
}

/* ---- servers that only the archive has ---- */

static struct reg_list healthy_servers(const struct merge *m, struct buf *names)
{
    struct reg_list_builder list;
    struct reg_check health;
    reg_list_begin(&list, names);
    for (struct rd it = rd_of(buf_slice(&m->servers)); rd_left(&it) > 0;) {
        const struct slice node = rd_bytes(&it);
        if (rows_find_check(m->r, node, serf_health, &health) &&
            reg_status_of(health.status) == REG_PASSING) {
            reg_list_add(&list, node);
        }
    }
    const struct reg_list servers = reg_list_end(&list);
    stored_must(buf_ok(names) ? 0 : E_NOMEM, "list of servers");
    return servers;
}

/* Moves one batch from each server, so that heartbeats work as soon as the restore returns. The
 * leader moves the rest (agent/reconciler/reconcile.c). */
void merge_rehome(const struct merge *m)
{
    enum { SERVERS_MAX = 7 };
    struct buf names = BUF_INIT;
    struct buf all = BUF_INIT;
    struct reg_check health;
    struct reg_rehome move = {.to = healthy_servers(m, &names)};
    unsigned moved = 0;
    rows_server_nodes(m->r, &all);
    for (struct rd it = rd_of(buf_slice(&all)); moved < SERVERS_MAX && rd_left(&it) > 0;) {
        struct reg_result unused = {.ok = true};
        move.node = rd_bytes(&it);
        if (rows_find_check(m->r, move.node, serf_health, &health) &&
            reg_check_is_pending(&health)) {
            apply_rehome(m->r, &move, &unused);
            moved++;
        }
    }
    buf_fini(&all);
    buf_fini(&names);
}
