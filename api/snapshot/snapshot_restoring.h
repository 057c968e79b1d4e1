/* The state of one snapshot restore. Only the files of that endpoint may include this header.
 *
 * snapshot_restore_request.c fills it from the request, and renders the response. In between, only
 * the worker thread uses it. */
#ifndef API_SNAPSHOT_SNAPSHOT_RESTORING_H_
#define API_SNAPSHOT_SNAPSHOT_RESTORING_H_

#include "api/endpoints/common.h"
#include "api/snapshot/snapshot_consul.h"
#include "api/snapshot/snapshot_report.h"
#include "api/snapshot/snapshot_undo.h"
#include "base/log/progress.h"
#include "registry/snapshot/restore_options.h"

enum { RESTORING_PAUSE_MS = 20 };

struct restoring {
    const struct api_server *server;
    uint8_t options; /* REG_RESTORE_* */
    bool skip_save;
    bool is_dry_run; /* only the report is computed */
    struct reg_author by;
    int64_t undoes; /* the number of the undo copy to restore; 0: the request's body */
    struct undo_copy copy;
    uint64_t copy_index; /* the registry index at which the copy was saved */
    bool copy_is_exact;  /* it has every write up to the end of the restore */
    bool copy_has_history;
    struct restore_report report;
    bool recovery;     /* a plain restore gets REG_RESTORE_RECOVERY */
    bool is_secondary; /* the restore gets REG_RESTORE_SECONDARY */
    uint64_t left_critical;
    struct consul_import_options consul_options;
    struct acl_salts salts;       /* consul_options points to the current one */
    struct consul_import *consul; /* exists from the first reading on */
    struct buf omitted; /* the u64 position of each row of the archive that is not restored */
    struct rd next_omitted;
    uint64_t position; /* of the current row in the archive, from 1 */
    int fd;            /* borrowed, except that of an undo copy; -1: an empty body */
    uint64_t bytes;    /* of rows */
    uint64_t past; /* ... of the past, which is in the tables from this one on; 0: there is none */
    uint64_t past_rows;
    unsigned past_from;
    bool omits_past; /* the history of an undo copy does not fit on the disk */
    struct state_header header;
    struct buf header_body;
    /* While proposing: */
    bool proposing;
    bool end_was_sent;
    bool met_purge;   /* a purge came between reading the undo copy and the first command */
    bool logged_wait; /* the wait for a checkpoint is logged once */
    uint64_t id;
    uint64_t rows; /* that are proposed */
    uint64_t pieces;
    struct buf piece;
    struct progress progress;
    unsigned gauge;
    int status;
    struct errmsg e;
};

static inline bool restoring_is_kv_only(const struct restoring *w)
{
    return (w->options & REG_RESTORE_KV_ONLY) != 0;
}

/* ---- snapshot_restore_posix.c ---- */

/* Explains how instances that the restore has left critical recover. */
extern const char restoring_release_hint[];

/* Runs the restore for the struct restoring @arg, and stores the result in its `status` and `e`. */
void restoring_run(void *arg);

/* ---- snapshot_propose_posix.c: these functions block ---- */

/* Proposes a command and waits until it is applied. Returns 0, or an error with @w->e. */
int restoring_propose(struct restoring *w, enum reg_command_type type, const struct reg_restore *c);
/* Likewise for the rows in @w->piece, which it empties. */
int restoring_propose_piece(struct restoring *w);
void restoring_pause_ms(long ms);

#endif
