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
#include "registry/store.h"

/* Makes the open store @r the cache of @local_node, and writes that node's record. The cache starts
 * disconnected. Call it before any reader opens. @local_node is copied. */
int reg_cache_init(struct reg *r, const struct reg_node *local_node, struct errmsg *e);
/* Rewrites the local node's record after a reload or a change of its address. */
void reg_cache_set_node(struct reg *r, const struct reg_node *local_node);

/* Applies a REG_CMD_REGISTER, REG_CMD_DEREGISTER or REG_CMD_CHECK_STATUS for the local node, which
 * has passed reg_command_vet(). The indexes of resources advance only while the cache is
 * disconnected. Readers see the change after reg_commit(). */
void reg_cache_apply_local(struct reg *r, struct slice command, struct reg_result *out);

/* Returns to the servers' indexes if @connected is true. A blocking query that waits on an index
 * that existed only locally then returns. */
void reg_cache_set_connected(struct reg *r, bool connected);

/* Returns whether the store has all records of @name. Call it inside a read transaction. */
bool reg_cache_contains(struct reg_reader *rd, enum reg_cache_kind kind, struct slice name);

#endif
