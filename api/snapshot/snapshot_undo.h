/* Undo copies: the state that a restore replaced, saved as an archive by the server that received
 * the request.
 *
 * The copies are in the directory "pre-restore" of the data directory, and only the server's user
 * can read them. A copy's number is the time of the restore, or one above the newest number if the
 * clock was set back. Its public ID is "<number>@<node name>".
 *
 * All functions access the disk, so they must not run on a serving loop. */
#ifndef API_ENDPOINTS_SNAPSHOT_UNDO_H_
#define API_ENDPOINTS_SNAPSHOT_UNDO_H_

#include "api/http/endpoint.h"
#include "registry/snapshot/snapshot.h"

enum { UNDO_COPIES_KEPT = 3, UNDO_PATH_SIZE = 4200 };

struct undo_copy {
    int64_t number; /* 0: there is no copy */
    char path[UNDO_PATH_SIZE];
};

/* Splits an ID. @node points into @id. Returns false if @id is malformed. Pure. */
bool undo_id_parse(struct slice id, int64_t *number, struct slice *node);

/* Writes @snapshot to a new copy, or replaces @copy if it has a number. After a failure, @copy is
 * unchanged and @e names the cause. */
int undo_copy_save(struct undo_copy *copy,
                   const struct api_server *server,
                   struct reg_snapshot *snapshot,
                   struct errmsg *e);
/* Deletes @copy, if it exists. */
void undo_copy_remove(struct undo_copy *copy);
/* Deletes all copies but the newest UNDO_COPIES_KEPT. */
void undo_copies_prune(const struct api_server *server);
/* Opens a copy for reading. The caller closes *@fd. Returns E_NOTFOUND if it does not exist. */
int undo_copy_open(const struct api_server *server, int64_t number, int *fd, struct errmsg *e);

#endif
