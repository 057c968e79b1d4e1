/* A loop over the rows of a table whose keys start with a prefix. Header for registry/ only.
 *
 * It works in any transaction, and includes lazily deleted rows; queries use scan.h instead. The
 * writer must not change the table until tx_scan_end(). */
#ifndef REGISTRY_STORAGE_TX_SCAN_H_
#define REGISTRY_STORAGE_TX_SCAN_H_

#include "registry/storage/tables.h"

struct tx_scan {
    struct slice key, value; /* the current row */
    /* Optional borrowed bounds, which the caller can set before the first tx_scan_next(). */
    struct slice from, to; /* inclusive and exclusive */
    /* The other fields are private. */
    struct slice prefix;
    void *cursor;
    bool started;
};

/* Start a scan. @prefix is borrowed until tx_scan_end(). */
static inline struct tx_scan tx_scan_begin(struct tx *tx, enum table t, struct slice prefix)
{
    return (struct tx_scan){.prefix = prefix, .cursor = tx_cursor_in(tx, t, prefix)};
}

/* Move to the next row. Returns false at the end. */
static inline bool tx_scan_next(struct tx_scan *s)
{
    const struct slice from = s->from.len > 0 ? s->from : s->prefix;
    const bool found = s->started ? tx_next(s->cursor, &s->key, &s->value)
                                  : tx_seek(s->cursor, from, &s->key, &s->value);
    s->started = true;
    return found && slice_starts(s->key, s->prefix) &&
           (s->to.len == 0 || slice_cmp(s->key, s->to) < 0);
}

static inline void tx_scan_end(struct tx_scan *s)
{
    tx_cursor_free(s->cursor);
}

#endif
