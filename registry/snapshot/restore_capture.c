/* The writer thread hands a snapshot to the thread that proposed a restore. The snapshot is local
 * to this server and does not affect the replicated state. */
#include <stdio.h>
#include <string.h>

#include "registry/snapshot/restore.h"
#include "registry/snapshot/restore_options.h"
#include "registry/snapshot/snapshot_private.h"

static void replace_captured(struct reg *r, struct reg_snapshot *snapshot)
{
    reg_snapshot_close(atomic_exchange(&r->snapshot->captured, snapshot));
}

void reg_restore_capture(struct reg *r, uint64_t id)
{
    atomic_store(&r->snapshot->capture_id, id);
    replace_captured(r, NULL);
}

struct reg_snapshot *reg_restore_capture_take(struct reg *r, uint64_t id)
{
    uint_fast64_t expected = id;
    return atomic_compare_exchange_strong(&r->snapshot->capture_id, &expected, 0)
               ? atomic_exchange(&r->snapshot->captured, NULL)
               : NULL;
}

void restore_capture(struct reg *r, uint64_t id)
{
    struct reg_snapshot *snapshot;
    if (id == 0 || atomic_load(&r->snapshot->capture_id) != id ||
        reg_snapshot_open(r, &snapshot, NULL) != 0) {
        return;
    }
    replace_captured(r, snapshot);
    if (atomic_load(&r->snapshot->capture_id) != id) { /* the request has ended in the meantime */
        replace_captured(r, NULL);
    }
}

void reg_restore_undo_dir(const struct reg *r, char *out, size_t size)
{
    const char *slash = strrchr(r->dir, '/');
    (void)snprintf(out, size, "%.*s" RESTORE_UNDO_FOLDER,
                   slash == NULL ? 0 : (int)(slash - r->dir) + 1, r->dir);
}
