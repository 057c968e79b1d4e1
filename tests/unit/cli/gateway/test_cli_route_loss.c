/* cli/route_loss: what a change of routes takes from a service. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "cli/gateway/route_loss.h"

/* Routes as GET /v1/routes shows them, as far as it matters, in the order in which they match. */
#define ROUTE(service, id, path, match)                                                            \
    "{\"Service\":\"" service "\",\"ID\":\"" id "\",\"Path\":\"" path "\",\"Match\":\"" match "\"" \
                                                                                              "}"
#define OF(service, id, path, match, more)                                                    \
    "{\"Service\":\"" service "\",\"ID\":\"" id "\",\"Path\":\"" path "\",\"Match\":\"" match \
    "\"," more "}"
#define A ROUTE("web", "a", "/a", "exact")
#define B ROUTE("web", "b", "/b/{id}", "template")
#define C ROUTE("web", "c", "/c/", "prefix")
#define D ROUTE("pay", "d", "/d", "exact")

static const struct {
    const char *name, *before, *now;
    unsigned percent;
    const char *text;
} rows[] = {
    {"nothing changes", A "," B "," C, A "," B "," C, 0, ""},
    {"what is new takes nothing", A, A "," D, 0, ""},
    {"details are no change", OF("web", "a", "/a", "exact", "\"Instances\":1"),
     OF("web", "a", "/a", "exact", "\"Instances\":2"), 0, ""},
    {"routes go", A "," B "," C "," D, A "," D, 66, "web loses 2 of its 3 routes"},
    {"the service that loses most counts", A "," B "," D, A, 100, "pay loses 1 of its 1 routes"},
    {"another id does the same", A, ROUTE("web", "x", "/a", "exact"), 0, ""},
    {"another service takes over", A "," B, ROUTE("new", "a", "/a", "exact") "," B, 50,
     "web loses 1 of its 2 routes, the first to new"},
    {"one before all others takes all", A "," B "," C,
     OF("big", "x", "/", "prefix", "\"Priority\":9") "," A "," B "," C, 100,
     "web loses 3 of its 3 routes, the first to big"},
    {"one behind all others takes nothing", A "," B "," C,
     A "," B "," C "," ROUTE("big", "x", "/", "prefix"), 0, ""},
    {"only for another host", A,
     OF("big", "x", "/", "prefix", "\"Hosts\":[\"x.example\"],\"Priority\":9") "," A, 0, ""},
    {"only for another method", OF("web", "a", "/a", "exact", "\"Methods\":[\"POST\"]"),
     OF("big", "x", "/", "prefix", "\"Methods\":[\"GET\"],\"Priority\":9") "," OF(
         "web",
         "a",
         "/a",
         "exact",
         "\"Methods\":[\"POST\"]"),
     0, ""},
    {"of some hosts", OF("web", "a", "/a", "exact", "\"Hosts\":[\"*.shop.example\"]"),
     OF("big", "x", "/", "prefix", "\"Hosts\":[\"*.example\"],\"Priority\":9") "," OF(
         "web",
         "a",
         "/a",
         "exact",
         "\"Hosts\":[\"*.shop.example\"]"),
     100, "web loses 1 of its 1 routes, the first to big"},
    {"switched off", A, OF("web", "a", "/a", "exact", "\"Enabled\":false"), 100,
     "web loses 1 of its 1 routes"},
    {"was off already", OF("web", "a", "/a", "exact", "\"Enabled\":false"), D, 0, ""},
    {"an expression stays", ROUTE("web", "r", "/[0-9]+", "regex") "," A,
     ROUTE("web", "r", "/[0-9]+", "regex"), 50, "web loses 1 of its 2 routes"},
};

static json_t *list(const char *routes)
{
    char text[2000];
    (void)snprintf(text, sizeof text, "[%s]", routes);
    json_t *root = json_loads(text, 0, NULL);
    assert_non_null(root);
    return root;
}

static void a_route_is_lost_when_others_take_its_requests(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct route_loss loss;
        json_t *before = list(rows[i].before);
        json_t *now = list(rows[i].now);
        print_message("%s\n", rows[i].name);
        assert_int_equal(route_loss(before, now, &loss, NULL), 0);
        assert_string_equal(loss.text, rows[i].text);
        assert_int_equal(loss.percent, rows[i].percent);
        json_decref(before);
        json_decref(now);
    }
}

static void what_differs_is_sent_as_it_was(void **state)
{
    (void)state;
    json_t *before = list(A "," B "," D);
    json_t *now = list(A "," D "," ROUTE("new", "x", "/x", "exact"));
    json_t *wanted = json_loads("{\"web\":[" A "," B "],\"new\":[]}", 0, NULL);
    assert_true(route_lists_same(before, before));
    assert_false(route_lists_same(before, now));
    json_t *got = route_lists_differ(before, now);
    assert_true(json_equal(got, wanted));
    json_decref(got);
    json_decref(wanted);
    json_decref(before);
    json_decref(now);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_route_is_lost_when_others_take_its_requests),
        cmocka_unit_test(what_differs_is_sent_as_it_was),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
