/* A place is one number: 32 bits of the accessor's hash, and 32 bits of seconds. */
#include "registry/acl/acl_used.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/hash.h"

struct acl_used {
    _Atomic uint64_t at[ACL_USED_PLACES];
};

struct acl_used *acl_used_new(void)
{
    return calloc(1, sizeof(struct acl_used));
}

void acl_used_free(struct acl_used *u)
{
    free(u);
}

void acl_used_note(struct acl_used *u, struct slice accessor, int64_t now_s)
{
    if (u != NULL) {
        const uint64_t hash = hash64(0, accessor);
        const uint64_t place = (hash & ~(uint64_t)UINT32_MAX) | (uint32_t)now_s;
        atomic_store_explicit(&u->at[hash % ACL_USED_PLACES], place, memory_order_relaxed);
    }
}

int64_t acl_used_last(const struct acl_used *u, struct slice accessor)
{
    if (u == NULL) {
        return 0;
    }
    const uint64_t hash = hash64(0, accessor);
    const uint64_t place =
        atomic_load_explicit(&u->at[hash % ACL_USED_PLACES], memory_order_relaxed);
    return place >> 32 == hash >> 32 ? (int64_t)(uint32_t)place : 0;
}
