/* A snapshot on its way into a file of its own, and the folder in which old ones make room.
 *
 * The file is called PATH.unverified until all of it is there, read back by archive_reader, and
 * synced: so what bears a snapshot's name is one. One thread. */
#ifndef REGISTRY_SNAPSHOT_FILE_H_
#define REGISTRY_SNAPSHOT_FILE_H_

#include "registry/snapshot/archive.h"

struct snapshot_file;

/* E_DENIED, E_NOTFOUND, E_IO, ...: @e says what of. */
int snapshot_file_open(struct snapshot_file **out, const char *path, struct errmsg *e);
/* The next bytes of the archive. E_NOSPACE, E_IO, or what archive_reader_feed() says. */
int snapshot_file_add(struct snapshot_file *f, struct slice bytes, struct errmsg *e);
/* How far it is, as archive_reader_progress(). */
void snapshot_file_progress(const struct snapshot_file *f, uint64_t *done, uint64_t *size);
/* All bytes were added: give it its name. It is freed, and on failure nothing of it is left. */
int snapshot_file_keep(struct snapshot_file *f, struct archive_meta *meta, struct errmsg *e);
/* It will not be whole: nothing of it is left. NULL is fine. */
void snapshot_file_drop(struct snapshot_file *f);
/* The name that it has until then; it lives as long as @f. */
const char *snapshot_file_name(const struct snapshot_file *f);

/* Append "DIR/consul-<ns>.snap" with its NUL: names in the order of time, as Consul's agent gives
 * them. */
void snapshot_folder_name(struct buf *path, const char *dir, int64_t wall_ns);
/* Make the folder, if only that is missing. E_DENIED, E_NOTFOUND, ... */
int snapshot_folder_make(const char *dir, struct errmsg *e);
/* Returns the time in the name of the newest complete snapshot that is not dated after @now_ns, or
 * 0 if there is none. */
int64_t snapshot_folder_newest(const char *dir, int64_t now_ns);
/* Returns the time of the oldest complete snapshot after @after_ns, or 0 if there is none. */
int64_t snapshot_folder_next(const char *dir, int64_t after_ns);
/* The suffix of a scheduled snapshot whose directory is not chosen yet. It counts as unfinished. */
#define SNAPSHOT_PENDING ".pending"
enum { SNAPSHOT_RETAIN_MAX = 1000 };
/* Applies retention after the snapshot dated @saved_ns has been saved. It keeps that snapshot and
 * the @retain - 1 before it (0: all), and deletes unfinished files from before it.
 *
 * Snapshots with a later date mean that a clock is or was wrong, and their real age is unknown.
 * The newest @retain of them are kept in addition, and a warning is logged.
 *
 * Returns 0 or the error of listing the folder. *@removed is the number of deleted files. */
int snapshot_folder_tidy(const char *dir,
                         int64_t saved_ns,
                         unsigned retain,
                         unsigned *removed,
                         struct errmsg *e);

#endif
