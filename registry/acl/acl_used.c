/* A place is one number: 32 bits of the accessor's hash, and 32 bits of seconds. */
#include "registry/acl/acl_used.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/log/problems.h"

enum { KNOWN_WAYS = 8 }; /* the adjacent entries in which one token can be */

struct acl_used {
    _Atomic uint64_t at[ACL_USED_PLACES];
    pthread_mutex_t lock; /* for @known */
    struct acl_known known[ACL_KNOWN_MAX];
};

struct acl_used *acl_used_new(void)
{
    struct acl_used *u = calloc(1, sizeof *u);
    if (u != NULL) {
        pthread_mutex_init(&u->lock, NULL);
    }
    return u;
}

void acl_used_free(struct acl_used *u)
{
    if (u != NULL) {
        pthread_mutex_destroy(&u->lock);
    }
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

/* Returns the entry with @hash, or else the entry to replace. The caller holds the lock. */
static struct acl_known *known_entry(struct acl_used *u, const unsigned char *hash)
{
    const size_t set = (hash[0] | (size_t)hash[1] << 8) % (ACL_KNOWN_MAX / KNOWN_WAYS);
    struct acl_known *entries = &u->known[set * KNOWN_WAYS];
    struct acl_known *oldest = entries;
    for (struct acl_known *entry = entries; entry < entries + KNOWN_WAYS; entry++) {
        if (entry->accessor[0] == '\0' || memcmp(entry->hash, hash, REG_ACL_HASH) == 0) {
            return entry; /* the unused entries are last */
        }
        if (acl_used_last(u, slice_str(entry->accessor)) <
            acl_used_last(u, slice_str(oldest->accessor))) {
            oldest = entry;
        }
    }
    return oldest;
}

void acl_known_add(struct acl_used *u, const struct reg_acl *token)
{
    if (u == NULL || token->secret.len != REG_ACL_HASH) {
        return;
    }
    /* A client agent gets no method, but a TTL for a token from a login. */
    struct acl_known known = {.created_ns = token->created_ns,
                              .expires_ns = token->expires_ns,
                              .is_from_login = token->method.len > 0 || token->ttl_ns != 0};
    memcpy(known.hash, token->secret.p, REG_ACL_HASH);
    problem_copy_text(known.accessor, sizeof known.accessor, token->id);
    problem_copy_text(known.description, sizeof known.description, token->description);
    pthread_mutex_lock(&u->lock);
    *known_entry(u, known.hash) = known;
    pthread_mutex_unlock(&u->lock);
}

bool acl_known_find(struct acl_used *u,
                    const unsigned char hash[REG_ACL_HASH],
                    struct acl_known *out)
{
    if (u == NULL) {
        return false;
    }
    pthread_mutex_lock(&u->lock);
    *out = *known_entry(u, hash);
    pthread_mutex_unlock(&u->lock);
    return memcmp(out->hash, hash, REG_ACL_HASH) == 0;
}

bool acl_known_next_expiring(struct acl_used *u, unsigned *position, struct acl_known *out)
{
    if (u == NULL) {
        return false;
    }
    pthread_mutex_lock(&u->lock);
    while (*position < ACL_KNOWN_MAX && u->known[*position].expires_ns == 0) {
        ++*position;
    }
    const bool is_found = *position < ACL_KNOWN_MAX;
    if (is_found) {
        *out = u->known[(*position)++];
    }
    pthread_mutex_unlock(&u->lock);
    return is_found;
}
