/* The journal's tail. A transaction that appends to T_JOURNAL copies its last page and that page's
 * parents, which costs more than the rest of the history. The newest rows therefore stay in memory,
 * and are written together when the tail is full or the data file must be complete.
 *
 * A reader holds the tail that existed when its transaction began, and sees the rows that were
 * committed by then. A crash loses nothing, because a start reverts to a checkpoint, which is
 * complete (checkpoint.h), and replays the log. */
#include <stdlib.h>
#include <string.h>

#include "registry/storage/mvcc_lmdb.h"

enum { TAIL_ROWS = 1024, TAIL_SIZE = 48 * 1024 };

struct tail_row {
    uint64_t first; /* the row's first number */
    uint64_t txn;   /* the transaction that added it */
    struct slice value;
};

/* Rows never change once added. tables.tail_lock protects the fields that readers use. */
struct mvcc_tail {
    unsigned refs;
    unsigned n;
    size_t len;
    uint64_t closed_by; /* the first transaction that does not use this tail, or 0 */
    struct tail_row rows[TAIL_ROWS];
    char bytes[TAIL_SIZE];
};

static void release_tail(struct tables *t, struct mvcc_tail **tail)
{
    pthread_mutex_lock(&t->tail_lock);
    if (*tail != NULL && --(*tail)->refs == 0) {
        free(*tail);
    }
    *tail = NULL;
    pthread_mutex_unlock(&t->tail_lock);
}

int mvcc_tail_begin(struct tx *tx)
{
    pthread_mutex_lock(&tx->t->tail_lock);
    const int rc = mdb_txn_renew(tx->txn);
    struct mvcc_tail *tail = tx->t->tail;
    const uint64_t txn = rc == 0 ? mdb_txn_id(tx->txn) : 0;
    if (rc == 0 && tail != NULL && (tail->closed_by == 0 || txn < tail->closed_by)) {
        tail->refs++;
        tx->tail = tail;
        tx->tail_rows = tail->n;
    }
    pthread_mutex_unlock(&tx->t->tail_lock);
    while (tx->tail != NULL && tx->tail_rows > 0 && tx->tail->rows[tx->tail_rows - 1].txn > txn) {
        tx->tail_rows--;
    }
    return rc;
}

void mvcc_tail_end(struct tx *tx)
{
    if (tx->tail != NULL) {
        release_tail(tx->t, &tx->tail);
    }
}

/* Return the tail that the writer uses, or NULL. */
static struct mvcc_tail *open_tail(const struct tables *t)
{
    return t->tail != NULL && t->tail->closed_by == 0 ? t->tail : NULL;
}

bool mvcc_tail_find(struct tx *tx, uint64_t number, bool backward, struct journal_row *out)
{
    const struct mvcc_tail *tail = tx->reader != NULL ? tx->tail : open_tail(tx->t);
    if (tail == NULL) {
        return false;
    }
    const unsigned n = tx->reader != NULL ? tx->tail_rows : tail->n;
    unsigned low = 0;
    for (unsigned high = n; low < high;) {
        const unsigned middle = low + (high - low) / 2;
        if (backward ? tail->rows[middle].first <= number : tail->rows[middle].first < number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    const unsigned i = backward ? low - 1 : low;
    return i < n && journal_decode(tail->rows[i].first, tail->rows[i].value, out);
}

bool mvcc_tail_add(struct tx *tx, uint64_t first, struct slice row)
{
    struct tables *t = tx->t;
    struct mvcc_tail *tail = t->tail;
    if (t->follows || atomic_load(&t->copies) > 0 || row.len > TAIL_SIZE / 4) {
        return false;
    }
    if (tail == NULL) {
        tail = malloc(sizeof *tail); /* Clearing the rows would be wasted work. */
        mvcc_require_memory(tail != NULL);
        tail->refs = 1;
        tail->closed_by = tail->len = tail->n = 0;
    } else if (tail->closed_by != 0 || tail->n == TAIL_ROWS || tail->len + row.len > TAIL_SIZE ||
               tail->rows[tail->n - 1].first >= first) {
        return false;
    }
    memcpy(tail->bytes + tail->len, row.p, row.len);
    tail->rows[tail->n] =
        (struct tail_row){first, mdb_txn_id(tx->txn), slice_of(tail->bytes + tail->len, row.len)};
    tail->len += row.len;
    pthread_mutex_lock(&t->tail_lock);
    tail->n++;
    t->tail = tail;
    pthread_mutex_unlock(&t->tail_lock);
    return true;
}

void mvcc_tail_write(struct tx *tx)
{
    const struct mvcc_tail *tail = open_tail(tx->t);
    for (unsigned i = 0; tail != NULL && i < tail->n; i++) {
        char key[8];
        tx_append(tx, T_JOURNAL, journal_key(key, tail->rows[i].first), tail->rows[i].value);
    }
    mvcc_tail_drop(tx);
}

void mvcc_tail_drop(struct tx *tx)
{
    struct mvcc_tail *tail = open_tail(tx->t);
    if (tail != NULL) {
        pthread_mutex_lock(&tx->t->tail_lock);
        tail->closed_by = mdb_txn_id(tx->txn);
        pthread_mutex_unlock(&tx->t->tail_lock);
    }
}

void mvcc_tail_committed(struct tables *t)
{
    if (t->tail != NULL && t->tail->closed_by != 0) {
        release_tail(t, &t->tail);
    }
}

void mvcc_tail_fini(struct tables *t)
{
    release_tail(t, &t->tail);
}
