/* The record of deregistered IDs: which host had a cluster-owned instance, and under which ID.
 *
 * A request for "web" from an address that has no such instance may come from a registrar, which
 * means the "web" of any host. A host that recently had its own "web" means that instance, even if
 * it deregisters it twice. Its second request must not remove the instance of another host.
 *
 * There are two kinds of record:
 *
 * - A tombstone (address, ID) is written when a cluster-owned instance is removed.
 * - A registrar mark (ID) is written when a client registers the ID for another address than its
 *   own. It overrides earlier tombstones of that ID, because the registrar's host may have one.
 *   While the mark exists, only the replacement of a unique ID writes a tombstone.
 *
 * A removed check of such an instance leaves a tombstone too, because different instances can use
 * one check ID. These are a separate set, so that they evict no others.
 *
 * The records are part of the replicated state. A record expires DEPARTED_RETENTION_NS after it was
 * last written, by the log clock. Beyond DEPARTED_MAX records the oldest is evicted. Snapshots do
 * not contain the records, and a restore leaves them unchanged.
 *
 * Header for registry/ only. */
#ifndef REGISTRY_DEPARTED_H_
#define REGISTRY_DEPARTED_H_

#include <stdbool.h>
#include <stdint.h>

#include "registry/model.h"

struct reg;
struct tx;

#define DEPARTED_RETENTION_NS ((int64_t)7 * 24 * 3600 * 1000000000)

enum {
    DEPARTED_MAX = 65536,         /* records in the replicated state */
    DEPARTED_EXPIRED_AT_ONCE = 64 /* records that one log entry removes */
};

/* Writes a tombstone for @s, which is being removed, if it is cluster-owned and has an IP address.
 * Writer thread, within an entry. */
void departed_note(struct reg *r, const struct reg_service *s);
/* Likewise for the check @check of such an instance, which must still be stored. */
void departed_note_check(struct reg *r, const struct reg_check *check);
/* Writes a registrar mark for @id. Writer thread, within an entry. */
void departed_note_registrar(struct reg *r, struct slice id);
/* Writes a tombstone for @s, which a registration with a unique ID has replaced. It takes
 * precedence over the current registrar mark. Writer thread, within an entry. */
void departed_note_replaced(struct reg *r, const struct reg_service *s, bool by_registrar);
/* Removes expired records. Writer thread, once for each entry. */
void departed_expire(struct reg *r);
/* Returns true if the host at @address has a tombstone for @id that no registrar mark overrides.
 * Any thread, in its own transaction @tx. */
bool departed_has(struct tx *tx, struct slice address, struct slice id);
/* Returns true if the host at @address has a tombstone for @check_id. A registrar mark for
 * @service_id, the instance that has such a check now, overrides it. */
bool departed_has_check(struct tx *tx,
                        struct slice address,
                        struct slice check_id,
                        struct slice service_id);

#endif
