/* Opening a store of an older data format changes its files, so those are recognized without that.
 * A store that may be current is opened, as the previous release would open it. */
#include "agent/conversion.h"

#include <inttypes.h>

#include "agent/notify.h"
#include "base/log/log.h"
#include "raft/installing.h"
#include "registry/convert/convert.h"
#include "registry/convert/directory.h"
#include "registry/machine/machine.h"

int conversion_open_store(const struct datadir *dir,
                          uint64_t id,
                          const struct reg_options *options,
                          struct reg **store,
                          struct errmsg *e)
{
    struct conversion_directory copy;
    struct reg_convert_files files = {0};
    struct unapplied_entries entries = {0};
    int rc = conversion_directory_init(&copy, dir->path, e);
    rc = rc == 0 ? conversion_directory_recover(&copy, e) : rc;
    rc = rc == 0 ? reg_convert_inspect(dir->state, &files, e) : rc;
    if (rc == 0 && files.raft_index == 0) { /* without a state, only the log has a version */
        rc = log_conversion_count(dir->raft, id, 0, &entries, e);
    }
    if (rc != 0 || files.is_old || entries.n_below_floor > 0) {
        return rc != 0 ? rc : E_OUTDATED;
    }
    rc = reg_open(store, options, e);
    if (rc == 0 && reg_is_below_floor(*store)) {
        reg_close(*store, false);
        *store = NULL;
        return E_OUTDATED;
    }
    return rc;
}

int conversion_inspect(const struct datadir *dir,
                       uint64_t id,
                       struct recover_state *log,
                       struct unapplied_entries *entries,
                       struct errmsg *e)
{
    struct reg_convert_files files;
    if (installing_is_noted(dir->raft)) {
        return err_set(e, E_BUSY,
                       "this server stopped during a state transfer, so its log may be incomplete. "
                       "Choose another server, or let its earlier release complete the transfer");
    }
    int rc = reg_convert_inspect(dir->state, &files, e);
    rc = rc == 0 ? recover_look(dir->raft, id, log, e) : rc;
    return rc == 0 ? log_conversion_count(dir->raft, id, files.raft_index, entries, e) : rc;
}

static int conversion_convert_copy(const struct conversion_directory *copy,
                                   uint64_t id,
                                   struct unapplied_entries *entries,
                                   struct errmsg *e)
{
    struct recover_state log;
    int rc = recover_look(copy->raft, id, &log, e);
    const struct recover_server *member = rc == 0 ? recover_find_server(&log, id) : NULL;
    if (member == NULL) {
        return rc != 0 ? rc
                       : err_set(e, E_NOTFOUND,
                                 "this server is not a member of its cluster; convert a member");
    }
    struct recover_server self = *member;
    struct reg *store = NULL;
    self.voter = true;
    rc = reg_convert_open(&store, copy->state, e);
    rc = rc == 0 ? log_conversion_apply(copy->raft, &self, store, entries, e) : rc;
    reg_close(store, false);
    return rc;
}

int conversion_run(const struct datadir *dir,
                   uint64_t id,
                   struct unapplied_entries *entries,
                   struct errmsg *e)
{
    struct conversion_directory copy;
    int rc = conversion_directory_init(&copy, dir->path, e);
    if (rc != 0) {
        return rc;
    }
    rc = conversion_directory_copy(&copy, e);
    rc = rc == 0 ? conversion_convert_copy(&copy, id, entries, e) : rc;
    rc = rc == 0 ? conversion_directory_commit(&copy, e) : rc;
    if (rc != 0) {
        (void)conversion_directory_recover(&copy, NULL); /* the next attempt repeats it */
    }
    return rc;
}

static int conversion_refuse(const struct datadir *dir, struct errmsg *e)
{
    log_error("agent", "If the cluster has finalized its upgrade to Rollcall " FEATURE_FLOOR_RELEASE
                       ", start this server with that release once more, and stop it cleanly");
    log_error("agent",
              "To upgrade without an outage, install Rollcall " FEATURE_FLOOR_RELEASE
              " on all servers, run `rollcall operator upgrade finalize`, and stop each server "
              "cleanly before you install this release");
    log_error("agent",
              "To upgrade with an outage, stop all servers, and run `rollcall operator convert "
              "-data-dir=%s` on the one with the most recent log. With -dry-run, it prints the "
              "last entry and the remaining steps",
              dir->path);
    log_error("agent",
              "If the other servers already run a finalized or converted cluster, move raft/ and "
              "state/ out of this data directory, and start again. The server then waits until one "
              "with this release is the leader");
    return err_set(e, E_OUTDATED,
                   "the data in %s is older than Rollcall " FEATURE_FLOOR_RELEASE
                   ", and belongs to a cluster of several servers. It was not changed. The "
                   "preceding log lines have the steps",
                   dir->path);
}

int conversion_start_store(const struct datadir *dir,
                           uint64_t id,
                           const struct reg_options *options,
                           struct reg **store,
                           struct errmsg *e)
{
    struct recover_state log;
    struct unapplied_entries entries;
    int rc = conversion_open_store(dir, id, options, store, e);
    if (rc != E_OUTDATED) {
        return rc;
    }
    rc = recover_look(dir->raft, id, &log, e);
    if (rc != 0) {
        return rc;
    }
    if (log.n_servers != 1 || log.servers[0].id != id || log.is_diverged) {
        return conversion_refuse(dir, e);
    }
    log_info("agent", "Converting the data of an earlier release: path=%s", dir->path);
    notify("EXTEND_TIMEOUT_USEC=3600000000");
    rc = conversion_run(dir, id, &entries, e);
    if (rc != 0) {
        err_prefix(e, "cannot convert the data of an earlier release");
        return rc;
    }
    log_info("agent",
             "Converted the data. Delete the original when you no longer need it: "
             "original=%s/" CONVERSION_FOLDER " applied_entries=%" PRIu64
             " rejected_commands=%" PRIu64,
             dir->path, entries.count, entries.n_rejected);
    return reg_open(store, options, e);
}
