/* The router that goes by paths first, played with the fronts that routes get, against our order.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/gateways/formats/route_front.h"
#include "api/gateways/route_table.h"
#include "base/buf.h"
#include "registry/command.h"
#include "registry/routes/route_text.h"

enum { ROUTES_MAX = 64, ROUNDS = 300, REQUESTS = 200 };

/* Routes as lines say them, in our order. */
struct routes {
    struct buf records[ROUTES_MAX];
    struct reg_route all[ROUTES_MAX];
    const struct reg_route *order[ROUTES_MAX];
    size_t fronts[ROUTES_MAX];
    unsigned n;
};

static void on_route(void *arg, const struct reg_route *r)
{
    struct routes *t = arg;
    assert_true(t->n < ROUTES_MAX);
    reg_route_encode(&t->records[t->n], r);
    assert_int_equal(reg_route_decode(buf_slice(&t->records[t->n]), &t->all[t->n]), 0);
    t->order[t->n] = &t->all[t->n];
    t->n++;
}

static void on_error(void *arg, const char *where, const char *text)
{
    (void)arg;
    fail_msg("%s: %s", where, text);
}

static int by_rank(const void *a, const void *b)
{
    const struct reg_route *x = *(const struct reg_route *const *)a;
    const struct reg_route *y = *(const struct reg_route *const *)b;
    const uint64_t i = reg_route_rank(x);
    const uint64_t k = reg_route_rank(y);
    return i != k ? (i > k) - (i < k) : slice_cmp(x->id, y->id);
}

static void read_lines(struct routes *t, const char *lines)
{
    const struct route_about about = {.where = lines, .id = SLICE_LIT("r")};
    const struct route_sink sink = {on_route, on_error, t};
    t->n = 0;
    (void)route_text(slice_str(lines), &about, &sink);
    qsort(t->order, t->n, sizeof(void *), by_rank);
    assert_true(route_fronts(t->order, t->n, t->fronts));
}

static void forget(struct routes *t)
{
    for (unsigned i = 0; i < t->n; i++) {
        buf_fini(&t->records[i]);
    }
}

static bool takes(const struct reg_route *r, uint16_t method, struct slice path)
{
    uint32_t steps = 100000;
    return (r->methods == 0 || (r->methods & method) != 0) && route_takes_path(r, path, &steps);
}

static unsigned first_of(const struct routes *t, uint16_t method, struct slice path)
{
    unsigned i = 0;
    while (i < t->n && !takes(t->order[i], method, path)) {
        i++;
    }
    return i;
}

/* Whole paths first, then the longest front, then the order. */
static unsigned first_there(const struct routes *t, uint16_t method, struct slice path)
{
    unsigned best = t->n;
    for (unsigned i = 0; i < t->n; i++) {
        const size_t front = t->fronts[i];
        if (takes(t->order[i], method, path)) {
            assert_true(front == ROUTE_FRONT_WHOLE || front <= path.len);
            best = best == t->n || front > t->fronts[best] ? i : best;
        }
    }
    return best;
}

static void fronts_are_as_long_as_they_may_be(void **state)
{
    static const struct {
        const char *lines;
        size_t fronts[4];
    } rows[] = {
        {"/a/b; /a/{x}; /a/*; ~/a/.+", {ROUTE_FRONT_WHOLE, 3, 3, 3}},
        {"/a/* prio=1; /a/b; /a/b/*; /b", {3, 3, ROUTE_FRONT_WHOLE, 3}},
        /* A colon ends it; what meets nothing keeps its own. */
        {"/a/b:c; /a/b/{x}", {4, 5}},
        {"/{x}/c/d prio=1; /a/b/*", {1, 5}},
        {"/{x}/c prio=1; /a/*", {1, 1}},
        {"GET /a/* prio=1; POST /a/b", {3, ROUTE_FRONT_WHOLE}},
        {"~/ab?/x", {2}},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct routes t = {.n = 0};
        read_lines(&t, rows[i].lines);
        for (unsigned k = 0; k < t.n; k++) {
            if (t.fronts[k] != rows[i].fronts[k]) {
                fail_msg("%s: the front of route %u has %zu bytes, not %zu", rows[i].lines, k,
                         t.fronts[k], rows[i].fronts[k]);
            }
        }
        forget(&t);
    }
}

static const char *any_of(const char *const *texts, size_t n)
{
    return texts[(size_t)rand() % n];
}

static void random_routes(struct buf *b)
{
    static const char *const parts[] = {"/a", "/b", "/a:b", "/{x}", "/c", "/a.c"};
    static const char *const ends[] = {"", "", "/*", "*", "/"};
    static const char *const options[] = {"", "", "", " prio=1", " prio=2", " prio=-1"};
    static const char *const methods[] = {"", "", "GET ", "POST "};
    for (int n = 2 + rand() % 12; n > 0; n--) {
        buf_add_str(b, any_of(methods, 4));
        if (rand() % 8 == 0) {
            buf_printf(b, "~/%s.*(b|c)", rand() % 2 == 0 ? "a" : "");
        } else {
            bool variable = false;
            for (int k = 1 + rand() % 3; k > 0; k--) {
                const char *part = any_of(parts, 6);
                variable = variable || part[1] == '{';
                buf_add_str(b, part);
            }
            buf_add_str(b, variable ? "" : any_of(ends, 5));
        }
        buf_add_str(b, any_of(options, 6));
        buf_add_str(b, ";");
    }
    buf_add_char(b, '\0');
}

static void that_router_chooses_as_we_do(void **state)
{
    static const char *const parts[] = {"/a", "/b", "/a:b", "/c", "/d", "/a.c", "/", "x"};
    (void)state;
    srand(19);
    for (int round = 0; round < ROUNDS; round++) {
        struct routes t = {.n = 0};
        struct buf lines = BUF_INIT;
        random_routes(&lines);
        read_lines(&t, lines.p);
        for (int i = 0; i < REQUESTS; i++) {
            char path[64] = "/a";
            for (int k = rand() % 4; k >= 0; k--) {
                (void)snprintf(path + strlen(path), sizeof path - strlen(path), "%s",
                               any_of(parts, 8));
            }
            const struct slice p = slice_str(path + (rand() % 2 == 0 && path[2] == '/' ? 2 : 0));
            const uint16_t method = reg_route_method(slice_str(rand() % 2 == 0 ? "GET" : "POST"));
            const unsigned wanted = first_of(&t, method, p);
            const unsigned got = first_there(&t, method, p);
            if (got != wanted) {
                fail_msg("%s\n%s goes to route %u, not %u", lines.p, p.p, got, wanted);
            }
        }
        forget(&t);
        buf_fini(&lines);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(fronts_are_as_long_as_they_may_be),
        cmocka_unit_test(that_router_chooses_as_we_do),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
