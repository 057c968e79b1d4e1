/* LMDB does not report the address of its mapping, so the kernel is asked for the shared mapping
 * that contains a stored row. MADV_DONTNEED leaves the content of a shared mapping unchanged,
 * whereas it zeroes private memory. Without /proc nothing is released. */
#include "registry/storage/pages.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

struct mapping {
    uintptr_t begin, end;
    bool shared;
};

/* Parse a line of /proc/self/maps, such as "7f00a000-7f00b000 r--s 00000000 08:01 42 /file". */
static bool mapping_parse(const char *line, struct mapping *out)
{
    char *rest;
    out->begin = (uintptr_t)strtoull(line, &rest, 16);
    if (*rest != '-') {
        return false;
    }
    out->end = (uintptr_t)strtoull(rest + 1, &rest, 16);
    out->shared = strlen(rest) > 4 && rest[4] == 's';
    return true;
}

/* Find the mapping that contains @address. */
static bool mapping_find(uintptr_t address, struct mapping *out)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    if (maps == NULL) {
        return false;
    }
    char *line = NULL;
    size_t size = 0;
    bool found = false;
    while (!found && getline(&line, &size, maps) > 0) {
        found = mapping_parse(line, out) && out->begin <= address && address < out->end;
    }
    free(line);
    (void)fclose(maps); /* it was only read */
    return found;
}

static void pages_release(struct tx *tx)
{
    struct slice key;
    struct slice value;
    struct mapping map;
    void *cursor = tx_cursor(tx, T_META);
    const bool any = tx_seek(cursor, slice_of(NULL, 0), &key, &value);
    tx_cursor_free(cursor);
    /* A row that a write transaction has changed is on the heap, which is not shared. */
    if (!any || !mapping_find((uintptr_t)key.p, &map) || !map.shared) {
        return;
    }
    void *begin = (void *)map.begin; /* NOLINT(performance-no-int-to-ptr): from the kernel */
    (void)madvise(begin, map.end - map.begin, MADV_DONTNEED); /* on failure the pages stay */
}

void pages_read(struct pages *p, size_t bytes)
{
    p->bytes += bytes;
    if (p->bytes >= PAGES_RELEASE_BYTES) {
        p->bytes = 0;
        pages_release(p->tx);
    }
}
