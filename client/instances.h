/* The healthy instances of a service, from one response. If any instance passes all its checks, the
 * list has only such instances. Otherwise it has those with a warning.
 *
 * A list is immutable and reference-counted. Any thread that has a reference may read it. */
#ifndef CLIENT_INSTANCES_H_
#define CLIENT_INSTANCES_H_

#include <stdint.h>

#include "base/slice.h"
#include "client/rollcall.h"

struct instances;

/* An instance with the data that the program does not see. */
struct instance_entry {
    struct rollcall_instance public;
    struct instances *list;
    uint64_t key;    /* a hash of the ID, the address and the port */
    uint32_t weight; /* the public weight, multiplied by the percentage of its warm-up */
    uint8_t group;   /* in the traffic split; 0 without a split */
    uint8_t percent; /* of its group in the split; 0 if it has no tag of the split */
    bool has_share;  /* it may be picked */
    uint64_t trial;  /* 0, except in the copies that client/balancer.c allocates */
};

/* Decodes the body of /v1/health/service/:name. @split is the value of the header X-Rollcall-Split,
 * and is ignored if it is empty or malformed. Returns a list with one reference, or NULL if the
 * body is invalid or memory is exhausted. */
struct instances *instances_decode(struct slice body, struct slice split);

/* Adds a reference, and returns @s. */
struct instances *instances_ref(struct instances *s);
/* Releases a reference to @s, which may be NULL. The last one frees the list. */
void instances_unref(struct instances *s);

/* Attaches @owner to @s, which calls @release(@owner) when it is freed. Call this at most once,
 * before another thread can see the list. */
void instances_set_owner(struct instances *s, void *owner, void (*release)(void *owner));
void *instances_owner(const struct instances *s);

/* These convert between the public structs and the private ones. */
const struct rollcall_instances *instances_public(const struct instances *s);
struct instances *instances_of(const struct rollcall_instances *p);
struct instance_entry *instances_entry_of(const struct rollcall_instance *i);

/* Returns true if the program sees no difference between the lists, and their splits are equal. */
bool instances_equal(const struct instances *a, const struct instances *b);

#endif
