/* PUT snapshot: an archive takes the place of the state (docs/consul.md 1.4, 4.5).
 *
 * The body is in a file by now. A thread reads it to its end, and only when all of it is good reads
 * it again and proposes it, piece by piece, each after the one before is committed. Other commands
 * go between. The new state grows beside the old one (registry/restore.h), so whatever ends this
 * early has changed nothing.
 *
 * A piece may be sent again, so a leader that changes only costs time. While servers are older that
 * ends the restore. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/metrics.h"
#include "base/progress.h"
#include "base/rand.h"
#include "registry/snapshot.h"

enum {
    READ_SIZE = 64 * 1024,
    PIECE_SIZE = 192 * 1024, /* of rows in one command, unless one row alone is longer */
    CUT_EACH = 16 * 1024 * 1024,
    BACKLOG_MAX = 256 * 1024 * 1024, /* bytes of log, in memory, unless the server has less room */
    DISK_MIN = 16 * 1024 * 1024,     /* beside what is left for the log */
    PAUSE_MS = 20,
    FULL_MS = 10 * 1000,        /* to wait for a place in the queue */
    LEADER_MS = 60 * 1000,      /* ... for a leader, after the last command that it took */
    BACKLOG_MS = 15 * 60 * 1000 /* ... for a checkpoint */
};

/* How much of the work reading it for the first time is: a fifth. */
static const double CHECKING = 0.2;

struct restoring {
    const struct api_server *server;
    int fd;         /* borrowed; -1: an empty body */
    uint64_t bytes; /* of rows */
    uint64_t past;  /* ... of the past, which is in the tables from this one on; 0: there is none */
    unsigned past_from;
    struct state_header header;
    struct buf header_body;
    /* While proposing: */
    bool proposing;
    bool logged_wait; /* the wait for a checkpoint is logged once */
    uint64_t id;
    uint64_t rows;
    uint64_t pieces;
    struct buf piece;
    struct progress progress;
    unsigned gauge;
    int status;
    struct errmsg e;
};

static void on_committed(struct reg_reply *reply)
{
    (void)reply; /* it is looked at by whoever waited */
}

static void pause_ms(long ms)
{
    const struct timespec t = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
    (void)nanosleep(&t, NULL); /* waking early only tries earlier */
}

/* Hand over @p, waiting while the queue is full. */
static int restoring_hand_over(struct reg_proposer *proposer, struct reg_proposal *p)
{
    int rc = proposer->propose(proposer, p);
    for (int i = 0; rc == E_FULL && i < FULL_MS / PAUSE_MS; i++) {
        pause_ms(PAUSE_MS);
        rc = proposer->propose(proposer, p);
    }
    return rc;
}

/* Propose the command in @cmd and wait until it is applied. */
static int propose_once(struct restoring *w, const struct buf *cmd, struct reg_result *result)
{
    struct queue replies;
    struct reg_proposal p = {.reply = {.to = &replies, .done = on_committed}, .cmd = *cmd};
    struct list answered;
    queue_init(&replies, 1, NULL, NULL);
    list_init(&answered);
    list_init(&p.reply.link);
    int rc = restoring_hand_over(w->server->proposer, &p);
    if (rc == 0) {
        (void)queue_wait(&replies, &answered); /* one reply for one proposal */
        while (list_pop(&answered) != NULL) {
        }
        rc = p.status;
        *result = p.result;
    }
    queue_fini(&replies);
    return rc;
}

/* May the leader have changed, or be missing? Then it can be sent again, if all servers know what
 * came twice. */
static bool may_repeat(const struct restoring *w, int rc)
{
    bool leader = rc == E_UNKNOWN || rc == E_NOTLEADER || rc == E_TIMEOUT;
    return leader && reg_rules(w->server->store) >= 3;
}

static int restoring_propose(struct restoring *w,
                             enum reg_command_type type,
                             const struct reg_restore *c)
{
    struct buf cmd = BUF_INIT;
    struct reg_result result = {.status = 0};
    uint64_t until_ms = clock_mono_ms() + LEADER_MS;
    reg_command_restore(&cmd, type, c);
    int rc = buf_ok(&cmd) ? propose_once(w, &cmd, &result) : E_NOMEM;
    while (may_repeat(w, rc) && clock_mono_ms() < until_ms) {
        log_warn("agent", "A piece of a snapshot is sent again: piece=%llu error=%s",
                 (unsigned long long)w->pieces, err_text(rc));
        pause_ms(PAUSE_MS * 10);
        rc = propose_once(w, &cmd, &result);
    }
    buf_fini(&cmd);
    if (rc == E_UNKNOWN && type == REG_CMD_RESTORE_END) {
        return err_set(&w->e, rc,
                       "failed to restore the snapshot: %s. All of it had arrived, so it may be in "
                       "place yet: look, or restore it again",
                       err_text(rc));
    }
    if (rc != 0 || result.status != 0) {
        return err_set(&w->e, rc != 0 ? rc : result.status,
                       "failed to restore the snapshot: %s; nothing was changed",
                       rc == 0 ? result.text : err_text(rc));
    }
    return 0;
}

/* The log since the last checkpoint is on the disk and in memory. It must not grow with the
 * snapshot. */
static int await_checkpoint(struct restoring *w)
{
    struct reg_proposer *p = w->server->proposer;
    const uint64_t max = w->server->backlog_max > 0 ? w->server->backlog_max : BACKLOG_MAX;
    uint64_t until_ms = clock_mono_ms() + BACKLOG_MS;
    while (p->backlog != NULL && p->backlog(p) > max) {
        if (!w->logged_wait) {
            w->logged_wait = true;
            log_info("agent", "The restore is waiting for a checkpoint: log_mb=%llu",
                     (unsigned long long)(p->backlog(p) >> 20));
        }
        if (clock_mono_ms() >= until_ms) {
            return err_set(&w->e, E_FULL,
                           "failed to restore the snapshot: the log has grown to %llu MB, and no "
                           "checkpoint comes to an end; nothing was changed",
                           (unsigned long long)(p->backlog(p) >> 20));
        }
        pause_ms(PAUSE_MS);
    }
    return 0;
}

/* Somebody else may have filled the disk meanwhile. */
static int check_disk(struct restoring *w)
{
    return reg_spool_room(w->fd) > DISK_MIN
               ? 0
               : err_set(
                     &w->e, E_NOSPACE,
                     "failed to restore the snapshot: the disk of the data directory has become "
                     "full; nothing was changed");
}

static int propose_piece(struct restoring *w)
{
    if (w->piece.len == 0) {
        return 0;
    }
    int rc = check_disk(w);
    rc = rc == 0 ? await_checkpoint(w) : rc;
    rc = rc != 0 ? rc
                 : restoring_propose(w, REG_CMD_RESTORE_ROWS,
                                     &(struct reg_restore){w->id, w->pieces, buf_slice(&w->piece)});
    w->pieces++;
    buf_reset(&w->piece);
    return rc;
}

static int on_header(void *arg, const struct state_header *h, struct slice body)
{
    struct restoring *w = arg;
    w->header = *h;
    w->past_from = reg_snapshot_past(h);
    buf_reset(&w->header_body);
    buf_add_slice(&w->header_body, body);
    return !buf_ok(&w->header_body) ? E_NOMEM : reg_snapshot_check_header(h, NULL);
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct restoring *w = arg;
    if (!w->proposing) {
        w->bytes += key.len + value.len;
        w->past += w->past_from != 0 && table >= w->past_from ? key.len + value.len : 0;
        return reg_snapshot_check_row(w->header.tables[table - 1], key, value);
    }
    if (w->piece.len > 0 && w->piece.len + key.len + value.len > PIECE_SIZE) {
        int rc = propose_piece(w);
        if (rc != 0) {
            return rc;
        }
    }
    state_row_encode(&w->piece, table, key, value);
    return buf_ok(&w->piece) ? 0 : E_NOMEM;
}

/* For clients, by the metrics, and for the log. */
static void tell_progress(struct restoring *w, const struct archive_reader *r)
{
    uint64_t done;
    uint64_t size;
    archive_reader_progress(r, &done, &size);
    double share = size == 0 ? 0 : (double)done / (double)size;
    metrics_gauge_set(w->gauge,
                      w->proposing ? CHECKING + (1 - CHECKING) * share : CHECKING * share);
    progress_log(&w->progress, "agent",
                 w->proposing ? "Restoring a snapshot" : "Checking a snapshot to restore", done,
                 size);
}

/* What was proposed is not needed again. Where holes are not supported it stays. */
static void cut_read(const struct restoring *w, off_t at, off_t *cut)
{
    if (w->proposing && at - *cut >= CUT_EACH) {
        (void)fallocate(w->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, *cut, at - *cut);
        *cut = at;
    }
}

/* Read the whole archive; its rows go to on_row(). */
static int read_archive(struct restoring *w, struct errmsg *e)
{
    const struct state_visitor visitor = {on_header, on_row, w};
    struct archive_reader *r =
        archive_reader_new(&visitor, reg_restore_max_past(w->server->store, w->server->state_max));
    struct archive_meta meta;
    char bytes[READ_SIZE];
    off_t at = 0;
    off_t cut = 0;
    int rc = r == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : 0;
    ssize_t n = w->fd < 0 ? 0 : 1;
    while (rc == 0 && n > 0) {
        n = pread(w->fd, bytes, sizeof bytes, at);
        at += n;
        rc = n < 0   ? err_set(e, err_from_errno(errno), "cannot read: %s", strerror(errno))
             : n > 0 ? archive_reader_feed(r, slice_of(bytes, (size_t)n), e)
                     : 0;
        if (rc == 0) {
            tell_progress(w, r);
            cut_read(w, at, &cut);
        }
    }
    if (rc == 0) {
        rc = archive_reader_end(r, &meta, &w->rows, e);
    }
    archive_reader_free(r);
    return rc;
}

/* All of the archive is good. Can it be restored here? */
static int check_fits(struct restoring *w)
{
    if (w->past_from != 0 && reg_rules(w->server->store) < REG_RULES_STORY) {
        return err_set(&w->e, E_UNSUPPORTED,
                       "the snapshot holds history, which not all servers know yet: upgrade them "
                       "first, or restore one that was saved without -history");
    }
    if (w->bytes - w->past > reg_restore_max(w->server->state_max)) {
        return err_set(&w->e, E_TOOBIG,
                       "the snapshot holds a larger state than limits.state_max_size allows: "
                       "raise it on each server");
    }
    return reg_restore_room(w->server->store, w->fd, w->bytes, &w->e);
}

static int propose_all(struct restoring *w)
{
    struct errmsg
        ignored; /* the second reading fails with what restoring_propose() said, or not at all */
    rand_bytes(&w->id, sizeof w->id);
    int rc = restoring_propose(w, REG_CMD_RESTORE_BEGIN,
                               &(struct reg_restore){w->id, w->rows, buf_slice(&w->header_body)});
    if (rc == 0) {
        w->proposing = true;
        rc = read_archive(w, &ignored);
    }
    if (rc == 0) {
        rc = propose_piece(w);
    }
    if (rc == 0) {
        rc = restoring_propose(w, REG_CMD_RESTORE_END,
                               &(struct reg_restore){w->id, w->rows, slice_of(NULL, 0)});
    }
    return rc;
}

static void restore(void *arg)
{
    struct restoring *w = arg;
    w->gauge = metrics_declare(&(struct metric_spec){
        .kind = METRIC_GAUGE,
        .name = "rollcall.snapshot.restored_share",
        .help =
            "How much of the last snapshot that was given to this server is restored, 0 to 1."});
    int rc = read_archive(w, &w->e);
    if (rc == 0) {
        rc = check_fits(w);
    }
    if (rc == 0) {
        rc = propose_all(w);
    }
    if (rc == 0) {
        metrics_gauge_set(w->gauge, 1);
    } else {
        log_warn("agent", "A snapshot was not restored: error=%s", w->e.text);
    }
    if (w->fd >= 0) {
        (void)!ftruncate(w->fd, 0); /* here, as a long file takes a while to go */
    }
    w->status = rc;
    buf_fini(&w->piece);
    buf_fini(&w->header_body);
}

static void on_restored(struct api_req *r, void *arg)
{
    struct restoring *w = arg;
    if (w->status == 0) {
        api_log_change(r);
        api_reply_empty(r);
    } else {
        api_reply_error(r, w->status == E_NOSPACE ? 507 : 500, "%s",
                        w->e.text[0] != '\0' ? w->e.text : err_text(w->status));
    }
}

void snapshot_put(struct api_req *r)
{
    struct restoring *w = api_alloc(r, sizeof *w);
    w->server = r->server;
    w->fd = r->body_fd;
    api_work(r, restore, w, on_restored);
}
