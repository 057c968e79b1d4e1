/* Each of the two mappings gets 3/8 of the limit. The last quarter is for the heap, the stacks and
 * large responses. The size depends on the limit alone, so it is the same at every start. */
#include "registry/storage/mapping.h"

#include <inttypes.h>
#include <sys/resource.h>

#define MIB ((uint64_t)1 << 20)
#define GIB ((uint64_t)1 << 30)
#define LIMIT_MIN (3 * GIB)
/* The file can grow by about this much between two checkpoints. */
#define GROWTH (256 * MIB)

#define RAISE_LIMIT "Raise it with ulimit -v, or with LimitAS= in the systemd unit"

int mapping_fit(uint64_t *map_size, struct errmsg *e)
{
    struct rlimit limit;
    *map_size = MAPPING_MAX;
    if (getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur / 8 * 3 >= MAPPING_MAX) {
        return 0;
    }
    if (limit.rlim_cur < LIMIT_MIN) {
        return err_set(e, E_TOOBIG,
                       "the address space limit is %" PRIu64
                       " MiB, but a server needs at least %" PRIu64 " GiB. " RAISE_LIMIT,
                       (uint64_t)limit.rlim_cur / MIB, LIMIT_MIN / GIB);
    }
    *map_size = limit.rlim_cur / 8 * 3 / MIB * MIB;
    return 0;
}

static uint64_t mapping_share(uint64_t map_size, uint64_t share, uint64_t configured)
{
    return map_size < MAPPING_MAX && share < configured ? share : configured;
}

/* The full mapping allows 12 of 64 GiB. The rest is for a restore, which holds the old and the new
 * state, for the history, and for free pages. */
uint64_t mapping_state_max(uint64_t map_size, uint64_t configured)
{
    return mapping_share(map_size, map_size / 16 * 3, configured);
}

uint64_t mapping_history_max(uint64_t map_size, uint64_t configured)
{
    return mapping_share(map_size, map_size / 8, configured);
}

int mapping_check(uint64_t map_size, uint64_t file_size, struct errmsg *e)
{
    const uint64_t growth = map_size / 4 < GROWTH ? map_size / 4 : GROWTH;
    if (map_size >= MAPPING_MAX || file_size + growth <= map_size) {
        return 0;
    }
    return err_set(e, E_TOOBIG,
                   "the address space limit is too low for a state file of %" PRIu64
                   " MiB, which needs at least %" PRIu64 " GiB. " RAISE_LIMIT,
                   file_size / MIB, (file_size + GROWTH) / 3 * 8 / GIB + 1);
}
