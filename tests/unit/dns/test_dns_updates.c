/* An updated plan gives the same response as a new one, and reads only the changed instances. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/clock.h"
#include "dns/respond.h"
#include "registry/prepared/prepared.h"
#include "tests/support/churn.h"
#include "tests/support/dnsmsg.h"

enum { A = 1, AAAA = 28, SRV = 33, ANY = 255, ROUNDS = 700 };

struct world {
    struct churn churn;
    struct dns_responder updating, rebuilding;
    uint8_t out[DNS_MESSAGE_MAX];
};

static int setup(void **state)
{
    struct world *w = calloc(1, sizeof *w);
    const struct dns_options options = {.node_meta_txt = true};
    struct errmsg e;
    *state = w;
    churn_open(&w->churn);
    return dns_responder_init(&w->updating, w->churn.store.rd, &options, 1, &e) +
           dns_responder_init(&w->rebuilding, w->churn.store.rd, &options, 1, &e);
}

static int teardown(void **state)
{
    struct world *w = *state;
    dns_responder_fini(&w->updating);
    dns_responder_fini(&w->rebuilding);
    test_store_close(&w->churn.store);
    free(w);
    return 0;
}

/* Appends the sorted records of the response over TCP to @text. With @overloaded, the responder has
 * no time for a plan that reads many instances. */
static void resolve(struct world *w,
                    struct dns_responder *responder,
                    const struct dnsmsg_query *query,
                    bool overloaded,
                    struct buf *text)
{
    uint8_t packet[512];
    struct dnsmsg_counts counts;
    size_t n = dnsmsg_query_encode(query, packet);
    const struct dns_request request = {.msg = packet, .n = n, .transport = DNS_TCP, .now = 1};
    responder->planning = (struct dns_planning){overloaded ? UINT64_MAX / 2 : 0, clock_mono_ns()};
    dns_responder_sync(responder);
    assert_int_equal(dns_respond(responder, &request, w->out, &n), DNS_ANSWERED);
    assert_true(dnsmsg_show(w->out, n, text, &counts));
    buf_add_char(text, '\0');
}

static void assert_same_response(struct world *w, const struct dnsmsg_query *query, bool overloaded)
{
    struct buf updated = BUF_INIT;
    struct buf rebuilt = BUF_INIT;
    dns_cache_clear(w->rebuilding.cache);
    resolve(w, &w->updating, query, overloaded, &updated);
    resolve(w, &w->rebuilding, query, false, &rebuilt);
    assert_string_equal(updated.p, rebuilt.p);
    buf_fini(&updated);
    buf_fini(&rebuilt);
}

static void store_query(struct world *w, uint8_t verb, const char *service, bool only_passing)
{
    struct buf command = BUF_INIT;
    const struct reg_prepared_op op = {
        .verb = verb,
        .q = {.id = SLICE_LIT("11111111-2222-3333-4444-555555555555"),
              .name = SLICE_LIT("prepared"),
              .service = slice_str(service),
              .only_passing = only_passing}};
    reg_command_prepared(&command, &op);
    assert_int_equal(test_store_apply(&w->churn.store, &command, 0).status, 0);
    buf_fini(&command);
}

static const struct dnsmsg_query queries[] = {
    {.name = "web.service.consul", .type = A},        {.name = "web.service.consul", .type = SRV},
    {.name = "web.service.consul", .type = AAAA},     {.name = "db.service.consul", .type = ANY},
    {.name = "blue.web.service.consul", .type = SRV}, {.name = "i7.web.service.consul", .type = A},
    {.name = "prepared.query.consul", .type = A}};
enum { QUERIES = sizeof queries / sizeof queries[0] };

static void updated_plans_equal_new_ones(void **state)
{
    struct world *w = *state;
    store_query(w, REG_PREPARED_CREATE, "web", false);
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned i = churn_pick(&w->churn, 4); i > 0; i--) {
            churn_step(&w->churn);
        }
        if (round % 50 == 0) {
            store_query(w, REG_PREPARED_UPDATE, round % 150 == 0 ? "db" : "web", round % 100 == 0);
        }
        assert_same_response(w, &queries[churn_pick(&w->churn, QUERIES)], false);
    }
}

static void register_plain(struct world *w, const char *id, int port, const char *status)
{
    const struct reg_result result =
        test_service(&w->churn.store, "n1", id, "plain", "", port, NULL, status);
    assert_int_equal(result.status, 0);
}

/* An overloaded responder refuses to read all instances, and would send its outdated plan. */
static void an_update_reads_only_the_changed_instances(void **state)
{
    struct world *w = *state;
    const struct dnsmsg_query query = {.name = "plain.service.consul", .type = SRV};
    for (int i = 0; i < 4 * DNS_PLAN_FREE_INSTANCES; i++) {
        char id[16];
        (void)snprintf(id, sizeof id, "p%d", i);
        register_plain(w, id, 1000 + i / 2, "passing");
    }
    assert_same_response(w, &query, false);
    register_plain(w, "p1", 1, "passing");
    assert_same_response(w, &query, true);
    register_plain(w, "p0", 1000, "critical");
    assert_same_response(w, &query, true);
    (void)test_deregister(&w->churn.store, "n1", "p1", NULL);
    register_plain(w, "new", 2, NULL);
    assert_same_response(w, &query, true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(updated_plans_equal_new_ones, setup, teardown),
        cmocka_unit_test_setup_teardown(an_update_reads_only_the_changed_instances, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
