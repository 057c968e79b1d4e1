/* Pages of the last checkpoint that were written again since, as they were.
 *
 * LMDB writes no page again that a reader may see. If the reader stayed at the checkpoint, no page
 * would be used twice until the next one, and many are born and die between the two: those of the
 * upper levels with each transaction. So the reader moves on (reg_reclaim()). Before it does, those
 * pages of the checkpoint that are free from then on are copied to the file "undo", and synced. A
 * start puts them back.
 *
 * A page of the checkpoint becomes free once. Whatever is freed and was free at the checkpoint, or
 * behind the end of the file, or was kept before, is none of its pages. Header for registry/ only;
 * one thread at a time. */
#ifndef REGISTRY_UNDO_H_
#define REGISTRY_UNDO_H_

#include "base/buf.h"
#include "registry/storage/files.h"
#include "registry/storage/tables.h"

struct undo {
    int fd;
    uint64_t salt; /* tells this checkpoint's pages from those of others in the file */
    uint32_t page_size;
    uint64_t pages;     /* the checkpoint's file had so many */
    struct buf passed;  /* a bit for each page that need not be kept (any more) */
    struct buf waiting; /* u64 each: pages to keep next */
    uint64_t freed;     /* so many of the checkpoint's pages were, as far as undo_add() knows */
    uint64_t end;       /* of what is in the file */
    bool unsynced;      /* there may be some that is not on the disk */
    bool failed;        /* nothing can be kept until the next checkpoint */
};

/* Open or make the file in @dir. */
int undo_open(struct undo *u, const char *dir, struct errmsg *e);
void undo_close(struct undo *u); /* also when it was never opened: then its fd is -1 */

/* Keep for the checkpoint @salt from now on. Then undo_pass() what is free in it. */
void undo_begin(struct undo *u, uint64_t salt, const struct tables_root *root);
/* The same after a restart: what was kept for it goes back into the data file @to. What was being
 * written when the machine died does not count, and need not. Nothing is synced. */
int undo_restore(struct undo *u,
                 uint64_t salt,
                 const struct tables_root *root,
                 int to,
                 struct errmsg *e);
/* The page is none of the checkpoint's. */
void undo_pass(struct undo *u, uint64_t page);

/* Once the checkpoint counts, what was kept for the one before is of no use: give most of its room
 * back. */
void undo_shrink(struct undo *u);

/* Durably remove everything from the file except the pages of the current checkpoint. */
int undo_truncate(struct undo *u, struct errmsg *e);

/* The page was freed since: keep it, if it must be, with the next undo_keep(). */
void undo_add(struct undo *u, uint64_t page);
/* Copy them from the data file @from, and sync. After an error the reader must stay where it is
 * until the next checkpoint; undo_add() and this do nothing then but fail. */
int undo_keep(struct undo *u, int from, struct errmsg *e);
/* Bytes that the file has when all that waits is kept. */
uint64_t undo_size(const struct undo *u);
uint64_t undo_on_disk(const struct undo *u); /* any thread */
/* What waits is not kept: as after an error. */
void undo_give_up(struct undo *u);

#endif
