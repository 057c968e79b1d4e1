/* The checkpoint: to which moment the state goes back at each start. Header for registry/ only;
 * reg_checkpoint() and the like are in disk.h.
 *
 *     data-<k>.mdb    the state, LMDB; not synced but by a checkpoint
 *     checkpoint      which data file counts, and the root page of the transaction that is whole on
 *                     the disk
 *     undo            pages of it that were written again since (undo.h)
 *     applied         up to which log entry the state was shown (shown.h)
 *
 * Whatever replaces the state (an install, a compaction) makes a new data file, syncs it, and then
 * stores a checkpoint that names it. That is one rename. Data files that no checkpoint names are
 * removed at the next start.
 *
 * Invariant: while a store is open, a reader (reg.pin) keeps LMDB from writing pages of the stored
 * checkpoint again, but for those that are in "undo". */
#ifndef REGISTRY_CHECKPOINT_H_
#define REGISTRY_CHECKPOINT_H_

#include "registry/core/state.h"
#include "registry/disk/undo.h"
#include "registry/storage/files.h"

/* What a start goes back to: a transaction that is whole on the disk. */
struct checkpoint {
    uint64_t raft_index; /* applied */
    uint64_t raft_term;
    uint64_t number; /* of the data file; 0: there is none */
    struct file_id id;
    uint32_t tables; /* that the writer knew: with fewer than now, derived ones are made anew */
    struct tables_root root;
    uint8_t required_version; /* see reg_require_version(); 0: none */
};

/* A state that another server sends; what an earlier run left of it goes at the next start. */
#define INCOMING_PREFIX "incoming-"

/* The state row of the file @path, and its newest root, which also proves that it opens and is
 * complete. @root may be NULL. E_CORRUPT and what the system says. */
int checkpoint_inspect(const char *path,
                       struct state *s,
                       struct tables_root *root,
                       struct errmsg *e);

/* "<dir>/data-<number>.mdb". E_TOOBIG. */
int data_path(char out[FILE_PATH_SIZE], const char *dir, uint64_t number, struct errmsg *e);

/* Fill in what @c says of its data file but the root. */
int checkpoint_name_file(struct checkpoint *c, const char *dir, uint64_t number, struct errmsg *e);
/* Durably. The errors of file_store(). */
int checkpoint_store(const char *dir, const struct checkpoint *c, struct errmsg *e);
/* Removes the checkpoint file durably. The next start finds no state. */
int checkpoint_remove(const char *dir, struct errmsg *e);
/* E_NOTFOUND; E_CORRUPT with the cure; E_UNSUPPORTED: a later version wrote it. */
int checkpoint_load(const char *dir, struct checkpoint *c, struct errmsg *e);

/* What to do about a state that cannot be used. */
#define DATA_CURE                                                                             \
    "Restore the data directory from a backup, or delete it so that this server rejoins the " \
    "cluster"

/* Stay at what @t, just opened, holds: it is that of a stored checkpoint. E_FULL. */
int checkpoint_hold(struct tables *t, struct tx **pin, struct errmsg *e);
/* Put the data file back to how it was at r->storage->durable. E_CORRUPT; E_IO ... */
int checkpoint_go_back(struct reg *r, struct errmsg *e);
/* Returns true if a backup was copied over the checkpoint file. The data file then has its old
 * identity, but other content. */
bool checkpoint_is_overwritten(const char *dir);
/* Is the data file of @c the one that @c was made for? A copy is not. */
bool checkpoint_is_own(const char *dir, const struct checkpoint *c);
/* verify.c: the data file of @c is a copy, and was put back. If it is intact, store
 * @c again with the identity of this file. E_CORRUPT with a recovery hint; E_NOSPACE ... */
int checkpoint_verify(const char *dir, struct checkpoint *c, struct errmsg *e);
/* r->storage->durable is stored, and r->storage->pin at it: keep its pages from now on. After a
 * restart some were put back already. Under the lock, where others run. */
void checkpoint_protect(struct reg *r, bool restarted);
/* What reg_checkpoint() does under the lock, and reg_close() at once, as nobody else needs the disk
 * then. */
int checkpoint_make(struct reg *r, struct errmsg *e);

/* Gives up the stored checkpoint, so that its pages can be reused and a crash leaves an empty
 * store. Call it before other threads use @r. */
int checkpoint_discard(struct reg *r, struct errmsg *e);

/* ---- storage_state.c ---- */

/* Make the tables of @t anew that are derived from others. The last one to write there may have
 * been a version that did not know all of them, and left them as they were. */
void derived_renew(struct tables *t);

/* ---- give_back.c, compact.c ---- */

/* Give the place of free pages back to the disk where at least @run of them lie side by side.
 * *@given: bytes. E_UNSUPPORTED: files have no holes here; E_BUSY: there is no checkpoint. */
int give_holes(struct reg *r, uint64_t run, uint64_t *given);
/* Let the state go on in a new file. Other threads read and write meanwhile. E_BUSY: reg_tidy()
 * must come to its end first; E_NOSPACE: there is no room for both files; E_CANCELED: by
 * reg_give_back_leave(), or the state changed too much, or was replaced; E_CORRUPT, E_FULL,
 * E_NOMEM, E_IO. Then nothing has changed. */
int compact(struct reg *r, struct errmsg *e);
/* Works like compact(), but the new file contains nothing except the current rows. It is marked as
 * free of the data of purges up to @purge_index. */
int compact_erasing(struct reg *r, uint64_t purge_index, struct errmsg *e);

/* ---- data_files.c ---- */

/* Any thread: a number for a new data file, which no other has. */
uint64_t data_next(struct reg *r);
/* The data file @number does not count any more, or never did: remove its names. It goes when
 * nobody has it open. */
void data_forget(const char *dir, uint64_t number);
/* Returns E_BUSY if @dir contains an incoming state, or a data file other than @number. */
int data_check_no_leftovers(const char *dir, uint64_t number, struct errmsg *e);
/* Before the state is opened: remove what an earlier run left. *@c: what was found; all zeros:
 * there is no state yet. */
int data_prepare(const char *dir, struct checkpoint *c, struct errmsg *e);

#endif
