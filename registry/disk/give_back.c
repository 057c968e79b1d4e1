/* What is deleted leaves free pages in the data file. LMDB uses them again, but the file never gets
 * shorter. When much of it lies idle, there are two ways:
 *
 *     holes      the place of free pages that lie side by side goes back to the disk. That takes a
 *                second for some hundred MB, and no room
 *     compact    the state moves to a new file. That writes all of it once
 *
 * Holes come first. But LMDB uses all free pages in turn: while the state goes on changing they
 * fill again, one by one, until those that are free lie scattered. And for a row that is longer
 * than a page it searches its list of free pages, all of it when no place is long enough, which
 * with some GB free takes longer than all else. So when holes do not help, or that list is long,
 * the state moves, too. Until it has there are two files. */
#include <inttypes.h>
#include <sys/statvfs.h>
#include <time.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/disk.h"
#include "registry/disk/storage_private.h"

#define MIB ((uint64_t)1024 * 1024)

enum {
    IDLE_PART = 4, /* on the disk such a part of the state may lie idle, ... */
    IDLE_MIB = 96, /* ... and so much */
    FREE_PART = 2, /* and in the file so much may be free */
    FREE_MIB = 256,
    LEFT_MIB = 256,   /* with less on the disk writes are refused soon (request/capacity.c) */
    LEAST_MIB = 8,    /* is not worth the trouble even then */
    RUN = 16,         /* pages: a hole takes as long whether it is for one or for many */
    TIGHT_MIB = 1024, /* with less left on the disk each page counts */
    WORK_NS = 2000000,
    REST_NS = 15000000
};

void reg_space(struct reg *r, struct reg_space *out)
{
    *out = (struct reg_space){.given = atomic_load(&r->storage->given)};
    struct tx *tx = reg_read_tx_new(r);
    if (tx == NULL) {
        return; /* then nothing seems to lie idle */
    }
    tx_read_begin(tx);
    out->used = tx_size(tx);
    out->aside = tx_aside_size(tx);
    out->disk = tables_on_disk(tx_tables(tx)) + undo_on_disk(&r->storage->undo);
    out->file = tables_extent(tx_tables(tx));
    tx_read_free(tx);
    struct statvfs fs;
    out->left = statvfs(r->dir, &fs) == 0 ? (uint64_t)fs.f_bavail * fs.f_frsize : UINT64_MAX;
}

/* What lies idle is written again without more of the disk, but holes fill. So where little is left
 * less may lie idle. */
static bool idles(const struct reg_space *s)
{
    uint64_t max = s->used / IDLE_PART + IDLE_MIB * MIB;
    const uint64_t left =
        (s->left > LEFT_MIB * MIB ? s->left - LEFT_MIB * MIB : 0) + LEAST_MIB * MIB;
    max = max < left ? max : left;
    return s->disk > s->used + s->aside + max;
}

static bool is_long(const struct reg_space *s)
{
    return s->file > s->used + s->aside + s->used / FREE_PART + FREE_MIB * MIB;
}

bool reg_give_back_due(struct reg *r)
{
    struct reg_space s;
    reg_space(r, &s);
    return idles(&s) || is_long(&s);
}

void reg_give_back_leave(struct reg *r)
{
    atomic_store(&r->storage->leave, true);
}

/* Some ms of it, between two transactions. */
static int give_some(struct reg *r, uint64_t run, uint64_t *next, uint64_t *given)
{
    int rc = E_BUSY;
    pthread_mutex_lock(&r->storage->durable_lock); /* the reader at the checkpoint stays */
    if (r->storage->pin != NULL && tx_tables(r->storage->pin) == r->tables) {
        turn_take(&r->turn);
        rc = tables_give_back(r->tables, r->storage->durable.root.txn, run,
                              clock_mono_ns() + WORK_NS, next, given);
        turn_give(&r->turn);
    }
    pthread_mutex_unlock(&r->storage->durable_lock);
    return rc;
}

int give_holes(struct reg *r, uint64_t run, uint64_t *given)
{
    const struct timespec rest = {.tv_nsec = REST_NS};
    uint64_t next = 0;
    int rc = 0;
    *given = 0;
    while (rc == 0 && next != UINT64_MAX && !atomic_load(&r->storage->leave)) {
        rc = give_some(r, run, &next, given);
        if (rc == 0 && next != UINT64_MAX) {
            (void)nanosleep(&rest, NULL); /* a shorter one does no harm */
        }
    }
    (void)atomic_fetch_add(&r->storage->given, *given);
    return rc;
}

int reg_give_back(struct reg *r, struct errmsg *e)
{
    struct reg_space before;
    struct reg_space now;
    uint64_t given;
    const uint64_t began_ms = clock_mono_ms();
    uint64_t index;
    uint64_t term;
    reg_space(r, &before);
    (void)reg_checkpoint(r, &index, &term, NULL); /* what it has is not free; else less is */
    /* An error only means that there is more to do. */
    int rc = give_holes(r, before.left < TIGHT_MIB * MIB ? 1 : RUN, &given);
    reg_space(r, &now);
    const bool move = idles(&now) || is_long(&now);
    if (move) {
        rc = compact(r, e);
        reg_space(r, &now);
        (void)atomic_fetch_add(&r->storage->given,
                               before.disk > now.disk + given ? before.disk - now.disk - given : 0);
    }
    if (given > 0 || (move && rc == 0)) {
        log_info("registry",
                 "Reclaimed unused disk space: disk_before=%" PRIu64 " disk=%" PRIu64
                 " holes=%" PRIu64 " moved=%s ms=%" PRIu64,
                 before.disk, now.disk, given, move && rc == 0 ? "yes" : "no",
                 clock_mono_ms() - began_ms);
    }
    return move ? rc : 0;
}
