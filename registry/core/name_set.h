/* A set of case-insensitive names, which a log entry collects and processes at its end. Only
 * registry/ may use this header. A zeroed set is empty. */
#ifndef REGISTRY_CORE_NAME_SET_H_
#define REGISTRY_CORE_NAME_SET_H_

#include "base/buf.h"

struct name_set {
    struct buf text; /* the names in lower case, written by buf_put_bytes(), with duplicates */
    size_t last;     /* the offset of the newest name, or text.len if that is unknown */
};

void name_set_add(struct name_set *n, struct slice name);
/* Removes the names that were added after n->text had the length @len. */
void name_set_truncate(struct name_set *n, size_t len);
/* Calls @each once for each name in sorted order, and empties the set. */
void name_set_drain(struct name_set *n, void (*each)(void *arg, struct slice name), void *arg);

#endif
