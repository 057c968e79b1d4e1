/* Builds the rows of a snapshot from records that do not come from a store.
 *
 * The rows go to a state visitor as soon as their record is added. They are in no particular order,
 * and lack the secondary indexes, which a restore derives from the records. A node must precede its
 * instances and checks. The visitor receives the header twice: before the first row, and with all
 * indexes after the last. Pure.
 *
 * Each function that returns an int returns 0, E_TOOBIG for a record above STATE_ROW_MAX, E_NOMEM,
 * or the visitor's error. */
#ifndef REGISTRY_SNAPSHOT_BUILDER_H_
#define REGISTRY_SNAPSHOT_BUILDER_H_

#include "registry/acl/acl_object.h"
#include "registry/prepared/prepared.h"
#include "registry/snapshot/statefile.h"
#include "registry/watch.h"

struct snapshot_builder;

/* Tombstones are dated @now_ns. Returns NULL without memory. */
struct snapshot_builder *snapshot_builder_new(const struct state_visitor *visitor, int64_t now_ns);
void snapshot_builder_free(struct snapshot_builder *builder);

int snapshot_builder_begin(struct snapshot_builder *builder);
int snapshot_builder_node(struct snapshot_builder *builder, const struct reg_node *node);
int snapshot_builder_service(struct snapshot_builder *builder, const struct reg_service *service);
int snapshot_builder_check(struct snapshot_builder *builder, const struct reg_check *check);
int snapshot_builder_kv(struct snapshot_builder *builder, const struct reg_kv *entry);
int snapshot_builder_tombstone(struct snapshot_builder *builder, struct slice key, uint64_t index);
int snapshot_builder_session(struct snapshot_builder *builder, const struct reg_session *session);
int snapshot_builder_acl(struct snapshot_builder *builder, const struct reg_acl *object);
int snapshot_builder_query(struct snapshot_builder *builder, const struct reg_prepared *query);

/* Raises the index that blocking queries of @kind see. With REG_W_SERVICE, @name selects a service
 * that has an instance; otherwise it is ignored. The index of each record counts by itself. */
void snapshot_builder_raise(struct snapshot_builder *builder,
                            enum reg_watch_kind kind,
                            struct slice name,
                            uint64_t index);

/* Ends a snapshot whose index is at least @index. Returns E_CORRUPT if an index is too large. */
int snapshot_builder_end(struct snapshot_builder *builder, uint64_t index);

#endif
