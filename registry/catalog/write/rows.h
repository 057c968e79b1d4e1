/* The rows of the catalog: how a node, service or check lies in its table and in the tables that
 * index it. For registry/'s writer only. Commands use writer.h, which also announces the change.
 *
 * Invariant: a record is in its table and under each of its index keys, or nowhere. Running out of
 * memory or LMDB failing ends the process. */
#ifndef REGISTRY_ROWS_H_
#define REGISTRY_ROWS_H_

#include "registry/query/rows.h"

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
