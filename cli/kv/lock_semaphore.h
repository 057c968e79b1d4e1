/* Semaphores for `rollcall lock -n`, as a kind of lock of client/key_lock.h, in Consul's format:
 *
 *     PREFIX/.lock        {"Limit": n, "Holders": {session: true, ...}}
 *     PREFIX/<session>    the contender entry of a session that holds a slot or waits for one
 *
 * The functions that return int also return the errors of the transport. */
#ifndef CLI_KV_LOCK_SEMAPHORE_H_
#define CLI_KV_LOCK_SEMAPHORE_H_

#include "client/key_lock.h"

struct semaphore {
    struct key_lock lock; /* its kind is semaphore_kind, and its prefix ends with a slash */
    uint64_t limit;
};

extern const struct key_lock_kind semaphore_kind;

/* Creates the contender entry, which must exist before key_lock_acquire(). */
int semaphore_join(struct semaphore *semaphore, struct errmsg *e);

/* Releases the slot and deletes the contender entry. */
int semaphore_leave(struct semaphore *semaphore, struct errmsg *e);

/* Returns E_BUSY if a slot is occupied according to @entries, or E_PROTO if they are invalid. */
int semaphore_check_unused(struct semaphore *semaphore, const json_t *entries, struct errmsg *e);

#endif
