/* The parts of the cache. Only files in this folder may include this header. Functions that take
 * the store run on the writer thread, after cache_begin(). */
#ifndef REGISTRY_CACHE_CACHE_PRIVATE_H_
#define REGISTRY_CACHE_CACHE_PRIVATE_H_

#include "registry/cache/cache.h"
#include "registry/watch.h"

struct cache_state {
    struct buf node;       /* the name of the local node; immutable, so any thread may read it */
    struct buf configured; /* the local node's record, as the configuration last gave it */
    struct reg_cache_position position;
    bool connected;
    int64_t next_period_end_ns; /* by the wall clock of a disconnected agent; 0: unknown */
    uint64_t allocated;         /* the bytes of the data file that have disk space */
};

/* ---- cache.c ---- */

/* Opens the transaction if necessary, and advances the store's own index. */
void cache_begin(struct reg *r);
bool cache_is_local_node(const struct reg *r, struct slice node);
/* Returns whether only local commands may write a record of @node that has this @origin. */
bool cache_is_owned(const struct reg *r, struct slice node, uint8_t origin);

/* ---- cache_names.c ---- */

bool cache_has_name(struct reg *r, enum reg_cache_kind kind, struct slice name);
/* Stores the row, and the indexes of a service. Notifies the readers of a new name. */
void cache_name_apply(struct reg *r, const struct reg_update *update);
/* Returns whether the service of @update is cached, and already has the update's index. */
bool cache_name_has_index(struct reg *r, const struct reg_update *update);
/* Advances the index of a cached @service whose lookups have changed without the servers' index. */
void cache_name_advance_index(struct reg *r, struct slice service);
/* Removes the row and the indexes, and notifies the readers. */
void cache_name_remove(struct reg *r, enum reg_cache_kind kind, struct slice name);
void cache_name_forget_hash(struct reg *r, enum reg_cache_kind kind, struct slice name);
void cache_names_forget_hashes(struct reg *r);
/* Gives each service the indexes that it must show after a change of `connected`. */
void cache_names_switch_indexes(struct reg *r);
void cache_set_wide_indexes(struct reg *r, struct reg_wide_indexes wide);
/* Makes blocking queries return whose index is above their resource's, and was issued earlier. */
void cache_invalidate_indexes(struct reg *r);

/* ---- cache_records.c: single records. No argument may point into the map. ---- */

/* These functions store a server's record. An owned record only receives the indexes. */
void cache_put_node(struct reg *r, const struct reg_node *node);
void cache_put_service(struct reg *r, const struct reg_service *service);
void cache_put_check(struct reg *r, const struct reg_check *check);
/* These functions remove a record, unless it is missing, owned or the local node. */
void cache_remove_node(struct reg *r, struct slice node);
void cache_remove_service(struct reg *r, struct slice node, struct slice id);
void cache_remove_check(struct reg *r, struct slice node, struct slice id);
/* Removes a check unless a cached name needs it. */
void cache_release_check(struct reg *r, struct slice node, struct slice id);
/* Removes a node with its own checks unless a cached name needs it. */
void cache_release_node(struct reg *r, struct slice node);
/* Returns the service of @check's instance, which points into the map, or an empty slice. */
struct slice cache_instance_name(struct reg *r, const struct reg_check *check);
/* Stores the warm-up step of an instance; 0 means that it has its full weight. */
void cache_set_warmup(struct reg *r, struct slice node, struct slice id, unsigned step);

/* ---- cache_catalog.c: the records of a service or a node ---- */

/* Applies the update with its name. Returns 0, or E_NOMEM before it has written anything. */
int cache_catalog_apply(struct reg *r,
                        const struct reg_update *update,
                        reg_cache_name_fn *resubscribe,
                        void *arg);
/* Removes the records of a name whose row is gone. See reg_cache_drop(). */
void cache_catalog_drop(struct reg *r,
                        enum reg_cache_kind kind,
                        struct slice name,
                        reg_cache_name_fn *resubscribe,
                        void *arg);

/* ---- cache_maintenance.c: the servers' maintenance checks on the local node ---- */

bool cache_is_local_maintenance(struct reg *r, struct slice node, struct slice check_id);
/* Removes the key of a maintenance check from @removed if @update also lacks its node or instance,
 * and the cache keeps that record. It sets @removed->failed if memory is exhausted. */
void cache_retain_maintenance(struct reg *r, const struct reg_update *update, struct buf *removed);
/* Appends the keys of the stored maintenance checks of the local @instance, if @update has all of
 * its checks. @instance is an item of @update, which has not been stored yet. */
void cache_list_maintenance(struct reg *r,
                            const struct reg_update *update,
                            const struct reg_service *instance,
                            struct buf *keys);

/* ---- cache_periods.c: the periods that a local registration gets ---- */

/* Stores the periods of @update, which must be an applied update of the local node. */
void cache_periods_apply(struct reg *r, const struct reg_update *update);
/* Adds the stored periods that the local node and its instances lack. */
void cache_periods_restore(struct reg *r);

/* ---- cache_split.c: the split for lookups of a service ---- */

/* Stores or removes the split as the update of a service says. Returns true if it has changed. */
bool cache_split_apply(struct reg *r, const struct reg_update *update);
void cache_split_remove(struct reg *r, struct slice service);

/* ---- cache_acl.c: the records of a token or of REG_CACHE_SYSTEM ---- */

void cache_acl_apply(struct reg *r, const struct reg_update *update);
void cache_acl_drop_token(struct reg *r, struct slice hash);

/* ---- cache_local.c ---- */

enum { CACHE_STAMP_SIZE = REG_SINCE_SIZE + 2 * sizeof(uint64_t) };

/* Gives @owned the indexes of the server's record @remote, and the time of its last status change
 * if both have the same status. @room must live as long as @owned. */
void cache_adopt_check(struct reg_check *owned,
                       const struct reg_check *remote,
                       char room[CACHE_STAMP_SIZE]);

/* ---- cache_space_posix.c ---- */

enum cache_space_use {
    CACHE_SPACE_NEW_NAME, /* must leave the whole reserve */
    CACHE_SPACE_CHANGE,   /* may use half of the reserve */
    CACHE_SPACE_LOCAL     /* a local registration may use three quarters */
};
/* Allocates disk space for records of @bytes. Returns false if the disk is too full. */
bool cache_space_reserve(struct reg *r, size_t bytes, enum cache_space_use use);

/* Replaces index_bump() and index_drop() in a cache, whose indexes come from the servers. */
void cache_on_local_change(struct reg *r, enum reg_watch_kind kind, struct slice name);

#endif
