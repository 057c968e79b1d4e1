/* A note beside the log while a received state takes the place of the old one. Two things change
 * that cannot change together: the store, and the log that has to go on behind it. A crash between
 * them would look like a log that lost its tail; the note tells it apart. */
#ifndef RAFT_INSTALLING_H_
#define RAFT_INSTALLING_H_

#include <stdbool.h>

#include "raft/log/file.h"
#include "raft/log/record.h"

/* Before the store is replaced: the log will be replaced by @m. */
int installing_note(const struct file_ops *ops,
                    const char *dir,
                    const struct snapshot_meta *m,
                    struct errmsg *e);
/* The log has caught up with the store. A note that cannot be removed does no harm. */
void installing_clear(const struct file_ops *ops, const char *dir);
/* At start, before the log is loaded: if there is a note, and the store, which has applied
 * @applied, holds what it announces, replace the log as noted unless it reaches beyond that.
 * *@behind: the log ends before @applied, and may: the state was ahead of its snapshot. The note
 * stays then. Errors as logstore_open(). */
int installing_finish(const struct file_ops *ops,
                      const char *dir,
                      uint64_t server_id,
                      uint64_t applied,
                      bool *behind,
                      struct errmsg *e);
/* Returns true if the note exists. The store may then be ahead of the log. */
bool installing_is_noted(const char *dir);

#endif
