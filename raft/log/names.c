/* It lists a directory, so it calls the system though its name does not say so. */
#include "raft/log/names.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "raft/log/segment.h"

static int names_add(struct names *names, uint64_t first)
{
    if (names->n == names->cap) {
        size_t cap = names->cap == 0 ? 16 : names->cap * 2;
        uint64_t *grown = realloc(names->first, cap * sizeof *grown);
        if (grown == NULL) {
            return E_NOMEM;
        }
        names->first = grown;
        names->cap = cap;
    }
    names->first[names->n++] = first;
    return 0;
}

int names_read(struct names *names, const char *dir, struct errmsg *e)
{
    DIR *listing = opendir(dir);
    if (listing == NULL) {
        return err_set(e, err_from_errno(errno), "cannot read %s: %s", dir, strerror(errno));
    }
    int rc = 0;
    for (;;) {
        errno = 0;
        const struct dirent *entry = readdir(listing);
        if (entry == NULL) {
            rc = errno == 0 ? 0 : err_set(e, E_IO, "cannot read %s: %s", dir, strerror(errno));
            break;
        }
        uint64_t first;
        if (segment_name_parse(entry->d_name, &first) && (rc = names_add(names, first)) != 0) {
            (void)err_set(e, rc, "%s", err_text(rc));
            break;
        }
    }
    (void)closedir(listing); /* only read */
    if (names->n > 0) {
        qsort(names->first, names->n, sizeof names->first[0], u64_order);
    }
    return rc;
}
