/* registry/: what concerns many rows is left for later entries, and nobody can tell. Two stores
 * take the same random commands. One does everything at once, because these small commands fit the
 * default budget. The other leaves what it can for later, and sweeps a few rows with each entry.
 * After each command every read must be the same.
 *
 *     test_registry_gc [SEED [ROUNDS]]      a seed that failed is printed, and plays the same
 * again */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/acl/acl_object.h"
#include "registry/batch.h"
#include "registry/core/reader_state.h"
#include "registry/core/state.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/disk.h"
#include "registry/gc/gc_private.h"
#include "registry/gc/range_tombstone.h"
#include "registry/history/changelog.h"
#include "registry/history/history.h"
#include "registry/machine/machine.h"
#include "registry/prepared/prepared.h"
#include "registry/routes/route.h"
#include "registry/snapshot/restore_options.h"
#include "registry/snapshot/snapshot.h"
#include "tests/support/store.h"

enum {
    STEPS = 150, /* of a round, which begins with empty stores */
    KEYS = 24,
    NODES = 3,
    SERVICES = 5,
    SESSIONS = 4,
    QUERIES = 3,
    NEWS = 64 /* indexes that may be higher than they had to be */
};

static uint64_t first_seed = 1;
static unsigned rounds = 5;
static uint64_t seed;
static unsigned step_now;
static bool lags;        /* the lazy one has something left to do ... */
static bool checks_left; /* ... to checks of instances that went */

struct side {
    struct test_store s;
    struct buf seen;
    uint64_t news[NEWS];
    unsigned n_news;
};
static struct side lazy, plain;

static const char *const statuses[] = {"passing", "warning", "critical", "odd"};

/* ---- names ---- */

/* Keys that have beginnings in common, some of them longer than a row's key may be. */
static void name_key(char *room, size_t size, unsigned n)
{
    static const char *const tops[] = {"a/", "a/b/", "ab/", "routes/web/"};
    int len = snprintf(room, size, "%s%c", tops[n % 4], (char)('a' + n / 4));
    if (n % 8 == 1) {
        memset(room + len, 'k', 450);
        (void)snprintf(room + len + 450, size - (size_t)len - 450, "%u", n);
    }
}

static struct slice name_of(const char *what, unsigned n)
{
    static char rooms[8][32];
    static unsigned at;
    char *room = rooms[at++ % 8];
    (void)snprintf(room, sizeof rooms[0], "%s%u", what, n);
    return slice_str(room);
}

static struct slice name_session(unsigned n)
{
    static char ids[SESSIONS][40];
    (void)snprintf(ids[n], sizeof ids[0], "%08u-0000-4000-8000-000000000000", n);
    return slice_str(ids[n]);
}

/* ---- what is seen ---- */

/* In the past indexes of resources and counts are those of now. */
static bool in_past;

static void see(struct side *d, const char *what, uint64_t n)
{
    static const char *const left_out[] = {"index",   "checks",   "\nkey's",   "below", "branch",
                                           "\nnodes", "services", "instances", "keys",  "\nindex"};
    for (unsigned i = 0; in_past && i < sizeof left_out / sizeof left_out[0]; i++) {
        if (strcmp(what, left_out[i]) == 0) {
            return;
        }
    }
    buf_printf(&d->seen, "%s=%llu ", what, (unsigned long long)n);
}

static void see_text(struct side *d, const char *what, struct slice s)
{
    buf_printf(&d->seen, "%s=%.*s ", what, (int)s.len, s.len > 0 ? s.p : "");
}

/* An index that may be of a later change. */
static void see_news(struct side *d, enum reg_watch_kind kind, struct slice name)
{
    assert_true(d->n_news < NEWS);
    d->news[d->n_news++] = reg_index(d->s.rd, kind, name);
}

/* ... and that may still be of an earlier one while checks of an instance are left: 0. */
static void see_later(struct side *d, enum reg_watch_kind kind, struct slice name)
{
    see_news(d, kind, name);
    d->news[d->n_news - 1] = checks_left ? 0 : d->news[d->n_news - 1];
}

static void see_service(struct side *d, const struct reg_service *s)
{
    see_text(d, "\nservice", s->name);
    see_text(d, "node", s->node);
    see_text(d, "id", s->id);
    see(d, "created", s->create_index);
    see(d, "modified", s->modify_index);
}

static void see_checks(struct side *d, struct reg_iter *it)
{
    struct reg_check c;
    while (reg_checks_next(it, &c)) {
        see_text(d, "\ncheck", c.check_id);
        see_text(d, "node", c.node);
        see_text(d, "status", c.status);
        see_text(d, "of", c.service_name);
        see(d, "modified", c.modify_index);
    }
    reg_iter_end(it);
}

static void see_services(struct side *d, struct reg_iter *it)
{
    struct reg_service s;
    while (reg_instances_next(it, &s)) {
        see_service(d, &s);
    }
    reg_iter_end(it);
}

static void see_catalog(struct side *d)
{
    struct reg_reader *rd = d->s.rd;
    struct reg_iter it;
    struct reg_node n;
    struct reg_service s;
    reg_nodes(rd, &it);
    while (reg_nodes_next(&it, &n)) {
        see_text(d, "\nnode", n.name);
        see_text(d, "address", n.address);
        see(d, "modified", n.modify_index);
    }
    reg_iter_end(&it);
    reg_all_instances(rd, &it);
    see_services(d, &it);
    reg_all_checks(rd, &it);
    see_checks(d, &it);
    for (unsigned i = 0; i < NODES; i++) {
        const struct slice node = name_of("n", i);
        buf_printf(&d->seen, "\non n%u: ", i);
        reg_node_services(rd, &it, node);
        see_services(d, &it);
        reg_node_checks(rd, &it, node);
        see_checks(d, &it);
        see(d, "index", reg_index(rd, REG_W_NODE, node));
        see(d, "checks", reg_index(rd, REG_W_NODE_CHECKS, node));
        for (unsigned k = 0; k < SERVICES; k++) {
            see(d, "found", reg_service_find(rd, node, name_of("i", k), &s) ? s.modify_index : 0);
            reg_instance_checks(rd, &it, node, name_of("i", k));
            see_checks(d, &it);
        }
    }
    for (unsigned i = 0; i < SERVICES; i++) {
        const struct slice name = name_of("s", i);
        buf_printf(&d->seen, "\nof s%u: ", i);
        reg_instances(rd, &it, name);
        see_services(d, &it);
        reg_service_checks(rd, &it, name);
        see_checks(d, &it);
        see_later(d, REG_W_SERVICE, name); /* an instance may have had this name */
        see_later(d, REG_W_SERVICE_CHECKS, name);
    }
    for (unsigned i = 0; i < 4; i++) {
        buf_printf(&d->seen, "\nin %s: ", statuses[i]);
        reg_state_checks(rd, &it, slice_str(statuses[i]));
        see_checks(d, &it);
        see_news(d, REG_W_STATE_CHECKS, slice_str(statuses[i]));
    }
    reg_instances_at(rd, &it, (const uint8_t[]){10, 0, 0, 1}, 4);
    see_services(d, &it);
}

static void see_key(struct side *d, const struct reg_kv *e)
{
    see_text(d, "\nkey", e->key);
    see_text(d, "value", e->value);
    see_text(d, "session", e->session);
    see(d, "locks", e->lock_index);
    see(d, "created", e->create_index);
    see(d, "modified", e->modify_index);
}

static void see_keys(struct side *d)
{
    struct reg_reader *rd = d->s.rd;
    static const char *const prefixes[] = {"", "a", "a/", "a/b", "a/b/", "ab/", "b", "routes/"};
    char key[600];
    struct reg_kv e;
    struct reg_iter it;
    for (unsigned i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        const struct slice prefix = slice_str(prefixes[i]);
        buf_printf(&d->seen, "\nbelow %s: ", prefixes[i]);
        reg_kvs(rd, &it, prefix, slice_of(NULL, 0));
        while (reg_kvs_next(&it, &e)) {
            see_key(d, &e);
        }
        reg_iter_end(&it);
        see(d, "index", reg_index(rd, REG_W_PREFIX, prefix));
    }
    for (unsigned i = 0; i < KEYS; i++) {
        name_key(key, sizeof key, i);
        const struct slice k = slice_str(key);
        const bool found = reg_kv_find(rd, k, &e);
        see(d, "\nkey's", reg_index(rd, REG_W_KEY, k));
        see(d, "below", reg_index(rd, REG_W_PREFIX, k));
        see(d, "branch", found ? 0 : reg_kv_branch(rd, k));
    }
}

/* They are merged as rows are swept. So they are the same when nothing is left. A later merge can
 * find a service empty, and retain routes that an earlier one would have deleted. */
static void see_routes(struct side *d)
{
    struct reg_iter it;
    struct reg_route r;
    reg_routes(d->s.rd, &it, slice_of(NULL, 0));
    while (!lags && reg_routes_next(&it, &r)) {
        if (r.claim.is_retained) {
            continue;
        }
        see_text(d, "\nroute", r.id);
        see_text(d, "of", r.service);
        see_text(d, "path", r.path);
        see(d, "by", r.instances);
    }
    reg_iter_end(&it);
}

static void see_others(struct side *d)
{
    struct reg_reader *rd = d->s.rd;
    struct reg_counts n;
    struct reg_iter it;
    struct reg_session s;
    struct reg_prepared q;
    const enum reg_watch_kind wide[] = {REG_W_NODES, REG_W_KVS, REG_W_SESSIONS, REG_W_INSTANCES};
    reg_count(rd, &n);
    see(d, "\nnodes", n.nodes);
    see(d, "services", n.services);
    see(d, "instances", n.instances);
    see(d, "checks", n.checks);
    see(d, "keys", n.kvs);
    reg_sessions(rd, &it);
    while (reg_sessions_next(&it, &s)) {
        see_text(d, "\nsession", s.id);
        see_text(d, "on", s.node);
    }
    reg_iter_end(&it);
    for (unsigned i = 0; i < sizeof wide / sizeof wide[0]; i++) {
        see(d, "\nindex", reg_index(rd, wide[i], slice_of(NULL, 0)));
    }
    reg_prepareds(rd, &it);
    while (reg_prepareds_next(&it, &q)) {
        see_text(d, "\nquery", q.id);
        see_text(d, "named", q.name);
        see_text(d, "for", q.service);
        see(d, "modified", q.modify_index);
    }
    reg_iter_end(&it);
    for (unsigned i = 0; i < QUERIES; i++) {
        see(d, "found", reg_prepared_find_name(rd, name_of("q", i), &q) ? q.modify_index : 0);
    }
    see_news(d, REG_W_CHECKS, slice_of(NULL, 0));
    see_news(d, REG_W_QUERIES, slice_of(NULL, 0));
    see_news(d, REG_W_ROUTES, slice_of(NULL, 0));
    see_news(d, REG_W_ROUTE_USE, slice_of(NULL, 0));
    see_news(d, REG_W_SERVICES, slice_of(NULL, 0));
    see_news(d, REG_W_SERVICE, SLICE_LIT("none"));
    see_news(d, REG_W_SERVICE_CHECKS, SLICE_LIT("none"));
}

/* As of the change @at; 0: now. */
static void see_at(struct side *d, uint64_t at)
{
    buf_reset(&d->seen);
    d->n_news = 0;
    reg_read_begin(d->s.rd);
    if (at != 0) {
        assert_int_equal(reg_read_at(d->s.rd, at), 0);
    }
    see_catalog(d);
    see_keys(d);
    see_others(d);
    see_routes(d);
    reg_read_end(d->s.rd);
    buf_add_char(&d->seen, '\0');
    assert_true(buf_ok(&d->seen));
}

static void see_all(struct side *d)
{
    see_at(d, 0);
}

/* Print where they part. */
static void complain(const char *what)
{
    const char *a = lazy.seen.p;
    const char *b = plain.seen.p;
    size_t i = 0;
    while (a[i] == b[i] && a[i] != '\0') {
        i++;
    }
    const size_t from = i > 300 ? i - 300 : 0;
    fail_msg("seed %llu, step %u, %s:\n--- %.400s\n--- at once:\n%.400s", (unsigned long long)seed,
             step_now, what, a + from, b + from);
}

static bool are_checks_left(void)
{
    struct range_tombstone g;
    reg_read_begin(lazy.s.rd);
    const bool left = range_tombstone_next(lazy.s.rd->tx, T_BY_INSTANCE, slice_of(NULL, 0), &g);
    reg_read_end(lazy.s.rd);
    return left;
}

/* Is everything the same? Indexes of services may be higher, never lower, and do not go back. */
static void compare(const char *what)
{
    uint64_t before[NEWS];
    const unsigned n = lazy.n_news;
    memcpy(before, lazy.news, sizeof before);
    lags = state_lags(&lazy.s.reg->state);
    checks_left = are_checks_left();
    see_all(&lazy);
    see_all(&plain);
    if (strcmp(lazy.seen.p, plain.seen.p) != 0) {
        complain(what);
    }
    for (unsigned i = 0; i < lazy.n_news; i++) {
        if (lazy.news[i] < plain.news[i] ||
            (n > 0 && lazy.news[i] != 0 && lazy.news[i] < before[i])) {
            fail_msg("seed %llu, step %u, %s: index %u is %llu, was %llu; at once %llu",
                     (unsigned long long)seed, step_now, what, i, (unsigned long long)lazy.news[i],
                     (unsigned long long)before[i], (unsigned long long)plain.news[i]);
        }
    }
}

/* ---- the past ---- */

struct moment {
    uint64_t index;
    char *seen;
};
static struct moment moments[STEPS + 1];
static unsigned n_moments;

static void remember(struct side *d)
{
    in_past = true;
    see_all(d);
    moments[n_moments++] = (struct moment){reg_published_index(d->s.reg), strdup(d->seen.p)};
    in_past = false;
}

static void look_back(struct side *d, const struct moment *m)
{
    in_past = true;
    see_at(d, m->index);
    in_past = false;
    if (strcmp(d->seen.p, m->seen) != 0) {
        size_t i = 0;
        while (d->seen.p[i] == m->seen[i] && m->seen[i] != '\0') {
            i++;
        }
        const size_t from = i > 300 ? i - 300 : 0;
        fail_msg("seed %llu, step %u, as of %llu:\n--- %.400s\n--- then:\n%.400s",
                 (unsigned long long)seed, step_now, (unsigned long long)m->index, d->seen.p + from,
                 m->seen + from);
    }
}

/* ---- commands ---- */

static struct reg_result apply_to(struct side *d, struct slice cmd, unsigned n, uint16_t passed)
{
    static struct reg_result results[8];
    struct buf entry = BUF_INIT;
    unsigned got;
    reg_batch_begin(&entry, 1);
    buf_add_slice(&entry, cmd);
    reg_batch_end(&entry, n);
    reg_batch_set_elapsed(entry.p, passed);
    reg_apply(d->s.reg, ++d->s.raft_index, 1, buf_slice(&entry), results, 8, &got);
    reg_commit(d->s.reg);
    assert_int_equal(got, n);
    for (unsigned i = 0; i < got; i++) {
        free(results[i].payload);
    }
    buf_fini(&entry);
    return results[0];
}

static void apply_both(struct buf *cmd, unsigned n, uint16_t passed)
{
    assert_true(buf_ok(cmd));
    const struct reg_result a = apply_to(&lazy, buf_slice(cmd), n, passed);
    const struct reg_result b = apply_to(&plain, buf_slice(cmd), n, passed);
    if (a.status != b.status || a.ok != b.ok || a.changed != b.changed || a.index != b.index) {
        fail_msg("seed %llu, step %u: status %d %d, ok %d %d, changed %d %d",
                 (unsigned long long)seed, step_now, a.status, b.status, a.ok, b.ok, a.changed,
                 b.changed);
    }
    buf_reset(cmd);
}

static struct reg_kv_op random_kv(struct rng *rng, char key[600])
{
    static const char *const trees[] = {"a/", "a", "a/b/", "", "routes/", "ab/", "r", "a/b/a"};
    static const uint8_t verbs[] = {REG_KV_SET,  REG_KV_SET,    REG_KV_SET,    REG_KV_SET,
                                    REG_KV_LOCK, REG_KV_UNLOCK, REG_KV_DELETE, REG_KV_DELETE_TREE};
    struct reg_kv_op op = {.verb = verbs[rng_below(rng, 8)],
                           .value = name_of("/v", (unsigned)rng_below(rng, 3)),
                           .session = name_session((unsigned)rng_below(rng, SESSIONS))};
    name_key(key, 600, (unsigned)rng_below(rng, KEYS));
    op.key = op.verb == REG_KV_DELETE_TREE ? slice_str(trees[rng_below(rng, 8)]) : slice_str(key);
    return op;
}

static void command_txn(struct rng *rng, struct buf *cmd)
{
    static char keys[4][600];
    struct reg_txn_op ops[4];
    for (unsigned i = 0; i < 4; i++) {
        ops[i] = (struct reg_txn_op){.kind = REG_TXN_KV, .kv = random_kv(rng, keys[i])};
        if (i < 3 && ops[i].kv.verb != REG_KV_DELETE_TREE) {
            ops[i].kv.verb = REG_KV_SET; /* so that most succeed */
        }
    }
    reg_command_txn(cmd, &(struct reg_txn){.ops = ops, .n = 4});
}

static void command_service(struct rng *rng, struct buf *cmd)
{
    const unsigned id = (unsigned)rng_below(rng, SERVICES);
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    struct reg_check checks[2] = {{.check_id = name_of("c", id),
                                   .status = slice_str(statuses[rng_below(rng, 4)]),
                                   .service_id = name_of("i", id)},
                                  {.check_id = name_of("node", (unsigned)rng_below(rng, 2)),
                                   .status = slice_str(statuses[rng_below(rng, 4)])}};
    reg_list_begin(&lb, &list);
    if (rng_below(rng, 3) == 0) {
        reg_list_add(&lb, SLICE_LIT("route-x"));
        reg_list_add(&lb, name_of("/p", (unsigned)rng_below(rng, 3)));
    }
    reg_command_register(cmd,
                         &(struct reg_register){
                             .flags = REG_REG_NODE | REG_REG_SERVICE,
                             .node = {.name = name_of("n", (unsigned)rng_below(rng, NODES)),
                                      .address = name_of("10.0.0.", (unsigned)rng_below(rng, 2))},
                             .service = {.id = name_of("i", id),
                                         .name = name_of("s", (unsigned)rng_below(rng, SERVICES)),
                                         .address = name_of("10.0.0.", (unsigned)rng_below(rng, 2)),
                                         .meta = reg_list_end(&lb)},
                             .checks = checks,
                             .n_checks = (unsigned)rng_below(rng, 3)});
    buf_fini(&list);
}

/* With @ends none begins: an id that is used again within an entry would keep what is bound to it.
 */
static void command_session(struct rng *rng, struct buf *cmd, bool ends)
{
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &list);
    if (rng_below(rng, 2) == 0) {
        reg_list_add(&lb, name_of("node", (unsigned)rng_below(rng, 2)));
    }
    reg_command_session(
        cmd, &(struct reg_session_op){
                 .verb = rng_below(rng, 3) == 0 || ends ? REG_SESSION_DESTROY : REG_SESSION_CREATE,
                 .session = {.id = name_session((unsigned)rng_below(rng, SESSIONS)),
                             .node = name_of("n", (unsigned)rng_below(rng, NODES)),
                             .behavior = (uint8_t)rng_below(rng, 2),
                             .lock_delay_ns = (int64_t)rng_below(rng, 2) * 100000000,
                             .node_checks = reg_list_end(&lb)}});
    buf_fini(&list);
}

/* Some of them are bound to a session. */
static void command_query(struct rng *rng, struct buf *cmd)
{
    struct reg_prepared_op op = {
        .verb = rng_below(rng, 6) == 0 ? REG_PREPARED_DELETE : REG_PREPARED_CREATE,
        .q = {.id = name_session((unsigned)rng_below(rng, SESSIONS)),
              .service = name_of("s", (unsigned)rng_below(rng, SERVICES))}};
    if (rng_below(rng, 3) > 0) {
        op.q.name = name_of("q", (unsigned)rng_below(rng, QUERIES));
    }
    if (rng_below(rng, 4) > 0) {
        op.q.session = name_session((unsigned)rng_below(rng, SESSIONS));
    }
    reg_command_prepared(cmd, &op);
}

static void command_random(struct rng *rng, struct buf *cmd, bool alone)
{
    char key[600];
    const unsigned what = (unsigned)rng_below(rng, 20);
    const struct slice node = name_of("n", (unsigned)rng_below(rng, NODES));
    if (what < 8) {
        const struct reg_kv_op op = random_kv(rng, key);
        reg_command_kv(cmd, &op);
    } else if (what < 9) {
        command_txn(rng, cmd);
    } else if (what < 14) {
        command_service(rng, cmd);
    } else if (what < 16) {
        command_session(rng, cmd, !alone);
    } else if (what < 17) {
        reg_command_check_status(
            cmd, &(struct reg_check_status){.node = node,
                                            .check_id = name_of("node", 0),
                                            .status = slice_str(statuses[rng_below(rng, 3)])});
    } else {
        reg_command_deregister(
            cmd,
            &(struct reg_deregister){.node = node,
                                     .service_id = what == 17 ? name_of("i", 0) : slice_of(NULL, 0),
                                     .check_id = what == 18 ? name_of("c", 1) : slice_of(NULL, 0)});
    }
}

/* ---- archives ---- */

struct archive {
    struct buf bytes, header, rows;
    struct state_header h;
    uint64_t n;
};

static int on_bytes(void *arg, struct slice bytes)
{
    buf_add_slice(arg, bytes);
    return 0;
}

static int on_header(void *arg, const struct state_header *h, struct slice body)
{
    struct archive *a = arg;
    a->h = *h;
    buf_add_slice(&a->header, body);
    return reg_snapshot_check_header(h, NULL);
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct archive *a = arg;
    state_row_encode(&a->rows, table, key, value);
    a->n++;
    return reg_snapshot_check_row(a->h.tables[table - 1], key, value);
}

/* Of somebody who changes the rows, and keeps those that are taken yet. */
static struct rng *forger;

static int on_forged_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct archive *a = arg;
    char *forged = malloc(value.len + 1);
    assert_non_null(forged);
    memcpy(forged, value.p, value.len);
    for (uint64_t n = rng_below(forger, 4); n > 0 && value.len > 0; n--) {
        const size_t at = rng_below(forger, 2) == 0 && value.len > 24
                              ? rng_below(forger, 24)
                              : rng_below(forger, value.len);
        forged[at] =
            (char)(rng_below(forger, 3) == 0 ? rng_below(forger, 256)
                                             : (uint64_t)forged[at] + rng_below(forger, 3));
    }
    const struct slice v = slice_of(forged, value.len);
    const bool drop = rng_below(forger, 10) == 0;
    const bool good = reg_snapshot_check_row(a->h.tables[table - 1], key, v) == 0;
    const int rc = drop ? 0 : on_row(a, table, key, good ? v : value);
    free(forged);
    return rc;
}

static void restore_step(struct side *to, enum reg_command_type type, uint64_t n, struct slice b)
{
    struct buf cmd = BUF_INIT;
    reg_command_restore(&cmd, type, &(struct reg_restore){1, n, b});
    assert_int_equal(apply_to(to, buf_slice(&cmd), 1, 0).status, 0);
    buf_fini(&cmd);
}

static void save(struct side *d, const struct archive_sink *sink)
{
    const struct reg_snapshot_by by = {"id", "127.0.0.1:8300", 1};
    struct reg_snapshot *s;
    struct errmsg e;
    assert_int_equal(reg_snapshot_open(d->s.reg, &s, &e), 0);
    assert_int_equal(reg_snapshot_with_past(s), d->s.history_bytes > 0);
    assert_int_equal(reg_snapshot_put(s, sink, &by, &e), 0);
    reg_snapshot_close(s);
}

/* What was in the store that takes an archive; NULL: nothing. */
static struct rng *other_life;

static void live_otherwise(struct side *d)
{
    for (uint64_t n = other_life != NULL ? rng_below(other_life, 80) : 0; n > 0; n--) {
        struct buf cmd = BUF_INIT;
        command_random(other_life, &cmd, true);
        (void)apply_to(d, buf_slice(&cmd), 1, 0);
        buf_fini(&cmd);
    }
}

/* Put the state of @d, with its past if it has one, into another store, which takes its place. */
static void move_by_archive(struct side *d)
{
    struct archive a = {.n = 0};
    const struct archive_sink sink = {on_bytes, &a.bytes};
    const struct state_visitor visitor = {on_header, forger != NULL ? on_forged_row : on_row, &a};
    struct archive_meta meta;
    struct errmsg e;
    uint64_t rows;
    save(d, &sink);
    struct archive_reader *r = archive_reader_new(&visitor, 64 * 1024 * 1024);
    assert_int_equal(archive_reader_feed(r, buf_slice(&a.bytes), &e), 0);
    assert_int_equal(archive_reader_end(r, &meta, &rows, &e), 0);
    archive_reader_free(r);
    test_store_close(&d->s);
    d->s = (struct test_store){.history_bytes = d->s.history_bytes};
    test_store_open(&d->s);
    if (d == &lazy) {
        d->s.reg->gc->inline_max_us = d->s.reg->gc->inline_rows_min = 0;
        d->s.reg->gc->step_us = 1;
    }
    live_otherwise(d);
    buf_put_u8(&a.header, REG_RESTORE_TRUST_HEALTH);
    restore_step(d, REG_CMD_RESTORE_BEGIN, a.n, buf_slice(&a.header));
    restore_step(d, REG_CMD_RESTORE_ROWS, 0, buf_slice(&a.rows));
    restore_step(d, REG_CMD_RESTORE_END, a.n, slice_of(NULL, 0));
    buf_fini(&a.bytes);
    buf_fini(&a.header);
    buf_fini(&a.rows);
}

/* ---- rounds ---- */

/* Until nothing is left. */
static void sweep_out(void)
{
    struct buf cmd = BUF_INIT;
    for (unsigned i = 0; reg_gc_due(lazy.s.reg, &cmd); i++) {
        assert_true(i < 10000);
        apply_both(&cmd, 1, 0);
        compare("sweeping");
    }
    buf_fini(&cmd);
}

static void play(struct rng *rng)
{
    struct buf cmd = BUF_INIT;
    for (step_now = 0; step_now < STEPS; step_now++) {
        static const uint32_t at_once[] = {0, 0, 10, 6000};
        static const uint32_t sweeps[] = {1, 1, 10, 40};
        lazy.s.reg->gc->inline_max_us = at_once[rng_below(rng, 4)];
        lazy.s.reg->gc->inline_rows_min = 0;
        lazy.s.reg->gc->step_us = sweeps[rng_below(rng, 4)];
        const unsigned n = rng_below(rng, 4) == 0 ? 3 : 1;
        for (unsigned i = 0; i < n; i++) {
            command_random(rng, &cmd, n == 1);
        }
        if (n == 1 &&
            rng_below(rng, 8) == 0) { /* queries go with their session at an entry's end */
            buf_reset(&cmd);
            command_query(rng, &cmd);
        }
        apply_both(&cmd, n, (uint16_t)rng_below(rng, 4));
        compare("after a command");
        if (rng_below(rng, 50) == 0) {
            test_store_reopen(&lazy.s, true);
            compare("opened again");
        }
    }
    buf_fini(&cmd);
}

/* The state goes on from its file: after a start, in another file, or at another server. */
static void upheave(struct side *d, struct rng *rng)
{
    struct errmsg e;
    uint64_t term;
    struct test_store to = {.history_bytes = d->s.history_bytes};
    const unsigned what = (unsigned)rng_below(rng, 4);
    if (what == 0) {
        test_store_reopen(&d->s, true);
    } else if (what == 1) {
        while (reg_tidy(d->s.reg, 1000000000)) {
        }
        assert_int_equal(compact(d->s.reg, &e), 0);
    } else if (what == 2) {
        assert_int_equal(reg_checkpoint(d->s.reg, &term, &term, &e), 0);
    } else {
        test_store_open(&to);
        char *path = test_store_send(&d->s, &to);
        assert_int_equal(reg_install(to.reg, path, &e), 0);
        free(path);
        to.raft_index = d->s.raft_index;
        test_store_close(&d->s);
        d->s = to;
    }
}

/* What was read after each command can be read again, whatever came later. */
static void the_past_is_as_it_was(void **state)
{
    (void)state;
    for (seed = first_seed + 2000; seed < first_seed + 2000 + rounds; seed++) {
        struct rng rng;
        struct buf cmd = BUF_INIT;
        rng_seed(&rng, seed);
        lazy = (struct side){.s.history_bytes = 1 << 30};
        test_store_open(&lazy.s);
        lazy.s.reg->gc->inline_max_us = lazy.s.reg->gc->inline_rows_min = seed % 2 == 0 ? 0 : 6000;
        lazy.s.reg->gc->step_us = 1;
        for (step_now = 0; step_now < STEPS; step_now++) {
            command_random(&rng, &cmd, true);
            (void)apply_to(&lazy, buf_slice(&cmd), 1, 0);
            buf_reset(&cmd);
            remember(&lazy);
            look_back(&lazy, &moments[rng_below(&rng, n_moments)]);
            if (rng_below(&rng, 25) == 0) {
                upheave(&lazy, &rng);
            }
        }
        while (n_moments > 0) {
            n_moments--;
            look_back(&lazy, &moments[n_moments]);
            free(moments[n_moments].seen);
        }
        test_store_close(&lazy.s);
        buf_fini(&lazy.seen);
        buf_fini(&cmd);
    }
}

/* One more random command, and what is to be seen after it. */
static void go_on(struct rng *rng)
{
    struct buf cmd = BUF_INIT;
    command_random(rng, &cmd, true);
    (void)apply_to(&lazy, buf_slice(&cmd), 1, 0);
    remember(&lazy);
    buf_fini(&cmd);
}

/* ... also in another store, which got it with an archive, and whatever comes later there. */
static void the_past_moves_with_an_archive(void **state)
{
    (void)state;
    for (seed = first_seed + 3000; seed < first_seed + 3000 + rounds; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        lazy = (struct side){.s.history_bytes = 1 << 30};
        test_store_open(&lazy.s);
        lazy.s.reg->gc->inline_max_us = lazy.s.reg->gc->inline_rows_min = seed % 2 == 0 ? 0 : 6000;
        lazy.s.reg->gc->step_us = 1;
        for (step_now = 0; step_now < STEPS; step_now++) {
            go_on(&rng);
            if (rng_below(&rng, 50) == 0) {
                other_life = rng_below(&rng, 2) == 0 ? &rng : NULL;
                move_by_archive(&lazy);
                other_life = NULL;
                look_back(&lazy, &moments[rng_below(&rng, n_moments)]);
            }
            if (rng_below(&rng, 50) == 0) {
                test_store_reopen(&lazy.s, true);
            }
        }
        while (n_moments > 0) {
            n_moments--;
            look_back(&lazy, &moments[n_moments]);
            free(moments[n_moments].seen);
        }
        test_store_close(&lazy.s);
        buf_fini(&lazy.seen);
    }
}

/* What a reader at @at, or now, can be told of all changes. */
static void hear_stories(struct side *d, uint64_t at)
{
    struct reg_change c;
    struct reg_reader *rd = d->s.rd;
    struct slice v;
    reg_read_begin(rd);
    if (at == 0 || reg_read_at(rd, at) == 0) {
        struct reg_changelog *s = reg_changelog_backward(rd, UINT64_MAX);
        while (reg_changelog_next(s, &c)) {
            reg_changelog_read_before(s);
            (void)reg_node_find(rd, name_of("n", 1), &c.before.node); /* whether there was one */
        }
        reg_changelog_end(s);
        s = reg_changelog_forward(rd, 0);
        while (reg_changelog_next(s, &c)) {
        }
        reg_changelog_end(s);
        for (unsigned i = 0; i < KEYS; i++) {
            char key[600];
            name_key(key, sizeof key, i);
            v = slice_str(key);
            s = reg_changelog_of(rd, REG_KIND_KV, v, slice_of(NULL, 0));
            while (reg_changelog_next(s, &c)) {
            }
            reg_changelog_end(s);
        }
    }
    reg_read_end(rd);
}

static uint64_t history_begins_with(struct side *d)
{
    struct reg_history h;
    reg_read_begin(d->s.rd);
    reg_history(d->s.rd, &h);
    reg_read_end(d->s.rd);
    return h.from_index;
}

/* Whatever somebody makes of an archive, it is refused or can be read; then, and later. */
static void a_forged_past_ends_no_reader(void **state)
{
    (void)state;
    for (seed = first_seed + 4000; seed < first_seed + 4000 + rounds; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        lazy = (struct side){.s.history_bytes = 1 << 30};
        test_store_open(&lazy.s);
        for (step_now = 0; step_now < STEPS; step_now++) {
            go_on(&rng);
        }
        forger = &rng;
        move_by_archive(&lazy);
        forger = NULL;
        for (; step_now < STEPS + 20; step_now++) {
            struct buf cmd = BUF_INIT;
            command_random(&rng, &cmd, true);
            (void)apply_to(&lazy, buf_slice(&cmd), 1, 0);
            buf_fini(&cmd);
        }
        const uint64_t last = reg_published_index(lazy.s.reg);
        for (uint64_t at = history_begins_with(&lazy); at <= last; at++) {
            in_past = true;
            see_at(&lazy, at);
            in_past = false;
            hear_stories(&lazy, at % 16 == 0 ? at : 0);
        }
        move_by_archive(&lazy);
        while (n_moments > 0) {
            free(moments[--n_moments].seen);
        }
        test_store_close(&lazy.s);
        buf_fini(&lazy.seen);
    }
}

static void run_round(void (*end)(struct rng *rng))
{
    struct rng rng;
    rng_seed(&rng, seed);
    lazy = plain = (struct side){.n_news = 0};
    test_store_open(&lazy.s);
    test_store_open(&plain.s);
    play(&rng);
    end(&rng);
    test_store_close(&lazy.s);
    test_store_close(&plain.s);
    buf_fini(&lazy.seen);
    buf_fini(&plain.seen);
}

static void end_swept(struct rng *rng)
{
    (void)rng;
    sweep_out();
}

static void end_archived(struct rng *rng)
{
    (void)rng;
    move_by_archive(&lazy);
    move_by_archive(&plain);
    lazy.n_news = 0; /* another store */
    compare("from an archive");
    sweep_out();
}

static void nobody_can_tell_what_is_left_for_later(void **state)
{
    (void)state;
    for (seed = first_seed; seed < first_seed + rounds; seed++) {
        run_round(end_swept);
    }
}

static void an_archive_holds_what_readers_see(void **state)
{
    (void)state;
    for (seed = first_seed + 1000; seed < first_seed + 1000 + rounds; seed++) {
        run_round(end_archived);
    }
}

/* ---- tokens of an auth method ---- */

enum { TOKENS = 100 };

static void see_tokens(struct side *d)
{
    struct reg_iter it;
    struct reg_acl a;
    buf_reset(&d->seen);
    reg_read_begin(d->s.rd);
    reg_acls(d->s.rd, &it, REG_ACL_TOKEN);
    while (reg_acls_next(&it, &a)) {
        see_text(d, "token", a.id);
        see_text(d, "of", a.method);
        see(d, "created", a.create_index);
    }
    reg_iter_end(&it);
    reg_acls(d->s.rd, &it, REG_ACL_BINDING);
    while (reg_acls_next(&it, &a)) {
        see_text(d, "rule", a.id);
        see_text(d, "of", a.method);
        see(d, "created", a.create_index);
    }
    reg_iter_end(&it);
    see(d, "rules", reg_index(d->s.rd, REG_W_ACL_BINDINGS, slice_of(NULL, 0)));
    for (unsigned i = 0; i < TOKENS; i++) {
        unsigned char hash[REG_ACL_HASH] = {(unsigned char)i};
        see(d, "found", reg_acl_find(d->s.rd, REG_ACL_TOKEN, name_of("t", i), &a));
        see(d, "secret", reg_acl_find_secret(d->s.rd, hash, &a));
    }
    see(d, "index", reg_index(d->s.rd, REG_W_ACL_TOKENS, slice_of(NULL, 0)));
    reg_read_end(d->s.rd);
    buf_add_char(&d->seen, '\0');
}

static void compare_tokens(const char *what)
{
    see_tokens(&lazy);
    see_tokens(&plain);
    if (strcmp(lazy.seen.p, plain.seen.p) != 0) {
        complain(what);
    }
}

static void acl_both(enum reg_acl_verb verb, const struct reg_acl *a)
{
    struct buf cmd = BUF_INIT;
    reg_command_acl(&cmd, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = *a});
    apply_both(&cmd, 1, 0);
    buf_fini(&cmd);
}

/* With the secret of the token that had the number before. */
static void make_token(unsigned n, struct slice method)
{
    char hash[REG_ACL_HASH] = {(char)n};
    acl_both(REG_ACL_CREATE, &(struct reg_acl){.kind = REG_ACL_TOKEN,
                                               .id = name_of("t", n),
                                               .secret = slice_of(hash, sizeof hash),
                                               .method = method});
}

static void make_rule(unsigned n, struct slice method)
{
    acl_both(REG_ACL_CREATE,
             &(struct reg_acl){.kind = REG_ACL_BINDING, .id = name_of("r", n), .method = method});
}

static void sweep_tokens(void)
{
    struct buf cmd = BUF_INIT;
    for (unsigned i = 0; reg_gc_due(lazy.s.reg, &cmd); i++) {
        assert_true(i < 100);
        apply_both(&cmd, 1, 0);
        compare_tokens("sweeping");
    }
    buf_fini(&cmd);
}

static void tokens_and_rules_go_with_their_method_at_once(void **state)
{
    (void)state;
    const struct reg_acl method = {.kind = REG_ACL_METHOD, .id = SLICE_LIT("login")};
    const struct reg_acl other = {.kind = REG_ACL_METHOD, .id = SLICE_LIT("other")};
    lazy = plain = (struct side){.n_news = 0};
    test_store_open(&lazy.s);
    test_store_open(&plain.s);
    lazy.s.reg->gc->inline_max_us = lazy.s.reg->gc->inline_rows_min = 0;
    lazy.s.reg->gc->step_us = 1;
    acl_both(REG_ACL_CREATE, &method);
    acl_both(REG_ACL_CREATE, &other);
    for (unsigned i = 0; i < TOKENS; i++) {
        make_token(i, i % 3 == 0 ? SLICE_LIT("other") : i % 3 == 1 ? method.id : slice_of(NULL, 0));
        make_rule(i, i % 2 == 0 ? SLICE_LIT("other") : method.id);
    }
    acl_both(REG_ACL_DELETE, &method);
    assert_true(state_lags(&lazy.s.reg->state));
    compare_tokens("the method is gone");
    acl_both(REG_ACL_CREATE, &method);
    compare_tokens("one of the same name has come");
    make_token(TOKENS - 3, method.id); /* id and secret of one that went */
    compare_tokens("a token has come");
    make_rule(1, method.id); /* likewise */
    compare_tokens("a rule has come");
    move_by_archive(&lazy);
    move_by_archive(&plain);
    compare_tokens("from an archive");
    lazy.s.reg->gc->inline_max_us = lazy.s.reg->gc->inline_rows_min = 0;
    acl_both(REG_ACL_DELETE, &other);
    sweep_tokens();
    test_store_close(&lazy.s);
    test_store_close(&plain.s);
    buf_fini(&lazy.seen);
    buf_fini(&plain.seen);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nobody_can_tell_what_is_left_for_later),
        cmocka_unit_test(the_past_is_as_it_was),
        cmocka_unit_test(the_past_moves_with_an_archive),
        cmocka_unit_test(a_forged_past_ends_no_reader),
        cmocka_unit_test(an_archive_holds_what_readers_see),
        cmocka_unit_test(tokens_and_rules_go_with_their_method_at_once),
    };
    first_seed = argc > 1 ? strtoull(argv[1], NULL, 10) : first_seed;
    rounds = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : rounds;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
