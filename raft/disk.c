/* Watches the free space of this server's disk, and judges the disks of the whole cluster.
 *
 * Every write reaches every disk through replication, so a server gains nothing by rejecting only
 * the writes of its own clients. A server with a nearly full disk therefore keeps serving. It
 * reports the condition in its status, and transfers leadership. The cluster rejects growth
 * only when its quorum depends on such a server. */
#include "registry/disk/disk.h"
#include "base/log/log.h"
#include "raft/core.h"
#include "registry/core/capacity.h"

enum {
    DISK_CHECK_MS = 1000,
    DISK_TRANSFER_MS = 10000,          /* between attempts: each pauses writes for up to a second */
    DISK_HYSTERESIS = 16 * 1024 * 1024 /* the log allocates and frees whole segments */
};

static void disk_measure(struct repl *repl)
{
    struct disk *disk = &repl->disk;
    struct reg_space space;
    reg_space(repl->options.store, &space);
    if (space.file == 0) {
        return; /* no reader slot was free, so nothing was measured */
    }
    const uint64_t needed = capacity_disk_needed(space.used) + (disk->low ? DISK_HYSTERESIS : 0);
    disk->low = space.left < needed;
}

/* Returns a healthy voter with free disk space, or NULL. */
static const struct reg_server *disk_find_successor(const struct reg_cluster_view *view)
{
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if (!s->self && s->voter && s->healthy && !s->stopping && !s->disk_low) {
            return s;
        }
    }
    return NULL;
}

/* A leader that exits leaves writes with an unknown outcome. A follower that exits does not. */
static void disk_transfer_leadership(struct repl *repl, uint64_t now_ms)
{
    const struct reg_server *successor = disk_find_successor(&repl->view);
    if (successor == NULL || now_ms < repl->disk.transfer_ms ||
        members_transfer(repl, successor->raft_id) != 0) {
        return;
    }
    repl->disk.transfer_ms = now_ms + DISK_TRANSFER_MS;
    log_warn("raft", "Transferring leadership because the disk is nearly full: to=%s",
             successor->name);
}

void disk_step(struct repl *repl)
{
    struct disk *disk = &repl->disk;
    const uint64_t now_ms = core_now_ms(repl);
    if (now_ms < disk->check_ms) {
        return;
    }
    disk->check_ms = now_ms + DISK_CHECK_MS;
    votefile_require_in_place(&repl->io.vote); /* an idle server has no write that would check */
    /* The transfer follows the previous measurement. Other disks that filled at the same time are
     * known by now. */
    const bool was_low = disk->low;
    disk_measure(repl);
    if (was_low && disk->low && core_leads(repl)) {
        disk_transfer_leadership(repl, now_ms);
    }
}

void disk_judge(struct reg_cluster_view *view)
{
    unsigned voters = 0;
    unsigned with_space = 0;
    bool voter_is_low = false;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        const bool alive = s->status == REG_SERVER_ALIVE;
        voters += s->voter;
        with_space += s->voter && alive && !s->disk_low;
        if (!s->voter || !alive || !s->disk_low) {
            continue;
        }
        voter_is_low = true;
        reg_view_add_problem(view, CONDITION_DISK_FULL, s, "The disk is nearly full: %s (%s)",
                             s->name, s->address);
    }
    view->disks_full = voter_is_low && with_space <= voters / 2;
}
