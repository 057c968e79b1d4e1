/* Snapshots for the operator: the whole state as an archive, and what of one may be restored.
 *
 * Writing reads one consistent view of the store and holds it for as long as the sink takes, so the
 * sink must be fast (a local file). Restoring goes through the log: the three commands of struct
 * reg_restore, applied in apply_restore.c. */
#ifndef REGISTRY_SNAPSHOT_H_
#define REGISTRY_SNAPSHOT_H_

#include "registry/core/store.h"
#include "registry/snapshot/archive.h"

struct reg_snapshot_by {
    const char *server_id;
    const char *server_address; /* "IP:port" */
    int64_t wall_ns;
};

/* The committed state of one moment; the writer and the readers go on, but what they free takes
 * room until reg_snapshot_close(). E_FULL: no reader slot is left; E_NOMEM. Any thread, also others
 * than the one that opened it, one at a time. */
struct reg_snapshot;
int reg_snapshot_open(struct reg *r, struct reg_snapshot **out, struct errmsg *e);
void reg_snapshot_close(struct reg_snapshot *s); /* NULL is fine */
/* Let the past be in it, too (history.h). Before reg_snapshot_put(). False: nothing is remembered
 * here, and it stays as it was. */
bool reg_snapshot_with_past(struct reg_snapshot *s);
void reg_snapshot_without_past(struct reg_snapshot *s); /* reverses that */
/* The registry index that it is of. */
uint64_t reg_snapshot_index(const struct reg_snapshot *s);
/* Write it as an archive. E_TOOBIG: a row is larger than an archive can hold; E_NOMEM; or what the
 * sink returned. */
int reg_snapshot_put(struct reg_snapshot *s,
                     const struct archive_sink *sink,
                     const struct reg_snapshot_by *by,
                     struct errmsg *e);
/* Meanwhile, on any thread: how many bytes of rows are written, of how many; 0: not known yet. */
void reg_snapshot_progress(const struct reg_snapshot *s, uint64_t *done, uint64_t *size);
/* Likewise: nobody wants it any more. The writing ends soon, with E_CANCELED. */
void reg_snapshot_cancel(struct reg_snapshot *s);

/* All of this at once. */
int reg_snapshot_write(struct reg *r,
                       const struct archive_sink *sink,
                       const struct reg_snapshot_by *by,
                       uint64_t *index,
                       struct errmsg *e);

/* Does this version know all tables of @h? 0; E_UNSUPPORTED: @e names the first that it does not.
 */
int reg_snapshot_check_header(const struct state_header *h, struct errmsg *e);
/* The first table of @h that holds the past, from 1; the rest do, too. 0: there is none. */
unsigned reg_snapshot_past(const struct state_header *h);
/* What a row of its table "past" tells: how the row @value of @table was, up to the change @until.
 */
struct reg_snapshot_was {
    const char *table;
    struct slice value;
    uint64_t until;
};
/* False: it tells of a row that there was not yet; or it is damaged. */
bool reg_snapshot_was(struct slice row, struct reg_snapshot_was *out);
/* Would the store accept this row of the table named @table? 0 or E_CORRUPT. Pure. */
int reg_snapshot_check_row(const char *table, struct slice key, struct slice value);

/* An unlinked file in the store's directory, for the bytes of an archive: read and write, private,
 * gone with its descriptor. *@fd is the caller's. E_NOSPACE, E_DENIED, E_IO. */
int reg_spool_open(const struct reg *r, int *fd, struct errmsg *e);
/* Bytes that such a file, or another one on the disk of @fd, may take: the last sixteenth of a
 * disk, at most 512 MiB, is for those who write the log. UINT64_MAX: not known. */
uint64_t reg_spool_room(int fd);

/* Deletes shadow tables and expired history, for @budget_ns and at most one more row. Call it on
 * the writer thread between commits. Returns true if work remains. */
bool reg_tidy(struct reg *r, uint64_t budget_ns);

#endif
