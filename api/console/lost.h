/* For api/console/ only: instances that are gone, as they were. */
#ifndef API_CONSOLE_LOST_H_
#define API_CONSOLE_LOST_H_

#include "api/console/bulk.h"

enum { LOST_NODES_MAX = 1000 /* that come back at once */ };

struct lost {
    struct reg *store;
    const struct bulk *act; /* which ones */
    const struct acl *as;  /* what the caller may see */
    /* Found: u8 enum reg_txn_kind and the record as buf_put_bytes() writes it, nodes before
     * instances before checks. Empty: nothing is remembered. */
    struct buf records;
    bool hidden; /* a matching instance was skipped, because @as cannot read its node */
};

/* Look for the newest change by which each went, for the checks that went with it, and for its
 * node, if that went then or later. For api_work(): it takes as long as there are changes since
 * then. @arg: a struct lost. */
void lost_find(void *arg);

#endif
