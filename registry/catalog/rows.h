/* The rows of the catalog: how a node, service or check lies in its table and in the tables that
 * index it. For registry/'s writer only; what a command means is apply_catalog.c's business.
 *
 * Invariant: a record is in its table and under each of its index keys, or nowhere. Views point
 * into the map and die at the next write, but for those of the rows_keep_*() functions, which point
 * into the buffer given. Running out of memory or LMDB failing ends the process. */
#ifndef REGISTRY_ROWS_H_
#define REGISTRY_ROWS_H_

#include "registry/core/state.h"

/* Look-ups. False when there is none. */
bool rows_find_node(struct reg *r, struct slice name, struct reg_node *out);
bool rows_find_node_by_id(struct reg *r, struct slice id, struct reg_node *out); /* "" is nobody */
bool rows_find_service(struct reg *r, struct slice node, struct slice id, struct reg_service *out);
bool rows_find_check(struct reg *r, struct slice node, struct slice id, struct reg_check *out);
/* The same in any transaction, also a reader's. */
bool rows_get_node(struct tx *tx, struct slice name, struct reg_node *out);
bool rows_get_node_by_id(struct tx *tx, struct slice id, struct reg_node *out);
bool rows_get_service(struct tx *tx, struct slice node, struct slice id, struct reg_service *out);
bool rows_get_check(struct tx *tx, struct slice node, struct slice id, struct reg_check *out);
/* As the first ones, with the record copied to @keep, which is emptied first. */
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

/* The key of @s in T_BY_NAME, of @c in T_BY_INSTANCE and T_BY_SERVICE; false: it has none there. */
void rows_name_key(struct key *k, const struct reg_service *s);
void rows_instance_key(struct key *k, const struct reg_check *c);
bool rows_service_key(struct key *k, const struct reg_check *c);

/* Is there any instance of, any check bound to, the service @name; any check of this status? While
 * more than a few of the dead come first (live.h) the answer is yes: collector.c sees to the index
 * then.
 */
bool rows_any_instance(struct reg *r, struct slice name);
bool rows_any_bound_check(struct reg *r, struct slice name);
bool rows_any_in_state(struct reg *r, struct slice status);

/* How many services the node has; at most @max are counted. */
unsigned rows_count_services(struct reg *r, struct slice node, unsigned max);

/* Append to @out, as buf_put_bytes() does, for each ... of the node. */
void rows_service_names(struct reg *r, struct slice node, struct buf *out);
void rows_service_ids(struct reg *r, struct slice node, struct buf *out);
void rows_check_ids(struct reg *r, struct slice node, struct buf *out);
/* ... check of one of its instances ("" = of the node itself). */
void rows_instance_check_ids(struct reg *r,
                             struct slice node,
                             struct slice service_id,
                             struct buf *out);

/* ... up to @max checks of type "session" that name the session @name. */
void rows_mirror_ids(struct reg *r,
                     struct slice node,
                     struct slice name,
                     size_t max,
                     struct buf *out);

/* Append to @out the name of each node that a server registered for itself: those with an instance
 * "consul" of origin REG_ORIGIN_SYSTEM. */
void rows_server_nodes(struct reg *r, struct buf *out);
/* Call @each for the node's services behind that with the id @after (empty: for all), by id, until
 * it returns false. It must not write. */
void rows_each_service(struct reg *r,
                       struct slice node,
                       struct slice after,
                       bool (*each)(void *arg, const struct reg_service *s),
                       void *arg);

/* The same for its checks, by id. */
void rows_each_check(struct reg *r,
                     struct slice node,
                     struct slice after,
                     bool (*each)(void *arg, const struct reg_check *c),
                     void *arg);

/* Store, replacing a record under the same key. An index row that an older version had under
 * another key must be dropped first. */
void rows_put_node(struct reg *r, const struct reg_node *n);
void rows_put_service(struct reg *r, const struct reg_service *s);
void rows_put_check(struct reg *r, const struct reg_check *c);

/* Remove the record and its index rows. The view must not point into the map. */
void rows_drop_node(struct reg *r, const struct reg_node *n);
void rows_drop_service(struct reg *r, const struct reg_service *s);
void rows_drop_check(struct reg *r, const struct reg_check *c);
/* As rows_drop_service(), of one whose routes are seen to. */
void rows_take_service(struct reg *r, const struct reg_service *s);
/* Remove only index rows: the node's id; the instance under its name; all of the check, but those
 * that @next, which takes its place, has too (NULL: nothing does). */
void rows_unindex_node(struct reg *r, const struct reg_node *n);
void rows_unindex_service(struct reg *r, const struct reg_service *s);
void rows_unindex_check(struct reg *r, const struct reg_check *c, const struct reg_check *next);

/* Outside of apply: make the index that rows_mirror_ids() reads anew. A version that does not know
 * it may have written to the file last, and left it as it was. */
void rows_rebuild_mirrors(struct tables *t);

#endif
