/* Pending checks: checks that a restore has set to critical until they have a fresh result.
 *
 * A pending check is recognized by its output, so the first result ends that state. An instance
 * without a check gets a pending placeholder check, "_restored:<service ID>". The placeholder is
 * removed when it passes, or when the instance is registered again. Only the servers end that
 * state: a client agent's cache receives the result. */
#ifndef REGISTRY_RESTORE_PENDING_H_
#define REGISTRY_RESTORE_PENDING_H_

#include "registry/model.h"

#define REG_PENDING_OUTPUT "Restored from a snapshot; waiting for a fresh result"

/* Returns true if @c was restored and has had no result since. Pure. */
bool reg_check_is_pending(const struct reg_check *c);
/* Returns true if @c is the placeholder check of an instance. Pure. */
bool reg_check_is_placeholder(const struct reg_check *c);

/* ---- for the writer in registry/ only; no argument may point into the map ---- */

struct reg;

/* Makes @c pending as of the command @index. @since must live as long as @c. */
void pending_mark(const struct reg *r,
                  struct reg_check *c,
                  uint64_t index,
                  char since[REG_SINCE_SIZE]);
/* Stores the placeholder check of @s. The caller updates the indexes of blocking queries. */
void pending_put_placeholder(struct reg *r, const struct reg_service *s);
/* Removes the placeholder check of an instance that was just registered, if it has one. */
void pending_on_register(struct reg *r, struct slice node, struct slice service_id);
/* Removes @c, which was just stored, if it is a placeholder that passes. */
void pending_on_result(struct reg *r, const struct reg_check *c);
/* Returns true if the current command is a registration that ends the pending state of @c. */
bool pending_is_replaced(const struct reg *r, const struct reg_check *c);

#endif
