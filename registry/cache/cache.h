/* The store of a client agent: the local node, and cached records of other nodes.
 *
 * The local node's services and checks of an agent origin are written only by local commands. An
 * update adds the servers' indexes to them, but never creates, changes or removes one. A server can
 * therefore not make the agent run a check.
 *
 * Only the connection thread calls the functions that write. */
#ifndef REGISTRY_CACHE_CACHE_H_
#define REGISTRY_CACHE_CACHE_H_

#include "registry/cache/update.h"
#include "registry/core/reader.h"

/* Makes the open store @r the cache of @local_node, and writes that node's record. The cache starts
 * disconnected. Call it before any reader opens. @local_node is copied.
 *
 * The records of the last run remain if it ended with a clean reg_close() and had the same node
 * name. Otherwise the cache is empty. Do not call reg_checkpoint() on a cache. */
int reg_cache_init(struct reg *r, const struct reg_node *local_node, struct errmsg *e);
/* Rewrites the local node's record after a reload or a change of its address, and commits. */
void reg_cache_set_node(struct reg *r, const struct reg_node *local_node);

/* Applies a REG_CMD_REGISTER, REG_CMD_DEREGISTER or REG_CMD_CHECK_STATUS for the local node, which
 * has passed reg_command_validate(). The indexes of resources advance only while the cache is
 * disconnected. Readers see the change after reg_commit(). A registration fails with E_NOSPACE if
 * the disk is full. */
void reg_cache_apply_local(struct reg *r, struct slice command, struct reg_result *out);
/* Gives a local service or check the indexes of the servers' record @item, as an update does. */
void reg_cache_adopt_indexes(struct reg *r, const struct reg_update_item *item);
/* Call it after local commands have adopted the catalog's changes from @index on. It advances the
 * index of each changed service whose update has already arrived, and commits. It returns true
 * if it has advanced an index, which the servers may then not have used yet. */
bool reg_cache_announce_local(struct reg *r, uint64_t index);
/* Replaces the servers' indexes in a local check by local ones, which only local commands change.
 * REG_CMD_CHECK_STATUS identifies a check by its local create_index. Other checks are unchanged. */
void reg_cache_use_local_indexes(struct reg_check *check);

/* Returns to the servers' indexes if @connected is true. A blocking query that waits on an index
 * that existed only locally then returns. It commits. */
void reg_cache_set_connected(struct reg *r, bool connected);

/* Removes the maintenance whose end time has passed. It does
 * nothing for a connected agent, and it commits. */
void reg_cache_end_periods(struct reg *r, int64_t wall_ns);

/* Returns whether the store has all records of @name. The name of a token is the hash of its
 * secret. Call it inside a read transaction. */
bool reg_cache_contains(struct reg_reader *rd, enum reg_cache_kind kind, struct slice name);
/* Returns true if the cached records of @service lack outputs (reg_update_is_abridged()). */
bool reg_cache_is_abridged(struct reg_reader *rd, struct slice service);

/* ---- For the owner of the subscriptions. Readers see each change after reg_commit(). ---- */

/* Receives a name that keeps a record which has left another name. The name has lost its hash, and
 * must be subscribed again. The function may be called repeatedly, and must not write. */
typedef void reg_cache_name_fn(void *arg, enum reg_cache_kind kind, struct slice name);

/* Applies a valid update that is not REG_UPDATE_DENIED. Updates must be applied in the order of
 * their store_index. Returns 0, E_PROTO for changes to a name that is not cached, E_NOSPACE or
 * E_NOMEM. After an error nothing has changed, and the caller must drop the name. */
int reg_cache_apply_update(struct reg *r,
                           const struct reg_update *update,
                           reg_cache_name_fn *resubscribe,
                           void *arg);

/* Removes @name and the records that no other name needs. */
void reg_cache_drop(struct reg *r,
                    enum reg_cache_kind kind,
                    struct slice name,
                    reg_cache_name_fn *resubscribe,
                    void *arg);

enum { REG_CACHE_CLUSTER_ID = 16 }; /* bytes */

struct reg_cache_position {
    uint8_t cluster[REG_CACHE_CLUSTER_ID];
    uint64_t index; /* the highest store_index of an update from this cluster */
};
struct reg_cache_position reg_cache_position(const struct reg *r);
/* Names the cluster that sends the next updates. If it is another one, all names lose their hash.
 */
void reg_cache_set_cluster(struct reg *r, const uint8_t cluster[REG_CACHE_CLUSTER_ID]);

/* ---- The same, inside a read transaction. ---- */

struct reg_cache_summary {
    uint64_t hash;      /* for reg_subscribe */
    bool empty;         /* no such service, node or token exists */
    uint64_t usage_key; /* the key of reg_cache_port.used() */
};
/* Describes @name. Returns false if it is not cached. */
bool reg_cache_summary(struct reg_reader *rd,
                       enum reg_cache_kind kind,
                       struct slice name,
                       struct reg_cache_summary *out);
/* Calls @each for each cached name. */
void reg_cache_each_name(struct reg_reader *rd, reg_cache_name_fn *each, void *arg);
/* Returns the bytes that all records use. */
uint64_t reg_cache_size(struct reg_reader *rd);

#endif
