/* The failover of a prepared query to other datacenters, for HTTP and DNS. */
#ifndef REGISTRY_PREPARED_PREPARED_FAILOVER_H_
#define REGISTRY_PREPARED_PREPARED_FAILOVER_H_

#include "registry/acl/acl_config.h"
#include "registry/federation.h"
#include "registry/prepared/prepared.h"

enum { PREPARED_FAILOVER_TIMEOUT_MS = 2000 }; /* for each datacenter */

struct prepared_failover {
    struct buf definition; /* for reg_prepared_decode() in the other datacenter */
    /* Private. */
    struct buf datacenters;
    size_t next;
};

/* Returns true if @query names datacenters to fail over to. */
bool prepared_fails_over(const struct reg_prepared *query);

/* Plans the failover of the query @id_or_name. Call it outside a read transaction. @acl may be
 * NULL. The plan is empty if the query does not exist, or without memory. */
void prepared_failover_init(struct prepared_failover *failover,
                            struct reg_reader *reader,
                            const struct acl_config *acl,
                            struct reg_federation *federation,
                            struct slice id_or_name);
/* Returns the next datacenter to try, or an empty slice. The nearest ones come first, then the
 * listed ones. Unknown datacenters and cluster peers are skipped. */
struct slice prepared_failover_next(struct prepared_failover *failover);
void prepared_failover_fini(struct prepared_failover *failover);

#endif
