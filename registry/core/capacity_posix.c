/* Everything is counted already: by LMDB for each table, by the file system for the disk. */
#include "registry/core/capacity.h"

#include <sys/statvfs.h>

#include "registry/core/reader_state.h"
#include "registry/storage/mvcc.h"

uint64_t capacity_disk(const struct reg *r)
{
    struct statvfs fs;
    return statvfs(r->dir, &fs) == 0 ? (uint64_t)fs.f_bavail * fs.f_frsize : UINT64_MAX;
}

/* The log reserves its next segment. Until the next checkpoint, each changed page of the state
 * needs space for the new version and for the old one in "undo". A checkpoint follows after 128
 * MiB. */
uint64_t capacity_disk_needed(uint64_t state)
{
    enum { DISK_SPARE = 96 * 1024 * 1024, GROWTH_MAX = 128 * 1024 * 1024 };
    return DISK_SPARE + (state < GROWTH_MAX / 2 ? 2 * state : GROWTH_MAX);
}

void reg_capacity(struct reg_reader *rd, struct reg_capacity *out)
{
    reg_read_begin(rd);
    out->state = tx_size(rd->tx) - mvcc_size(rd->tx);
    out->live = tx_count(rd->tx, T_CHECKS) + tx_count(rd->tx, T_SESSIONS);
    reg_read_end(rd);
    out->disk = capacity_disk(rd->reg);
    atomic_store(&rd->reg->measured_size, out->state);
}

uint64_t capacity_last_measured(const struct reg_reader *rd)
{
    return atomic_load(&rd->reg->measured_size);
}
