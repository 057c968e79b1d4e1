/* The health transitions of the change log, decoded and linked for the console.
 *
 * Decoding a change takes several microseconds, and a histogram needs all changes of a day. A
 * server therefore caches the decoded transitions of one range of indexes, which ends at the
 * present. The cache has no logic of its own and can be cleared at any time.
 *
 * Loading can take long, so it runs only on the worker for large reads. */
#ifndef API_CONSOLE_HEALTH_TRANSITIONS_H_
#define API_CONSOLE_HEALTH_TRANSITIONS_H_

#include <pthread.h>

#include "base/hash_map.h"
#include "base/vector.h"
#include "registry/catalog/condition.h"

enum { TRANSITIONS_MAX = 500000 }; /* in the cache */

/* A record that changes its service name is removed under one name and added under the other. */
enum transition_kind {
    TRANSITION_STATUS,          /* a check changed its state */
    TRANSITION_CHECK_EXISTENCE, /* a check was added or removed; an absent check is passing */
    TRANSITION_REGISTERED,
    TRANSITION_DEREGISTERED
};

/* A check of a node that is not a liveness check does not apply to cluster-owned instances. */
enum check_scope { SCOPE_INSTANCE, SCOPE_LIVENESS, SCOPE_NODE, CHECK_SCOPES };

struct transition {
    uint64_t index;
    int64_t ms;
    uint64_t subject; /* health_instance_hash(), or health_name_hash() for a check of a node */
    uint64_t service; /* health_name_hash() */
    char *names;      /* service, node and ID; after loading, only of a deregistration */
    uint32_t id_hash;
    uint32_t older; /* distance to the previous transition of the subject, or 0 */
    uint16_t service_len, node_len, id_len;
    uint8_t kind;       /* enum transition_kind */
    uint8_t scope;      /* of a check: enum check_scope */
    uint8_t from, to;   /* of a check: enum reg_state */
    bool cluster_owned; /* of an instance */
};

struct transitions {
    VECTOR(struct transition) list; /* oldest first */
    struct hash_map lookup;
    bool complete;    /* false if history or a limit cut off the start of the range */
    int64_t start_ms; /* if incomplete, the time from which the list has every transition */
    bool has_node_checks;
};

struct transition_query {
    uint64_t after, upto;  /* the range of indexes */
    struct slice service;  /* if not empty: only this service and the checks of nodes */
    const struct acl *acl; /* NULL loads everything */
    size_t decode_max;     /* of changes that precede the cached range */
    /* If not 0: the instances whose checks changed state less often in the range can be omitted,
     * and so can the checks of nodes. At most 255. */
    unsigned status_changes_min;
};

/* Initialize `lock`, and set the rest to zero. The fields are private. */
struct transition_cache {
    pthread_mutex_t lock;
    struct transition_range {
        VECTOR(struct transition) list; /* all with after < index <= upto, oldest first */
        uint64_t after, upto;
        bool failed; /* memory was exhausted */
    } range;
};
/* Free the cached transitions. */
void transition_cache_clear(struct transition_cache *cache);

/* Load the transitions that match @query. Returns false if memory or readers
 * are exhausted. Call transitions_fini() in either case. */
bool transitions_load(struct transitions *out,
                      struct transition_cache *cache,
                      struct reg *store,
                      const struct transition_query *query);
void transitions_fini(struct transitions *all);

/* Return the newest transition of @subject, or NULL. */
const struct transition *transitions_newest(const struct transitions *all, uint64_t subject);
/* Return true if an instance of @service was registered or deregistered. */
bool transitions_change_members(const struct transitions *all, struct slice service);
/* If the registration @t moved an instance from another owning server, return the deregistration
 * on that server. Otherwise return NULL. */
const struct transition *transitions_moved_from(const struct transitions *all,
                                                const struct transition *t);

/* Return the previous transition of the same subject, or NULL. */
static inline const struct transition *transition_older(const struct transition *t)
{
    return t->older != 0 ? t - t->older : NULL;
}
static inline struct slice transition_node(const struct transition *t)
{
    return slice_of(t->names + t->service_len, t->node_len);
}
static inline struct slice transition_id(const struct transition *t)
{
    return slice_of(t->names + t->service_len + t->node_len, t->id_len);
}

enum check_scope check_scope_of(const struct reg_check *c);
/* Hash the name of a node or service, ignoring case. */
uint64_t health_name_hash(struct slice name);
uint64_t health_instance_hash(struct slice node, struct slice id);

#endif
