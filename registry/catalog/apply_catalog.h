/* The commands that write nodes, instances and checks. Only registry/ may use this header, on the
 * writer thread. */
#ifndef REGISTRY_CATALOG_APPLY_CATALOG_H_
#define REGISTRY_CATALOG_APPLY_CATALOG_H_

#include "registry/core/state.h"

void apply_register(struct reg *r, const struct reg_register *c, struct reg_result *out);
void apply_deregister(struct reg *r, const struct reg_deregister *c, struct reg_result *out);
void apply_check_status(struct reg *r, const struct reg_check_status *c, struct reg_result *out);

/* The first step of apply_register(): writes the records of @c. */
void catalog_write_records(struct reg *r, const struct reg_register *c, struct reg_result *out);
/* The second step: copies the instance's name and tags to its other checks. It stops after
 * REG_CHECKS_MAX checks, or at the work limit of a transaction. Lookups are also correct with
 * outdated copies, which all versions before FEATURE_CHECK_FOLLOWS_NAME leave. */
void catalog_refresh_checks(struct reg *r, struct slice node, const struct reg_service *registered);

/* Deletes an instance and its checks, if it exists. */
void catalog_drop_service(struct reg *r, struct slice node, struct slice id);
/* Notifies the watchers of @status, after a check has entered or left it in the tables. */
void catalog_announce_status(struct reg *r, struct slice status);
/* Notifies the services of changed nodes, and deletes expired rows. Call it at the end of an entry.
 */
void catalog_settle(struct reg *r);

/* lazy_deregister.c: these delete all entries of @node, and all checks of @s, with range
 * tombstones. They return false and do nothing if there are few. */
bool lazy_delete_node(struct reg *r, struct slice node);
bool lazy_delete_checks(struct reg *r, const struct reg_service *s);
/* apply_replace.c: deletes the earlier checks of the instance in @c. Returns false if some remain.
 */
bool replace_checks(struct reg *r, const struct reg_register *c);

#endif
