/* A record is asked for more than once: by the index that leads to it, by whoever reads it, and, if
 * it is the node or a check of its host, for the next instance. Each time its changes would be
 * followed back through the journal, and that is what reading the past takes its time for.
 *
 * A record stands in the one place that the end of its key leads to. Its moment is part of what it
 * is known by, so going to another one forgets nothing. */
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "registry/history/mvcc_lmdb.h"

enum { KNOWN = 16, KEY_END = 8 /* bytes, in which most keys differ */ };

struct known {
    uint64_t era; /* it counts in this one only */
    uint64_t at;
    enum table table;
    size_t len;
    char key[sizeof(((struct mvcc_key *)0)->p)];
    bool was;
    struct slice value;
};

struct lent {
    MDB_cursor *cursor; /* NULL: nobody asked for it so far */
    uint64_t turn;      /* in which it was used last */
};

struct mvcc_reader {
    struct lent
        lent[2 * TABLE_COUNT]; /* of T_VERSIONS, by the table that it tells of; of any table */
    uint64_t turn;                     /* transactions so far */
    uint64_t era;                      /* from 1 on */
    struct known known[KNOWN];
};

struct mvcc_reader *mvcc_reader_new(void)
{
    struct mvcc_reader *r = calloc(1, sizeof *r);
    if (r != NULL) {
        r->era = 1;
    }
    return r;
}

void mvcc_reader_free(struct mvcc_reader *r)
{
    for (int i = 0; r != NULL && i < 2 * TABLE_COUNT; i++) {
        if (r->lent[i].cursor != NULL) {
            mdb_cursor_close(r->lent[i].cursor);
        }
    }
    free(r);
}

void mvcc_reader_forget(struct mvcc_reader *r)
{
    r->era++;
}

void mvcc_reader_end(struct mvcc_reader *r)
{
    mvcc_reader_forget(r);
    r->turn++;
}

/* LMDB first looks whether a key is on the page where the cursor is. The rows that T_VERSIONS has
 * of neighbours often are. The changes of a record lie far apart, so any other cursor forgets where
 * it was. */
MDB_cursor *mvcc_reader_cursor(struct tx *tx, enum table in, enum table of)
{
    struct mvcc_reader *r = tx->reader;
    struct lent *l = &r->lent[in == T_VERSIONS ? of : TABLE_COUNT + in];
    if (l->cursor == NULL) {
        l->cursor = mvcc_open(tx, in);
    } else if (l->turn != r->turn || in != T_VERSIONS) {
        tables_must(mdb_cursor_renew(tx->txn, l->cursor), "read (history)");
    }
    l->turn = r->turn;
    return l->cursor;
}

static struct known *known_place(struct mvcc_reader *r, enum table t, struct slice key)
{
    const size_t n = key.len < KEY_END ? key.len : KEY_END;
    return &r->known[hash64(t, slice_of(key.p + key.len - n, n)) % KNOWN];
}

bool mvcc_recall(struct tx *tx, enum table t, struct slice key, bool *was, struct slice *value)
{
    const struct known *k = tx->reader != NULL ? known_place(tx->reader, t, key) : NULL;
    if (k == NULL || k->era != tx->reader->era || k->at != tx->at || k->table != t ||
        !slice_eq(slice_of(k->key, k->len), key)) {
        return false;
    }
    *was = k->was;
    *value = k->value;
    return true;
}

void mvcc_retain(struct tx *tx, enum table t, struct slice key, bool was, struct slice value)
{
    struct known *k = tx->reader != NULL ? known_place(tx->reader, t, key) : NULL;
    if (k == NULL || key.len == 0 || key.len > sizeof k->key) { /* an archive may have any */
        return;
    }
    k->era = tx->reader->era;
    k->at = tx->at;
    k->table = t;
    k->len = key.len;
    memcpy(k->key, key.p, key.len);
    k->was = was;
    k->value = value;
}
