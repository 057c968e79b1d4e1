/* api/: regular expressions of routes match what they match in gateways, in little time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "api/gateways/route_doubt.h"
#include "api/gateways/route_regex.h"
#include "api/json/regex.h"
#include "registry/routes/route_check.h"
#include "tests/unit/api/api_memory.h"

static bool passes(struct slice re)
{
    struct errmsg e;
    return route_check_path(re, ROUTE_REGEX, &e) == 0;
}

static void an_expression_matches_whole_paths(void **state)
{
    static const struct {
        const char *re, *path;
        bool match;
    } rows[] = {
        {"/a", "/a", true},
        {"/a", "/ab", false},
        {"/ab", "/a", false},
        {"/a*", "/", true},
        {"/a*b", "/aaab", true},
        {"/a+", "/", false},
        {"/a?b", "/aab", false},
        {"/v[0-9]+/(users|orders)", "/v12/orders", true},
        {"/v[0-9]+/(users|orders)", "/v/orders", false},
        {"/(a|b(c|d)e|)x", "/x", true},
        {"/(a|b(c|d)e|)x", "/bdex", true},
        {"/(a|b(c|d)e|)x", "/bdx", false},
        {"/(|a)(|b)(|c)", "/ac", true},
        {"/[^/]+/x", "/a/b/x", false},
        {"/[a-c_-]+", "/b-_", true},
        {"/\\d\\w\\.\\+", "/1_.+", true},
        {"/\\d\\w\\.\\+", "/1_x+", false},
        {"/.x", "/\xc3\xa9x", true}, /* one character of two bytes */
        {"/[^a]x", "/\xe2\x82\xacx", true},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        uint32_t steps = UINT32_MAX;
        const struct slice re = slice_str(rows[i].re);
        if (!passes(re) ||
            route_regex_takes(re, slice_str(rows[i].path), &steps) != rows[i].match) {
            fail_msg("%s and %s", rows[i].re, rows[i].path);
        }
    }
}

static void gateways_that_try_all_ways_take_what_is_clear(void **state)
{
    static const struct {
        const char *re;
        bool good;
    } rows[] = {
        {"/v[0-9]+/(users|orders)/[^/]+/[^/]+/[^/]+/[^/]+/[^/]+", true},
        {"/files/.*\\.(png|jpe?g|gif|webp)", true},
        {"/.*/.*/.*/.*", true},
        {"/(a/[^/]+|b/[^/]+|c/[^/]+|d/[^/]+|e/[^/]+)", true},
        {"/[a-z]+-[a-z]+-[a-z]+-[a-z]+-[a-z]+-[a-z]+", true},
        {"/a*a*a*a*b", true},
        {"/a*a*a*a*a*b", false},
        {"/a?a?a?a?a?b", false},
        {"/a+a+a+a+a+b", false},
        {"/.*a.*a.*a.*a.*a", false},
        {"/[a-z]*\\w*[^0-9]*.*[x-z]*", false},
        {"/a*(b|)a*(b|)a*(b|)a*(b|)a*", false},
        {"/(a|a)(a|a)(a|a)(a|a)(a|a)b", false},
        {"/(a*a*|b)(a*a*|b)(a*a*|b)", false},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct reg_route route = {.match = ROUTE_REGEX, .path = slice_str(rows[i].re)};
        if (!passes(route.path) || (route_doubt_refuses(&route) == NULL) != rows[i].good) {
            fail_msg("%s", rows[i].re);
        }
    }
}

/* Up to five of @parts; "(" stands for a group of two alternatives. */
static void add_some(struct buf *b, const char *const *parts, unsigned n, int depth)
{
    for (int i = rand() % 6; i > 0; i--) {
        const char *part = parts[(unsigned)rand() % n];
        if (part[0] != '(') {
            buf_add_str(b, part);
        } else if (depth > 0) {
            buf_add_char(b, '(');
            add_some(b, parts, n, depth - 1);
            buf_add_char(b, '|');
            add_some(b, parts, n, depth - 1);
            buf_add_char(b, ')');
        }
    }
}

static unsigned compare(struct slice re, const struct regex *pcre)
{
    static const char *const letters[] = {"a", "b", "1", "/"};
    unsigned matches = 0;
    for (int i = 0; i < 20; i++) {
        struct buf path = BUF_INIT;
        uint32_t steps = UINT32_MAX;
        uint32_t theirs = UINT32_MAX;
        buf_add_char(&path, '/');
        add_some(&path, letters, 4, 0);
        const bool match = route_regex_takes(re, buf_slice(&path), &steps);
        if (match != regex_search_within(pcre, buf_slice(&path), &theirs)) {
            fail_msg("%.*s and %.*s", (int)re.len, re.p, (int)path.len, path.p);
        }
        matches += match ? 1 : 0;
        buf_fini(&path);
    }
    return matches;
}

static void pcre_finds_the_same(void **state)
{
    static const char *const parts[] = {"a",     "b",       "a*",  "b?",    "a+", ".*", "\\w+",
                                        "[ab]+", "[^a/1]*", "\\d", "[a1-]", ".",  "/",  "("};
    unsigned matches = 0;
    (void)state;
    srand(11); /* always the same ones */
    for (int i = 0; i < 2000; i++) {
        struct test_memory mem = {NULL};
        const struct decode_memory m = test_memory(&mem);
        struct errmsg e;
        struct buf re = BUF_INIT;
        buf_add_str(&re, "^(?:/");
        add_some(&re, parts, sizeof parts / sizeof parts[0], 3);
        buf_add_str(&re, ")$");
        const struct slice own = slice_of(re.p + 4, re.len - 6);
        assert_true(passes(own));
        const struct regex *pcre = regex_compile(&m, buf_slice(&re), &e);
        assert_non_null(pcre);
        matches += compare(own, pcre);
        buf_fini(&re);
        test_memory_fini(&mem);
    }
    assert_true(matches > 1000); /* else this compared nothing */
}

static void the_work_is_bounded(void **state)
{
    struct buf re = BUF_INIT;
    struct buf path = BUF_INIT;
    (void)state;
    buf_add_char(&re, '/');
    buf_add_char(&path, '/');
    while (path.len < ROUTE_PATH_MAX) {
        buf_add_str(&re, re.len + 2 < ROUTE_PATH_MAX ? "a?" : "");
        buf_add_char(&path, 'a');
    }
    uint32_t steps = 3 * ROUTE_REGEX_STEPS_MAX;
    assert_true(passes(buf_slice(&re)));
    assert_false(route_regex_takes(buf_slice(&re), buf_slice(&path), &steps));
    assert_in_range(steps, ROUTE_REGEX_STEPS_MAX, 2 * ROUTE_REGEX_STEPS_MAX);
    steps = 10;
    assert_false(route_regex_takes(SLICE_LIT("/a*"), buf_slice(&path), &steps));
    assert_int_equal(steps, 0);
    buf_fini(&re);
    buf_fini(&path);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_expression_matches_whole_paths),
        cmocka_unit_test(gateways_that_try_all_ways_take_what_is_clear),
        cmocka_unit_test(pcre_finds_the_same),
        cmocka_unit_test(the_work_is_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
