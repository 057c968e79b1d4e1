/* Selects test cases: CASE='*restore*' makes a unit test program run only the cases that match.
 * The Makefile links this file into every unit test. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

__attribute__((constructor)) static void select_case(void)
{
    const char *pattern = getenv("CASE");
    if (pattern != NULL && *pattern != '\0') {
        cmocka_set_test_filter(pattern);
    }
}
