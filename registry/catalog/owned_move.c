/* A move deletes the rows of an instance and its checks on one node, and stores them on another.
 * Both happen in one transaction, so a reader always finds the instance exactly once. */
#include "registry/catalog/owned_move.h"

#include "registry/catalog/commands.h"
#include "registry/catalog/continuity/receiver.h"
#include "registry/catalog/superseded.h"
#include "registry/catalog/warmup.h"
#include "registry/catalog/write/writer.h"
#include "registry/gc/resume_cursor.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"

enum { REHOME_SCAN_MAX = 2048 }; /* instances that one REG_CMD_REHOME examines */

/* ---- moving ---- */

void owned_move_check(struct reg *r, struct slice from, struct slice to, struct slice id)
{
    struct buf record = BUF_INIT;
    struct reg_check before;
    struct reg_check existing;
    if (rows_keep_check(r, from, id, &record, &before)) {
        struct reg_check after = before;
        after.node = to;
        const bool id_is_free = !rows_find_check(r, to, id, &existing);
        catalog_write_check(
            r, (struct check_change){
                   .before = &before, .after = id_is_free ? &after : NULL, .cause = CHANGE_MOVE});
    }
    buf_fini(&record);
}

static void owned_move_checks(struct reg *r, struct slice from, struct slice to, struct slice id)
{
    struct buf ids = BUF_INIT;
    rows_instance_check_ids(r, from, id, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        owned_move_check(r, from, to, rd_bytes(&it));
    }
    /* A session can move only after all its checks exist on the new node. */
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        sessions_follow_check(r, from, to, rd_bytes(&it));
    }
    buf_fini(&ids);
}

static void on_instance_moved(struct reg *r, const struct instance_change *change, const void *arg)
{
    (void)arg; /* the change has both nodes */
    warmup_follow(r, change->before->node, change->after->node, change->after->id);
    receiver_follow(r, change->after);
}

void owned_move_instance(struct reg *r, struct slice from, struct slice to, struct slice id)
{
    struct buf record = BUF_INIT;
    struct reg_service before;
    if (rows_keep_service(r, from, id, &record, &before)) {
        struct reg_service after = before;
        after.node = to;
        owned_move_checks(r, from, to, id);
        catalog_write_instance(r, (struct instance_change){.before = &before,
                                                           .after = &after,
                                                           .cause = CHANGE_MOVE,
                                                           .on_stored = on_instance_moved});
    }
    buf_fini(&record);
}

/* ---- a registration through another server ---- */

/* Returns true if @registered replaces the instance @existing of another server. At least one must
 * be cluster-owned, because two servers on one host may each have the same local service, as in
 * Consul. */
static bool owned_is_replaced(const struct reg_service *existing,
                              const struct reg_service *registered)
{
    const bool can_move =
        existing->origin == REG_ORIGIN_CLUSTER ||
        (existing->origin == REG_ORIGIN_AGENT && registered->origin == REG_ORIGIN_CLUSTER);
    return can_move &&
           (reg_service_same_place(existing, registered) || reg_owned_same(existing, registered));
}

void owned_take(struct reg *r, struct slice node, const struct reg_service *s)
{
    struct buf servers = BUF_INIT;
    rows_server_nodes(r, &servers);
    for (struct rd it = rd_of(buf_slice(&servers)); rd_left(&it) > 0;) {
        const struct slice server = rd_bytes(&it);
        struct reg_service existing;
        if (slice_ieq(server, node) || !rows_find_service(r, server, s->id, &existing) ||
            !owned_is_replaced(&existing, s)) {
            continue;
        }
        if (rows_find_service(r, node, s->id, &existing)) {
            catalog_drop_service(r, server, s->id); /* the registration replaces the row on @node */
        } else {
            owned_move_instance(r, server, node, s->id);
        }
    }
    buf_fini(&servers);
}

bool owned_has_moved(struct reg *r, struct slice node, const struct reg_service *s, struct buf *to)
{
    struct buf servers = BUF_INIT;
    struct reg_service found;
    if (s->origin != REG_ORIGIN_CATALOG || !rows_node_is_server(r, node) ||
        rows_find_service(r, node, s->id, &found)) {
        return false;
    }
    rows_server_nodes(r, &servers);
    for (struct rd it = rd_of(buf_slice(&servers)); to->len == 0 && rd_left(&it) > 0;) {
        const struct slice server = rd_bytes(&it);
        if (rows_find_service(r, server, s->id, &found) && found.origin == REG_ORIGIN_CLUSTER &&
            slice_eq(found.name, s->name) &&
            (s->address.len == 0 || slice_eq(found.address, s->address))) {
            buf_add_slice(to, server);
        }
    }
    stored_must(buf_ok(to) ? 0 : E_NOMEM, "name of a node");
    buf_fini(&servers);
    return to->len > 0;
}

/* ---- an instance that stays on its server ---- */

/* Returns true if the meaning of a check of @kind depends on the server that receives it. */
static bool owned_check_is_local(uint8_t kind)
{
    return kind == REG_PROBE_ALIAS || kind == REG_PROBE_SCRIPT || kind == REG_PROBE_OS_SERVICE;
}

/* Returns true if the local check @stored may keep its server when it is registered as @check. A
 * failing script or OS service check may work only on the machine that receives the registration.
 */
static bool owned_check_can_stay(const struct reg_check *stored, const struct reg_check *check)
{
    return slice_eq(stored->probe.args.raw, check->probe.args.raw) &&
           slice_ieq(stored->probe.alias_node, check->probe.alias_node) &&
           (check->probe.kind == REG_PROBE_ALIAS || reg_status_of(stored->status) != REG_CRITICAL);
}

/* Returns true if the node @owner can accept the checks of @c, and then counts its TTL checks that
 * @c restarts. The sender was authorized for the receiver, so no other check may be replaced. */
static bool owned_checks_fit(struct reg *r,
                             const struct reg_register *c,
                             struct slice owner,
                             unsigned *n_restarted)
{
    for (unsigned i = 0; i < c->n_checks; i++) {
        const struct reg_check *check = &c->checks[i];
        struct reg_check stored;
        const bool exists = rows_find_check(r, owner, check->check_id, &stored);
        const bool is_known = exists && stored.probe.kind == check->probe.kind &&
                              slice_eq(stored.probe.target, check->probe.target);
        if ((exists && !slice_eq(stored.service_id, c->service.id)) ||
            (owned_check_is_local(check->probe.kind) &&
             !(is_known && owned_check_can_stay(&stored, check)))) {
            return false;
        }
        *n_restarted += is_known && check->probe.kind == REG_PROBE_TTL ? 1 : 0;
    }
    return true;
}

/* Counts the checks of @instance whose next status depends on the memory of its owning server. */
static unsigned owned_count_running(struct reg *r, const struct reg_service *instance)
{
    struct buf ids = BUF_INIT;
    unsigned n = 0;
    rows_first_instance_check_ids(r, instance, REG_CHECKS_MAX, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        struct reg_check check;
        if (rows_find_check(r, instance->node, rd_bytes(&it), &check) &&
            reg_origin_is_agent(check.origin) && check.probe.kind != REG_PROBE_NONE &&
            check.probe.kind != REG_PROBE_ALIAS) {
            n++;
        }
    }
    buf_fini(&ids);
    return n;
}

static bool owned_stays_on(struct reg *r, const struct reg_register *c, struct slice server)
{
    struct reg_service instance;
    struct reg_check liveness;
    unsigned n_restarted = 0;
    return rows_find_service(r, server, c->service.id, &instance) &&
           reg_owned_same(&instance, &c->service) && slice_ieq(instance.name, c->service.name) &&
           rows_find_check(r, server, SLICE_LIT("serfHealth"), &liveness) &&
           reg_status_of(liveness.status) != REG_CRITICAL &&
           owned_checks_fit(r, c, server, &n_restarted) &&
           owned_count_running(r, &instance) > n_restarted;
}

bool owned_stays(struct reg *r, const struct reg_register *c, struct buf *owner)
{
    struct buf servers = BUF_INIT;
    struct reg_service replaced;
    if (!receiver_applies_to(r, c) ||
        rows_find_service(r, c->node.name, c->service.id, &replaced)) {
        return false;
    }
    rows_server_nodes(r, &servers);
    for (struct rd it = rd_of(buf_slice(&servers)); owner->len == 0 && rd_left(&it) > 0;) {
        const struct slice server = rd_bytes(&it);
        if (owned_stays_on(r, c, server)) {
            buf_add_slice(owner, server);
        }
    }
    stored_must(buf_ok(owner) ? 0 : E_NOMEM, "name of a node");
    buf_fini(&servers);
    return owner->len > 0;
}

/* ---- IDs that several hosts use ---- */

/* Returns true if @id on @node is a cluster-owned instance of another host, which @c does not
 * replace. */
static bool owned_is_of_other_host(struct reg *r,
                                   struct slice node,
                                   struct slice id,
                                   const struct reg_register *c)
{
    struct reg_service instance;
    return rows_find_service(r, node, id, &instance) && instance.origin == REG_ORIGIN_CLUSTER &&
           !reg_same_ip(instance.address, c->service.address) && !superseded_by(c, &instance);
}

bool owned_ids_free(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    struct buf servers = BUF_INIT;
    struct slice used = {NULL, 0};
    if ((c->flags & REG_REG_OWN_IDS) == 0) {
        return true;
    }
    rows_server_nodes(r, &servers);
    for (struct rd it = rd_of(buf_slice(&servers)); used.len == 0 && rd_left(&it) > 0;) {
        if (owned_is_of_other_host(r, rd_bytes(&it), c->service.id, c)) {
            used = c->service.id;
        }
    }
    for (unsigned i = 0; used.len == 0 && i < c->n_checks; i++) {
        struct reg_check check;
        if (rows_find_check(r, c->node.name, c->checks[i].check_id, &check) &&
            owned_is_of_other_host(r, c->node.name, check.service_id, c)) {
            used = c->checks[i].check_id;
        }
    }
    if (used.len > 0) {
        result_fail(out, E_BUSY, "The ID \"%.*s\" is in use by an instance at another address",
                    SLICE_ARGS(used));
    }
    buf_fini(&servers);
    return used.len == 0;
}

/* ---- a failed server ---- */

/* The moves of one REG_CMD_REHOME. They are collected first, because a scan must not write. */
struct rehome_plan {
    struct reg *r;
    struct reg_list servers;
    struct buf moves;   /* the ID and the new server of each instance */
    struct buf last_id; /* of the last instance that was examined */
    unsigned n_moves;
    unsigned n_examined;
    bool has_more;
};

/* Returns true if @server is another node that has neither the ID of @instance nor any of the
 * @check_ids. */
static bool rehome_can_accept(struct reg *r,
                              struct slice server,
                              const struct reg_service *instance,
                              struct slice check_ids)
{
    struct reg_node node;
    struct reg_service other;
    struct reg_check check;
    bool accepts = !slice_ieq(server, instance->node) && rows_find_node(r, server, &node) &&
                   !rows_find_service(r, server, instance->id, &other);
    for (struct rd it = rd_of(check_ids); accepts && rd_left(&it) > 0;) {
        accepts = !rows_find_check(r, server, rd_bytes(&it), &check);
    }
    return accepts;
}

/* Returns the server with the highest rendezvous hash that can accept @instance, or an empty slice.
 */
static struct slice rehome_choose_server(const struct rehome_plan *plan,
                                         const struct reg_service *instance)
{
    struct buf check_ids = BUF_INIT;
    struct slice best = {NULL, 0};
    struct slice server;
    uint64_t best_score = 0;
    rows_instance_check_ids(plan->r, instance->node, instance->id, &check_ids);
    for (struct rd it = reg_list_iter(plan->servers); reg_list_next(&it, &server);) {
        const uint64_t score = reg_rendezvous(server, instance->id);
        if ((best.len == 0 || score > best_score) &&
            rehome_can_accept(plan->r, server, instance, buf_slice(&check_ids))) {
            best = server;
            best_score = score;
        }
    }
    buf_fini(&check_ids);
    return best;
}

/* Adds @instance to the plan, if it can move. Returns false if the plan is full. */
static bool rehome_examine(void *arg, const struct reg_service *instance)
{
    struct rehome_plan *plan = arg;
    if (plan->n_examined++ == REHOME_SCAN_MAX) {
        plan->has_more = true;
        return false;
    }
    const struct slice server = instance->origin == REG_ORIGIN_CLUSTER
                                    ? rehome_choose_server(plan, instance)
                                    : slice_of(NULL, 0);
    if (server.len > 0) {
        if (plan->n_moves == REG_REHOME_MAX) {
            plan->has_more = true;
            return false;
        }
        buf_put_bytes(&plan->moves, instance->id);
        buf_put_bytes(&plan->moves, server);
        plan->n_moves++;
    }
    buf_reset(&plan->last_id);
    buf_add_slice(&plan->last_id, instance->id);
    return true;
}

void apply_rehome(struct reg *r, const struct reg_rehome *c, struct reg_result *out)
{
    struct rehome_plan plan = {.r = r, .servers = c->to, .moves = BUF_INIT, .last_id = BUF_INIT};
    struct buf cursor = BUF_INIT;
    const struct slice after = resume_cursor_get(r, RESUME_REHOME, c->node, &cursor);
    rows_each_service(r, c->node, after, rehome_examine, &plan);
    stored_must(buf_ok(&plan.moves) && buf_ok(&plan.last_id) ? 0 : E_NOMEM, "list of moves");
    resume_cursor_put(r, RESUME_REHOME, c->node,
                      plan.has_more ? buf_slice(&plan.last_id) : slice_of(NULL, 0));
    for (struct rd it = rd_of(buf_slice(&plan.moves)); rd_left(&it) > 0;) {
        const struct slice id = rd_bytes(&it);
        owned_move_instance(r, c->node, rd_bytes(&it), id);
    }
    out->ok = plan.has_more || sessions_rehome(r, c->node, c->to);
    buf_fini(&cursor);
    buf_fini(&plan.last_id);
    buf_fini(&plan.moves);
}
