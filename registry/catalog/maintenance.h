/* Maintenance periods and their expiry.
 *
 * Each period is a critical check without a probe (api/consul.md 3.5), so an instance
 * returns when its last period ends. The check's definition can have three fields. "Until" is the
 * date on which the period ends. "Deadline" is the same moment on the log clock, as
 * EPOCH-START-END-UNTIL in ms (core/age.h). The leader removes the check at the deadline, or on the
 * date if the deadline does not apply or a client has changed "Until". "Period" identifies the
 * x/maintenance request that started it. The agent API has one period for each instance, with none
 * of these fields.
 *
 * An instance has a fixed number of slots, each with its own check ID. Slot 0 has Consul's ID,
 * which is the only one that the agent API writes and deletes. The state machine chooses the slot,
 * so that concurrent requests cannot overwrite each other.
 *
 * saved_checks.h has the periods whose instance or node is not registered. */
#ifndef REGISTRY_MAINTENANCE_H_
#define REGISTRY_MAINTENANCE_H_

#include "registry/command.h"
#include "registry/core/age.h"
#include "registry/query/query.h"

/* The start of the check ID with which an instance shows the maintenance of its host. */
#define REG_HOST_MAINTENANCE "_node_maintenance:"

/* Is @c the maintenance of a node, or of an instance? */
bool reg_is_maintenance(const struct reg_check *c);
/* Returns true if @check is the maintenance of a host without an agent (period.h). */
bool reg_is_host_maintenance(const struct reg_check *check);
/* Returns true if @check is the maintenance with which a program drains itself before it stops. */
bool reg_is_drain(const struct reg_check *check);
/* Returns true if @check is active maintenance other than a drain. */
bool reg_is_operator_maintenance(const struct reg_check *check);
/* Returns true if the agent endpoints and local aliases include @check. They include the agent's
 * own checks, and the maintenance of a client agent or its instance that the catalog owns.
 * Call it inside a read transaction. */
bool reg_check_is_local(struct reg_reader *rd, const struct reg_check *check);
/* Returns the "Until" of @c in Unix ns, or 0. Decisions use reg_maintenance_end_ns(). */
int64_t reg_maintenance_until(const struct reg_check *c);
/* Returns the time at which @check ends by the wall clock of @now, or 0 if it has no end. */
int64_t reg_maintenance_end_ns(const struct reg_check *check, struct reg_now now);
/* Returns true if @check has an end that is not after @now. */
bool reg_maintenance_has_expired(const struct reg_check *check, struct reg_now now);
/* Returns the "Period" of @c, which may be empty. It points into the definition. */
struct slice reg_maintenance_period(const struct reg_check *c);
/* Returns the value of Period with which a request to x/maintenance selects @check. */
struct slice reg_maintenance_selector(const struct reg_check *check);
/* Appends a definition. Appends nothing if @until_ns is 0 and @period is empty. */
void reg_maintenance_define(struct buf *b,
                            int64_t until_ns,
                            struct slice deadline,
                            struct slice period);
/* Appends the "Deadline" for @until_ns by the wall clock of @now. Appends nothing if @until_ns is
 * 0, or if @now has no log clock. */
void reg_maintenance_deadline(struct buf *b, int64_t until_ns, struct reg_now now);
/* Returns true if a period that ends at @a_ns ends before one that ends at @b_ns. 0 means never. */
bool reg_maintenance_ends_before(int64_t a_ns, int64_t b_ns);

enum {
    REG_MAINTENANCE_PERIODS_MAX = 8, /* of x/maintenance, for each instance */
    REG_MAINTENANCE_SLOTS = REG_MAINTENANCE_PERIODS_MAX + 1
};
/* Replaces the content of @id with the check ID of @slot, and returns it. */
struct slice reg_maintenance_id(struct buf *id, struct slice service_id, unsigned slot);
/* Does the same with the check ID for the maintenance of the instance's host. */
struct slice reg_host_maintenance_id(struct buf *id, struct slice service_id);
/* Returns the slot of @c, or REG_MAINTENANCE_SLOTS if its ID is not that of a slot. */
unsigned reg_maintenance_slot(const struct reg_check *c);
/* Returns an operation that ends the period of @c in any slot and for any owner, and never another
 * period. It borrows from @c. */
struct reg_txn_op reg_maintenance_end_op(const struct reg_check *c);

/* For the leader: what it knows of ends, zeroed at first. */
struct reg_maintenance {
    uint64_t index;  /* of the checks that it looked at last */
    int64_t next_ns; /* the next end by the wall clock; 0: there is none */
    int64_t next_ms; /* the same moment by the log clock */
};
/* Outside of a bracket: append to @cmd a command that takes away some that are over. @now_ns
 * is the wall clock, for the periods without a deadline.
 * False: none is. Call it again, until then. It costs nothing while no check has changed. */
bool reg_maintenance_over(struct reg_reader *rd,
                          struct reg_maintenance *m,
                          int64_t now_ns,
                          struct buf *cmd);

/* ---- for the state machine only ---- */

/* If @check has a "Period", gives it the slot that already has this period, or else a free slot
 * from
 * @first on. Without a free slot it replaces a period, preferably one with the same reason. The new
 * check ID is kept in @id. Returns false if @check has no period or no slot. */
bool maintenance_assign_slot(struct reg *r,
                             struct reg_check *check,
                             unsigned first,
                             struct buf *id);
/* Applies the deletion @op and returns true if it comes from reg_maintenance_end_op(). */
bool maintenance_apply_end(struct reg *r, const struct reg_txn_op *op);

#endif
