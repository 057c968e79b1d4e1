/* api/console/search_terms.h: what a search matches. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "api/console/search_terms.h"

static void test_match(void **state)
{
    (void)state;
    static const struct {
        const char *q;
        bool matches; /* "Ledger-DB" and "10.0.0.7" */
    } cases[] = {
        {"", true},           {"   ", true},         {"ledger", true},
        {"LEDGER 0.7", true}, {"ledger web", false}, {"-web", true},
        {"-db", false},       {"ledger -db", false}, {"-", true},
        {"ledger-db ", true}, {"dbx", false},        {"7 db 10", true},
    };
    const struct slice texts[] = {SLICE_LIT("Ledger-DB"), SLICE_LIT("10.0.0.7")};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct search_terms w;
        search_terms_parse(&w, slice_str(cases[i].q));
        if (search_terms_match(&w, texts, 2) != cases[i].matches) {
            fail_msg("\"%s\"", cases[i].q);
        }
    }
}

static void test_bound(void **state)
{
    (void)state;
    struct search_terms w;
    char many[4 * SEARCH_TERMS_MAX];
    for (size_t i = 0; i < sizeof many; i++) {
        many[i] = i % 2 == 0 ? 'a' : ' ';
    }
    search_terms_parse(&w, slice_of(many, sizeof many));
    assert_int_equal(w.n, SEARCH_TERMS_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_match), cmocka_unit_test(test_bound)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
