#include "api/snapshot/snapshot_consul.h"

#include "base/clock.h"
#include "base/duration.h"
#include "registry/acl/acl_mode.h"
#include "registry/snapshot/snapshot.h"

#define MINUTE_NS INT64_C(60000000000)
#define GRACE_DEFAULT_NS (15 * MINUTE_NS)
#define GRACE_MAX_NS (24 * 60 * MINUTE_NS)

bool snapshot_consul_options(struct api_req *r,
                             struct acl_salts *salts,
                             struct consul_import_options *options)
{
    reg_read_begin(r->reader);
    acl_salts_read(r->reader, salts);
    const struct reg_now now = reg_now(r->reader, clock_wall_ns());
    reg_read_end(r->reader);
    *options = (struct consul_import_options){.skip_unknown = api_flag(r, "skip-unknown"),
                                              .now_ns = now.wall_ns,
                                              .log_now = now,
                                              .grace_ns = GRACE_DEFAULT_NS,
                                              .datacenter = r->server->datacenter,
                                              .acl = r->server->acl,
                                              .salt = salts->count > 0 ? salts->salt[0] : NULL};
    struct slice grace;
    if (api_param(r, "health-grace", &grace) &&
        (duration_parse(grace, &options->grace_ns) != 0 || options->grace_ns < 0 ||
         options->grace_ns > GRACE_MAX_NS)) {
        api_reply_error(r, 400, "health-grace must be a duration from 0s to 24h, such as 30m");
        return false;
    }
    return true;
}

void snapshot_consul_check_cluster(struct consul_import *import, const struct api_server *server)
{
    struct reg_reader *reader = NULL;
    if (!consul_import_is_active(import) ||
        reg_reader_open(server->store, NULL, NULL, &reader) != 0) {
        return;
    }
    struct acl_agreed acls;
    reg_read_begin(reader);
    acl_agreed(reader, &acls);
    const bool restored_before = reg_restored_index(reader) != 0;
    reg_read_end(reader);
    reg_reader_close(reader);
    /* Only the primary datacenter bootstraps. */
    if (acls.on && server->primary_datacenter == NULL && !consul_import_is_bootstrapped(import)) {
        consul_report_warn(consul_import_report(import),
                           "This cluster uses ACLs, but they were never bootstrapped in Consul. "
                           "Unless acl.tokens.initial_management is set, any client can now "
                           "bootstrap them: run `rollcall acl bootstrap` at once");
    }
    if (restored_before) {
        consul_report_warn(consul_import_report(import),
                           "This cluster has restored a snapshot before. Its nodes, instances, "
                           "sessions and locks were kept, even if they differ from this snapshot. "
                           "After a rehearsal, migrate into a cluster with empty data directories");
    }
}
