/* Converts the state in a Consul snapshot to the rows of a Rollcall snapshot, while it streams.
 *
 * An import plugs into an archive reader, and gives the reader's visitor the rows as
 * snapshot_builder.h describes them. It holds one record at a time, and a few bytes for each node,
 * service name and token.
 *
 * An import can read the same archive twice. Only the second pass knows which nodes had a Consul
 * agent, so only its rows may be restored. Both passes produce the same number of rows. */
#ifndef API_MIGRATION_CONSUL_IMPORT_H_
#define API_MIGRATION_CONSUL_IMPORT_H_

#include "api/migration/consul_record_type.h"
#include "api/migration/consul_report.h"
#include "registry/acl/acl_config.h"
#include "registry/core/age.h"
#include "registry/snapshot/archive.h"

/* One record of the snapshot. The slice is valid during the call. */
struct consul_record_info {
    const char *type; /* Consul's name for it; static */
    uint64_t size;    /* bytes */
    struct slice key; /* of a KV entry */
};

/* All pointers are borrowed until consul_import_free(), and may be NULL. */
struct consul_import_options {
    bool skip_unknown;            /* drop records of unknown types instead of failing */
    int64_t now_ns;               /* Unix time */
    int64_t grace_ns;             /* how long the status of an agent's check is trusted */
    struct reg_now log_now;       /* the start of that time; zeros: only its date is stored */
    const char *datacenter;       /* another datacenter in the snapshot causes a warning */
    const struct acl_config *acl; /* seals the secrets of tokens */
    const char *salt;             /* REG_ACL_SALT bytes for their hashes; NULL: a new one */
    /* Called for each record, also for a dropped one. An error ends the import. */
    int (*on_record)(void *arg, const struct consul_record_info *record);
    void *arg;
};

struct consul_import;

/* Returns NULL without memory. */
struct consul_import *consul_import_new(const struct consul_import_options *options);
void consul_import_free(struct consul_import *import);

/* Starts a pass whose rows go to @visitor. The result receives the bytes of state.bin, and is valid
 * as long as @import; pass it to archive_reader_accept_consul(). An error in the state is returned
 * only at its end, so that the archive's checksum is verified first. */
const struct archive_consul_state *consul_import_begin(struct consul_import *import,
                                                       const struct state_visitor *visitor);

/* Returns true once the current pass has received Consul's state. */
bool consul_import_is_active(const struct consul_import *import);
/* Returns true if the current pass has found that ACL bootstrap was used. */
bool consul_import_is_bootstrapped(const struct consul_import *import);
/* Returns the report of the current pass. The caller may add warnings. */
struct consul_report *consul_import_report(struct consul_import *import);

#endif
