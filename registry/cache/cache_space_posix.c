/* Disk space for the data file. A failed LMDB write ends the process, so the space is allocated
 * beyond the end of the file before it is needed. Other programs then cannot take it.
 *
 * The reserve is the size of the records plus RESERVE_BYTES, because one transaction can copy each
 * page once. It lets the cache drop names and store check results when the disk is full. */
#include <errno.h>
#include <fcntl.h>

#include "registry/cache/cache_private.h"
#include "registry/core/capacity.h"
#include "registry/core/state.h"

enum {
    RESERVE_BYTES = 4 * 1024 * 1024,
    ALLOCATION_STEP = 1024 * 1024,
    GROWTH_FACTOR = 8 /* stored bytes for each received byte, with index rows and free space */
};

/* Returns true if the first @size bytes of the data file have disk space. */
static bool cache_space_allocate(struct reg *r, uint64_t size)
{
    if (size <= r->cache->allocated) {
        return true;
    }
    /* A failed fallocate() can keep a part of the space, which the local state needs as well. */
    const uint64_t on_disk = tables_on_disk(r->tables);
    size += ALLOCATION_STEP - size % ALLOCATION_STEP;
    if (size > on_disk && size - on_disk > capacity_disk(r)) {
        return false;
    }
    if (fallocate(tables_fd(r->tables), FALLOC_FL_KEEP_SIZE, 0, (off_t)size) != 0) {
        return errno == EOPNOTSUPP; /* the free space is then the only protection */
    }
    r->cache->allocated = size;
    return true;
}

bool cache_space_reserve(struct reg *r, size_t bytes, enum cache_space_use use)
{
    const uint64_t needed =
        tables_extent(r->tables) + tx_size(r->tx) + (uint64_t)bytes * GROWTH_FACTOR;
    if (cache_space_allocate(r, needed + RESERVE_BYTES)) {
        return true;
    }
    const uint64_t least = use == CACHE_SPACE_LOCAL ? RESERVE_BYTES / 4 : RESERVE_BYTES / 2;
    return use != CACHE_SPACE_NEW_NAME && cache_space_allocate(r, needed + least);
}
