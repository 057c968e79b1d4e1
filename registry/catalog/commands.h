/* The commands that register and deregister nodes, instances and checks. They contain the rules,
 * and write through write/writer.h. Only registry/ may use this header, on the writer thread. */
#ifndef REGISTRY_CATALOG_COMMANDS_H_
#define REGISTRY_CATALOG_COMMANDS_H_

#include "registry/core/state.h"

/* ---- register.c ---- */

void apply_register(struct reg *r, const struct reg_register *c, struct reg_result *out);
/* The first step of apply_register(): writes the records of @c. */
void catalog_write_records(struct reg *r, const struct reg_register *c, struct reg_result *out);
/* The second step: copies the instance's name and tags to its other checks. Lookups are also
 * correct with outdated copies, which the limits of this step leave, and earlier releases have
 * left. */
void catalog_refresh_checks(struct reg *r, struct slice node, const struct reg_service *registered);
/* Records that the existing instance @id was registered again, for a deregistration that is already
 * proposed and for a server that continues a timer. Client agents need neither. */
void catalog_record_registration(struct reg *r, struct slice node, struct slice id);

/* ---- checks.c ---- */

void apply_check_status(struct reg *r, const struct reg_check_status *c, struct reg_result *out);
/* Registers the checks of @c, whose node and instance are written. */
void catalog_register_checks(struct reg *r, const struct reg_register *c);
/* Deletes a check, if it exists. */
void catalog_drop_check(struct reg *r, struct slice node, struct slice id);

/* ---- deregister.c ---- */

void apply_deregister(struct reg *r, const struct reg_deregister *c, struct reg_result *out);
/* Deletes an instance and its checks, if it exists, and saves its maintenance (saved_checks.h). */
void catalog_drop_service(struct reg *r, struct slice node, struct slice id);
/* Does the same for an instance whose maintenance has been moved or saved already. */
void catalog_drop_copied_service(struct reg *r, struct slice node, struct slice id);
/* Deletes a node with its instances, checks and sessions, if it exists. */
void catalog_drop_node(struct reg *r, struct slice name);

/* ---- catalog_state.c ---- */

/* Notifies the services of changed nodes, and deletes expired rows. Call it at the end of an entry.
 */
void catalog_settle(struct reg *r);

/* ---- lazy_deregister.c ---- */

/* These delete all entries of @node, and all checks of @s, with range tombstones. They return false
 * and do nothing if there are few. */
bool lazy_delete_node(struct reg *r, struct slice node);
bool lazy_delete_checks(struct reg *r, const struct reg_service *s);

/* ---- apply_replace.c ---- */

/* Deletes the earlier checks of the instance in @c. Returns false if some remain. */
bool replace_checks(struct reg *r, const struct reg_register *c);

#endif
