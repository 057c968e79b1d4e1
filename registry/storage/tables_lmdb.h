/* What tables_lmdb.c and tables_disk_lmdb.c share, and nobody else may see. */
#ifndef REGISTRY_TABLES_LMDB_H_
#define REGISTRY_TABLES_LMDB_H_

#include <lmdb.h>
#include <pthread.h>
#include <stdatomic.h>

#include "registry/history/mvcc_full_version.h"
#include "registry/storage/sums.h"

/* A key of T_VERSIONS, or none yet. */
struct mvcc_key {
    size_t len;
    char p[511];
};

/* What the change under way has written: mvcc_write_lmdb.c. */
struct mvcc_pending {
    struct buf rows;         /* struct noted, key, the row as it was, and as it became by that */
    bool twice;              /* one of them was written again since */
    uint64_t *seen;          /* hashes of them */
    size_t n_seen, cap_seen; /* a power of two */
    uint64_t number, first;  /* of the change; of the first one of the entry */
    uint16_t last;           /* how many changes behind that the last item is */
    int64_t ms;
    bool clock_behind;       /* the last entry was dated well before `ms`: mvcc_rewind() */
    bool again;              /* there may have been more with this number */
    struct slice by;         /* whose doing it is (author.h); borrowed. Empty: not to be told */
    struct buf items, value; /* of the entry, as they are stored */
    struct buf later;        /* versions that are to be kept whole: mvcc_write() */
    uint64_t put;            /* the newest row of the journal begins with that */
    struct mvcc_key next;    /* where mvcc_expire() goes on ... */
    uint64_t forgot;         /* ... and up to which number all is forgotten */
};

struct tables {
    MDB_env *env;
    atomic_uint refs;
    MDB_dbi dbi[TABLE_COUNT];
    pthread_mutex_t sync_lock; /* serializes the calls that can report a write error */
    int sync_error;            /* the first such error; it is permanent */
    /* tables_aside_lmdb.c; the writer's alone. */
    MDB_dbi aside[TABLE_COUNT]; /* 0: not open */
    uint64_t aside_number;      /* whose they are */
    struct sums aside_sums;     /* of their rows */
    atomic_ullong written;      /* tables_written() */
    struct sums sums;           /* of all rows, but for the one that holds them */
    bool summed;                /* ... and that one is as they are */
    /* tables_follow.c; the writer's, too. */
    struct buf noted;  /* rows that were written: u8 table, key as buf_put_bytes() writes it */
    size_t noted_last; /* where the newest begins */
    bool follows;
    bool lost;                             /* not all is noted */
    struct mvcc_pending past;              /* likewise */
    struct mvcc_count counts[MVCC_COUNTS]; /* mvcc_full_version.h */
    /* mvcc_tail_lmdb.c */
    pthread_mutex_t tail_lock;
    struct mvcc_tail *tail; /* NULL: there is none */
    bool tail_over;         /* the writer's: with its transaction the tail ends */
    atomic_uint copies;     /* that are made of the file: it must be whole */
};

struct tx {
    struct tables *t;
    MDB_txn *txn;
    MDB_txn *outer;     /* not NULL: txn is nested in it, ... */
    struct sums before; /* ... and the sums were these */
    bool aside;
    bool lags;
    uint64_t remembers;             /* the writer's: tx_history_begin() */
    uint64_t at;                    /* a reader's: tx_read_at() */
    struct mvcc_value *mvcc_values; /* that were made for it */
    struct mvcc_reader *reader;     /* mvcc_reader_lmdb.c; NULL: the writer's */
    struct mvcc_tail *tail; /* a reader's: the journal's end when it began, or NULL; and ... */
    unsigned tail_rows;     /* ... so much of that */
};

/* One of our codes for one of LMDB's, or for an errno. */
int tables_code(int rc);
/* tables_audit_lmdb.c: tables_check_pages() with one of LMDB's codes. It needs only t->env. */
int tables_audit(struct tables *t);
/* Sets *@txn to the oldest transaction that any reader uses. The caller must have an active reader.
 * Returns false if LMDB's reader list has an unknown format. */
bool tables_oldest_reader(struct tables *t, uint64_t *txn);
/* The row is about to be written; or more than a row. */
void follow_row(struct tables *t, enum table in, struct slice key);
void follow_lost(struct tables *t);
/* End the process if LMDB has failed at @doing. */
void tables_must(int rc, const char *doing);

#endif
