/* Limits the resident memory of a scan of the whole state.
 *
 * A scan touches every page of the mapped state file, and the process would appear as large as the
 * state. The scan therefore reports its progress, and the mapping is released to the page cache at
 * intervals. Callers pass byte counts and never addresses, so no other memory can be affected.
 * Header for registry/ only. */
#ifndef REGISTRY_PAGES_H_
#define REGISTRY_PAGES_H_

#include <stddef.h>
#include <stdint.h>

#include "registry/storage/tables.h"

enum { PAGES_RELEASE_BYTES = 32 * 1024 * 1024 };

/* Initialise @tx and zero the rest. */
struct pages {
    struct tx *tx;  /* the transaction of the scan; borrowed */
    uint64_t bytes; /* read since the last release */
};

/* Record that the scan has read @bytes more, and release the mapping after every
 * PAGES_RELEASE_BYTES. Slices of all transactions stay valid: their pages are mapped again on
 * access. */
void pages_read(struct pages *p, size_t bytes);

#endif
