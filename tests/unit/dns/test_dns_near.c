/* dns/: prepared queries that want the nearest instances. Ten nodes lie in a row, 10 ms apart;
 * without EDNS an answer holds three of them. */
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "dns/respond.h"
#include "registry/catalog/coord.h"
#include "registry/client_agent.h"
#include "registry/prepared/prepared.h"
#include "tests/support/dnsmsg.h"
#include "tests/support/store.h"

enum { NODES = 10, ANSWERS = 3, ROUNDS = 60, A = 1, A_SIZE = 16 /* of a record, compressed */ };

struct world {
    const struct sockaddr_storage *from; /* the asker; NULL: unknown */
    const struct reg_tunnel *tunnel;     /* NULL: the query is not forwarded */
    struct slice definition;
    struct test_store store;
    struct dns_responder r;
    uint8_t out[DNS_MESSAGE_MAX];
};

static void apply(struct world *w, struct buf *cmd)
{
    assert_int_equal(test_store_apply(&w->store, cmd, 0).status, 0);
    buf_fini(cmd);
}

static void query_put(struct world *w, const char *name, const char *near)
{
    struct buf cmd = BUF_INIT;
    struct reg_prepared_op op = {.verb = REG_PREPARED_CREATE,
                                 .q = {.id = slice_str(name),
                                       .name = slice_str(name),
                                       .service = SLICE_LIT("web"),
                                       .near = slice_str(near)}};
    reg_command_prepared(&cmd, &op);
    apply(w, &cmd);
}

static struct world *world_new(void)
{
    static const struct dns_options o = {.settings.udp_answer_limit = ANSWERS, .node = "n0"};
    struct world *w = calloc(1, sizeof(*w));
    struct errmsg e;
    assert_non_null(w);
    test_store_open(&w->store);
    assert_int_equal(dns_responder_init(&w->r, w->store.rd, &o, 1, &e), 0);
    for (int i = 0; i < NODES; i++) {
        char node[16];
        char address[24];
        struct buf cmd = BUF_INIT;
        (void)snprintf(node, sizeof(node), "n%d", i);
        (void)snprintf(address, sizeof(address), "10.0.0.%d", i);
        (void)test_node(&w->store, node, address);
        (void)test_service(&w->store, node, "web", "web", "", 80, NULL, "passing");
        struct reg_coord c = {.node = slice_str(node), .vec = {0.01 * i}};
        reg_command_coord(&cmd, &c);
        apply(w, &cmd);
    }
    (void)test_node(&w->store, "far", "10.0.0.99"); /* without a coordinate */
    (void)test_service(&w->store, "far", "web", "web", "", 80, NULL, "passing");
    return w;
}

static void world_free(struct world *w)
{
    dns_responder_fini(&w->r);
    test_store_close(&w->store);
    free(w);
}

/* Ask for the query @name; the nodes in the answer, in its order. */
static void ask(struct world *w, const char *name, const char *ecs, uint8_t nodes[ANSWERS])
{
    char full[64];
    uint8_t packet[512];
    (void)snprintf(full, sizeof(full), "%s.query.consul", name);
    struct dnsmsg_query q = {.name = full, .type = A, .edns = ecs != NULL ? 512 : 0, .ecs = ecs};
    size_t n = dnsmsg_query_encode(&q, packet);
    size_t question = n;
    struct dnsmsg_counts c;
    dns_responder_sync(&w->r);
    const struct dns_request request = {.msg = packet,
                                        .n = n,
                                        .transport = DNS_UDP,
                                        .now = 1,
                                        .from = w->from,
                                        .tunnel = w->tunnel,
                                        .definition = w->definition};
    assert_int_equal(dns_respond(&w->r, &request, w->out, &n), DNS_ANSWERED);
    assert_true(dnsmsg_show(w->out, n, NULL, &c));
    assert_int_equal(c.answers, ANSWERS);
    size_t at =
        ecs != NULL ? DNS_HEADER_SIZE + dns_name_len(packet + DNS_HEADER_SIZE, n) + 4 : question;
    for (unsigned i = 0; i < ANSWERS; i++) {
        nodes[i] = w->out[at + (i + 1) * A_SIZE - 1];
    }
}

static void the_nearest_come_first_and_equals_take_turns(void **state)
{
    (void)state;
    struct world *w = world_new();
    unsigned left = 0;
    query_put(w, "four", "n4");
    for (int i = 0; i < ROUNDS; i++) {
        uint8_t n[ANSWERS];
        ask(w, "four", NULL, n);
        assert_int_equal(n[0], 4);
        assert_true((n[1] == 3 && n[2] == 5) || (n[1] == 5 && n[2] == 3));
        left += n[1] == 3;
    }
    assert_in_range(left, 1, ROUNDS - 1);
    world_free(w);
}

static void near_may_be_the_server_or_the_asker(void **state)
{
    (void)state;
    struct world *w = world_new();
    uint8_t n[ANSWERS];
    query_put(w, "agent", "_agent");
    query_put(w, "ip", "_ip");
    ask(w, "agent", NULL, n);
    assert_memory_equal(n, "\0\1\2", ANSWERS);
    struct sockaddr_storage from = {.ss_family = AF_INET};
    w->from = &from;
    for (uint32_t i = 0; i < 2; i++) { /* each asker has an answer of its own */
        ((struct sockaddr_in *)&from)->sin_addr.s_addr = htonl(0x0a000000 | i * 9);
        ask(w, "ip", NULL, n);
        assert_memory_equal(n, i == 0 ? "\0\1\2" : "\11\10\7", ANSWERS);
    }
    /* A resolver tells where its client is. */
    ask(w, "ip", "000120000a000000", n);
    assert_memory_equal(n, "\0\1\2", ANSWERS);
    world_free(w);
}

static void agents_share_a_cached_plan_unless_it_depends_on_their_node(void **state)
{
    (void)state;
    static const struct reg_tunnel agents[] = {{.node = "n2"}, {.node = "n9"}};
    struct world *w = world_new();
    uint8_t n[ANSWERS];
    query_put(w, "agent", "_agent");
    query_put(w, "four", "n4");
    ask(w, "agent", NULL, n);
    for (unsigned i = 0; i < 4; i++) {
        w->tunnel = &agents[i % 2];
        ask(w, "agent", NULL, n);
        assert_int_equal(n[0], i % 2 == 0 ? 2 : 9);
        ask(w, "four", NULL, n);
        assert_int_equal(n[0], 4);
    }
    assert_int_equal(w->r.stats.answers_cached, 2 + 3);
    world_free(w);
}

static void failovers_are_cached_by_their_definition(void **state)
{
    (void)state;
    static const struct reg_tunnel datacenter = {.node = ""};
    struct world *w = world_new();
    uint8_t n[ANSWERS];
    w->tunnel = &datacenter;
    query_put(w, "four", "n4");
    ask(w, "four", NULL, n);
    for (unsigned i = 0; i < 4; i++) {
        const struct reg_prepared query = {.service = SLICE_LIT("web"),
                                           .near = slice_str(i % 2 == 0 ? "n2" : "n9")};
        struct buf definition = BUF_INIT;
        reg_prepared_encode(&definition, &query);
        w->definition = buf_slice(&definition);
        ask(w, "four", NULL, n);
        assert_int_equal(n[0], i % 2 == 0 ? 2 : 9);
        buf_fini(&definition);
    }
    assert_int_equal(w->r.stats.answers_cached, 2);
    world_free(w);
}

static void a_node_that_moves_changes_the_order(void **state)
{
    (void)state;
    struct world *w = world_new();
    uint8_t n[ANSWERS];
    struct buf cmd = BUF_INIT;
    query_put(w, "agent", "_agent");
    ask(w, "agent", NULL, n);
    struct reg_coord c = {.node = SLICE_LIT("n8"), .vec = {0.005}};
    reg_command_coord(&cmd, &c);
    apply(w, &cmd);
    ask(w, "agent", NULL, n);
    assert_memory_equal(n, "\0\10\1", ANSWERS);
    world_free(w);
}

static void without_a_coordinate_any_order_will_do(void **state)
{
    (void)state;
    static const char *const near[] = {"far", "nobody", "_ip"};
    struct world *w = world_new();
    for (size_t k = 0; k < 3; k++) {
        bool first[100] = {false};
        unsigned seen = 0;
        query_put(w, near[k], near[k]);
        for (int i = 0; i < ROUNDS; i++) {
            uint8_t n[ANSWERS];
            ask(w, near[k], NULL, n);
            seen += !first[n[0]];
            first[n[0]] = true;
        }
        assert_in_range(seen, 5, NODES + 1);
    }
    world_free(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_nearest_come_first_and_equals_take_turns),
        cmocka_unit_test(near_may_be_the_server_or_the_asker),
        cmocka_unit_test(agents_share_a_cached_plan_unless_it_depends_on_their_node),
        cmocka_unit_test(failovers_are_cached_by_their_definition),
        cmocka_unit_test(a_node_that_moves_changes_the_order),
        cmocka_unit_test(without_a_coordinate_any_order_will_do),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
