/* What a permission check takes: bench_acl [RULES...]. The target is 1 us. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "registry/acl.h"

enum { NAMES = 4096, CHECKS = 20000000 };

static char names[NAMES][32];

static void measure(unsigned n)
{
    struct acl_rules rules = ACL_RULES_INIT;
    for (unsigned i = 0; i < n; i++) {
        char name[32];
        (void)snprintf(name, sizeof name, "service-%u", i * 7 % NAMES);
        acl_rules_add(&rules, ACL_SERVICE, i % 2 != 0, slice_str(name),
                      i % 3 ? ACL_READ : ACL_DENY);
    }
    uint64_t begin = clock_mono_ns();
    struct acl *a = acl_new(&rules, false);
    const uint64_t compiled = clock_mono_ns() - begin;
    acl_rules_fini(&rules);
    if (a == NULL) {
        log_fatal("bench", "no memory");
    }
    unsigned allowed = 0;
    begin = clock_mono_ns();
    for (unsigned i = 0; i < CHECKS; i++) {
        allowed += acl_may(a, ACL_SERVICE, slice_str(names[i * 2654435761U % NAMES]), ACL_READ);
    }
    const double ns = (double)(clock_mono_ns() - begin) / CHECKS;
    printf("%6u rules: %6.1f ns for each check, %" PRIu64 " us to compile; %u%% allowed\n", n, ns,
           compiled / 1000, (unsigned)((uint64_t)allowed * 100 / CHECKS));
    acl_free(a);
}

int main(int argc, char **argv)
{
    for (unsigned i = 0; i < NAMES; i++) {
        (void)snprintf(names[i], sizeof names[i], "service-%u", i);
    }
    if (argc < 2) {
        measure(1);
        measure(100);
        measure(10000);
    }
    for (int i = 1; i < argc; i++) {
        measure((unsigned)strtoul(argv[i], NULL, 10));
    }
    return 0;
}
