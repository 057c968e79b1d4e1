/* Spells: from when to when instances were not well, from the trail and from what does not pass
 * now.
 *
 * Only on the thread of a long read. */
#ifndef API_CONSOLE_HEALTH_SPELLS_H_
#define API_CONSOLE_HEALTH_SPELLS_H_

#include "api/http/endpoint.h"
#include "registry/catalog/condition.h"

struct spell {
    uint64_t of;      /* health_instance_hash() of the instance */
    uint64_t service; /* health_name_hash() of the name that the instance had at the time */
    int64_t from_ms, to_ms;
    enum reg_state state; /* critical, away or warning, by one of its checks */
};

struct spell_query {
    int64_t from_ms, to_ms;
    struct slice service; /* empty: of all */
};

/* Append the spells of that time, cut to it, of instances that the caller sees, sorted by instance.
 * An instance that is gone counts only for who sees everything, as its name is not known any more.
 * False: there is no memory, or no reader. */
bool spells_of(struct api_req *r, const struct spell_query *q, struct buf *out);

/* lives.c. Append what the nodes went through, @nodes (sorted; `of` is health_name_hash()), as
 * spells of each instance that was on them then. @changes are @n of the trail, of which it takes
 * those that say who came and went. */
struct health_snapshot;
struct trail_change;
void spells_inherit(const struct health_snapshot *p,
                    const struct trail_change *changes,
                    size_t n,
                    const struct spell_query *q,
                    const struct buf *nodes,
                    struct buf *out);
int spell_order(const void *a, const void *b); /* by `of`, for qsort() */

#endif
