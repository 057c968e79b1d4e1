/* Stores scheduled snapshots so that a new cluster never displaces those of a lost one.
 *
 * A directory belongs to the cluster whose snapshots it holds. Any other cluster uses a
 * subdirectory cluster-N, with its own retention. The newest file in the directory therefore stays
 * the one to restore. After a restore, a cluster moves the files to a subdirectory and takes over.
 *
 * Only the contents of the snapshots decide, so schedulers keep no state, and the files of earlier
 * releases are protected too. */
#ifndef REGISTRY_SNAPSHOT_SNAPSHOT_SCHEDULE_H_
#define REGISTRY_SNAPSHOT_SNAPSHOT_SCHEDULE_H_

#include <limits.h>

#include "registry/snapshot/archive.h"

struct scheduled_snapshot {
    const char *dir;
    int64_t date_ns;
    unsigned retain;
    /* Results. */
    char path[PATH_MAX];
    bool diverted; /* it is in a subdirectory */
};

/* Like snapshot_folder_newest(), but includes the subdirectories. */
int64_t snapshot_schedule_newest(const char *dir, int64_t now_ns);
/* Creates the directory, and sets s->path to a temporary name, under which the caller saves. */
int snapshot_schedule_begin(struct scheduled_snapshot *s, struct errmsg *e);
/* Moves the saved file to its final s->path, and applies retention there. A file that cannot be
 * moved is deleted. Returns E_FULL if other clusters use all subdirectories, or an I/O error. */
int snapshot_schedule_finish(struct scheduled_snapshot *s,
                             const struct archive_meta *meta,
                             struct errmsg *e);

#endif
