/* A health snapshot: the state of every instance and node at one index.
 *
 * It holds only the data that the console aggregates over the whole catalog; everything else is
 * read from the store. It is not filtered by ACLs, so handlers read it through view.h.
 *
 * A snapshot is immutable and shared between threads. It is derived from an earlier or later
 * snapshot, with which it shares the services that did not change. */
#ifndef API_CONSOLE_HEALTH_HEALTH_SNAPSHOT_H_
#define API_CONSOLE_HEALTH_HEALTH_SNAPSHOT_H_

#include <stdatomic.h>

#include "api/console/health/transitions.h"

struct health_instance {
    uint64_t hash;      /* health_instance_hash() */
    uint64_t node_hash; /* health_name_hash() */
    uint64_t index;     /* of the change that started the state */
    int64_t since_ms;   /* the time of that change, or 0; see health_instance_since() */
    uint32_t node_text; /* offset of the node's name, which the reason follows */
    uint32_t id_text;
    uint8_t state; /* enum reg_state */
    bool cluster_owned;
    bool unchecked;   /* neither the instance nor its node has a check */
    bool unmonitored; /* it has no check except serfHealth and maintenance */
    bool recovered;   /* it is passing, and was not always */
    bool inherited;   /* the reason comes from a check of a service that had this ID earlier */
};

struct health_service {
    atomic_uint refs;
    uint32_t n;
    struct slice key;  /* as in registry/catalog/service_names.h */
    struct slice name; /* as the first instance spells it */
    struct slice text; /* strings, each after its 16-bit length */
    struct health_instance instances[];
};

struct health_snapshot {
    atomic_uint refs;
    uint64_t index;
    /* In a rough snapshot, only the state of a passing instance is valid. Its other fields can be
     * those of another index. This saves most of the work for a historical overview. */
    bool rough;
    struct health_service *nodes; /* the nodes whose own checks fail, as instances without an ID */
    struct buf flapping;          /* struct flapping; filled by health_cache.c */
    bool flapping_complete;       /* it covers its whole window */
    uint32_t n_departures;
    struct departure *departures; /* departures.h; filled by health_cache.c, or NULL */
    uint32_t n;
    struct health_service **services; /* sorted by key */
};

/* Build the snapshot at the index of @rd, ignoring its ACLs. @base is a snapshot at another index,
 * and @diff the complete transitions between the two. Both only save work, and can be NULL. @base
 * must not be rough unless @rough is set. Returns NULL if memory is exhausted. */
struct health_snapshot *health_snapshot_new(struct reg_reader *rd,
                                            const struct health_snapshot *base,
                                            const struct transitions *diff,
                                            bool rough);
struct health_snapshot *health_snapshot_ref(struct health_snapshot *snapshot);
void health_snapshot_unref(struct health_snapshot *snapshot); /* accepts NULL */
/* Return the service @name, ignoring case, or NULL. */
const struct health_service *health_snapshot_find(const struct health_snapshot *snapshot,
                                                  struct slice name);

/* Read the service @key through the ACLs of @rd. Returns NULL if memory is exhausted. */
struct health_service *health_service_read(struct reg_reader *rd, struct slice key);
/* Return a service with only @instance, in the given @state. Returns NULL without memory. */
struct health_service *health_service_of_one(const struct reg_service *instance,
                                             struct health_instance state,
                                             struct slice reason);
void health_service_unref(struct health_service *s); /* accepts NULL */

struct slice health_instance_node(const struct health_service *s, const struct health_instance *x);
struct slice health_instance_id(const struct health_service *s, const struct health_instance *x);
/* Return one line of text, which is empty for a passing instance. */
struct slice health_instance_reason(const struct health_service *s,
                                    const struct health_instance *x);
/* Return the start of the state in Unix ms, or 0 if history no longer has it. */
int64_t health_instance_since(struct reg_reader *rd, const struct health_instance *x);

#endif
