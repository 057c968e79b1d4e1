/* Writes Rollcall's data as the state.bin of a Consul snapshot, for a hand-back.
 *
 * Consul's leader crashes on a record that it cannot decode or store. The export therefore writes
 * only typed fields, and fails if the Consul servers would lose one of them. */
#ifndef API_MIGRATION_CONSUL_EXPORT_H_
#define API_MIGRATION_CONSUL_EXPORT_H_

#include "api/migration/consul_base.h"
#include "api/migration/consul_report.h"
#include "registry/acl/acl_config.h"
#include "registry/query/query.h"

struct consul_export_options {
    struct reg_reader *reader; /* inside a read transaction */
    const struct consul_base *base;
    const struct acl_config *acl; /* opens the secrets of tokens; may be NULL */
    struct slice datacenter;
    uint64_t index; /* not below any index in the store or in the base */
    /* These get a warning for each field that Consul cannot store. */
    struct consul_report *lost;          /* the field has an effect that would be lost */
    struct consul_report *rollcall_only; /* it has an effect only in Rollcall */
};

/* Appends the state to @out. Returns 0, E_TOOBIG, E_DENIED if a token's secret is unknown, or
 * E_UNSUPPORTED if a field would be lost. */
int consul_export(const struct consul_export_options *options, struct buf *out, struct errmsg *e);

#endif
