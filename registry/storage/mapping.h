/* The size of the state file's memory mapping, and the limits that follow from it.
 *
 * The file cannot grow beyond its mapping. Compaction and a state transfer from the leader map a
 * second file of the same size, so two mappings must fit into the address space (RLIMIT_AS). */
#ifndef REGISTRY_MAPPING_H_
#define REGISTRY_MAPPING_H_

#include <stdint.h>

#include "base/err.h"

#define MAPPING_MAX ((uint64_t)64 << 30)

/* Sets *@map_size to the largest mapping that the process's address space limit allows, at most
 * MAPPING_MAX. Returns E_TOOBIG if the limit is too low to run a server. */
int mapping_fit(uint64_t *map_size, struct errmsg *e);

/* Return the @configured size limit of the state or the history, lowered to fit @map_size. */
uint64_t mapping_state_max(uint64_t map_size, uint64_t configured);
uint64_t mapping_history_max(uint64_t map_size, uint64_t configured);

/* Returns E_TOOBIG if a state file of @file_size bytes would have no room to grow in @map_size, and
 * a higher address space limit would help. */
int mapping_check(uint64_t map_size, uint64_t file_size, struct errmsg *e);

#endif
