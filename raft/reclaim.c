#include "raft/reclaim.h"

#include <time.h>

#include "base/err.h"
#include "base/list.h"
#include "base/log/log.h"
#include "registry/disk/disk.h"

static uint64_t reclaim_step(struct worker *worker)
{
    struct reclaim *r = container_of(worker, struct reclaim, worker);
    const bool wanted = atomic_exchange(&r->wanted, false);
    struct errmsg why;
    uint64_t index;
    uint64_t term;
    if (atomic_exchange(&r->overdue, false)) {
        if (reg_checkpoint(r->store, &index, &term, &why) != 0) {
            log_warn("raft", "Cannot write a checkpoint, the next start will be slow: error=\"%s\"",
                     why.text);
        }
    } else if (wanted && reg_reclaim(r->store, &why) != 0) {
        log_warn("raft",
                 "Cannot reuse free pages, the state file will grow until the next checkpoint: "
                 "error=\"%s\"",
                 why.text);
        (void)nanosleep(&(struct timespec){.tv_sec = 1}, NULL); /* a shorter one does no harm */
    }
    return WORKER_UNTIL_WOKEN;
}

int reclaim_start(struct reclaim *r, struct reg *store)
{
    *r = (struct reclaim){.store = store};
    worker_init(&r->worker, reclaim_step);
    return worker_start(&r->worker, "raft-reclaim");
}

void reclaim_stop(struct reclaim *r)
{
    worker_stop(&r->worker);
}

void reclaim_wake(struct reclaim *r, bool overdue)
{
    atomic_store(overdue ? &r->overdue : &r->wanted, true);
    worker_wake(&r->worker);
}
