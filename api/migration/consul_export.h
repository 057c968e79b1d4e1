/* Writes Rollcall's data as the state.bin of a Consul snapshot, for a hand-back.
 *
 * Consul's leader crashes on a record that it cannot decode or store. The export therefore writes
 * only typed fields that Consul 1.15 has, and no service mesh settings. */
#ifndef API_MIGRATION_CONSUL_EXPORT_H_
#define API_MIGRATION_CONSUL_EXPORT_H_

#include "api/migration/consul_base.h"
#include "registry/acl/acl_config.h"
#include "registry/query.h"

struct consul_export_options {
    struct reg_reader *reader; /* inside a read transaction */
    const struct consul_base *base;
    const struct acl_config *acl; /* opens the secrets of tokens; may be NULL */
    struct slice datacenter;
    uint64_t index; /* not below any index in the store or in the base */
};

/* Appends the state to @out. Returns 0, E_TOOBIG, or E_DENIED if a token's secret is unknown. */
int consul_export(const struct consul_export_options *options, struct buf *out, struct errmsg *e);

#endif
