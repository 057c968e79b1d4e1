/* Proposes the commands of a restore, each after the previous one has been applied. It waits while
 * the queue is full, the cluster has no leader, or the log needs a checkpoint. */
#include <time.h>

#include "api/snapshot/snapshot_restoring.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "registry/disk/restore_room.h"

enum {
    BACKLOG_MAX = 256 * 1024 * 1024, /* bytes of log, in memory, unless the server has less room */
    DISK_MIN = 16 * 1024 * 1024,     /* beside what is left for the log */
    FULL_MS = 10 * 1000,             /* to wait for a place in the queue */
    LEADER_MS = 60 * 1000,           /* ... for a leader, after the last command that it took */
    BACKLOG_MS = 15 * 60 * 1000      /* ... for a checkpoint */
};

static void on_committed(struct reg_reply *reply)
{
    (void)reply; /* it is looked at by whoever waited */
}

void restoring_pause_ms(long ms)
{
    const struct timespec t = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
    (void)nanosleep(&t, NULL); /* waking early only tries earlier */
}

/* Hand over @p, waiting while the queue is full. */
static int restoring_hand_over(struct reg_proposer *proposer, struct reg_proposal *p)
{
    int rc = proposer->propose(proposer, p);
    for (int i = 0; rc == E_FULL && i < FULL_MS / RESTORING_PAUSE_MS; i++) {
        restoring_pause_ms(RESTORING_PAUSE_MS);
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

/* Returns true if the leader may have changed or be missing. The command can then be sent again. */
static bool may_repeat(int rc)
{
    return rc == E_UNKNOWN || rc == E_NOTLEADER || rc == E_TIMEOUT;
}

int restoring_propose(struct restoring *w, enum reg_command_type type, const struct reg_restore *c)
{
    struct buf cmd = BUF_INIT;
    struct reg_result result = {.status = 0};
    uint64_t until_ms = clock_mono_ms() + LEADER_MS;
    reg_command_restore(&cmd, type, c);
    if (type == REG_CMD_RESTORE_END) {
        reg_command_sign(&cmd, &w->by);
    }
    int rc = buf_ok(&cmd) ? propose_once(w, &cmd, &result) : E_NOMEM;
    while (may_repeat(rc) && clock_mono_ms() < until_ms) {
        log_warn("agent", "Resending a snapshot chunk: chunk=%llu error=%s",
                 (unsigned long long)w->pieces, err_text(rc));
        restoring_pause_ms(RESTORING_PAUSE_MS * 10);
        rc = propose_once(w, &cmd, &result);
    }
    while (rc == 0 && result.status == E_BUSY && clock_mono_ms() < until_ms) {
        restoring_pause_ms(RESTORING_PAUSE_MS * 10); /* a large deletion is in progress */
        rc = propose_once(w, &cmd, &result);
    }
    buf_fini(&cmd);
    if (rc == E_UNKNOWN && type == REG_CMD_RESTORE_END) {
        return err_set(&w->e, rc,
                       "failed to restore the snapshot: %s. The whole snapshot was received, so "
                       "the restore may still take effect: check the data, or restore it again",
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
                           "failed to restore the snapshot: the Raft log has grown to %llu MB and "
                           "no checkpoint has completed; nothing was changed",
                           (unsigned long long)(p->backlog(p) >> 20));
        }
        restoring_pause_ms(RESTORING_PAUSE_MS);
    }
    return 0;
}

/* Somebody else may have filled the disk meanwhile. */
static int check_disk(struct restoring *w)
{
    return reg_spool_room(w->fd) > DISK_MIN
               ? 0
               : err_set(&w->e, E_NOSPACE,
                         "failed to restore the snapshot: the disk of the data directory is full; "
                         "nothing was changed");
}

int restoring_propose_piece(struct restoring *w)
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
