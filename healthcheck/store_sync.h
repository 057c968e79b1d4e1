/* Brings the checks and the session leases up to date with the store.
 *
 * Probe thread only; call no function inside a read transaction. */
#ifndef HEALTHCHECK_STORE_SYNC_H_
#define HEALTHCHECK_STORE_SYNC_H_

#include "healthcheck/check.h"

/* Reads all topics that have changed (changes.h), without waiting for the end of the pause. */
void hc_sync_all(struct hc *hc);
/* Reads the check @id of this node, and sets *@out. Returns 0; E_NOTFOUND if this node has no such
 * check; E_INVAL if the check has nothing to run; E_NOMEM. */
int hc_sync_check(struct hc *hc, struct slice id, struct hc_check **out);
/* Sends CHECK_REGISTERED to the checks that were registered again since the last call. */
void hc_sync_registrations(struct hc *hc);

#endif
