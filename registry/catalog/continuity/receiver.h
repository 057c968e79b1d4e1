/* Registrations of a cluster-owned instance through a server that does not own it.
 *
 * A move discards the running probes, their confirmations and the counts of the thresholds, and it
 * restarts every TTL. An instance with such state therefore stays on its live owning server. The
 * server that has received its latest registration is its *receiver*. Only the receiver shows the
 * instance in its /v1/agent lists, as if it had moved there.
 *
 * Snapshots omit the receivers, and no command's result depends on them. */
#ifndef REGISTRY_CATALOG_CONTINUITY_RECEIVER_H_
#define REGISTRY_CATALOG_CONTINUITY_RECEIVER_H_

#include "registry/query/query.h"

struct reg;

/* Iterates over the instances of other servers that have one receiver. All members are private. */
struct reg_received {
    struct reg_reader *rd;
    struct slice receiver;
    void *cursor; /* NULL before the first step */
};

/* Call these functions in a read transaction. Every iteration must be ended. */
void reg_received_begin(struct reg_reader *rd, struct reg_received *it, struct slice receiver);
/* Skips the instances whose service the reader's token cannot read. */
bool reg_received_next(struct reg_received *it, struct reg_service *out);
void reg_received_end(struct reg_received *it);
/* Returns the receiver of @instance, or an empty slice if that is its owning server. */
struct slice reg_receiver_of(struct reg_reader *rd, const struct reg_service *instance);
/* Returns true if any instance of the cluster may have a receiver. */
bool reg_received_any(struct reg_reader *rd);

/* ---- for registry/ only ---- */

/* Returns true if the instance of @c can have a receiver. */
bool receiver_applies_to(const struct reg *r, const struct reg_register *c);
/* Records that @c has registered its instance on the node @owner. */
void receiver_record(struct reg *r, const struct reg_register *c, struct slice owner);
/* Keeps the receiver of @instance, which has just moved to its node. */
void receiver_follow(struct reg *r, const struct reg_service *instance);
/* Removes the receiver of the deleted @instance. */
void receiver_forget(struct reg *r, const struct reg_service *instance);

#endif
