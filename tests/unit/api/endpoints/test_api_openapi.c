/* docs/openapi.json against the table of routes, both ways, and against itself. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>
#include <jansson.h>

#include "api/endpoint_table.h"
#include "api/endpoints/openapi.h"
#include "api/http/router.h"
#include "tests/support/api.h"

enum { ROUTES_MAX = 256 };

struct document {
    json_t *root;
    struct router *router;
};

static int load(void **state)
{
    static struct document d;
    struct slice text = openapi_document();
    json_error_t error;
    d.root = json_loadb(text.p, text.len, JSON_REJECT_DUPLICATES, &error);
    if (d.root == NULL) {
        print_error("docs/openapi.json:%d: %s\n", error.line, error.text);
        return -1;
    }
    d.router = router_new(api_endpoints, api_endpoints_count);
    *state = &d;
    return d.router == NULL ? -1 : 0;
}

static int unload(void **state)
{
    struct document *d = *state;
    json_decref(d->root);
    router_free(d->router);
    return 0;
}

static enum api_method method_of(const char *key)
{
    static const struct {
        const char *key;
        enum api_method method;
    } rows[] = {{"get", API_GET}, {"put", API_PUT}, {"post", API_POST}, {"delete", API_DELETE}};
    for (unsigned i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strcmp(rows[i].key, key) == 0) {
            return rows[i].method;
        }
    }
    print_error("not a method: %s\n", key);
    fail();
    return API_OTHER;
}

/* The methods that the document gives to a path. */
static unsigned described(json_t *item)
{
    unsigned methods = 0;
    const char *key;
    json_t *operation;
    json_object_foreach(item, key, operation)
    {
        methods |= (unsigned)method_of(key);
    }
    return methods;
}

/* @path with "x" for each "{name}", as a request has it; and what a handler gets for its tail. */
static const struct api_endpoint *resolve(const struct document *d,
                                          const char *path,
                                          char sample[256],
                                          struct slice *tail)
{
    size_t n = 0;
    for (const char *p = path; *p != '\0' && n < 255; p++) {
        sample[n++] = *p == '{' ? 'x' : *p;
        p = *p == '{' ? strchr(p, '}') : p;
        assert_non_null(p);
    }
    sample[n] = '\0';
    bool add_slash = false;
    const struct api_endpoint *route = router_find(d->router, slice_of(sample, n), &add_slash);
    size_t skip = route == NULL ? n : strlen(route->pattern);
    *tail = slice_of(sample + skip, n - skip);
    return route;
}

static void every_path_described_is_a_route_with_these_methods(void **state)
{
    const struct document *d = *state;
    unsigned seen[ROUTES_MAX] = {0};
    assert_true(api_endpoints_count <= ROUTES_MAX);
    const char *path;
    json_t *item;
    json_object_foreach(json_object_get(d->root, "paths"), path, item)
    {
        char sample[256];
        struct api_req request = {0};
        const struct api_endpoint *route = resolve(d, path, sample, &request.tail);
        if (route == NULL) {
            print_error("described, but no route: %s\n", path);
            fail();
            return;
        }
        /* One route can be several paths, with different methods each. */
        unsigned has = route->methods != NULL ? route->methods(&request) : endpoint_methods(route);
        if (described(item) != has) {
            print_error("%s: methods %#x described, %#x there\n", path, described(item), has);
            fail();
        }
        bool parameter = strchr(path, '{') != NULL;
        assert_int_equal(parameter, (route->flags & API_TAIL) != 0);
        seen[route - api_endpoints] |= described(item);
    }
    for (unsigned i = 0; i < api_endpoints_count; i++) {
        if (seen[i] != endpoint_methods(&api_endpoints[i])) {
            print_error("%s: methods %#x described, %#x there\n", api_endpoints[i].pattern, seen[i],
                        endpoint_methods(&api_endpoints[i]));
            fail();
        }
    }
}

/* What a "$ref" names; the value itself when it is none. */
static json_t *follow(const struct document *d, json_t *value)
{
    const char *ref = json_string_value(json_object_get(value, "$ref"));
    if (ref == NULL) {
        return value;
    }
    char kind[64];
    char name[64];
    assert_int_equal(sscanf(ref, "#/components/%63[a-z]/%63s", kind, name), 2);
    json_t *named =
        json_object_get(json_object_get(json_object_get(d->root, "components"), kind), name);
    if (named == NULL) {
        print_error("%s is not there\n", ref);
        fail();
    }
    return named;
}

/* Every parameter of the path is declared, once, as required; and no other. */
static void check_parameters(const struct document *d, const char *path, json_t *operation)
{
    unsigned in_path = 0;
    size_t i;
    json_t *item;
    json_array_foreach(json_object_get(operation, "parameters"), i, item)
    {
        json_t *parameter = follow(d, item);
        const char *name = json_string_value(json_object_get(parameter, "name"));
        assert_non_null(name);
        assert_non_null(json_object_get(parameter, "schema"));
        if (strcmp(json_string_value(json_object_get(parameter, "in")), "path") == 0) {
            char braced[66];
            (void)snprintf(braced, sizeof braced, "{%s}", name);
            assert_non_null(strstr(path, braced));
            assert_true(json_is_true(json_object_get(parameter, "required")));
            in_path++;
        }
    }
    unsigned braces = 0;
    for (const char *p = path; *p != '\0'; p++) {
        braces += *p == '{';
    }
    assert_int_equal(in_path, braces);
}

/* Has it the index of waiting queries? Others may have one that means something else. */
static bool waits(json_t *operation)
{
    bool index = false;
    size_t i;
    json_t *item;
    json_array_foreach(json_object_get(operation, "parameters"), i, item)
    {
        const char *ref = json_string_value(json_object_get(item, "$ref"));
        index = index || (ref != NULL && strcmp(ref, "#/components/parameters/index") == 0);
    }
    return index;
}

static void operations_are_complete(void **state)
{
    const struct document *d = *state;
    json_t *ids = json_object();
    const char *path;
    json_t *item;
    json_object_foreach(json_object_get(d->root, "paths"), path, item)
    {
        const char *method;
        json_t *operation;
        json_object_foreach(item, method, operation)
        {
            const char *id = json_string_value(json_object_get(operation, "operationId"));
            assert_non_null(id);
            assert_null(json_object_get(ids, id)); /* generated clients name functions so */
            assert_int_equal(json_object_set_new(ids, id, json_true()), 0);
            assert_non_null(json_object_get(operation, "summary"));
            assert_true(json_object_size(json_object_get(operation, "responses")) > 0);
            check_parameters(d, path, operation);

            char sample[256];
            struct slice tail;
            const struct api_endpoint *route = resolve(d, path, sample, &tail);
            assert_non_null(route);
            bool read = strcmp(method, "get") == 0 &&
                        (route->flags & (API_META | API_UNORDERED)) != 0 && route->find != NULL;
            assert_int_equal(waits(operation), read);
        }
    }
    json_decref(ids);
}

/* Every reference in @value, at any depth, leads to something. */
static void check_references(const struct document *d, json_t *value)
{
    const char *key;
    json_t *item;
    size_t i;
    if (json_is_object(value)) {
        assert_non_null(follow(d, value));
        json_object_foreach(value, key, item)
        {
            check_references(d, item);
        }
    }
    json_array_foreach(value, i, item)
    {
        check_references(d, item);
    }
}

static void references_lead_somewhere(void **state)
{
    const struct document *d = *state;
    assert_string_equal(json_string_value(json_object_get(d->root, "openapi")), "3.0.3");
    check_references(d, d->root);
}

static void it_is_served_as_it_is_written(void **state)
{
    (void)state;
    struct test_api t;
    struct test_client c;
    char value[128];
    test_api_init(&t);
    test_api_start(&t);
    test_client_open(&t, &c);
    const char *body = test_client_ask(&t, &c, "GET /v1/openapi.json?pretty");
    assert_int_equal(c.status, 200);
    assert_string_equal(test_client_header(&c, "Content-Type", value), "application/json");
    struct slice text = openapi_document();
    assert_int_equal(strlen(body), text.len);
    assert_memory_equal(body, text.p, text.len);
    test_client_close(&c, false);
    test_api_stop(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_path_described_is_a_route_with_these_methods),
        cmocka_unit_test(operations_are_complete),
        cmocka_unit_test(references_lead_somewhere),
        cmocka_unit_test(it_is_served_as_it_is_written),
    };
    return cmocka_run_group_tests(tests, load, unload);
}
