/* The trail: when checks changed their status, and when they and instances came and went, from now
 * back to where somebody has looked.
 *
 * The registry remembers every change (registry/history/changelog.h); here is what matters of them
 * to who looks at the health of all instances over hours, in some bytes each. It is read once, and
 * then goes on with what happens. A check that is not there counts as passing.
 *
 * Whoever has it locked reads it; that takes some ms, or when it has to reach further back longer:
 * so only on the thread of a long read. */
#ifndef API_CONSOLE_HEALTH_TRAIL_H_
#define API_CONSOLE_HEALTH_TRAIL_H_

#include "registry/store.h"

enum { TRAIL_MAX = 500000 /* changes: it reaches no further back */ };

enum trail_kind { TRAIL_CHECK, TRAIL_CAME, TRAIL_WENT };

struct trail_change {
    uint64_t index;
    int64_t ms;
    uint64_t check;    /* trail_check_id(); 0 where an instance came or went */
    uint64_t instance; /* health_instance_hash(); 0: it is a check of the node, and counts for all
                          on it */
    uint64_t node;     /* health_name_hash() */
    uint64_t service;  /* health_name_hash() of its name; 0: none */
    uint8_t kind;      /* enum trail_kind */
    uint8_t from, to;  /* of a check: enum reg_state; the same where one that passes came or went */
};

/* Return a hash of the node, the check ID and the service name. A check ID that another service
 * reuses is thus a different check, and does not inherit the earlier service's history. */
uint64_t trail_check_id(const struct reg_check *c);

struct trail;
struct trail *trail_new(void);      /* NULL: no memory */
void trail_free(struct trail *t);   /* NULL is fine; nobody has it locked */
void trail_forget(struct trail *t); /* what it holds; it begins anew when it is asked */

/* Lock it, with all changes up to now behind @from_ms (Unix time), or behind the change @index, as
 * far as they are remembered. False, and not locked: there is no memory, or no reader. */
bool trail_lock(struct trail *t, struct reg *store, int64_t from_ms);
bool trail_lock_behind(struct trail *t, struct reg *store, uint64_t index);
/* As the first, but it reaches back by a few thousand changes at most, and the next call further.
 */
bool trail_lock_soon(struct trail *t, struct reg *store, int64_t from_ms);
void trail_unlock(struct trail *t);

/* Does it reach behind the change @index, or as far as anything is remembered? Or can it soon? */
bool trail_has(struct trail *t, uint64_t index);
bool trail_is_near(struct trail *t, const struct reg *store, uint64_t index);
/* Without a trail: append the changes behind @from_ms up to the moment of @rd, newest first; only a
 * few thousand. */
void trail_read(struct reg_reader *rd, int64_t from_ms, struct buf *out);

/* While it is locked: how many there are; the @i-th, newest first; from when on it has all. */
size_t trail_count(const struct trail *t);
const struct trail_change *trail_at(const struct trail *t, size_t i);
/* Which is the first that is not behind the change @index? trail_count(): none. */
size_t trail_find(const struct trail *t, uint64_t index);
int64_t trail_begin_ms(const struct trail *t);
uint64_t trail_begin_index(const struct trail *t);

#endif
