/* The in-memory state of lazy deletion, and helpers for this folder. Only files in this folder may
 * include this header. The fields belong to the writer thread, unless they are atomic. */
#ifndef REGISTRY_GC_GC_PRIVATE_H_
#define REGISTRY_GC_GC_PRIVATE_H_

#include <string.h>

#include "registry/core/state.h"
#include "registry/storage/tx_scan.h"

struct gc_state {
    uint32_t inline_us;       /* the work that the entry's commands have done immediately */
    uint32_t inline_max_us;   /* GC_INLINE_US, except in tests */
    uint32_t inline_rows_min; /* GC_INLINE_ROWS_MIN, except in tests */
    uint32_t step_us;         /* GC_STEP_US, except in tests */
    bool lagged;              /* state_lags() was true at some time during this entry */
    bool defers_derived_data; /* FEATURE_LAZY_DERIVED_DATA applies to the pending work */
    atomic_bool lags;         /* state_lags() as of the last commit, for any thread */
};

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

#endif
