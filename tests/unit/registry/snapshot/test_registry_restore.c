/* registry/: a restore builds the new state beside the old one, over many commits. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/rand.h"
#include "registry/batch.h"
#include "registry/catalog/condition.h"
#include "registry/core/state.h"
#include "registry/history/history.h"
#include "registry/machine/machine.h"
#include "registry/routes/route.h"
#include "registry/snapshot/restore_options.h"
#include "registry/snapshot/snapshot.h"
#include "registry/storage/sums.h"
#include "tests/support/store.h"

enum { ROWS_EACH = 7, MINUTE = 60 };
#define SECOND ((int64_t)1000000000)

static struct test_store S;

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

/* Apply the commands of @cmd, @n of them, as one entry. Returns the last result. */
static struct reg_result apply(struct buf *cmd, unsigned n, int64_t passed_ns)
{
    struct buf entry = BUF_INIT;
    struct reg_result results[4];
    unsigned got = 0;
    assert_true(n <= 4);
    reg_batch_begin(&entry, 0);
    buf_add_slice(&entry, buf_slice(cmd));
    reg_batch_end(&entry, n);
    assert_true(buf_ok(&entry));
    reg_batch_set_elapsed(entry.p, (uint16_t)(passed_ns / REG_STEP_NS));
    reg_apply(S.reg, ++S.raft_index, 1, buf_slice(&entry), results, 4, &got);
    reg_commit(S.reg);
    assert_int_equal(got, n);
    buf_fini(&entry);
    buf_reset(cmd);
    return results[n - 1];
}

static struct reg_result command(enum reg_command_type type,
                                 uint64_t id,
                                 uint64_t count,
                                 struct slice bytes)
{
    struct buf cmd = BUF_INIT;
    reg_command_restore(&cmd, type, &(struct reg_restore){id, count, bytes});
    struct reg_result r = apply(&cmd, 1, 0);
    buf_fini(&cmd);
    return r;
}

/* ---- an archive, cut into pieces ---- */

enum { PIECES_MAX = 256 };

struct pieces {
    struct state_header header;
    struct buf body;
    struct buf at[PIECES_MAX];
    unsigned n;
    uint64_t rows;
};

static int on_header(void *arg, const struct state_header *h, struct slice body)
{
    struct pieces *p = arg;
    p->header = *h;
    buf_add_slice(&p->body, body);
    return 0;
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct pieces *p = arg;
    p->n += p->rows++ % ROWS_EACH == 0;
    assert_true(p->n <= PIECES_MAX);
    state_row_encode(&p->at[p->n - 1], table, key, value);
    return 0;
}

static int to_reader(void *arg, struct slice bytes)
{
    return archive_reader_feed(arg, bytes, NULL);
}

/* Do the sums that are stored fit the rows? Then a copy of the files proves to be whole. */
static void check_sums(void)
{
    struct sums stored;
    struct sums found;
    struct tx *tx = reg_read_tx_new(S.reg);
    tx_read_begin(tx);
    assert_true(tx_sums(tx, &stored));
    tx_sum_rows(tx, &found);
    tx_read_end(tx);
    tx_read_free(tx);
    assert_true(sums_equal(&stored, &found));
}

/* All that the store holds. */
static void save(struct pieces *p)
{
    const struct state_visitor visitor = {on_header, on_row, p};
    const struct reg_snapshot_by by = {"id", "127.0.0.1:8300", 0};
    check_sums();
    *p = (struct pieces){.n = 0};
    struct archive_reader *r = archive_reader_new(&visitor, 64 * 1024 * 1024);
    const struct archive_sink sink = {to_reader, r};
    struct archive_meta meta;
    uint64_t rows;
    uint64_t index;
    assert_int_equal(reg_snapshot_write(S.reg, &sink, &by, &index, NULL), 0);
    assert_int_equal(archive_reader_end(r, &meta, &rows, NULL), 0);
    archive_reader_free(r);
}

static void pieces_fini(struct pieces *p)
{
    buf_fini(&p->body);
    for (unsigned i = 0; i < p->n; i++) {
        buf_fini(&p->at[i]);
    }
}

static bool same(const struct pieces *a, const struct pieces *b)
{
    bool eq = a->rows == b->rows && slice_eq(buf_slice(&a->body), buf_slice(&b->body));
    for (unsigned i = 0; eq && i < a->n; i++) {
        eq = slice_eq(buf_slice(&a->at[i]), buf_slice(&b->at[i]));
    }
    return eq;
}

static void begin(const struct pieces *p, uint64_t id)
{
    assert_int_equal(command(REG_CMD_RESTORE_BEGIN, id, p->rows, buf_slice(&p->body)).status, 0);
}

static struct reg_result piece(const struct pieces *p, uint64_t id, unsigned i)
{
    return command(REG_CMD_RESTORE_ROWS, id, i, buf_slice(&p->at[i]));
}

static struct reg_result end(const struct pieces *p, uint64_t id)
{
    return command(REG_CMD_RESTORE_END, id, p->rows, slice_of(NULL, 0));
}

static struct reg_result restore(const struct pieces *p, uint64_t id)
{
    begin(p, id);
    for (unsigned i = 0; i < p->n; i++) {
        assert_int_equal(piece(p, id, i).status, 0);
    }
    return end(p, id);
}

/* ---- a state of all kinds ---- */

static void fill(struct rng *rng, unsigned steps)
{
    char node[16];
    char id[16];
    char key[32];
    for (unsigned i = 0; i < steps; i++) {
        (void)snprintf(node, sizeof node, "n%u", (unsigned)rng_below(rng, 6));
        (void)snprintf(id, sizeof id, "web%u", (unsigned)rng_below(rng, 9));
        switch (rng_below(rng, 6)) {
            case 0:
                test_node(&S, node, "10.0.0.1");
                break;
            case 1:
                test_node(&S, node, "10.0.0.2");
                test_service(&S, node, id, "web", "10.0.0.2", 80, "route:/a", "passing");
                break;
            case 2:
                test_deregister(&S, node, rng_below(rng, 2) == 0 ? id : "", "");
                break;
            case 3:
                (void)snprintf(key, sizeof key, "routes/web/%u", (unsigned)rng_below(rng, 4));
                test_put(&S, key, "/b");
                break;
            default:
                (void)snprintf(key, sizeof key, "k/%u", (unsigned)rng_below(rng, 50));
                test_put(&S, key, node);
                break;
        }
    }
}

static void register_one(const struct reg_register *c)
{
    struct buf cmd = BUF_INIT;
    reg_command_register(&cmd, c);
    (void)apply(&cmd, 1, 0); /* a name may be taken */
    buf_fini(&cmd);
}

/* A server has one of two names, and the id that goes with its number. */
static void fill_server(struct rng *rng, struct slice name, const char *address)
{
    char id[16];
    const struct reg_check health = {.check_id = SLICE_LIT("serfHealth"),
                                     .status = SLICE_LIT("passing"),
                                     .origin = REG_ORIGIN_SYSTEM};
    (void)snprintf(id, sizeof id, "id-%c", name.p[1]);
    register_one(&(struct reg_register){
        .flags = REG_REG_NODE | REG_REG_SERVICE | REG_REG_KEEP_STATUS,
        .node = {.name = name, .id = slice_str(id), .address = slice_str(address)},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
        .checks = &health,
        .n_checks = rng_below(rng, 4) > 0});
}

/* Instances of each origin on servers' nodes, as agents, hosts without one, and the catalog
 * register them. */
static void fill_servers(struct rng *rng, unsigned steps)
{
    static const uint8_t origins[] = {REG_ORIGIN_CATALOG, REG_ORIGIN_AGENT, REG_ORIGIN_CLUSTER,
                                      REG_ORIGIN_CLUSTER};
    for (unsigned i = 0; i < steps; i++) {
        char node[16];
        char id[16];
        char address[16];
        (void)snprintf(node, sizeof node, "%c%u", rng_below(rng, 8) == 0 ? 't' : 's',
                       (unsigned)rng_below(rng, 3));
        (void)snprintf(id, sizeof id, "web%u", (unsigned)rng_below(rng, 12));
        (void)snprintf(address, sizeof address, "10.0.0.%u", (unsigned)rng_below(rng, 2));
        const unsigned what = (unsigned)rng_below(rng, 10);
        const uint8_t origin = origins[rng_below(rng, 4)];
        if (what < 2) {
            fill_server(rng, slice_str(node), address);
        } else if (what < 3) {
            test_deregister(&S, node, id, "");
        } else {
            const struct reg_check c = {
                .check_id = slice_str(id),
                .service_id = slice_str(id),
                .status = slice_str(rng_below(rng, 2) == 0 ? "passing" : "critical"),
                .origin = origin == REG_ORIGIN_CLUSTER ? REG_ORIGIN_AGENT : origin};
            register_one(&(struct reg_register){
                .flags = REG_REG_SERVICE | (origin == REG_ORIGIN_CATALOG ? 0u : REG_REG_MOVE),
                .node = {.name = slice_str(node)},
                .service = {.id = slice_str(id),
                            .name = SLICE_LIT("web"),
                            .address = slice_str(address),
                            .port = origin == REG_ORIGIN_CLUSTER ? 1 : (int32_t)rng_below(rng, 2),
                            .origin = origin},
                .checks = &c,
                .n_checks = (unsigned)rng_below(rng, 2)});
        }
    }
}

/* ---- tests ---- */

/* Appends the records of @s, of its node, and of the checks of both. */
static void describe_instance(const struct reg_service *s, struct buf *out)
{
    struct reg_iter it;
    struct reg_check c;
    struct reg_node node;
    assert_true(reg_node_find(S.rd, s->node, &node));
    reg_node_encode(out, &node);
    reg_service_encode(out, s);
    for (int own = 0; own < 2; own++) {
        reg_instance_checks(S.rd, &it, s->node, own ? s->id : slice_of(NULL, 0));
        while (reg_checks_next(&it, &c)) {
            reg_check_encode(out, &c);
        }
        reg_iter_end(&it);
    }
}

/* Describes the instances that are not critical, or with @all every instance. Each description is
 * written with buf_put_bytes(). A non-zero @index selects the state at that index. */
static void describe_instances(bool all, uint64_t index, struct buf *out)
{
    struct reg_iter it;
    struct reg_service s;
    struct reg_condition condition;
    reg_read_begin(S.rd);
    assert_int_equal(index == 0 ? 0 : reg_read_at(S.rd, index), 0);
    reg_instances(S.rd, &it, SLICE_LIT("web"));
    while (reg_instances_next(&it, &s)) {
        struct buf one = BUF_INIT;
        reg_condition(S.rd, &s, &condition);
        if (all || condition.state < REG_IS_CRITICAL) {
            describe_instance(&s, &one);
            buf_put_bytes(out, buf_slice(&one));
        }
        buf_fini(&one);
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
}

static bool contains_all(const struct buf *whole, const struct buf *part)
{
    bool found = true;
    for (struct rd it = rd_of(buf_slice(part)); found && rd_left(&it) > 0;) {
        const struct slice one = rd_bytes(&it);
        found = whole->len > 0 && memmem(whole->p, whole->len, one.p, one.len) != NULL;
    }
    return found;
}

/* Restores an earlier random state, checks the live instances, and saves the result in @after. */
static void restore_random_state(uint64_t seed, uint64_t history_bytes, struct pieces *after)
{
    struct pieces archive;
    struct rng rng;
    struct buf all[3] = {BUF_INIT, BUF_INIT, BUF_INIT};
    struct buf healthy[2] = {BUF_INIT, BUF_INIT};
    test_store_close(&S);
    S.history_bytes = history_bytes;
    test_store_open(&S);
    rng_seed(&rng, seed);
    fill_servers(&rng, 60);
    fill(&rng, 30);
    save(&archive);
    fill_servers(&rng, 40);
    fill(&rng, 20);
    const uint64_t index = reg_published_index(S.reg);
    describe_instances(true, 0, &all[0]);
    describe_instances(false, 0, &healthy[0]);
    assert_int_equal(restore(&archive, 1).status, 0);
    describe_instances(true, 0, &all[1]);
    describe_instances(false, 0, &healthy[1]);
    assert_true(contains_all(&all[1], &all[0]));
    assert_true(slice_eq(buf_slice(&healthy[0]), buf_slice(&healthy[1])));
    if (history_bytes > 0) {
        describe_instances(true, index, &all[2]);
        assert_true(slice_eq(buf_slice(&all[0]), buf_slice(&all[2])));
    }
    save(after);
    pieces_fini(&archive);
    for (int i = 0; i < 3; i++) {
        buf_fini(&all[i]);
    }
    buf_fini(&healthy[0]);
    buf_fini(&healthy[1]);
    S.history_bytes = 0;
}

/* Servers with and without history use different methods, and must reach the same rows. */
static void live_instances_are_unchanged_and_no_other_is_healthy(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct pieces after[2];
        restore_random_state(seed, 0, &after[0]);
        restore_random_state(seed, 1 << 24, &after[1]);
        assert_true(same(&after[0], &after[1]));
        pieces_fini(&after[0]);
        pieces_fini(&after[1]);
    }
}

static void unknown_options_are_refused(void **state)
{
    (void)state;
    struct pieces archive;
    test_put(&S, "k", "v");
    save(&archive);
    buf_put_u8(&archive.body, REG_RESTORE_OPTIONS + 1);
    const struct slice body = buf_slice(&archive.body);
    assert_int_equal(command(REG_CMD_RESTORE_BEGIN, 1, archive.rows, body).status, E_UNSUPPORTED);
    pieces_fini(&archive);
}

static void it_goes_on_after_a_restart(void **state)
{
    (void)state;
    struct pieces after[2];
    for (int restarts = 0; restarts < 2; restarts++) {
        struct pieces archive;
        struct rng rng;
        test_store_close(&S);
        test_store_open(&S);
        rng_seed(&rng, 3);
        fill(&rng, 100);
        save(&archive);
        fill(&rng, 50);
        begin(&archive, 1);
        for (unsigned i = 0; i < archive.n; i++) {
            if (restarts == 1) {
                test_store_reopen(&S, true);
            }
            assert_int_equal(piece(&archive, 1, i).status, 0);
        }
        if (restarts == 1) {
            test_store_reopen(&S, true);
        }
        assert_int_equal(end(&archive, 1).status, 0);
        test_store_reopen(&S, true);
        save(&after[restarts]);
        pieces_fini(&archive);
    }
    assert_true(same(&after[0], &after[1]));
    pieces_fini(&after[0]);
    pieces_fini(&after[1]);
}

/* The old state is removed later, a little at a time, and a new restore need not wait for that. */
static void what_is_left_goes_by_the_way(void **state)
{
    (void)state;
    struct pieces archive;
    struct pieces after;
    struct rng rng;
    rng_seed(&rng, 8);
    fill(&rng, 100);
    for (unsigned i = 0; i < 500; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "more/%u", i);
        test_put(&S, key, "x");
    }
    save(&archive);
    while (reg_tidy(S.reg, 1000000)) { /* it looks once after each start */
    }
    for (uint64_t id = 1; id <= 3; id++) {
        begin(&archive, 10 * id); /* given up */
        assert_int_equal(piece(&archive, 10 * id, 0).status, 0);
        assert_int_equal(restore(&archive, id).status, 0);
        (void)reg_tidy(S.reg, 0);
    }
    begin(&archive, 4);
    assert_int_equal(piece(&archive, 4, 0).status, 0);
    unsigned steps = 0;
    while (reg_tidy(S.reg, 1)) { /* one row, or a short table */
        steps++;
        if (steps % 100 == 0) {
            test_store_reopen(&S, true);
        }
    }
    assert_true(steps > 10);
    for (unsigned i = 1; i < archive.n; i++) { /* what is under way has stayed */
        assert_int_equal(piece(&archive, 4, i).status, 0);
    }
    assert_int_equal(end(&archive, 4).status, 0);
    save(&after);
    assert_int_equal(after.rows, archive.rows);
    pieces_fini(&archive);
    pieces_fini(&after);
}

static void what_comes_twice_counts_once(void **state)
{
    (void)state;
    struct pieces archive;
    struct rng rng;
    rng_seed(&rng, 4);
    fill(&rng, 100);
    save(&archive);
    begin(&archive, 1);
    for (unsigned i = 0; i < archive.n; i++) {
        assert_int_equal(piece(&archive, 1, i).status, 0);
        assert_int_equal(piece(&archive, 1, i).status, 0);
        assert_int_equal(piece(&archive, 1, i / 2).status, 0);
    }
    struct reg_result first = end(&archive, 1);
    assert_int_equal(first.status, 0);
    test_put(&S, "later", "x");
    struct reg_result second = end(&archive, 1);
    assert_int_equal(second.status, 0);
    assert_int_equal(second.index, first.index);
    assert_false(second.changed);
    struct reg_kv kv;
    reg_read_begin(S.rd);
    assert_true(reg_kv_find(S.rd, SLICE_LIT("later"), &kv));
    reg_read_end(S.rd);
    assert_int_equal(piece(&archive, 1, 0).status, E_CANCELED);
    assert_int_equal(end(&archive, 2).status, E_CANCELED);
    pieces_fini(&archive);
}

static void one_that_does_not_go_on_is_forgotten(void **state)
{
    (void)state;
    struct pieces archive;
    struct buf cmd = BUF_INIT;
    struct rng rng;
    rng_seed(&rng, 6);
    fill(&rng, 100);
    save(&archive);
    begin(&archive, 1);
    for (unsigned i = 0; i < 3; i++) { /* each piece gives it time again */
        reg_command_kv(&cmd, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("x")});
        (void)apply(&cmd, 1, 10 * MINUTE * SECOND);
        assert_int_equal(piece(&archive, 1, i).status, 0);
    }
    reg_command_kv(&cmd, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("x")});
    (void)apply(&cmd, 1, 16 * MINUTE * SECOND);
    assert_int_equal(piece(&archive, 1, 3).status, E_CANCELED);
    assert_int_equal(restore(&archive, 2).status, 0);
    buf_fini(&cmd);
    pieces_fini(&archive);
}

/* No leader writes it, but another server's bytes are input. */
static void its_end_among_other_commands_is_refused(void **state)
{
    (void)state;
    struct pieces archive;
    struct buf cmd = BUF_INIT;
    struct rng rng;
    rng_seed(&rng, 7);
    fill(&rng, 50);
    save(&archive);
    begin(&archive, 1);
    for (unsigned i = 0; i < archive.n; i++) {
        assert_int_equal(piece(&archive, 1, i).status, 0);
    }
    reg_command_kv(&cmd, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("x")});
    reg_command_restore(&cmd, REG_CMD_RESTORE_END, &(struct reg_restore){1, archive.rows, {0}});
    assert_int_equal(apply(&cmd, 2, 0).status, E_INVAL);
    assert_int_equal(end(&archive, 1).status, 0);
    buf_fini(&cmd);
    pieces_fini(&archive);
}

#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(live_instances_are_unchanged_and_no_other_is_healthy),
        T(unknown_options_are_refused),
        T(it_goes_on_after_a_restart),
        T(what_is_left_goes_by_the_way),
        T(what_comes_twice_counts_once),
        T(one_that_does_not_go_on_is_forgotten),
        T(its_end_among_other_commands_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
