/* The files of admission in the Raft directory: `lineage` describes the entries that the log no
 * longer has, `diverged` keeps a diverged server from starting, and `original` distinguishes the
 * directory from a copy of it. One thread at a time. */
#ifndef RAFT_ADMISSION_FILES_H_
#define RAFT_ADMISSION_FILES_H_

#include "base/err.h"
#include "raft/admission/lineage.h"

/* Reads the lineage. It is empty if the file is missing or unreadable; the latter is logged. */
void lineage_file_load(const char *dir, struct lineage *lineage);
/* Replaces the file durably. Returns false after a failure, which is logged. */
bool lineage_file_store(const char *dir, const struct lineage *lineage);

/* Stores @cause in the marker. A failure is logged. */
void diverged_file_store(const char *dir, const char *cause);
/* Returns E_CORRUPT and instructions for the operator if the marker exists, and otherwise 0. */
int diverged_file_check(const char *dir, struct errmsg *e);
/* Removes the marker, if it exists. */
void diverged_file_remove(const char *dir);

/* Returns true if the directory was copied, or was stored as a copy. Without the file, it returns
 * false. */
bool original_file_shows_copy(const char *dir);
/* Replaces the file, so that only the present directory can be the original. With @is_copy, it
 * stays a copy until a later call. A failure is logged. */
void original_file_store(const char *dir, bool is_copy);

#endif
