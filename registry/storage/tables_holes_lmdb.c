/* LMDB never gives back a page that is free, but writes it again. So its place on the disk can be
 * given back meanwhile: as a hole in the file, which reads as zeros, and nobody reads it.
 *
 * To make a hole takes as long for one page as for many, so only runs of pages are worth it. LMDB
 * lists free pages by the transaction that freed them. To find runs they are put in order first. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "registry/storage/tables_lmdb.h"

enum { RUN_MAX = 256 /* pages at once: some ms */ };

struct reader_list {
    uint64_t oldest; /* UINT64_MAX: no active reader so far */
    bool heading;    /* has been seen */
    bool unknown;    /* a line had another format */
};

/* The list has a heading, then a line for each reader: process, thread, and transaction or "-". */
static int on_reader(const char *line, void *arg)
{
    struct reader_list *list = arg;
    char txn[20];
    int end = 0;
    if (!list->heading) {
        (void)sscanf(line, " pid thread txnid %n", &end); /* end shows whether it matched */
        list->heading = true;
    } else if (sscanf(line, " %*[0-9] %*[0-9a-f] %19[0-9] %n", txn, &end) == 1) {
        const uint64_t number = strtoull(txn, NULL, 10);
        list->oldest = number < list->oldest ? number : list->oldest;
    } else {
        (void)sscanf(line, " %*[0-9] %*[0-9a-f] - %n", &end); /* likewise */
    }
    list->unknown = list->unknown || end == 0 || line[end] != '\0';
    return 0;
}

bool tables_oldest_reader(struct tables *t, uint64_t *txn)
{
    struct reader_list list = {.oldest = UINT64_MAX};
    const int rc = mdb_reader_list(t->env, on_reader, &list);
    *txn = list.oldest;
    return rc >= 0 && !list.unknown && list.oldest != UINT64_MAX;
}

/* A bit for each page. */
struct pages_free {
    struct buf bits;
    uint64_t count;
};

static void on_free(void *arg, uint64_t page)
{
    struct pages_free *f = arg;
    if (page < f->count) {
        f->bits.p[page / 8] = (char)(f->bits.p[page / 8] | 1 << page % 8);
    }
}

static bool is_free(const struct pages_free *f, uint64_t page)
{
    return page < f->count && (f->bits.p[page / 8] >> page % 8 & 1) != 0;
}

/* What LMDB may write again was freed before the oldest transaction that anybody reads. What that
 * one has freed nobody reads, either, and with the checkpoint @durable there it is not needed. */
static int find_free(struct tables *t, uint64_t durable, uint64_t pages, struct pages_free *f)
{
    struct tx *tx = tx_read_new(t);
    char *bits = buf_reserve(&f->bits, pages / 8 + 1);
    if (tx == NULL || bits == NULL) {
        tx_read_free(tx);
        return E_NOMEM;
    }
    memset(bits, 0, pages / 8 + 1);
    f->count = pages;
    tx_read_begin(tx);
    uint64_t oldest;
    const bool known = tables_oldest_reader(t, &oldest) && oldest <= tx_number(tx);
    if (known && oldest > 0) {
        tx_freed(tx, 0, oldest == durable ? oldest : oldest - 1, on_free, f);
    }
    tx_read_free(tx);
    if (!known) {
        log_warn("registry",
                 "Cannot punch holes in the state file because LMDB's reader list has an unknown "
                 "format");
    }
    return known ? 0 : E_UNSUPPORTED;
}

/* 0, or errno. */
static int make_hole(int fd, uint64_t at, uint64_t size, uint64_t *given)
{
    /* LMDB sets the place itself before it writes. */
    const off_t data = lseek(fd, (off_t)at, SEEK_DATA);
    if (data < 0 ? errno == ENXIO : (uint64_t)data >= at + size) {
        return 0; /* it is one */
    }
    if (fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)at, (off_t)size) != 0) {
        return errno;
    }
    *given += size;
    return 0;
}

int tables_give_back(struct tables *t,
                     uint64_t durable,
                     uint64_t run,
                     uint64_t until_ns,
                     uint64_t *next,
                     uint64_t *given)
{
    MDB_stat st;
    struct pages_free f = {.bits = BUF_INIT};
    tables_must(mdb_env_stat(t->env, &st), "read (stat)");
    const uint64_t pages = tables_extent(t) / st.ms_psize;
    int rc = find_free(t, durable, pages, &f);
    bool time = true;
    while (rc == 0 && time && *next < pages) {
        uint64_t n = 0;
        while (n < RUN_MAX && is_free(&f, *next + n)) {
            n++;
        }
        if (n >= run) {
            int sys = make_hole(tables_fd(t), *next * st.ms_psize, n * st.ms_psize, given);
            rc = sys == EOPNOTSUPP ? E_UNSUPPORTED : sys != 0 ? err_from_errno(sys) : 0;
            time = clock_mono_ns() < until_ns;
        }
        *next += n > 0 ? n : 1;
    }
    *next = *next < pages ? *next : UINT64_MAX;
    buf_fini(&f.bits);
    return rc;
}
