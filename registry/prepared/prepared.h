/* Prepared queries: named questions for the healthy instances of a service.
 *
 * Keyed by an id (a uuid) and, unless anonymous, by a name that is unique in any case of letters. A
 * template answers for every name that begins with its own. One that is bound to a session goes
 * with it. Running one is prepared_run.h's business. */
#ifndef REGISTRY_PREPARED_H_
#define REGISTRY_PREPARED_H_

#include "registry/prepared_record.h"
#include "registry/query/query.h"

struct key;
/* Sets @k to the key of @q in the table of names. Returns false if @q has no row there. */
bool prepared_name_key(struct key *k, const struct reg_prepared *q);

bool reg_prepared_find(struct reg_reader *rd, struct slice id, struct reg_prepared *out);
bool reg_prepared_find_name(struct reg_reader *rd, struct slice name, struct reg_prepared *out);
/* The template with the longest name that @name begins with. */
bool reg_prepared_find_template(struct reg_reader *rd, struct slice name, struct reg_prepared *out);
/* Returns true if a list shows @q to a token with the permissions @as (NULL: all). acl:write shows
 * every query, and is the only permission that shows an unnamed one. */
bool reg_prepared_shows(const struct acl *as, const struct reg_prepared *q);
/* All queries, by id. */
void reg_prepareds(struct reg_reader *rd, struct reg_iter *it);
bool reg_prepareds_next(struct reg_iter *it, struct reg_prepared *out);

/* The remaining functions are for the state machine. */

void apply_prepared(struct reg *r, const struct reg_prepared_op *c, struct reg_result *out);
/* If the entry invalidated a session, deletes the queries that are bound to it, or starts a scan if
 * there are many queries (gc/orphans.h). Call it at the end of each entry. */
void prepared_orphans_start(struct reg *r);
/* Continues that scan. Returns the cost, or 0 if it is not pending. */
unsigned prepared_orphans_collect(struct reg *r);

#endif
