/* Lookups of records for the state machine. Only registry/ may use this header.
 *
 * They omit lazily deleted rows, and apply no ACL filter. A result points into the table and is
 * valid until the next write, unless the function's comment says otherwise. */
#ifndef REGISTRY_QUERY_ROWS_H_
#define REGISTRY_QUERY_ROWS_H_

#include "registry/core/state.h"

/* These return false if the record does not exist. An empty node ID matches no node. */
bool rows_find_node(struct reg *r, struct slice name, struct reg_node *out);
bool rows_find_node_by_id(struct reg *r, struct slice id, struct reg_node *out);
bool rows_find_service(struct reg *r, struct slice node, struct slice id, struct reg_service *out);
bool rows_find_check(struct reg *r, struct slice node, struct slice id, struct reg_check *out);
/* Returns true if all checks of the instance @id pass. It ignores the checks of the node. */
bool rows_instance_passes(struct reg *r, struct slice node, struct slice id);
/* Returns the worst status among those checks. A critical check with a stored failure counts as a
 * warning, because the last resort can send requests to its instance. */
enum reg_status rows_instance_status(struct reg *r, struct slice node, struct slice id);
/* These work in any transaction, including a reader's. */
bool rows_get_node(struct tx *tx, struct slice name, struct reg_node *out);
bool rows_get_node_by_id(struct tx *tx, struct slice id, struct reg_node *out);
bool rows_get_service(struct tx *tx, struct slice node, struct slice id, struct reg_service *out);
bool rows_get_check(struct tx *tx, struct slice node, struct slice id, struct reg_check *out);
/* These replace the content of @keep with the record, so that the result survives writes. */
bool rows_keep_node(struct reg *r, struct slice name, struct buf *keep, struct reg_node *out);
bool rows_keep_service(struct reg *r,
                       struct slice node,
                       struct slice id,
                       struct buf *keep,
                       struct reg_service *out);
bool rows_keep_check(struct reg *r,
                     struct slice node,
                     struct slice id,
                     struct buf *keep,
                     struct reg_check *out);

/* Returns true if a server registered @node for itself. */
bool rows_node_is_server(struct reg *r, struct slice node);

/* These find a KV key in any transaction, and in the writer's. */
bool kv_get_entry(struct tx *tx, struct slice key, struct reg_kv *out);
bool kv_find_entry(struct reg *r, struct slice key, struct reg_kv *out);

/* These return true if the service @name has an instance, if it has a check, and if a check has
 * @status. They also return true if the range starts with more than a few dead rows (live.h).
 * Garbage collection then corrects the blocking-query index. */
bool rows_any_instance(struct reg *r, struct slice name);
bool rows_any_bound_check(struct reg *r, struct slice name);
bool rows_any_in_state(struct reg *r, struct slice status);

/* Counts the services of @node, up to @max. */
unsigned rows_count_services(struct reg *r, struct slice node, unsigned max);

/* These append names or IDs to @out with buf_put_bytes(). */
void rows_service_names(struct reg *r, struct slice node, struct buf *out);
void rows_service_ids(struct reg *r, struct slice node, struct buf *out);
void rows_check_ids(struct reg *r, struct slice node, struct buf *out);
/* An empty @service_id selects the node's own checks. */
void rows_instance_check_ids(struct reg *r,
                             struct slice node,
                             struct slice service_id,
                             struct buf *out);
/* Lists up to @max checks of @instance. */
void rows_first_instance_check_ids(struct reg *r,
                                   const struct reg_service *instance,
                                   size_t max,
                                   struct buf *out);

/* Lists up to @max checks of type "session" that monitor the session @name. */
void rows_mirror_ids(struct reg *r,
                     struct slice node,
                     struct slice name,
                     size_t max,
                     struct buf *out);

/* Lists the nodes for which rows_node_is_server() is true. */
void rows_server_nodes(struct reg *r, struct buf *out);

/* Calls @each for the services of @node in the order of their IDs, until it returns false. The scan
 * starts after the ID @after, or at the first ID if that is empty. @each must not write. */
void rows_each_service(struct reg *r,
                       struct slice node,
                       struct slice after,
                       bool (*each)(void *arg, const struct reg_service *s),
                       void *arg);
/* Does the same for the node's checks. */
void rows_each_check(struct reg *r,
                     struct slice node,
                     struct slice after,
                     bool (*each)(void *arg, const struct reg_check *c),
                     void *arg);

#endif
