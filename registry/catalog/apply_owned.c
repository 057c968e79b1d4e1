/* Cluster-owned instances change hosts.
 *
 * A move takes the rows of the instance and of its checks from under one node and puts them under
 * another. Nobody sees it on neither or on both: a commit is one transaction. It moves the indexes
 * of both nodes and of the service, and wakes the probers of both hosts (AGENT). */
#include "registry/catalog/apply_owned.h"
#include "registry/catalog/apply_catalog.h"
#include "registry/catalog/superseded.h"
#include "registry/catalog/warmup.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/gc/resume_cursor.h"
#include "registry/kv/sessions.h"

enum {
    RENAME_MAX = 256,  /* instances that one command moves */
    LOOKS_A_MOVE = 16, /* so many times more are looked at */
    LOOKS_MAX = 2048   /* for which another server is sought */
};

static const struct slice none = {NULL, 0};

static void announce_moved_check(struct reg *r, const struct reg_check *c, struct slice from)
{
    index_bump(r, REG_W_CHECKS, none);
    index_bump(r, REG_W_NODE_CHECKS, from);
    index_bump(r, REG_W_NODE_CHECKS, c->node);
    index_bump(r, REG_W_STATE_CHECKS, c->status);
    if (c->service_id.len > 0) {
        index_bump(r, REG_W_SERVICE_CHECKS, c->service_name);
    }
}

static void move_check(struct reg *r, struct slice from, struct slice to, struct slice id)
{
    struct buf keep = BUF_INIT;
    struct reg_check c;
    struct reg_check other;
    char since[REG_SINCE_SIZE];
    if (rows_keep_check(r, from, id, &keep, &c)) {
        const struct reg_since was = reg_since_of(&c);
        rows_drop_check(r, &c);
        if (r->feature_version < FEATURE_OWNERSHIP) {
            sessions_end_of_check(r, c.node, c.check_id); /* later ones go along */
        }
        if (!rows_find_check(r, to, id, &other)) { /* else that one has the name */
            c.node = to;
            c.modify_index = r->state.index;
            if (was.index != 0) {
                reg_since_set(&c, was, since);
            }
            rows_put_check(r, &c);
        }
        announce_moved_check(r, &c, from);
    }
    buf_fini(&keep);
}

/* @to is not where it is, and has no such instance. */
static void move_instance(struct reg *r, struct slice from, struct slice to, struct slice id)
{
    struct buf keep = BUF_INIT;
    struct buf ids = BUF_INIT;
    struct reg_service s;
    if (rows_keep_service(r, from, id, &keep, &s)) {
        rows_instance_check_ids(r, from, id, &ids);
        struct rd it = rd_of(buf_slice(&ids));
        while (rd_left(&it) > 0) {
            move_check(r, from, to, rd_bytes(&it));
        }
        it = rd_of(buf_slice(&ids));
        while (r->feature_version >= FEATURE_OWNERSHIP && rd_left(&it) > 0) {
            sessions_follow_check(r, from, to, rd_bytes(&it));
        }
        rows_drop_service(r, &s);
        s.node = to;
        s.modify_index = r->state.index;
        rows_put_service(r, &s);
        warmup_follow(r, from, to, id);
        index_bump(r, REG_W_SERVICE, s.name);
        index_bump(r, REG_W_NODE, from);
        index_bump(r, REG_W_NODE, to);
        index_touch(r, REG_W_AGENT, from);
        index_touch(r, REG_W_AGENT, to);
    }
    buf_fini(&ids);
    buf_fini(&keep);
}

/* ---- registered elsewhere ---- */

/* An instance that follows its node gives way only to one that does not: two servers on one address
 * may each have the same service at it, as in Consul. Before FEATURE_MOVED_INSTANCES one with
 * another port was another one. */
static bool gives_way(const struct reg *r,
                      const struct reg_service *was,
                      const struct reg_service *to)
{
    bool may = was->origin == REG_ORIGIN_CLUSTER ||
               (was->origin == REG_ORIGIN_AGENT && to->origin == REG_ORIGIN_CLUSTER);
    return may && (reg_service_same_place(was, to) ||
                   (r->feature_version >= FEATURE_MOVED_INSTANCES && reg_owned_same(was, to)));
}

void owned_take(struct reg *r, struct slice node, const struct reg_service *s)
{
    struct buf hosts = BUF_INIT;
    struct reg_service was;
    rows_server_nodes(r, &hosts);
    struct rd it = rd_of(buf_slice(&hosts));
    while (rd_left(&it) > 0) {
        struct slice host = rd_bytes(&it);
        if (slice_ieq(host, node) || !rows_find_service(r, host, s->id, &was) ||
            !gives_way(r, &was, s)) {
            continue;
        }
        if (rows_find_service(r, node, s->id, &was)) { /* to be replaced by the same registration */
            catalog_drop_service(r, host, s->id);
        } else {
            move_instance(r, host, node, s->id);
        }
    }
    buf_fini(&hosts);
}

/* ---- written elsewhere ---- */

bool owned_has_moved(struct reg *r, struct slice node, const struct reg_service *s, struct buf *to)
{
    struct buf hosts = BUF_INIT;
    struct reg_service now;
    if (r->feature_version < FEATURE_MOVED_INSTANCES || s->origin != REG_ORIGIN_CATALOG ||
        !rows_node_is_server(r, node) || rows_find_service(r, node, s->id, &now)) {
        return false;
    }
    rows_server_nodes(r, &hosts);
    struct rd it = rd_of(buf_slice(&hosts));
    while (to->len == 0 && rd_left(&it) > 0) {
        struct slice host = rd_bytes(&it);
        if (rows_find_service(r, host, s->id, &now) && now.origin == REG_ORIGIN_CLUSTER &&
            slice_eq(now.name, s->name) &&
            (s->address.len == 0 || slice_eq(now.address, s->address))) {
            buf_add_slice(to, host);
        }
    }
    stored_must(buf_ok(to) ? 0 : E_NOMEM, "name of a node");
    buf_fini(&hosts);
    return to->len > 0;
}

/* ---- ids that leave out the host ---- */

static bool is_elsewhere(struct reg *r,
                         struct slice node,
                         struct slice id,
                         const struct reg_register *c)
{
    struct reg_service s;
    return rows_find_service(r, node, id, &s) && s.origin == REG_ORIGIN_CLUSTER &&
           !reg_same_ip(s.address, c->service.address) && !superseded_by(r, c, &s);
}

bool owned_ids_free(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    struct buf hosts = BUF_INIT;
    struct reg_check k;
    struct slice taken = none;
    if ((c->flags & REG_REG_OWN_IDS) == 0 || r->feature_version < FEATURE_OWNERSHIP) {
        return true;
    }
    rows_server_nodes(r, &hosts);
    struct rd it = rd_of(buf_slice(&hosts));
    while (taken.len == 0 && rd_left(&it) > 0) {
        if (is_elsewhere(r, rd_bytes(&it), c->service.id, c)) {
            taken = c->service.id;
        }
    }
    for (unsigned i = 0; taken.len == 0 && i < c->n_checks; i++) {
        if (rows_find_check(r, c->node.name, c->checks[i].check_id, &k) &&
            is_elsewhere(r, c->node.name, k.service_id, c)) {
            taken = c->checks[i].check_id;
        }
    }
    if (taken.len > 0) {
        result_fail(out, E_BUSY, "The ID \"%.*s\" is in use by an instance at another address",
                    (int)taken.len, taken.p);
    }
    buf_fini(&hosts);
    return taken.len == 0;
}

/* ---- the server has another name ---- */

/* The next instances that go along. */
struct along {
    struct buf ids;
    struct buf last; /* that was looked at */
    unsigned n, looks;
    unsigned max; /* of both; 0: all */
    bool more;
};

static bool along_take(void *arg, const struct reg_service *s)
{
    struct along *a = arg;
    a->more = a->max > 0 && (a->n == a->max || a->looks == a->max * LOOKS_A_MOVE);
    if (a->more) {
        return false;
    }
    a->looks++;
    buf_reset(&a->last);
    buf_add_slice(&a->last, s->id);
    if (reg_origin_is_agent(s->origin)) {
        buf_put_bytes(&a->ids, s->id);
        a->n++;
    }
    return true;
}

static void along_find(struct reg *r, struct slice node, unsigned max, struct along *a)
{
    struct buf place = BUF_INIT;
    *a = (struct along){.ids = BUF_INIT, .last = BUF_INIT, .max = max};
    rows_each_service(r, node, max > 0 ? resume_cursor_get(r, RESUME_RENAME, node, &place) : none,
                      along_take, a);
    stored_must(buf_ok(&a->ids) && buf_ok(&a->last) ? 0 : E_NOMEM, "list of instances");
    buf_fini(&place);
}

static void along_move(struct reg *r, struct slice from, struct slice to, const struct along *a)
{
    struct reg_service s;
    struct rd it = rd_of(buf_slice(&a->ids));
    while (rd_left(&it) > 0) {
        struct slice id = rd_bytes(&it);
        if (!rows_find_service(r, to, id, &s)) {
            move_instance(r, from, to, id);
        }
    }
}

static void along_free(struct along *a)
{
    buf_fini(&a->ids);
    buf_fini(&a->last);
}

void owned_rename(struct reg *r, struct slice from, struct slice to)
{
    struct along along;
    struct buf checks = BUF_INIT;
    struct reg_check c;
    if (r->feature_version < FEATURE_OWNERSHIP) {
        return;
    }
    along_find(r, from, 0, &along);
    along_move(r, from, to, &along);
    along_free(&along);
    sessions_rename(r, from, to);
    rows_instance_check_ids(r, from, none, &checks); /* those of the node itself */
    struct rd it = rd_of(buf_slice(&checks));
    while (rd_left(&it) > 0) {
        struct slice id = rd_bytes(&it);
        if (rows_find_check(r, from, id, &c) && reg_origin_is_agent(c.origin)) {
            move_check(r, from, to, id);
            sessions_follow_check(r, from, to, id);
        }
    }
    buf_fini(&checks);
}

/* The new node has no id yet: the old one has it, and is the server's, until all have moved. */
static void rename_begin(struct reg *r, const struct reg_node *n)
{
    struct reg_node there;
    struct reg_node new = *n;
    if (!rows_find_node(r, n->name, &there)) {
        new.id = none;
        new.create_index = new.modify_index = r->state.index;
        rows_put_node(r, &new);
        index_bump(r, REG_W_NODES, none);
        index_bump(r, REG_W_NODE, n->name);
    }
}

/* Moves the next instances of @from to the node @n, or else its next cluster-owned sessions.
 * Returns false if so few are left that the caller can finish the rename. */
static bool rename_some(struct reg *r, struct slice from, const struct reg_node *n)
{
    struct along along;
    along_find(r, from, RENAME_MAX, &along);
    bool more = along.more;
    if (more) {
        rename_begin(r, n);
        along_move(r, from, n->name, &along);
        resume_cursor_put(r, RESUME_RENAME, from, buf_slice(&along.last));
    } else if (sessions_rename_batch(r, from, n->name)) {
        rename_begin(r, n);
        more = true;
    }
    along_free(&along);
    return more;
}

/* The server's node is @from, and when it had the name @*to instances began to move there. */
static bool rename_goal(struct reg *r, struct slice from, struct buf *to)
{
    buf_reset(to);
    return resume_cursor_get(r, RESUME_RENAME_TARGET, from, to).len > 0;
}

/* Instances had begun to move from @from to the node @lost when the server got yet another name, or
 * its old one again: they come to @n, and @lost goes, unless there is something else. */
static bool rename_turn(struct reg *r,
                        struct slice from,
                        struct slice lost,
                        const struct reg_node *n)
{
    struct reg_result unused = {.ok = true};
    if (rename_some(r, lost, n)) {
        return true;
    }
    rename_begin(r, n);
    owned_rename(r, lost, n->name);
    if (rows_count_services(r, lost, 1) == 0) {
        apply_deregister(r, &(struct reg_deregister){.node = lost}, &unused);
    }
    resume_cursor_put(r, RESUME_RENAME, lost, none);
    resume_cursor_put(r, RESUME_RENAME_TARGET, from, none);
    return false;
}

bool owned_rename_some(struct reg *r, const struct reg_node *n)
{
    struct reg_node was;
    struct buf from = BUF_INIT;
    struct buf to = BUF_INIT;
    bool more = false;
    if (r->feature_version < FEATURE_LAZY_DERIVED_DATA || !rows_find_node_by_id(r, n->id, &was)) {
        return false;
    }
    buf_add_slice(&from, was.name);
    stored_must(buf_ok(&from) ? 0 : E_NOMEM, "name of a node");
    if (rename_goal(r, buf_slice(&from), &to) && !slice_ieq(buf_slice(&to), n->name)) {
        more = rename_turn(r, buf_slice(&from), buf_slice(&to), n);
    }
    if (!more && !slice_ieq(buf_slice(&from), n->name)) {
        more = rename_some(r, buf_slice(&from), n);
        if (more) {
            resume_cursor_put(r, RESUME_RENAME_TARGET, buf_slice(&from), n->name);
        }
    }
    buf_fini(&to);
    buf_fini(&from);
    return more;
}

/* ---- the host is gone ---- */

struct plan {
    struct reg *r;
    struct reg_list to;
    struct buf moves; /* id, target, id, target ... */
    struct buf last;  /* id of the last that was looked at */
    unsigned n, looks;
    bool more;
};

static bool can_host(struct reg *r,
                     struct slice node,
                     const struct reg_service *s,
                     struct slice ids)
{
    struct reg_node n;
    struct reg_service other;
    struct reg_check check;
    bool free = !slice_ieq(node, s->node) && rows_find_node(r, node, &n) &&
                !rows_find_service(r, node, s->id, &other);
    struct rd it = rd_of(ids);
    while (free && rd_left(&it) > 0) {
        free = !rows_find_check(r, node, rd_bytes(&it), &check);
    }
    return free;
}

/* The best of the servers that can take @s; empty: none can. */
static struct slice choose(const struct plan *p, const struct reg_service *s)
{
    struct buf ids = BUF_INIT;
    struct slice best = none;
    struct slice node;
    uint64_t best_score = 0;
    rows_instance_check_ids(p->r, s->node, s->id, &ids);
    struct rd it = reg_list_iter(p->to);
    while (reg_list_next(&it, &node)) {
        uint64_t score = reg_rendezvous(node, s->id);
        if ((best.len == 0 || score > best_score) && can_host(p->r, node, s, buf_slice(&ids))) {
            best = node;
            best_score = score;
        }
    }
    buf_fini(&ids);
    return best;
}

static bool consider(void *arg, const struct reg_service *s)
{
    struct plan *p = arg;
    if (p->looks++ == LOOKS_MAX && p->r->feature_version >= FEATURE_LAZY_DERIVED_DATA) {
        p->more = true;
        return false;
    }
    struct slice to = s->origin == REG_ORIGIN_CLUSTER ? choose(p, s) : none;
    if (to.len > 0) {
        p->more = p->n == REG_REHOME_MAX;
        if (p->more) {
            return false;
        }
        buf_put_bytes(&p->moves, s->id);
        buf_put_bytes(&p->moves, to);
        p->n++;
    }
    buf_reset(&p->last);
    buf_add_slice(&p->last, s->id);
    return true;
}

void apply_rehome(struct reg *r, const struct reg_rehome *c, struct reg_result *out)
{
    struct plan p = {.r = r, .to = c->to, .moves = BUF_INIT, .last = BUF_INIT};
    struct buf place = BUF_INIT;
    rows_each_service(r, c->node, resume_cursor_get(r, RESUME_REHOME, c->node, &place), consider,
                      &p);
    stored_must(buf_ok(&p.moves) && buf_ok(&p.last) ? 0 : E_NOMEM, "list of moves");
    resume_cursor_put(r, RESUME_REHOME, c->node, p.more ? buf_slice(&p.last) : none);
    struct rd it = rd_of(buf_slice(&p.moves));
    while (rd_left(&it) > 0) {
        struct slice id = rd_bytes(&it);
        move_instance(r, c->node, rd_bytes(&it), id);
    }
    out->ok = p.more || sessions_rehome(r, c->node, c->to);
    buf_fini(&place);
    buf_fini(&p.last);
    buf_fini(&p.moves);
}
