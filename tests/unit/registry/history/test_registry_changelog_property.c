/* Two stores apply the same random commands. One deletes immediately and never indexes its change
 * log. The other deletes lazily, collects garbage slowly and indexes at random times. Every
 * filtered change log of the second must equal the complete log of the first, filtered by the test.
 *
 *     test_registry_changelog_property [SEED [ROUNDS]] */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/rand.h"
#include "base/vector.h"
#include "registry/batch.h"
#include "registry/gc/gc_private.h"
#include "registry/history/changelog.h"
#include "registry/machine/machine.h"
#include "registry/snapshot/snapshot.h"
#include "registry/storage/tables_lmdb.h"
#include "tests/support/store.h"

enum { STEPS = 300, KEYS = 20, NODES = 3, IDS = 4, SERVICES = 3, SESSIONS = 3, LONG_KEY = 450 };
enum { ANY = -1, NAME_SIZE = 512 };

static uint64_t first_seed = 1;
static unsigned rounds = 6;
static uint64_t seed;
static struct rng rng;
static struct test_store lazy, eager;
static int64_t now_ms;
static struct {
    unsigned long queries, changes, pending, restores;
} totals;

static int pick(int n)
{
    return (int)rng_below(&rng, (uint64_t)n);
}

/* The result stays valid for the next 31 calls. */
static struct slice name(const char *prefix, int n)
{
    static char names[32][NAME_SIZE];
    static unsigned next;
    char *text = names[next++ % 32];
    assert_true(snprintf(text, NAME_SIZE, "%s%d", prefix, n) < NAME_SIZE);
    return slice_str(text);
}

static struct slice key_name_of(int n)
{
    static char long_prefix[LONG_KEY + 1] = "a/";
    memset(long_prefix + 2, 'k', LONG_KEY - 2);
    const char *const prefixes[] = {"a/", "a/b/", "a/b/c/d/", "ab", long_prefix};
    return name(prefixes[n % 5], n);
}

static struct slice random_prefix(void)
{
    const struct slice key = key_name_of(pick(KEYS));
    return slice_of(key.p, pick(4) == 0 ? key.len - 1 : (size_t)pick((int)MIN(key.len, 9)));
}

static struct slice random_session(void)
{
    return name("00000000-0000-4000-8000-00000000000", pick(SESSIONS));
}

static struct slice random_status(void)
{
    static const char *const statuses[] = {"passing", "passing", "warning", "critical"};
    return slice_str(statuses[pick(4)]);
}

static struct reg_kv_op random_kv(void)
{
    static const uint8_t verbs[] = {REG_KV_SET,  REG_KV_SET,  REG_KV_SET,    REG_KV_LOCK,
                                    REG_KV_LOCK, REG_KV_LOCK, REG_KV_DELETE, REG_KV_DELETE_TREE};
    const uint8_t verb = verbs[pick(8)];
    return (struct reg_kv_op){
        .verb = verb,
        .key = verb == REG_KV_DELETE_TREE ? random_prefix() : key_name_of(pick(KEYS)),
        .value = name("v", pick(100)),
        .session = random_session()};
}

static void register_command(struct buf *cmd, struct slice node)
{
    const int id = pick(IDS);
    const struct reg_check checks[] = {
        {.check_id = name("c", id), .status = random_status(), .service_id = name("i", id)},
        {.check_id = name("c", IDS + id), .status = random_status(), .service_id = name("i", id)},
        {.check_id = SLICE_LIT("host"), .status = SLICE_LIT("passing")}};
    reg_command_register(
        cmd,
        &(struct reg_register){
            .flags = REG_REG_NODE | REG_REG_SERVICE,
            .node = {.name = node, .address = name("10.0.0.", pick(2))},
            .service = {.id = name("i", id), .name = name("s", pick(SERVICES)), .port = pick(2)},
            .checks = checks,
            .n_checks = (unsigned)pick(4)});
}

static void session_command(struct buf *cmd, struct slice node)
{
    struct buf checks = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &checks);
    if (pick(2) == 0) {
        reg_list_add(&list, SLICE_LIT("host"));
    }
    reg_command_session(cmd, &(struct reg_session_op){
                                 .verb = pick(4) == 0 ? REG_SESSION_DESTROY : REG_SESSION_CREATE,
                                 .session = {.id = random_session(),
                                             .node = node,
                                             .behavior = (uint8_t)pick(2),
                                             .node_checks = reg_list_end(&list)}});
    buf_fini(&checks);
}

static void add_random_command(struct buf *commands)
{
    struct buf cmd = BUF_INIT;
    const struct slice node = name("n", pick(NODES));
    const int type = pick(24);
    if (type < 9) {
        const struct reg_kv_op op = random_kv();
        reg_command_kv(&cmd, &op);
    } else if (type < 10) {
        struct reg_txn_op ops[3];
        for (int i = 0; i < 3; i++) {
            ops[i] = (struct reg_txn_op){.kind = REG_TXN_KV, .kv = random_kv()};
        }
        reg_command_txn(&cmd, &(struct reg_txn){.ops = ops, .n = 3});
    } else if (type < 16) {
        register_command(&cmd, node);
    } else if (type < 19) {
        session_command(&cmd, node);
    } else if (type < 22) {
        reg_command_check_status(
            &cmd, &(struct reg_check_status){
                      .node = node,
                      .check_id = pick(3) == 0 ? SLICE_LIT("host") : name("c", pick(IDS)),
                      .status = random_status(),
                      .output = name("output ", pick(3))});
    } else {
        const struct slice id = type == 22 ? name("i", pick(IDS)) : slice_of(NULL, 0);
        reg_command_deregister(&cmd, &(struct reg_deregister){.node = node, .service_id = id});
    }
    if (pick(2) == 0) {
        reg_command_sign(&cmd, &(struct reg_author){.address = name("10.1.0.", pick(100)),
                                                    .note = slice_of("note", (size_t)pick(2) * 4)});
    }
    buf_add_slice(commands, buf_slice(&cmd));
    buf_fini(&cmd);
}

/* Apply the @n commands in @commands to both stores as one log entry, and empty @commands. */
static void apply(struct buf *commands, unsigned n)
{
    struct buf entry = BUF_INIT;
    reg_batch_begin(&entry, ++now_ms * 1000000);
    buf_add_slice(&entry, buf_slice(commands));
    reg_batch_end(&entry, n);
    assert_true(buf_ok(&entry));
    struct test_store *const stores[] = {&lazy, &eager};
    for (int i = 0; i < 2; i++) {
        unsigned applied;
        reg_apply(stores[i]->reg, ++stores[i]->raft_index, 1, buf_slice(&entry), NULL, 0, &applied);
        reg_commit(stores[i]->reg);
    }
    buf_fini(&entry);
    buf_fini(commands);
}

struct query {
    bool backward;
    uint64_t from;
    unsigned kinds;
    int service, node; /* or ANY */
    bool with_nodes, transitions;
    struct slice prefix;
    int row_kind; /* or ANY */
    struct slice row_name, row_id;
};

static struct query random_query(void)
{
    const int last = (int)reg_published_index(eager.reg);
    struct query q = {.backward = pick(2) == 0,
                      .kinds = pick(2) == 0 ? 15U : (unsigned)(pick(16) | pick(2) << 8),
                      .service = pick(3) == 0 ? pick(SERVICES) : ANY,
                      .node = ANY,
                      .with_nodes = pick(2) == 0,
                      .transitions = pick(4) == 0,
                      .row_kind = ANY};
    q.from = pick(2) == 0 ? (uint64_t)pick(last + 2) : q.backward ? UINT64_MAX : 0;
    const int scope = pick(4);
    if (scope == 0) {
        q.node = pick(NODES);
    } else if (scope == 1) {
        q.prefix = random_prefix();
    } else if (scope == 2) {
        q.row_kind = pick(2) == 0 ? REG_KIND_KV : pick(3);
        q.row_name = q.row_kind == REG_KIND_KV ? key_name_of(pick(KEYS)) : name("n", pick(NODES));
        if (q.row_kind == REG_KIND_SERVICE || q.row_kind == REG_KIND_CHECK) {
            q.row_id = name(q.row_kind == REG_KIND_SERVICE ? "i" : "c", pick(IDS));
        }
    }
    return q;
}

/* The fields of one state of a change. */
struct fields {
    struct slice name, id, service, service_id, status, value;
    uint64_t created, modified;
};

static struct fields fields_of(enum reg_kind kind, bool exists, const struct reg_record *r)
{
    struct fields f = {.created = 0};
    if (exists && kind == REG_KIND_NODE) {
        f = (struct fields){r->node.name, .value = r->node.address,
                            .modified = r->node.modify_index};
    } else if (exists && kind == REG_KIND_SERVICE) {
        f = (struct fields){r->service.node, r->service.id, r->service.name,
                            .created = r->service.create_index,
                            .modified = r->service.modify_index};
    } else if (exists && kind == REG_KIND_CHECK) {
        const struct reg_check *c = &r->check;
        f = (struct fields){c->node,   c->check_id, c->service_name, c->service_id,
                            c->status, c->output,   c->create_index, c->modify_index};
    } else if (exists) {
        f = (struct fields){r->kv.key, .status = r->kv.session, .value = r->kv.value,
                            .created = r->kv.create_index, .modified = r->kv.modify_index};
    }
    return f;
}

static void print_change(struct buf *out, const struct reg_change *c)
{
    const struct fields states[] = {fields_of(c->kind, c->existed, &c->before),
                                    fields_of(c->kind, c->exists, &c->after)};
    buf_printf(out, "%d at %d by ", (int)c->index, (int)c->ms);
    buf_add_slice(out, c->by.address);
    for (const struct fields *f = states; f < states + 2; f++) {
        const struct slice texts[] = {f->name.len > 20 ? slice_from(f->name, LONG_KEY) : f->name,
                                      f->id, f->service, f->status, f->value};
        buf_printf(out, " | %d %d-%d", (int)c->kind, (int)f->created, (int)f->modified);
        for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
            buf_add_char(out, ' ');
            buf_add_slice(out, texts[i]);
        }
    }
    buf_add_char(out, '\n');
}

/* Return whether the state @f, at which the reader is, passes the service filter. */
static bool is_of_service(const struct query *q, const struct fields *f)
{
    const char service[] = {'s', (char)('0' + q->service), '\0'};
    if (f->service.len > 0 || f->name.len == 0 || !q->with_nodes) {
        return slice_is(f->service, service);
    }
    struct reg_iter it;
    struct reg_service instance;
    bool found = false;
    reg_node_services(eager.rd, &it, f->name);
    while (reg_instances_next(&it, &instance)) {
        found = found || slice_is(instance.name, service);
    }
    reg_iter_end(&it);
    return found;
}

static bool matches(const struct query *q, struct reg_changelog *log, const struct reg_change *c)
{
    const struct fields before = fields_of(c->kind, c->existed, &c->before);
    const struct fields after = fields_of(c->kind, c->exists, &c->after);
    const struct fields *any = c->exists ? &after : &before;
    const bool noted = (q->kinds & REG_CHANGELOG_NOTED) != 0 && c->by.note.len > 0;
    if ((q->backward ? c->index > q->from : c->index <= q->from) ||
        ((q->kinds >> c->kind & 1) == 0 && !noted) ||
        (q->row_kind != ANY && (q->row_kind != (int)c->kind || !slice_eq(any->name, q->row_name) ||
                                !slice_eq(any->id, q->row_id)))) {
        return false;
    }
    if (c->kind == REG_KIND_KV) {
        return q->service == ANY && q->node == ANY && !q->transitions &&
               slice_starts(any->name, q->prefix);
    }
    const bool is_transition = c->existed != c->exists || before.created != after.created ||
                               !slice_eq(before.status, after.status) ||
                               !slice_eq(before.service, after.service) ||
                               !slice_eq(before.service_id, after.service_id);
    if ((q->node != ANY && any->name.p[1] != '0' + q->node) || (q->transitions && !is_transition)) {
        return false;
    }
    reg_changelog_read_before(log);
    const bool matched_before = q->service == ANY || is_of_service(q, &before);
    reg_changelog_read_after(log);
    return matched_before || is_of_service(q, &after);
}

static void read_expected(const struct query *q, struct buf *out)
{
    struct reg_change change;
    reg_read_begin(eager.rd);
    struct reg_changelog *log = q->backward ? reg_changelog_backward(eager.rd, UINT64_MAX)
                                            : reg_changelog_forward(eager.rd, 0);
    while (reg_changelog_next(log, &change)) {
        if (matches(q, log, &change)) {
            print_change(out, &change);
        }
    }
    reg_changelog_end(log);
    reg_read_end(eager.rd);
}

static void read_filtered(const struct query *q, struct buf *out)
{
    struct reg_change change;
    reg_read_begin(lazy.rd);
    struct reg_changelog *log = q->backward ? reg_changelog_backward(lazy.rd, q->from)
                                            : reg_changelog_forward(lazy.rd, q->from);
    reg_changelog_filter_kinds(log, q->kinds);
    reg_changelog_filter_prefix(log, q->prefix);
    if (q->service != ANY) {
        reg_changelog_filter_service(log, name("S", q->service), q->with_nodes);
    }
    if (q->node != ANY) {
        reg_changelog_filter_node(log, name("N", q->node));
    }
    if (q->row_kind != ANY) {
        reg_changelog_filter_row(log, (enum reg_kind)q->row_kind, q->row_name, q->row_id);
    }
    if (q->transitions) {
        reg_changelog_filter_transitions(log);
    }
    for (; reg_changelog_next(log, &change); totals.changes++) {
        print_change(out, &change);
    }
    reg_changelog_end(log);
    reg_read_end(lazy.rd);
}

static void compare(unsigned queries)
{
    for (; queries > 0; queries--, totals.queries++) {
        const struct query q = random_query();
        struct buf expected = BUF_INIT;
        struct buf found = BUF_INIT;
        read_expected(&q, &expected);
        read_filtered(&q, &found);
        buf_add_char(&expected, '\0');
        buf_add_char(&found, '\0');
        size_t line = 0;
        for (size_t i = 0; expected.p[i] == found.p[i] && found.p[i] != '\0'; i++) {
            line = found.p[i] == '\n' ? i + 1 : line;
        }
        if (strcmp(expected.p, found.p) != 0) {
            fail_msg(
                "seed %llu, backward %d, kinds %u, service %d, node %d, row %d, transitions "
                "%d\nexpected:\n%.300s\nfound:\n%.300s",
                (unsigned long long)seed, q.backward, q.kinds, q.service, q.node, q.row_kind,
                q.transitions, expected.p + line, found.p + line);
        }
        totals.pending += state_lags(&lazy.reg->state);
        buf_fini(&expected);
        buf_fini(&found);
    }
}

/* A snapshot, as the commands of a restore carry it. */
static struct {
    struct buf header, rows;
    uint64_t n_rows;
} snapshot;

static int on_header(void *arg, const struct state_header *header, struct slice body)
{
    (void)arg;
    (void)header;
    buf_add_slice(&snapshot.header, body);
    return 0;
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    (void)arg;
    state_row_encode(&snapshot.rows, table, key, value);
    snapshot.n_rows++;
    return 0;
}

static int on_bytes(void *reader, struct slice bytes)
{
    return archive_reader_feed(reader, bytes, NULL);
}

static void save_snapshot(void)
{
    const struct state_visitor visitor = {on_header, on_row, NULL};
    struct archive_reader *reader = archive_reader_new(&visitor, 1 << 20);
    struct reg_snapshot *source;
    assert_int_equal(reg_snapshot_open(eager.reg, &source, NULL), 0);
    assert_int_equal(reg_snapshot_put(source, &(struct archive_sink){on_bytes, reader},
                                      &(struct reg_snapshot_by){"id", "127.0.0.1:8300", 1}, NULL),
                     0);
    reg_snapshot_close(source);
    archive_reader_free(reader);
}

/* Restore a snapshot directly after a lazy delete, so that most deleted rows are still there. */
static void delete_and_restore(void)
{
    struct buf cmd = BUF_INIT;
    const uint64_t id = ++totals.restores;
    save_snapshot();
    reg_command_restore(&cmd, REG_CMD_RESTORE_BEGIN,
                        &(struct reg_restore){id, snapshot.n_rows, buf_slice(&snapshot.header)});
    apply(&cmd, 1);
    reg_command_restore(&cmd, REG_CMD_RESTORE_ROWS,
                        &(struct reg_restore){id, 0, buf_slice(&snapshot.rows)});
    apply(&cmd, 1);
    reg_command_kv(&cmd, &(struct reg_kv_op){.verb = REG_KV_DELETE_TREE, .key = random_prefix()});
    apply(&cmd, 1);
    reg_command_restore(&cmd, REG_CMD_RESTORE_END,
                        &(struct reg_restore){.id = id, .count = snapshot.n_rows});
    apply(&cmd, 1);
    buf_fini(&snapshot.header);
    buf_fini(&snapshot.rows);
    snapshot.n_rows = 0;
}

static void update_index(void)
{
    lazy.reg->tables->history.index_slack = 0;
    while (reg_tidy(lazy.reg, 0)) {
    }
}

static void run_step(unsigned step)
{
    static uint64_t entry_ends[STEPS]; /* The leader cuts the history only at these indexes. */
    struct buf cmd = BUF_INIT;
    const unsigned n = pick(4) == 0 ? 3 : 1;
    eager.reg->gc->inline_max_us = UINT32_MAX / 2;
    lazy.reg->gc->inline_max_us = pick(4) == 0 ? 20 : 0;
    lazy.reg->gc->inline_rows_min = 0;
    lazy.reg->gc->step_us = pick(4) == 0 ? 40 : 1;
    for (unsigned i = 0; i < n; i++) {
        add_random_command(&cmd);
    }
    apply(&cmd, n);
    entry_ends[step] = reg_published_index(lazy.reg);
    const int event = pick(200);
    if (event < 40) {
        update_index();
    } else if (event < 50) {
        apply(&cmd, 0);
    } else if (event < 52) {
        delete_and_restore();
    } else if (event < 53) {
        test_store_reopen(&lazy, true);
    } else if (event < 55) {
        const uint64_t index = entry_ends[pick((int)step + 1)];
        reg_command_history(&cmd,
                            &(struct reg_history_op){.verb = REG_HISTORY_FORGET, .index = index});
        apply(&cmd, 1);
    }
}

static void lazy_deletion_and_indexing_do_not_change_the_log(void **state)
{
    (void)state;
    for (seed = first_seed; seed < first_seed + rounds; seed++) {
        struct buf cmd = BUF_INIT;
        rng_seed(&rng, seed);
        lazy = eager = (struct test_store){.history_bytes = 1 << 30};
        test_store_open(&lazy);
        test_store_open(&eager);
        for (unsigned step = 0; step < STEPS; step++) {
            run_step(step);
            compare(step % 4 == 0);
        }
        while (reg_gc_due(lazy.reg, &cmd)) {
            apply(&cmd, 1);
        }
        update_index();
        compare(40);
        test_store_close(&lazy);
        test_store_close(&eager);
    }
    print_message("%lu queries (%lu before garbage collection), %lu changes, %lu restores\n",
                  totals.queries, totals.pending, totals.changes, totals.restores);
    assert_true(totals.pending > 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lazy_deletion_and_indexing_do_not_change_the_log),
    };
    first_seed = argc > 1 ? strtoull(argv[1], NULL, 10) : first_seed;
    rounds = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : rounds;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
