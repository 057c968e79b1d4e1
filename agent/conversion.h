/* Converts the data directory of a server whose state is below the version floor.
 * registry/convert/README.md has the method. The caller holds the lock of the directory. */
#ifndef AGENT_CONVERSION_H_
#define AGENT_CONVERSION_H_

#include "agent/datadir.h"
#include "raft/membership/log_conversion.h"

/* Opens the store of the server @id, after it has completed an interrupted conversion. Returns the
 * results of reg_open(), and E_OUTDATED if the directory needs a conversion. In that case, the
 * release that wrote the directory can still open it. */
int conversion_open_store(const struct datadir *dir,
                          uint64_t id,
                          const struct reg_options *options,
                          struct reg **store,
                          struct errmsg *e);

/* Reads the log, and counts the entries that a conversion would apply. */
int conversion_inspect(const struct datadir *dir,
                       uint64_t id,
                       struct recover_state *log,
                       struct unapplied_entries *entries,
                       struct errmsg *e);

/* Converts the directory, and makes the server @id the only member of its cluster. After an error
 * or a crash, the directory has either its old or its converted data. */
int conversion_run(const struct datadir *dir,
                   uint64_t id,
                   struct unapplied_entries *entries,
                   struct errmsg *e);

/* Works like conversion_open_store(), but converts the directory of a single server. For a member
 * of a larger cluster, it returns E_OUTDATED and logs the steps for the operator. */
int conversion_start_store(const struct datadir *dir,
                           uint64_t id,
                           const struct reg_options *options,
                           struct reg **store,
                           struct errmsg *e);

#endif
