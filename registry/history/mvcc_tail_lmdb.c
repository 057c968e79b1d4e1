/* The journal's end. A transaction that adds to the journal writes its last page and those above it
 * anew, which costs more than all else that is remembered. So the newest rows are in memory, and
 * some hundred are written at once:
 *
 *     the writer adds rows ─► full, or the file must be whole ─► the transaction writes them
 *
 * Readers find them here. Each holds the tail that there was when it began, and sees of it what was
 * committed by then. Nothing is lost with the memory: a start goes back to a checkpoint, which is
 * whole (checkpoint.h), and applies the log from there. */
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "registry/history/mvcc_lmdb.h"

enum { TAIL_ROWS = 1024, TAIL_SIZE = 48 * 1024 };

struct tail_row {
    uint64_t first; /* its number */
    uint64_t txn;   /* the transaction that added it */
    uint32_t at, len;
};

/* Rows that are there never change. The rest is the writer's, and what readers need is under
 * tables.tail_lock. */
struct mvcc_tail {
    unsigned refs;
    unsigned n;
    uint32_t len;
    uint64_t until; /* from this transaction on the journal does without it; 0: none yet */
    struct tail_row rows[TAIL_ROWS];
    char bytes[TAIL_SIZE];
};

static void tail_unref(struct mvcc_tail *tail)
{
    if (tail != NULL && --tail->refs == 0) {
        free(tail);
    }
}

/* ---- readers ---- */

int mvcc_tail_begin(struct tx *tx)
{
    struct tables *t = tx->t;
    pthread_mutex_lock(&t->tail_lock);
    const int rc = mdb_txn_renew(tx->txn);
    struct mvcc_tail *tail = t->tail;
    if (rc == 0 && tail != NULL && (tail->until == 0 || mdb_txn_id(tx->txn) < tail->until)) {
        tail->refs++;
        tx->tail = tail;
        tx->tail_rows = tail->n;
    }
    pthread_mutex_unlock(&t->tail_lock);
    return rc;
}

void mvcc_tail_end(struct tx *tx)
{
    if (tx->tail != NULL) {
        pthread_mutex_lock(&tx->t->tail_lock);
        tail_unref(tx->tail);
        pthread_mutex_unlock(&tx->t->tail_lock);
        tx->tail = NULL;
    }
}

/* Its rows that @tx sees. */
static const struct mvcc_tail *tail_of(struct tx *tx, unsigned *n)
{
    if (tx->reader == NULL) {
        const struct mvcc_tail *own = tx->t->tail_over ? NULL : tx->t->tail;
        *n = own != NULL ? own->n : 0;
        return own;
    }
    const uint64_t now = mdb_txn_id(tx->txn);
    while (tx->tail != NULL && tx->tail_rows > 0 && tx->tail->rows[tx->tail_rows - 1].txn > now) {
        tx->tail_rows--;
    }
    *n = tx->tail != NULL ? tx->tail_rows : 0;
    return tx->tail;
}

/* How many of the first @n rows begin before @number. */
static unsigned tail_before(const struct mvcc_tail *tail, unsigned n, uint64_t number)
{
    unsigned from = 0;
    while (from < n) {
        const unsigned half = from + (n - from) / 2;
        if (tail->rows[half].first < number) {
            from = half + 1;
        } else {
            n = half;
        }
    }
    return from;
}

static void tail_tell(const struct mvcc_tail *tail, unsigned i, uint64_t *first, struct slice *row)
{
    *first = tail->rows[i].first;
    *row = slice_of(tail->bytes + tail->rows[i].at, tail->rows[i].len);
}

bool mvcc_tail_last(struct tx *tx, uint64_t number, uint64_t *first, struct slice *row)
{
    unsigned n;
    const struct mvcc_tail *tail = tail_of(tx, &n);
    n = n > 0 && number < UINT64_MAX ? tail_before(tail, n, number + 1) : n;
    if (n > 0) {
        tail_tell(tail, n - 1, first, row);
    }
    return n > 0;
}

bool mvcc_tail_from(struct tx *tx, uint64_t number, uint64_t *first, struct slice *row)
{
    unsigned n;
    const struct mvcc_tail *tail = tail_of(tx, &n);
    const unsigned i = n > 0 ? tail_before(tail, n, number) : 0;
    if (i < n) {
        tail_tell(tail, i, first, row);
    }
    return i < n;
}

/* ---- the writer ---- */

static struct mvcc_tail *tail_new(void)
{
    struct mvcc_tail *tail = malloc(sizeof *tail);
    if (tail == NULL) {
        log_fatal("registry", "Out of memory for the history journal");
    }
    tail->refs = 1;
    tail->n = 0;
    tail->len = 0;
    tail->until = 0;
    return tail;
}

bool mvcc_tail_add(struct tx *tx, uint64_t first, struct slice row)
{
    struct tables *t = tx->t;
    struct mvcc_tail *tail = t->tail;
    if (t->tail_over || t->follows || atomic_load(&t->copies) > 0 || row.len > TAIL_SIZE / 4 ||
        (tail != NULL && (tail->n == TAIL_ROWS || tail->len + row.len > TAIL_SIZE ||
                          tail->rows[tail->n - 1].first >= first))) {
        return false;
    }
    tail = tail != NULL ? tail : tail_new();
    memcpy(tail->bytes + tail->len, row.p, row.len);
    tail->rows[tail->n] =
        (struct tail_row){first, mdb_txn_id(tx->txn), tail->len, (uint32_t)row.len};
    pthread_mutex_lock(&t->tail_lock);
    tail->len += (uint32_t)row.len;
    tail->n++;
    t->tail = tail;
    pthread_mutex_unlock(&t->tail_lock);
    return true;
}

void tables_copy_begin(struct tables *t)
{
    (void)atomic_fetch_add(&t->copies, 1); /* what it was does not matter */
}

void tables_copy_end(struct tables *t)
{
    (void)atomic_fetch_sub(&t->copies, 1); /* likewise */
}

/* Others that begin to read after this transaction do without it. */
static void tail_end(struct tx *tx)
{
    struct tables *t = tx->t;
    t->tail_over = true;
    pthread_mutex_lock(&t->tail_lock);
    t->tail->until = mdb_txn_id(tx->txn);
    pthread_mutex_unlock(&t->tail_lock);
}

void mvcc_tail_write(struct tx *tx)
{
    const struct mvcc_tail *tail = tx->t->tail_over ? NULL : tx->t->tail;
    if (tail == NULL) {
        return;
    }
    for (unsigned i = 0; i < tail->n; i++) {
        char at[8];
        uint64_t first;
        struct slice row;
        tail_tell(tail, i, &first, &row);
        tx_append(tx, T_JOURNAL, mvcc_journal_key(at, first), row);
    }
    tail_end(tx);
}

void mvcc_tail_drop(struct tx *tx)
{
    if (tx->t->tail != NULL && !tx->t->tail_over) {
        tail_end(tx);
    }
}

void mvcc_tail_committed(struct tables *t)
{
    if (t->tail_over) {
        mvcc_tail_fini(t);
        t->tail_over = false;
    }
}

void mvcc_tail_fini(struct tables *t)
{
    pthread_mutex_lock(&t->tail_lock);
    tail_unref(t->tail);
    t->tail = NULL;
    pthread_mutex_unlock(&t->tail_lock);
}
