/* registry/catalog/owned.h: instances that change hosts, by registration and because a host is gone. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "registry/catalog/move.h"
#include "registry/catalog/owned.h"
#include "tests/support/store.h"

static struct test_store S;

/* A server's own entries, as far as they matter here. */
static void server(const char *name)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check health = {.check_id = SLICE_LIT("serfHealth"),
                                     .status = SLICE_LIT("passing"),
                                     .origin = REG_ORIGIN_SYSTEM};
    const struct reg_register c = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = slice_str(name), .address = SLICE_LIT("10.0.0.9")},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
        .checks = &health,
        .n_checks = 1,
    };
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    server("a");
    server("b");
    server("c");
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

struct wish {
    const char *node;
    const char *id;
    const char *address;
    int port;
    uint8_t origin;
    const char *check; /* its id; NULL: none */
};

static struct reg_result put(const struct wish *w)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check check = {.check_id = slice_str(w->check == NULL ? "" : w->check),
                                    .service_id = slice_str(w->id),
                                    .origin = REG_ORIGIN_AGENT};
    const struct reg_register c = {
        .flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS | REG_REG_MOVE,
        .node.name = slice_str(w->node),
        .service = {.id = slice_str(w->id),
                    .name = SLICE_LIT("web"),
                    .address = slice_str(w->address),
                    .port = w->port,
                    .origin = w->origin},
        .checks = &check,
        .n_checks = w->check == NULL ? 0 : 1,
    };
    reg_command_register(&cmd, &c);
    struct reg_result r = test_store_apply(&S, &cmd, 0);
    buf_fini(&cmd);
    return r;
}

static void set_status(const char *node, const char *check, const char *status)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check_status c = {.node = slice_str(node),
                                       .check_id = slice_str(check),
                                       .status = slice_str(status),
                                       .output = SLICE_LIT("fine")};
    reg_command_check_status(&cmd, &c);
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

/* @to: names, NULL at the end. */
static struct reg_result rehome(const char *node, const char *const *to)
{
    struct buf cmd = BUF_INIT;
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &list);
    for (; *to != NULL; to++) {
        reg_list_add(&lb, slice_str(*to));
    }
    const struct reg_rehome c = {.node = slice_str(node), .to = reg_list_end(&lb)};
    reg_command_rehome(&cmd, &c);
    struct reg_result r = test_store_apply(&S, &cmd, 0);
    buf_fini(&list);
    buf_fini(&cmd);
    return r;
}

/* The nodes that have an instance @id, as "a,b". */
static const char *homes(const char *id)
{
    static char text[64];
    struct reg_service s;
    size_t n = 0;
    text[0] = '\0';
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    for (const char *node = "a\0b\0c\0"; *node != '\0'; node += 2) {
        if (reg_service_find(S.rd, slice_str(node), slice_str(id), &s)) {
            n += (size_t)snprintf(text + n, sizeof text - n, "%s%s", n == 0 ? "" : ",", node);
        }
    }
    reg_read_end(S.rd);
    return text;
}

static uint64_t index_of(enum reg_watch_kind kind, const char *name)
{
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    uint64_t index = reg_index(S.rd, kind, slice_str(name));
    reg_read_end(S.rd);
    return index;
}

/* What of the check is kept by a move, as text. */
static const char *check_of(const char *node, const char *id, uint64_t *created)
{
    static char text[64];
    struct reg_check c;
    text[0] = '\0';
    reg_read_begin(S.rd);
    if (reg_check_find(S.rd, slice_str(node), slice_str(id), &c)) {
        *created = c.create_index;
        (void)snprintf(text, sizeof text, "%.*s %.*s of %.*s", (int)c.status.len, c.status.p,
                       (int)c.output.len, c.output.p, (int)c.service_id.len, c.service_id.p);
    }
    reg_read_end(S.rd);
    return text;
}

static const struct wish web = {"a", "w1", "10.1.0.1", 80, REG_ORIGIN_CLUSTER, "alive"};

static void test_the_same_instance_registered_elsewhere_moves(void **state)
{
    (void)state;
    struct wish w = web;
    uint64_t created = 0;
    uint64_t then = 0;
    struct reg_service s;
    assert_int_equal(put(&w).status, 0);
    set_status("a", "alive", "passing");
    assert_string_equal(check_of("a", "alive", &created), "passing fine of w1");
    uint64_t index = index_of(REG_W_SERVICE, "web");
    uint64_t map = index_of(REG_W_SERVICES, "");

    w.node = "b";
    struct reg_result r = put(&w);
    assert_int_equal(r.status, 0);
    assert_string_equal(homes("w1"), "b");
    assert_string_equal(check_of("a", "alive", &then), "");
    assert_string_equal(check_of("b", "alive", &then), "passing fine of w1");
    assert_int_equal(then, created);
    assert_true(index_of(REG_W_SERVICE, "web") > index);
    assert_int_equal(index_of(REG_W_SERVICES, ""), map); /* names and tags are as they were */
    assert_int_equal(index_of(REG_W_NODE, "a"), r.index);
    assert_int_equal(index_of(REG_W_NODE_CHECKS, "a"), r.index);
    reg_read_begin(S.rd);
    assert_true(reg_owned_find(S.rd, SLICE_LIT("w1"), NULL, &s));
    assert_int_equal(s.create_index, created);
    assert_int_equal(s.modify_index, r.index);
    reg_read_end(S.rd);
    assert_false(put(&w).changed);
}

static void test_what_moves_and_what_does_not(void **state)
{
    (void)state;
    enum { OWN = REG_ORIGIN_CLUSTER, HERE = REG_ORIGIN_AGENT, FILED = REG_ORIGIN_FILE };
    static const struct {
        struct wish first, then;
        const char *homes;
    } rows[] = {
        {{"a", "1", "10.1.0.1", 80, OWN, NULL}, {"b", "1", "10.1.0.1", 81, OWN, NULL}, "b"},
        {{"a", "9", "10.1.0.1", 80, HERE, NULL}, {"b", "9", "10.1.0.1", 81, OWN, NULL}, "a,b"},
        {{"a", "2", "10.1.0.1", 80, OWN, NULL}, {"b", "2", "10.1.0.2", 80, OWN, NULL}, "a,b"},
        {{"a", "3", "10.1.0.1", 80, HERE, NULL}, {"b", "3", "10.1.0.1", 80, OWN, NULL}, "b"},
        {{"a", "4", "10.1.0.1", 80, OWN, NULL}, {"b", "4", "10.1.0.1", 80, HERE, NULL}, "b"},
        {{"a", "5", "127.0.0.1", 80, HERE, NULL}, {"b", "5", "127.0.0.1", 80, HERE, NULL}, "a,b"},
        {{"a", "6", "", 80, HERE, NULL}, {"b", "6", "", 80, HERE, NULL}, "a,b"},
        {{"a", "7", "10.1.0.1", 80, FILED, NULL}, {"b", "7", "10.1.0.1", 80, OWN, NULL}, "a,b"},
        {{"a", "8", "10.1.0.1", 80, REG_ORIGIN_CATALOG, NULL},
         {"b", "8", "10.1.0.1", 80, OWN, NULL},
         "a,b"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(put(&rows[i].first).status, 0);
        assert_int_equal(put(&rows[i].then).status, 0);
        if (strcmp(homes(rows[i].then.id), rows[i].homes) != 0) {
            fail_msg("row %zu: on %s, expected %s", i, homes(rows[i].then.id), rows[i].homes);
        }
    }
}

/* Instance @id with the check @check at @address registers, but not in the place of another host's.
 */
static int put_own(const char *node, const char *id, const char *address, const char *check)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check k = {
        .check_id = slice_str(check), .service_id = slice_str(id), .origin = REG_ORIGIN_AGENT};
    reg_command_register(&cmd, &(struct reg_register){
                                   .flags = REG_REG_SERVICE | REG_REG_MOVE | REG_REG_OWN_IDS,
                                   .node.name = slice_str(node),
                                   .service = {.id = slice_str(id),
                                               .name = SLICE_LIT("web"),
                                               .address = slice_str(address),
                                               .origin = REG_ORIGIN_CLUSTER},
                                   .checks = &k,
                                   .n_checks = 1,
                               });
    int status = test_store_apply(&S, &cmd, 0).status;
    buf_fini(&cmd);
    return status;
}

/* A script writes a tag to @node, where it saw "pg", directly or in a transaction. */
static void write_tag(const char *node, const char *name, const char *address, bool txn)
{
    struct buf cmd = BUF_INIT;
    struct reg_service s = {.node = slice_str(node),
                            .id = SLICE_LIT("pg"),
                            .name = slice_str(name),
                            .address = slice_str(address),
                            .port = 80,
                            .origin = REG_ORIGIN_CATALOG};
    if (txn) {
        const struct reg_txn_op op = {.kind = REG_TXN_SERVICE, .verb = REG_TXN_SET, .service = s};
        reg_command_txn(&cmd, &(struct reg_txn){.ops = &op, .n = 1});
    } else {
        reg_command_register(
            &cmd, &(struct reg_register){
                      .flags = REG_REG_NODE | REG_REG_SERVICE,
                      .node = {.name = slice_str(node), .address = SLICE_LIT("10.0.0.9")},
                      .service = s});
    }
    const struct reg_result out = test_store_apply(&S, &cmd, 0);
    assert_int_equal(out.status, 0);
    assert_true(!txn || out.payload_len > 4); /* it shows what it wrote */
    free(out.payload);
    buf_fini(&cmd);
}

/* Between the look and the command it moved: no second one may come to be. */
static void test_what_is_written_of_an_instance_that_moved_follows_it(void **state)
{
    (void)state;
    static const struct {
        const char *node, *name, *address;
        bool there; /* it is at that node then */
    } rows[] = {
        {"b", "web", "10.1.0.1", false}, {"b", "web", "", false},
        {"a", "web", "10.1.0.1", true},  {"b", "other", "10.1.0.1", true},
        {"b", "web", "10.1.0.2", true},  {"plain", "web", "10.1.0.1", true},
    };
    (void)test_node(&S, "plain", "10.0.0.7");
    for (size_t i = 0; i < 2 * sizeof rows / sizeof rows[0]; i++) {
        const size_t n = i / 2;
        assert_int_equal(put_own("a", "pg", "10.1.0.1", "alive"), 0);
        write_tag(rows[n].node, rows[n].name, rows[n].address, i % 2 == 1);
        if (test_deregister(&S, rows[n].node, "pg", "").ok != rows[n].there) {
            fail_msg("row %zu: also on %s", n, homes("pg"));
        }
        (void)test_deregister(&S, "a", "pg", "");
    }
}

static void test_a_moving_instance_replaces_what_has_its_id(void **state)
{
    (void)state;
    struct wish w = {"a", "w", "10.1.0.1", 80, REG_ORIGIN_CLUSTER, "c"};
    struct wish other = {"b", "w", "10.1.0.2", 80, REG_ORIGIN_CLUSTER, "c"};
    assert_int_equal(put(&w).status, 0);
    assert_int_equal(put(&other).status, 0);
    assert_string_equal(homes("w"), "a,b");
    w.node = "b";
    assert_int_equal(put(&w).status, 0);
    assert_string_equal(homes("w"), "b");
}

static void test_a_dead_host_loses_its_own_to_the_others(void **state)
{
    (void)state;
    static const char *const live[] = {"b", "c", NULL};
    unsigned on_b = 0;
    char id[16];
    char check[16];
    uint64_t created;
    for (int i = 0; i < 100; i++) {
        (void)snprintf(id, sizeof id, "w%d", i);
        (void)snprintf(check, sizeof check, "c%d", i);
        struct wish w = {"a", id, "10.1.0.1", i + 1, REG_ORIGIN_CLUSTER, check};
        assert_int_equal(put(&w).status, 0);
        set_status("a", check, "passing");
    }
    struct wish bound = {"a", "bound", "", 80, REG_ORIGIN_AGENT, "cb"};
    assert_int_equal(put(&bound).status, 0);

    struct reg_result r = rehome("a", live);
    assert_int_equal(r.status, 0);
    assert_true(r.changed);
    assert_false(r.ok); /* that was all */
    assert_string_equal(homes("bound"), "a");
    assert_string_equal(homes("consul"), "a,b,c");
    for (int i = 0; i < 100; i++) {
        (void)snprintf(id, sizeof id, "w%d", i);
        (void)snprintf(check, sizeof check, "c%d", i);
        char home[8];
        (void)snprintf(home, sizeof home, "%s", homes(id));
        assert_int_equal(strlen(home), 1);
        assert_true(home[0] != 'a');
        assert_true(strncmp(check_of(home, check, &created), "passing", 7) == 0);
        on_b += home[0] == 'b';
    }
    assert_in_range(on_b, 30, 70);
    assert_false(rehome("a", live).changed);
}

static void test_a_command_moves_so_many_and_says_that_there_are_more(void **state)
{
    (void)state;
    static const char *const live[] = {"b", NULL};
    char id[16];
    for (int i = 0; i < REG_REHOME_MAX + 1; i++) {
        (void)snprintf(id, sizeof id, "w%d", i);
        struct wish w = {"a", id, "10.1.0.1", i + 1, REG_ORIGIN_CLUSTER, NULL};
        assert_int_equal(put(&w).status, 0);
    }
    assert_true(rehome("a", live).ok);
    reg_read_begin(S.rd);
    assert_true(reg_owned_any(S.rd, SLICE_LIT("a")));
    reg_read_end(S.rd);
    assert_false(rehome("a", live).ok);
    reg_read_begin(S.rd);
    assert_false(reg_owned_any(S.rd, SLICE_LIT("a")));
    reg_read_end(S.rd);
}

/* The server registers its node under this name. */
static struct reg_result name_server(const char *name)
{
    struct buf cmd = BUF_INIT;
    const struct reg_register c = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.id = SLICE_LIT("11111111-2222-3333-4444-555555555555"),
                 .name = slice_str(name),
                 .address = SLICE_LIT("10.0.0.9")},
        .service = {
            .id = SLICE_LIT("consul"), .name = SLICE_LIT("consul"), .origin = REG_ORIGIN_SYSTEM}};
    reg_command_register(&cmd, &c);
    struct reg_result r = test_store_apply(&S, &cmd, 0);
    assert_int_equal(r.status, 0);
    buf_fini(&cmd);
    return r;
}

static unsigned count_on(const char *node)
{
    struct reg_iter it;
    struct reg_service s;
    unsigned n = 0;
    reg_read_begin(S.rd);
    reg_node_services(S.rd, &it, slice_str(node));
    while (reg_node_services_next(&it, &s)) {
        n += s.origin == REG_ORIGIN_AGENT;
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
    return n;
}

/* Others wait for the command that moves them: so it moves some, and comes again. */
static void test_a_server_with_another_name_takes_its_instances_along(void **state)
{
    (void)state;
    enum { N = 700 };
    char id[16];
    char check[16];
    unsigned commands = 1;
    struct reg_node node;
    assert_true(name_server("old").ok);
    for (int i = 0; i < N; i++) {
        (void)snprintf(id, sizeof id, "w%d", i);
        (void)snprintf(check, sizeof check, "c%d", i);
        struct wish w = {"old", id, "", i + 1, REG_ORIGIN_AGENT, check};
        assert_int_equal(put(&w).status, 0);
        set_status("old", check, "passing");
    }
    for (; !name_server("new").ok; commands++) {
        assert_true(commands < N);
        assert_true(count_on("new") > 0);
        assert_int_equal(count_on("old") + count_on("new"), N);
    }
    assert_true(commands > 1);
    assert_int_equal(count_on("new"), N);
    reg_read_begin(S.rd);
    assert_false(reg_node_find(S.rd, SLICE_LIT("old"), &node));
    assert_true(reg_node_find(S.rd, SLICE_LIT("new"), &node));
    assert_int_equal(node.id.len, 36);
    struct reg_check c;
    for (int i = 0; i < N; i++) {
        (void)snprintf(check, sizeof check, "c%d", i);
        assert_true(reg_check_find(S.rd, SLICE_LIT("new"), slice_str(check), &c));
        assert_true(slice_is(c.status, "passing"));
    }
    reg_read_end(S.rd);
    assert_false(name_server("new").changed);
}

/* Its name may change again, or back, before all have moved. */
static void test_a_server_whose_name_changes_again_loses_nothing(void **state)
{
    (void)state;
    enum { N = 700 };
    static const char *const last[] = {"old", "newest"};
    char id[16];
    struct reg_node node;
    for (unsigned way = 0; way < 2; way++) {
        assert_true(name_server("old").ok);
        for (int i = 0; i < N; i++) {
            (void)snprintf(id, sizeof id, "w%d", i);
            struct wish w = {"old", id, "", i + 1, REG_ORIGIN_AGENT, NULL};
            assert_int_equal(put(&w).status, 0);
        }
        assert_false(name_server("new").ok);
        assert_true(count_on("new") > 0);
        for (unsigned i = 0; !name_server(last[way]).ok; i++) {
            assert_true(i < N);
        }
        assert_int_equal(count_on(last[way]), N);
        reg_read_begin(S.rd);
        assert_false(reg_node_find(S.rd, SLICE_LIT("new"), &node));
        assert_true(reg_node_find(S.rd, slice_str(last[way]), &node));
        assert_int_equal(node.id.len, 36);
        reg_read_end(S.rd);
    }
}

static void test_who_has_the_id_already_cannot_be_the_new_host(void **state)
{
    (void)state;
    static const char *const live[] = {"b", "c", "a", "nobody", NULL};
    struct wish on_a = {"a", "w", "10.1.0.1", 80, REG_ORIGIN_CLUSTER, "ca"};
    struct wish on_b = {"b", "w", "10.1.0.2", 80, REG_ORIGIN_CLUSTER, "cb"};
    struct wish on_c = {"c", "v", "10.1.0.3", 80, REG_ORIGIN_CLUSTER, "ca"}; /* the check's id */
    assert_int_equal(put(&on_a).status, 0);
    assert_int_equal(put(&on_b).status, 0);
    assert_int_equal(put(&on_c).status, 0);
    assert_false(rehome("a", live).changed);
    assert_string_equal(homes("w"), "a,b");
    assert_true(test_deregister(&S, "c", "v", "").ok);
    assert_true(rehome("a", live).changed);
    assert_string_equal(homes("w"), "b,c");
}

static void test_only_a_bad_command_is_refused(void **state)
{
    (void)state;
    struct reg_rehome c;
    struct buf b = BUF_INIT;
    buf_put_bytes(&b, SLICE_LIT("a"));
    buf_put_bytes(&b, SLICE_LIT("\x01\x00\x09\x00\x00\x00x"));
    assert_int_equal(reg_rehome_decode(buf_slice(&b), &c), E_CORRUPT);
    for (size_t n = 0; n < b.len; n++) {
        assert_int_equal(reg_rehome_decode(slice_of(b.p, n), &c), E_CORRUPT);
    }
    buf_fini(&b);
}

static void test_hosts_are_found_by_id(void **state)
{
    (void)state;
    struct wish bound = {"b", "bound", "", 80, REG_ORIGIN_AGENT, "cb"};
    struct reg_service s;
    struct reg_check c;
    assert_int_equal(put(&web).status, 0);
    assert_int_equal(put(&bound).status, 0);
    reg_read_begin(S.rd);
    assert_true(reg_owned_find(S.rd, SLICE_LIT("w1"), NULL, &s));
    assert_true(slice_is(s.node, "a"));
    assert_true(reg_owned_find_check(S.rd, SLICE_LIT("alive"), NULL, &c));
    assert_true(slice_is(c.node, "a"));
    assert_false(reg_owned_find(S.rd, SLICE_LIT("bound"), NULL, &s));
    assert_false(reg_owned_find_check(S.rd, SLICE_LIT("cb"), NULL, &c));
    assert_false(reg_owned_find_check(S.rd, SLICE_LIT("serfHealth"), NULL, &c));
    reg_read_end(S.rd);
}

static void test_when_a_server_goes_only_its_own_keys_move(void **state)
{
    (void)state;
    static const char *const names[] = {"a", "b", "c"};
    unsigned count[3] = {0, 0, 0};
    for (int i = 0; i < 3000; i++) {
        char key[16];
        int best = 0;
        int n = snprintf(key, sizeof key, "service-%d", i);
        struct slice k = slice_of(key, (size_t)n);
        for (int s = 1; s < 3; s++) {
            if (reg_rendezvous(slice_str(names[s]), k) >
                reg_rendezvous(slice_str(names[best]), k)) {
                best = s;
            }
        }
        count[best]++;
    }
    for (int s = 0; s < 3; s++) {
        assert_in_range(count[s], 900, 1100);
    }
}

static struct reg_result session(const char *node, const char *id, const char *const *checks)
{
    struct buf cmd = BUF_INIT;
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &list);
    for (; *checks != NULL; checks++) {
        reg_list_add(&lb, slice_str(*checks));
    }
    const struct reg_session_op op = {
        .verb = REG_SESSION_CREATE,
        .session = {
            .id = slice_str(id), .node = slice_str(node), .node_checks = reg_list_end(&lb)}};
    reg_command_session(&cmd, &op);
    struct reg_result r = test_store_apply(&S, &cmd, 0);
    buf_fini(&list);
    buf_fini(&cmd);
    return r;
}

/* The node of the session; "" when it has ended. */
static const char *home_of_session(const char *id)
{
    static char text[16];
    struct reg_session s;
    reg_read_begin(S.rd);
    bool found = reg_session_find(S.rd, slice_str(id), &s);
    (void)snprintf(text, sizeof text, "%.*s", found ? (int)s.node.len : 0, found ? s.node.p : "");
    reg_read_end(S.rd);
    return text;
}

static void test_sessions_move_with_the_check_they_hang_on(void **state)
{
    (void)state;
    static const char *const with = "11111111-1111-1111-1111-111111111111";
    static const char *const also = "22222222-2222-2222-2222-222222222222";
    static const char *const both[] = {"serfHealth", "alive", NULL};
    static const char *const more[] = {"alive", "disk-of-a", NULL};
    struct buf cmd = BUF_INIT;
    assert_int_equal(put(&web).status, 0);
    set_status("a", "alive", "passing");
    const struct reg_check disk = {.check_id = SLICE_LIT("disk-of-a"),
                                   .status = SLICE_LIT("passing"),
                                   .origin = REG_ORIGIN_AGENT};
    reg_command_register(
        &cmd, &(struct reg_register){.node.name = SLICE_LIT("a"), .checks = &disk, .n_checks = 1});
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
    assert_int_equal(session("a", with, both).status, 0);
    assert_int_equal(session("a", also, more).status, 0);
    const char *const to[] = {"b", NULL};
    (void)rehome("a", to);
    assert_string_equal(home_of_session(with), "b");
    assert_string_equal(home_of_session(also), ""); /* that disk is not there */
    set_status("b", "alive", "critical");
    assert_string_equal(home_of_session(with), ""); /* it hangs on the check as before */
}

static void test_of_several_with_an_id_the_one_beside_is_meant(void **state)
{
    (void)state;
    static const struct {
        const char *node, *address, *want; /* want: its address, "" for none */
    } rows[] = {
        {"a", "", "10.1.0.1"},                                        /* on this node */
        {"a", "10.1.0.2", "10.1.0.2"},                                /* at the same address */
        {"c", "10.1.0.2", "10.1.0.2"}, {"c", "10.1.0.3", "10.1.0.1"}, /* there is no better one */
        {"plain", "10.1.0.2", ""}, /* not a server: only what is there */
    };
    struct wish w = web;
    struct reg_service s;
    assert_int_equal(put(&w).status, 0);
    w.node = "b";
    w.address = "10.1.0.2";
    w.check = NULL;
    assert_int_equal(put(&w).status, 0);
    (void)test_node(&S, "plain", "10.0.0.7");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        reg_read_begin(S.rd);
        bool found = reg_owned_find_nearest(S.rd, slice_str(rows[i].node), SLICE_LIT("w1"),
                                           slice_str(rows[i].address), &s);
        if (!(found ? slice_is(s.address, rows[i].want) : rows[i].want[0] == '\0')) {
            fail_msg("row %zu: found=%d", i, found);
        }
        reg_read_end(S.rd);
    }
}

static void test_no_host_takes_an_id_of_another(void **state)
{
    (void)state;
    assert_int_equal(put_own("a", "w", "10.1.0.1", "alive"), 0);
    assert_int_equal(put_own("a", "w", "10.1.0.2", "other"), E_BUSY);
    assert_int_equal(put_own("b", "w", "10.1.0.2", "other"), E_BUSY); /* at any server */
    assert_int_equal(put_own("a", "v", "10.1.0.2", "alive"), E_BUSY); /* the check's */
    assert_int_equal(put_own("a", "v", "10.1.0.1", "alive"), 0);      /* one host, as in Consul */
    assert_int_equal(put_own("b", "w", "10.1.0.1", "alive"), 0);
    assert_string_equal(homes("w"), "b");
}

static void test_a_host_finds_its_own_by_the_id_that_it_says(void **state)
{
    (void)state;
    static const struct {
        const char *client, *id, *want; /* its id; "": none */
    } rows[] = {
        {"10.1.0.1", "w", "w"},
        {"10.1.0.2", "w", "w@10.1.0.2"},
        {"10.1.0.2", "w@10.1.0.2", "w@10.1.0.2"},
        {"10.1.0.3", "w", ""},
        {"fd00::8", "w", "w@fd00::8"},
        {"10.1.0.2", "v", ""},
        {"", "w", ""},
    };
    struct reg_service s;
    struct reg_check c;
    struct buf ids = BUF_INIT;
    assert_int_equal(put_own("a", "w", "10.1.0.1", "alive"), 0);
    assert_int_equal(put_own("b", "w@10.1.0.2", "10.1.0.2", "alive@10.1.0.2"), 0);
    assert_int_equal(put_own("b", "w@fd00::8", "FD00:0::8", "alive@fd00::8"), 0);
    assert_int_equal(put_own("b", "w@home", "10.1.0.9", "h"), 0); /* the user's own '@' */
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct slice client = slice_str(rows[i].client);
        bool found = reg_owned_find_at(S.rd, client, slice_str(rows[i].id), NULL, &s);
        if (!(found ? slice_is(s.id, rows[i].want) : rows[i].want[0] == '\0')) {
            fail_msg("%s says %s: found=%d", rows[i].client, rows[i].id, found);
        }
    }
    assert_true(reg_owned_find_check_at(S.rd, SLICE_LIT("10.1.0.2"), SLICE_LIT("alive"), NULL, &c));
    assert_true(slice_is(c.check_id, "alive@10.1.0.2"));
    assert_false(
        reg_owned_find_check_at(S.rd, SLICE_LIT("10.1.0.3"), SLICE_LIT("alive"), NULL, &c));
    struct shared_id_iter suffixed;
    shared_id_search(S.rd, &suffixed, SLICE_LIT("w"), SHARED_ID_SUFFIXED);
    assert_true(shared_id_next(&suffixed, &s) && slice_is(s.id, "w@10.1.0.2"));
    assert_true(shared_id_next(&suffixed, &s) && slice_is(s.id, "w@fd00::8"));
    assert_false(shared_id_next(&suffixed, &s));
    shared_id_end(&suffixed);
    assert_false(reg_owned_ids_at(S.rd, SLICE_LIT("fd00::0:8"), 1, &ids));
    struct rd it = rd_of(buf_slice(&ids));
    assert_true(slice_is(rd_bytes(&it), "w@fd00::8"));
    assert_true(reg_owned_ids_at(S.rd, SLICE_LIT("fd00::8"), 0, &ids));
    assert_int_equal(rd_left(&it), 0);
    reg_read_end(S.rd);
    buf_fini(&ids);
}

static void expect_search(struct shared_id_iter *it, bool of_checks, const char *expected)
{
    struct buf found = BUF_INIT;
    struct reg_service s;
    struct reg_check c;
    while (of_checks ? shared_id_next_check(it, &c, &s) : shared_id_next(it, &s)) {
        buf_add_slice(&found, of_checks ? c.check_id : s.id);
        buf_add_char(&found, ' ');
    }
    shared_id_end(it);
    buf_add_char(&found, '\0');
    assert_string_equal(found.p, expected);
    buf_fini(&found);
}

static void test_a_search_orders_the_records_of_an_id_by_server(void **state)
{
    (void)state;
    static const struct {
        enum shared_id_match match;
        const char *found;
    } rows[] = {
        {SHARED_ID_EXACT, "w "},
        {SHARED_ID_SUFFIXED, "w@10.1.0.3 w@10.1.0.2 w@10.1.0.4 "},
        {SHARED_ID_ALL, "w@10.1.0.3 w w@10.1.0.2 w@10.1.0.4 "},
    };
    assert_int_equal(put_own("b", "w", "10.1.0.1", "w"), 0);
    assert_int_equal(put_own("b", "w@10.1.0.2", "10.1.0.2", "w@10.1.0.2"), 0);
    assert_int_equal(put_own("a", "w@10.1.0.3", "10.1.0.3", "w@10.1.0.3"), 0);
    assert_int_equal(put_own("c", "w@10.1.0.4", "10.1.0.4", "w@10.1.0.4"), 0);
    /* These have another ID, the suffix of another host, or another origin. */
    assert_int_equal(put_own("b", "w@x@10.1.0.5", "10.1.0.5", "w@x@10.1.0.5"), 0);
    assert_int_equal(put_own("b", "w@10.1.0.6", "10.1.0.7", "w@10.1.0.6"), 0);
    assert_int_equal(put(&(struct wish){"c", "w", "10.1.0.8", 1, REG_ORIGIN_AGENT, "w"}).status, 0);
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    struct shared_id_iter it;
    for (int of_checks = 0; of_checks < 2; of_checks++) {
        for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
            shared_id_search(S.rd, &it, SLICE_LIT("w"), rows[i].match);
            expect_search(&it, of_checks, rows[i].found);
        }
        shared_id_search_host(S.rd, &it, shared_id_parse(SLICE_LIT("w@10.1.0.4")));
        expect_search(&it, of_checks, "w@10.1.0.4 ");
        shared_id_search_host(S.rd, &it, shared_id_parse(SLICE_LIT("w")));
        expect_search(&it, of_checks, "");
    }
    reg_read_end(S.rd);
}

/* What a host called its own is remembered without what tells it apart, until a registrar uses the
 * id for others. */
static void test_who_had_an_id_is_remembered(void **state)
{
    (void)state;
    static const struct {
        const char *address, *id;
        bool had;
    } rows[] = {
        {"10.1.0.1", "web", true},        {"::ffff:10.1.0.1", "web", true},
        {"10.1.0.2", "web", true},        {"10.1.0.2", "web@10.1.0.2", false},
        {"fd00::8", "web", true},         {"fd00::9", "web", false},
        {"10.1.0.3", "web", false},       {"10.1.0.1", "web2", false},
        {"10.1.0.4", "followed", false},  {"not an address", "named", false},
        {"10.1.0.5", "registrar", false}, {"", "web", false},
    };
    assert_int_equal(put_own("a", "web", "10.1.0.1", "1"), 0);
    assert_int_equal(put_own("b", "web@10.1.0.2", "10.1.0.2", "2"), 0);
    assert_int_equal(put_own("b", "web@fd00::8", "FD00:0::8", "3"), 0);
    assert_int_equal(put_own("b", "named", "not an address", "4"), 0);
    (void)put(&(struct wish){"b", "followed", "10.1.0.4", 1, REG_ORIGIN_AGENT, NULL});
    (void)put(&(struct wish){"b", "registrar", "10.1.0.5", 1, REG_ORIGIN_CLUSTER, NULL});
    reg_read_begin(S.rd);
    assert_false(reg_owned_departed(S.rd, SLICE_LIT("10.1.0.1"), SLICE_LIT("web")));
    reg_read_end(S.rd);
    (void)test_deregister(&S, "a", "web", "");
    (void)test_deregister(&S, "b", "web@10.1.0.2", "");
    (void)test_deregister(&S, "b", "web@fd00::8", "");
    (void)test_deregister(&S, "b", "followed", "");
    (void)test_deregister(&S, "b", "named", "");
    (void)test_deregister(&S, "b", "registrar", "");
    reg_read_begin(S.rd);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (reg_owned_departed(S.rd, slice_str(rows[i].address), slice_str(rows[i].id)) !=
            rows[i].had) {
            fail_msg("%s of \"%s\"", rows[i].id, rows[i].address);
        }
    }
    reg_read_end(S.rd);
}

/* There is room for some thousand. Of so few none may push out another. */
static void test_many_ids_are_remembered(void **state)
{
    (void)state;
    enum { IDS = 600 };
    char id[16];
    for (unsigned i = 0; i < IDS; i++) {
        (void)snprintf(id, sizeof id, "id%u", i);
        assert_int_equal(put_own("a", id, "10.1.0.1", id), 0);
        (void)test_deregister(&S, "a", id, "");
    }
    reg_read_begin(S.rd);
    for (unsigned i = 0; i < IDS; i++) {
        (void)snprintf(id, sizeof id, "id%u", i);
        assert_true(reg_owned_departed(S.rd, SLICE_LIT("10.1.0.1"), slice_str(id)));
    }
    reg_read_end(S.rd);
}

static void test_an_id_that_would_be_too_long_is_not_told_apart(void **state)
{
    (void)state;
    static char longest[REG_NAME_MAX];
    struct shared_id_text a;
    memset(longest, 'x', sizeof longest);
    const struct slice address = SLICE_LIT("10.1.0.1");
    size_t fits = sizeof longest - 1 - address.len;
    struct shared_id id = {slice_of(longest, fits), address};
    assert_int_equal(shared_id_format(id, &a).len, sizeof longest);
    id.plain.len++;
    assert_int_equal(shared_id_format(id, &a).len, 0);
}

/* What the checks of its node say to @id on "a": how many count. */
static unsigned host_checks(const char *id)
{
    struct reg_iter it;
    struct reg_service s;
    struct reg_check c;
    unsigned n = 0;
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    assert_true(reg_service_find(S.rd, SLICE_LIT("a"), slice_str(id), &s));
    reg_host_checks(S.rd, &it, &s);
    while (reg_checks_next(&it, &c)) {
        n++;
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
    return n;
}

static void test_of_its_host_only_the_life_counts(void **state)
{
    (void)state;
    static const char *const ids[] = {"serfHealth", "disk", "_node_maintenance"};
    for (size_t i = 0; i < 3; i++) {
        struct buf cmd = BUF_INIT;
        const struct reg_check c = {.check_id = slice_str(ids[i]), .origin = REG_ORIGIN_AGENT};
        reg_command_register(
            &cmd, &(struct reg_register){.node.name = SLICE_LIT("a"), .checks = &c, .n_checks = 1});
        assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
        buf_fini(&cmd);
    }
    (void)put(&(struct wish){"a", "there", "10.1.0.1", 1, REG_ORIGIN_CLUSTER, NULL});
    (void)put(&(struct wish){"a", "here", "", 1, REG_ORIGIN_AGENT, NULL});
    assert_int_equal(host_checks("there"), 1);
    assert_int_equal(host_checks("here"), 3);
}

static void test_one_instance_moves_to_a_live_server(void **state)
{
    (void)state;
    static const struct {
        const char *to;
        int status;
    } cases[] = {{"unknown", E_BUSY}, {"c", E_BUSY}, {"b", 0}, {"b", E_NOTFOUND}};
    struct buf cmd = BUF_INIT;
    struct reg_check check;
    assert_int_equal(put(&web).status, 0);
    set_status("c", "serfHealth", "critical");
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct reg_move move = {SLICE_LIT("a"), slice_str(cases[i].to), SLICE_LIT("w1")};
        reg_command_move(&cmd, &move);
        assert_int_equal(test_store_apply(&S, &cmd, 0).status, cases[i].status);
    }
    buf_fini(&cmd);
    reg_read_begin(S.rd);
    assert_true(reg_check_find(S.rd, SLICE_LIT("b"), SLICE_LIT("alive"), &check));
    reg_read_end(S.rd);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(test_the_same_instance_registered_elsewhere_moves),
        T(test_one_instance_moves_to_a_live_server),
        T(test_what_moves_and_what_does_not),
        T(test_what_is_written_of_an_instance_that_moved_follows_it),
        T(test_a_moving_instance_replaces_what_has_its_id),
        T(test_a_dead_host_loses_its_own_to_the_others),
        T(test_a_command_moves_so_many_and_says_that_there_are_more),
        T(test_a_server_with_another_name_takes_its_instances_along),
        T(test_a_server_whose_name_changes_again_loses_nothing),
        T(test_who_has_the_id_already_cannot_be_the_new_host),
        T(test_only_a_bad_command_is_refused),
        T(test_hosts_are_found_by_id),
        T(test_when_a_server_goes_only_its_own_keys_move),
        T(test_sessions_move_with_the_check_they_hang_on),
        T(test_of_several_with_an_id_the_one_beside_is_meant),
        T(test_no_host_takes_an_id_of_another),
        T(test_a_host_finds_its_own_by_the_id_that_it_says),
        T(test_a_search_orders_the_records_of_an_id_by_server),
        T(test_who_had_an_id_is_remembered),
        T(test_many_ids_are_remembered),
        T(test_an_id_that_would_be_too_long_is_not_told_apart),
        T(test_of_its_host_only_the_life_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
