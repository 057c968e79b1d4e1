/* Helpers for code that marks or collects dead rows. Only registry/ may use this header. */
#ifndef REGISTRY_GC_GC_ROWS_H_
#define REGISTRY_GC_GC_ROWS_H_

#include "registry/core/state.h"
#include "registry/storage/tx_scan.h"

/* Copy the stored key @s to @out. */
static inline void gc_key_copy(struct key *out, struct slice s)
{
    stored_must(s.len <= sizeof out->p ? 0 : E_CORRUPT, "key of a lazy deletion");
    out->len = s.len;
    if (s.len > 0) {
        memcpy(out->p, s.p, s.len);
    }
}

/* Set @out to the smallest key that sorts after @s. */
static inline void gc_key_successor(struct key *out, struct slice s)
{
    gc_key_copy(out, s);
    out->p[out->len++] = '\0';
}

/* Copy @s to the empty buffer @b, and return the copy. A write can move the rows of a table. */
static inline struct slice gc_copy(struct buf *b, struct slice s)
{
    buf_add_slice(b, s);
    stored_must(buf_ok(b) ? 0 : E_NOMEM, "record");
    return buf_slice(b);
}

/* Find the first row of @t with a key that is not less than @from. It can be a deleted row. */
static inline bool gc_first_row(struct tx *tx, enum table t, struct slice from, struct tx_scan *row)
{
    *row = tx_scan_begin(tx, t, slice_of(NULL, 0));
    row->from = from;
    const bool found = tx_scan_next(row);
    tx_scan_end(row);
    return found;
}

/* Store @row under @key of @t, and free it. */
static inline void gc_put_row(struct reg *r, enum table t, struct slice key, struct buf *row)
{
    stored_must(buf_ok(row) ? 0 : E_NOMEM, table_name(t));
    tx_put(r->tx, t, key, buf_slice(row));
    buf_fini(row);
}

/* Copy the value of an existing row to the empty buffer @b. */
static inline struct slice gc_copy_row(struct reg *r, enum table t, struct slice key, struct buf *b)
{
    struct slice v;
    stored_must(tx_get(r->tx, t, key, &v) ? 0 : E_CORRUPT, "lazily deleted row");
    return gc_copy(b, v);
}

#endif
