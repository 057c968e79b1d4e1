/* For the tests of what travels between servers: input without room behind it, and configurations
 * to send. */
#ifndef TESTS_UNIT_RAFT_EXACT_H_
#define TESTS_UNIT_RAFT_EXACT_H_

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "raft/net/wire.h"

/* A copy of @s that ends where @s does, so that ASan sees who reads past it. For free(). */
static inline char *exact(struct slice s)
{
    char *p = malloc(s.len == 0 ? 1 : s.len);
    assert_non_null(p);
    if (s.len > 0) {
        memcpy(p, s.p, s.len);
    }
    return p;
}

/* Servers 1 to @n with addresses of their own, in all roles. */
static inline struct raft_configuration some_configuration(unsigned n)
{
    struct raft_configuration c;
    raft_configuration_init(&c);
    for (unsigned i = 0; i < n; i++) {
        char address[WIRE_ADDRESS];
        (void)snprintf(address, sizeof address, "[2001:db8::%x]:8300", i);
        assert_int_equal(raft_configuration_add(&c, i + 1, address, (int)(i % 3)), 0);
    }
    return c;
}

static inline void assert_configuration_equal(const struct raft_configuration *a,
                                              const struct raft_configuration *b)
{
    assert_int_equal(a->n, b->n);
    for (unsigned i = 0; i < a->n; i++) {
        assert_int_equal(a->servers[i].id, b->servers[i].id);
        assert_int_equal(a->servers[i].role, b->servers[i].role);
        assert_string_equal(a->servers[i].address, b->servers[i].address);
    }
}

static inline int decode_library(struct slice s, struct raft_configuration *c)
{
    char *p = exact(s);
    int rc = wire_library_configuration(slice_of(p, s.len), c);
    free(p);
    return rc;
}

#endif
