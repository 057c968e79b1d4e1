/* PUT snapshot: an archive takes the place of the state (api/consul.md 1.4, 4.5).
 *
 * The body is in a file by now. A thread reads it to its end, and only when all of it is good reads
 * it again and proposes it, piece by piece, each after the one before is committed. Other commands
 * go between. The new state grows beside the old one (registry/snapshot/restore.h), so whatever
 * ends this early has changed nothing.
 *
 * A piece may be sent again, so a leader that changes only costs time. While servers are older that
 * ends the restore.
 *
 * The server saves an undo copy (snapshot_undo.h) before it proposes the first piece. If other
 * commands were applied between that and the end, it replaces the copy with the state immediately
 * before the end, so that an undo loses no acknowledged write. It also does so if the restore has
 * discarded the history, which that copy then includes.
 *
 * A Consul snapshot is converted to the same rows during both readings (snapshot_consul.h). */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/snapshot/snapshot_consul.h"
#include "api/snapshot/snapshot_health.h"
#include "api/snapshot/snapshot_report.h"
#include "api/snapshot/snapshot_secondary.h"
#include "api/snapshot/snapshot_undo.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/log/progress.h"
#include "base/rand.h"
#include "base/text/json_emit.h"
#include "registry/core/history_read.h"
#include "registry/disk/erasure.h"
#include "registry/disk/restore_room.h"
#include "registry/routes/route.h"
#include "registry/snapshot/restore_options.h"
#include "registry/snapshot/snapshot.h"

enum {
    READ_SIZE = 64 * 1024,
    PIECE_SIZE = 192 * 1024, /* of rows in one command, unless one row alone is longer */
    CUT_EACH = 16 * 1024 * 1024,
    BACKLOG_MAX = 256 * 1024 * 1024, /* bytes of log, in memory, unless the server has less room */
    DISK_MIN = 16 * 1024 * 1024,     /* beside what is left for the log */
    PAUSE_MS = 20,
    FULL_MS = 10 * 1000,        /* to wait for a place in the queue */
    LEADER_MS = 60 * 1000,      /* ... for a leader, after the last command that it took */
    ERASURE_MS = 60 * 1000,     /* ... for a purge to reach the undo copies */
    ROUTES_MS = 5 * 1000,       /* ... for the routes */
    BACKLOG_MS = 15 * 60 * 1000 /* ... for a checkpoint */
};

/* How much of the work reading it for the first time is: a fifth. */
static const double CHECKING = 0.2;

static const char release_hint[] =
    "Each recovers with its next successful probe, heartbeat or registration. To give them their "
    "saved status now, repeat the restore with -trust-health (HTTP: ?trust-health). "
    "The instances on a client agent's node also need that agent to reconnect.";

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
    /* For each row that is not restored as saved: its u64 position among the archive's rows, and
     * the value that replaces it, by buf_put_bytes(). An empty value omits the row. */
    struct buf replaced;
    struct rd next_replaced;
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
    return leader && reg_feature_version(w->server->store) >= FEATURE_SHADOW_RESTORE;
}

static int restoring_propose(struct restoring *w,
                             enum reg_command_type type,
                             const struct reg_restore *c)
{
    struct buf cmd = BUF_INIT;
    struct reg_result result = {.status = 0};
    uint64_t until_ms = clock_mono_ms() + LEADER_MS;
    reg_command_restore(&cmd, type, c);
    if (type == REG_CMD_RESTORE_END &&
        reg_feature_version(w->server->store) >= FEATURE_CLUSTER_EVENTS) {
        reg_command_sign(&cmd, &w->by);
    }
    int rc = buf_ok(&cmd) ? propose_once(w, &cmd, &result) : E_NOMEM;
    while (may_repeat(w, rc) && clock_mono_ms() < until_ms) {
        log_warn("agent", "Resending a snapshot chunk: chunk=%llu error=%s",
                 (unsigned long long)w->pieces, err_text(rc));
        pause_ms(PAUSE_MS * 10);
        rc = propose_once(w, &cmd, &result);
    }
    while (rc == 0 && result.status == E_BUSY && clock_mono_ms() < until_ms) {
        pause_ms(PAUSE_MS * 10); /* a large deletion is in progress */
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
        pause_ms(PAUSE_MS);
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
    if (consul_import_is_active(w->consul) && w->options == 0) {
        w->options = REG_RESTORE_TRUST_HEALTH; /* nothing could give its checks a fresh result */
    }
    w->past_from = reg_snapshot_past(h);
    buf_reset(&w->header_body);
    buf_add_slice(&w->header_body, body);
    const unsigned options = (w->options == 0 && w->recovery ? REG_RESTORE_RECOVERY : w->options) |
                             (w->is_secondary ? REG_RESTORE_SECONDARY : 0U) |
                             (w->report.restores_revoked ? REG_RESTORE_REVOKED : 0U);
    if (options != 0) {
        buf_put_u8(&w->header_body, (uint8_t)options);
    }
    return !buf_ok(&w->header_body) ? E_NOMEM : reg_snapshot_check_header(h, NULL);
}

static bool is_kv_only(const struct restoring *w)
{
    return (w->options & REG_RESTORE_KV_ONLY) != 0;
}

/* The records of deregistered IDs can differ between servers, so the proposer applies them and not
 * the state machine. An archive with history keeps all instances, as its history refers to them. */
static bool omits_deregistered(const struct restoring *w)
{
    return w->options == 0 && w->past_from == 0 &&
           reg_feature_version(w->server->store) >= FEATURE_RESTORE_MERGE;
}

/* The first reading: validates a row, and decides whether it is proposed. */
static int examine_row(struct restoring *w, unsigned table, struct slice key, struct slice value)
{
    const char *name = w->header.tables[table - 1];
    const int rc = reg_snapshot_check_row(name, key, value);
    if (rc != 0 || (is_kv_only(w) && !reg_restore_is_kv_table(name))) {
        return rc;
    }
    struct buf replacement = BUF_INIT;
    bool is_replaced = false;
    if (strcmp(name, "acl") == 0) {
        report_add_acl(&w->report, value);
    } else if (strcmp(name, "kv") == 0) {
        is_replaced = report_add_key(&w->report, value, &replacement);
    } else if (strcmp(name, "services") == 0 && omits_deregistered(w)) {
        is_replaced = report_is_deregistered(&w->report, value);
    }
    if (is_replaced) {
        buf_put_u64(&w->replaced, w->position);
        buf_put_bytes(&w->replaced, buf_slice(&replacement));
    }
    const bool has_memory = buf_ok(&replacement) && buf_ok(&w->replaced);
    const bool is_omitted = is_replaced && replacement.len == 0;
    buf_fini(&replacement);
    if (!has_memory || is_omitted) {
        return has_memory ? 0 : E_NOMEM;
    }
    w->rows++;
    w->bytes += key.len + value.len;
    if (w->past_from != 0 && table >= w->past_from) {
        w->past += key.len + value.len;
        w->past_rows++;
    }
    return 0;
}

/* The second reading: applies the decision of examine_row() to the current row. Returns false if
 * the row is left out. */
static bool select_row(struct restoring *w, unsigned table, struct slice *value)
{
    struct rd next = w->next_replaced;
    if (rd_left(&next) > 0 && rd_u64(&next) == w->position) {
        *value = rd_bytes(&next);
        w->next_replaced = next;
        return value->len > 0;
    }
    if (w->omits_past && table >= w->past_from) {
        return false;
    }
    return !is_kv_only(w) || reg_restore_is_kv_table(w->header.tables[table - 1]);
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct restoring *w = arg;
    w->position++;
    if (!w->proposing) {
        return examine_row(w, table, key, value);
    }
    if (!select_row(w, table, &value)) {
        return 0;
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
                 w->proposing ? "Restoring a snapshot" : "Verifying a snapshot before the restore",
                 done, size);
}

/* What was proposed is not needed again. Where holes are not supported it stays. */
static void cut_read(const struct restoring *w, off_t at, off_t *cut)
{
    if (w->proposing && w->undoes == 0 && at - *cut >= CUT_EACH) {
        (void)fallocate(w->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, *cut, at - *cut);
        *cut = at;
    }
}

/* Read the whole archive; its rows go to on_row(). */
static int read_archive(struct restoring *w, struct errmsg *e)
{
    const struct state_visitor visitor = {on_header, on_row, w};
    struct archive_reader *r = archive_reader_new(
        &visitor,
        w->undoes != 0 ? UINT64_MAX : reg_restore_max_past(w->server->store, w->server->state_max));
    struct archive_meta meta;
    char bytes[READ_SIZE];
    uint64_t rows;
    off_t at = 0;
    off_t cut = 0;
    int rc = r == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : 0;
    ssize_t n = w->fd < 0 ? 0 : 1;
    if (r != NULL) {
        archive_reader_accept_consul(r, consul_import_begin(w->consul, &visitor));
    }
    while (rc == 0 && n > 0) {
        n = pread(w->fd, bytes, sizeof bytes, at);
        at += n;
        rc = n < 0   ? err_set(e, err_from_errno(errno), "cannot read: %s", strerror(errno))
             : n > 0 ? archive_reader_feed(r, slice_of(bytes, (size_t)n), e)
                     : 0;
        if (rc == 0 && !w->is_dry_run) {
            tell_progress(w, r);
            cut_read(w, at, &cut);
        }
    }
    if (rc == 0) {
        rc = archive_reader_end(r, &meta, &rows, e);
    }
    archive_reader_free(r);
    return rc;
}

/* An undo omits the history of its copy if the disk has no space for it. */
static int restoring_check_room(struct restoring *w)
{
    const int rc = reg_restore_room(w->server->store, w->fd, w->bytes, &w->e);
    if (rc == 0 || w->undoes == 0 || w->past == 0) {
        return rc;
    }
    w->omits_past = true;
    w->rows -= w->past_rows;
    w->bytes -= w->past;
    w->past = w->past_rows = 0;
    return reg_restore_room(w->server->store, w->fd, w->bytes, &w->e);
}

/* All of the archive is good. Can it be restored here? */
static int check_fits(struct restoring *w)
{
    if (consul_import_is_active(w->consul) &&
        reg_feature_version(w->server->store) < FEATURE_CLIENT_AGENTS) {
        return err_set(&w->e, E_UNSUPPORTED,
                       "the cluster cannot restore a Consul snapshot yet: " FEATURE_HINT);
    }
    if (w->past_from != 0 && reg_feature_version(w->server->store) < FEATURE_HISTORY) {
        return err_set(&w->e, E_UNSUPPORTED,
                       "the snapshot contains history, which some servers do not support: upgrade "
                       "all servers first, or restore a snapshot that was saved without -history");
    }
    if (w->is_secondary && w->report.has_replica && !w->report.keeps_global &&
        snapshot_secondary_is_behind(w->server)) {
        return err_set(
            &w->e, E_BUSY,
            "the snapshot may have tokens that the primary datacenter has deleted: wait for the "
            "first ACL replication, and try again. If it keeps failing, correct the error in "
            "/v1/acl/replication first");
    }
    const bool follows_cluster = w->server->acl != NULL && w->server->acl->cluster_enables;
    if (w->report.disables_acls && follows_cluster && w->undoes == 0 && !is_kv_only(w)) {
        return err_set(&w->e, E_DENIED,
                       "the restore would disable ACLs, because the snapshot has none; nothing was "
                       "changed. Set acl.enabled and acl.tokens.initial_management (in an image: "
                       "ROLLCALL_MANAGEMENT_TOKEN) on the servers, or use -kv-only");
    }
    if (w->report.locks_out && !w->report.keeps_global) {
        return err_set(&w->e, E_DENIED,
                       "the restore would leave no token with acl:write, because those in the "
                       "snapshot were revoked; nothing was changed. Restore with -restore-revoked "
                       "(HTTP: ?restore-revoked) and revoke the tokens again, or use -kv-only");
    }
    if (w->bytes - w->past > reg_restore_max(w->server->state_max)) {
        return err_set(&w->e, E_TOOBIG,
                       "the state in the snapshot exceeds limits.state_max_size: raise the limit "
                       "on each server");
    }
    return restoring_check_room(w);
}

static int examine_archive(struct restoring *w)
{
    w->consul = consul_import_new(&w->consul_options);
    int rc =
        w->consul == NULL ? E_NOMEM : report_begin(&w->report, w->server->store, w->is_secondary);
    if (rc != 0) {
        return err_set(&w->e, rc, "cannot read the current state: %s", err_text(rc));
    }
    w->recovery = reg_feature_version(w->server->store) >= FEATURE_RESTORE_RECOVERY &&
                  restore_health_is_recovery(w->report.reader);
    rc = read_archive(w, &w->e);
    if (report_end(&w->report, rc == 0 && !is_kv_only(w)) != 0 && rc == 0) {
        rc = err_set(&w->e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return rc;
}

/* ---- the undo copy ---- */

static int save_current_state(struct restoring *w)
{
    struct reg_snapshot *snapshot = NULL;
    struct errmsg cause;
    int rc = reg_snapshot_open(w->server->store, &snapshot, &cause);
    if (rc == 0) {
        w->copy_index = reg_snapshot_index(snapshot);
        rc = undo_copy_save(&w->copy, w->server, snapshot, &cause);
    }
    reg_snapshot_close(snapshot);
    if (rc != 0) {
        return err_set(&w->e, rc == E_NOSPACE ? rc : E_IO,
                       "cannot save the current state, so nothing was restored. Fix the cause, or "
                       "restore without undo: -skip-save (HTTP: ?skip-save). Cause: %s",
                       cause.text);
    }
    return restoring_check_room(w);
}

/* Returns true if the restore, which has ended, has discarded the history up to @index. */
static bool has_discarded_history(const struct restoring *w, uint64_t index)
{
    struct reg_reader *reader;
    struct reg_history history;
    if ((w->past_from != 0 && !is_kv_only(w)) ||
        reg_reader_open(w->server->store, NULL, NULL, &reader) != 0) {
        return true;
    }
    reg_read_begin(reader);
    reg_history(reader, &history);
    reg_read_end(reader);
    reg_reader_close(reader);
    return history.from_index > index;
}

/* Replaces the copy with @previous and its history, if the restore has discarded that. */
static void save_history(struct restoring *w, struct reg_snapshot *previous)
{
    struct errmsg e;
    if (!has_discarded_history(w, reg_snapshot_index(previous)) ||
        !reg_snapshot_with_past(previous)) {
        return;
    }
    w->copy_has_history = undo_copy_save(&w->copy, w->server, previous, &e) == 0;
    if (w->copy_has_history) {
        log_warn("agent", "The restore moved the earlier history to its undo copy: path=%s",
                 w->copy.path);
    } else {
        log_error("agent", "Cannot save the history that the restore discarded: error=\"%s\"",
                  e.text);
        reg_snapshot_without_past(previous);
    }
}

/* Replaces the copy with @previous, the state before the end, if that has more commands than those
 * of the restore itself. */
static void update_copy(struct restoring *w, struct reg_snapshot *previous)
{
    struct errmsg e = {"this server did not capture the state"};
    if (previous != NULL) {
        save_history(w, previous);
        w->copy_is_exact = w->copy_has_history ||
                           reg_snapshot_index(previous) == w->copy_index + 1 + w->pieces ||
                           undo_copy_save(&w->copy, w->server, previous, &e) == 0;
    }
    if (!w->copy_is_exact) {
        log_warn("agent", "The undo copy lacks the writes during the restore: error=\"%s\"",
                 e.text);
    }
}

static int propose_end(struct restoring *w)
{
    const struct reg_restore end = {w->id, w->rows, slice_of(NULL, 0)};
    if (w->copy.number == 0) {
        return restoring_propose(w, REG_CMD_RESTORE_END, &end);
    }
    reg_restore_capture(w->server->store, w->id);
    const int rc = restoring_propose(w, REG_CMD_RESTORE_END, &end);
    struct reg_snapshot *previous = reg_restore_capture_take(w->server->store, w->id);
    if (rc == 0) {
        update_copy(w, previous);
    }
    reg_snapshot_close(previous);
    return rc;
}

/* Applies the purges so far to the copy that an undo is about to read. */
static int erase_copies(struct restoring *w)
{
    const uint64_t until_ms = clock_mono_ms() + ERASURE_MS;
    int rc = reg_undo_copies_erase(w->server->store, &w->e);
    while (rc == E_BUSY && clock_mono_ms() < until_ms) {
        pause_ms(PAUSE_MS);
        rc = reg_undo_copies_erase(w->server->store, &w->e);
    }
    if (rc != 0) {
        err_prefix(&w->e, "nothing was changed, because a purge must reach the undo copies first");
    }
    return rc;
}

/* Fails an undo whose copy may have a purged value. From FEATURE_KEPT_HISTORY on, the cluster
 * refuses purges while a restore is staged, so the result holds until the end. */
static int check_purges(struct restoring *w)
{
    w->met_purge = w->undoes != 0 && !reg_undo_copies_are_erased(w->server->store);
    return w->met_purge ? err_set(&w->e, E_BUSY,
                                  "a key was purged during the undo, so nothing was changed: "
                                  "repeat the undo")
                        : 0;
}

/* Keeps the copy unless the restore has certainly failed. */
static void settle_copy(struct restoring *w)
{
    if (!w->end_was_sent) {
        undo_copy_remove(&w->copy);
    }
    if (w->copy.number != 0) {
        log_info("agent", "Saved the state before the restore: undo=%" PRId64 "@%s path=%s",
                 w->copy.number, w->server->node, w->copy.path);
        undo_copies_prune(w->server);
    }
}

/* ---- the restore ---- */

static int propose_all(struct restoring *w)
{
    struct errmsg
        ignored; /* the second reading fails with what restoring_propose() said, or not at all */
    rand_bytes(&w->id, sizeof w->id);
    int rc = restoring_propose(w, REG_CMD_RESTORE_BEGIN,
                               &(struct reg_restore){w->id, w->rows, buf_slice(&w->header_body)});
    if (rc == 0) {
        w->proposing = true;
        w->position = 0;
        w->next_replaced = rd_of(buf_slice(&w->replaced));
        rc = read_archive(w, &ignored);
    }
    if (rc == 0 && !is_kv_only(w)) {
        snapshot_consul_check_cluster(w->consul, w->server);
    }
    if (rc == 0) {
        rc = propose_piece(w);
    }
    if (rc == 0) {
        rc = check_purges(w);
    }
    if (rc == 0) {
        w->end_was_sent = true;
        rc = propose_end(w);
    }
    return rc;
}

static int count_left_critical(struct restoring *w)
{
    struct reg_reader *reader;
    const int rc = reg_reader_open(w->server->store, NULL, NULL, &reader);
    if (rc != 0) {
        return err_set(&w->e, rc,
                       "the data was restored, but critical instances cannot be counted: %s",
                       err_text(rc));
    }
    w->left_critical = restore_health_count_critical(reader);
    reg_reader_close(reader);
    if (w->left_critical > 0) {
        log_warn("agent", "The restore left instances critical: instances=%" PRIu64 " hint=\"%s\"",
                 w->left_critical, release_hint);
    }
    return 0;
}

/* Waits until the routes are merged, so that the client can read them after the response. */
static void await_routes(const struct restoring *w)
{
    struct reg_reader *reader;
    if (reg_reader_open(w->server->store, NULL, NULL, &reader) != 0) {
        return; /* the restore has succeeded */
    }
    for (const uint64_t until_ms = clock_mono_ms() + ROUTES_MS; clock_mono_ms() < until_ms;) {
        reg_read_begin(reader);
        const bool is_rebuilding = reg_routes_are_rebuilding(reader);
        reg_read_end(reader);
        if (!is_rebuilding) {
            break;
        }
        pause_ms(PAUSE_MS);
    }
    reg_reader_close(reader);
}

/* Restores the archive that examine_archive() and check_fits() have accepted. */
static int apply_archive(struct restoring *w)
{
    int rc = w->skip_save ? 0 : save_current_state(w);
    if (rc == 0) {
        rc = propose_all(w);
    }
    settle_copy(w);
    if (rc == 0 && !is_kv_only(w)) {
        rc = count_left_critical(w);
    }
    if (rc != 0) {
        return rc;
    }
    await_routes(w);
    metrics_gauge_set(w->gauge, 1);
    consul_report_log(consul_import_report(w->consul));
    if (w->omits_past) {
        log_warn("agent", "The undo omitted the history, because the disk has no space for it");
    }
    if (w->report.revoked.count > 0) {
        log_info("agent", "The restore omitted revoked tokens: tokens=%" PRIu64,
                 w->report.revoked.count);
    }
    if (w->report.kept_splits.count > 0) {
        log_warn("agent",
                 "The restore omitted traffic splits that would have stopped their services: "
                 "splits=%" PRIu64,
                 w->report.kept_splits.count);
    }
    return 0;
}

static void attempt_restore(struct restoring *w)
{
    if (!w->is_dry_run) {
        w->gauge = metrics_declare(&(struct metric_spec){
            .kind = METRIC_GAUGE,
            .name = "rollcall.snapshot.restored_share",
            .help = "Progress of the last snapshot restore sent to this server, from 0 to 1."});
    }
    int rc = w->undoes != 0 ? erase_copies(w) : 0;
    reg_undo_copies_lock(w->server->store);
    if (rc == 0 && w->undoes != 0) {
        rc = undo_copy_open(w->server, w->undoes, &w->fd, &w->e);
    }
    if (rc == 0) {
        rc = examine_archive(w);
    }
    if (rc == 0) {
        rc = check_fits(w);
    }
    if (rc == 0 && !w->is_dry_run) {
        rc = apply_archive(w);
    }
    reg_undo_copies_unlock(w->server->store);
    if (w->fd >= 0 && w->undoes != 0) {
        (void)close(w->fd); /* only read */
    } else if (w->fd >= 0) {
        (void)!ftruncate(w->fd, 0); /* here, as a long file takes a while to go */
    }
    w->status = rc;
    buf_fini(&w->replaced);
    buf_fini(&w->piece);
    buf_fini(&w->header_body);
}

static void restore(void *arg)
{
    struct restoring *w = arg;
    const struct restoring initial = *w;
    attempt_restore(w);
    if (w->met_purge) { /* the first attempt is still staged, so no purge can stop the second */
        report_fini(&w->report);
        consul_import_free(w->consul);
        *w = initial;
        attempt_restore(w);
    }
    if (w->status != 0 && !w->is_dry_run) {
        log_warn("agent", "Snapshot restore failed: error=%s", w->e.text);
    }
}

static void reply_report(struct api_req *r, const struct restoring *w, struct slice undo_id)
{
    struct buf *body = api_buf(r);
    struct json j = json_to(body);
    json_emit(&j, "{Undo:");
    if (w->copy.number == 0) {
        json_nil(&j);
    } else {
        json_emit(&j, "{ID:?,Node:?,Address:?,Path:?,Complete:?,History:?}", J(undo_id),
                  J(r->server->node), J(r->server->address), J(w->copy.path),
                  J_BOOL(w->copy_is_exact), J_BOOL(w->copy_has_history));
    }
    report_render(&w->report, &j);
    json_put_u64(&j, "InstancesLeftCritical", w->left_critical);
    json_put_optional_bool(&j, "HistoryOmitted", w->omits_past);
    json_put_cstr(&j, "Hint", w->left_critical > 0 ? release_hint : "");
    if (consul_import_is_active(w->consul)) {
        json_key(&j, "Consul");
        consul_report_render(consul_import_report(w->consul), &j);
    }
    json_obj_end(&j);
    api_reply(r, 200, "application/json", buf_slice(body));
}

static void on_restored(struct api_req *r, void *arg)
{
    struct restoring *w = arg;
    struct restore_report report = w->report; /* @w ends with the response */
    struct consul_import *consul = w->consul;
    struct buf *undo_id = api_buf(r);
    if (w->copy.number != 0) {
        buf_printf(undo_id, "%" PRId64 "@%s", w->copy.number, r->server->node);
        api_set_header(r, "X-Rollcall-Undo", buf_slice(undo_id));
    }
    if (w->left_critical > 0) {
        struct buf *count = api_buf(r);
        buf_add_u64(count, w->left_critical);
        api_set_header(r, "X-Rollcall-Left-Critical", buf_slice(count));
    }
    if (w->status != 0) {
        const bool no_copy = w->status == E_NOTFOUND && w->undoes != 0;
        const int status = w->status == E_NOSPACE ? 507 : no_copy ? 404 : 500;
        api_reply_error(r, status, "%s", w->e.text[0] != '\0' ? w->e.text : err_text(w->status));
    } else if (w->is_dry_run) {
        reply_report(r, w, buf_slice(undo_id));
    } else if (api_flag(r, "report")) {
        api_log_change(r);
        reply_report(r, w, buf_slice(undo_id));
    } else {
        api_log_change(r);
        api_reply_empty(r);
    }
    report_fini(&report);
    consul_import_free(consul);
}

/* Reads ?undo. Returns false if it has answered the request with an error. */
static bool read_undo(struct api_req *r, struct restoring *w)
{
    struct slice id;
    struct slice node;
    if (!api_param(r, "undo", &id)) {
        return true;
    }
    if (!undo_id_parse(id, &w->undoes, &node) || r->body_len > 0) {
        api_reply_error(r, 400,
                        "?undo needs the ID that the restore returned, NUMBER@NODE, and an empty "
                        "request body");
        return false;
    }
    if (!slice_ieq(node, slice_str(r->server->node))) {
        api_reply_error(r, 421,
                        "the undo copy is on server %.*s, but this is %s; send the request to that "
                        "server",
                        (int)node.len, node.p, r->server->node);
        return false;
    }
    w->fd = -1;
    return true;
}

static void start_restore(struct api_req *r, uint8_t options, bool is_dry_run)
{
    struct restoring *w = api_alloc(r, sizeof *w);
    w->server = r->server;
    w->fd = r->body_fd;
    w->skip_save = api_flag(r, "skip-save");
    w->is_dry_run = is_dry_run;
    w->options = options;
    w->is_secondary = r->server->primary_datacenter != NULL && !is_kv_only(w) &&
                      reg_feature_version(r->server->store) >= FEATURE_SECONDARY_RESTORE;
    w->report.restores_revoked = !is_kv_only(w) && api_flag(r, "restore-revoked") &&
                                 reg_feature_version(r->server->store) >= FEATURE_REVOKED_TOKENS;
    w->by = api_author(r);
    if (w->by.note.len == 0 && (options & REG_RESTORE_KV_ONLY) != 0) {
        w->by.note = SLICE_LIT("KV store only");
    }
    if (options != 0 && reg_feature_version(r->server->store) < FEATURE_RESTORE_MERGE) {
        api_reply_error(r, 400,
                        "a restore of only the KV store, or with ?trust-health, is not available "
                        "yet: " FEATURE_HINT);
    } else if (read_undo(r, w) && snapshot_consul_options(r, &w->salts, &w->consul_options)) {
        api_work(r, restore, w, on_restored);
    }
}

void snapshot_put(struct api_req *r)
{
    start_restore(r, api_flag(r, "trust-health") ? REG_RESTORE_TRUST_HEALTH : 0, false);
}

/* This is a route and not a parameter, because an older server would ignore a parameter and restore
 * everything. */
void snapshot_put_kv(struct api_req *r)
{
    start_restore(r, REG_RESTORE_KV_ONLY, false);
}

/* This is a route for the same reason. */
void snapshot_put_dry_run(struct api_req *r)
{
    const uint8_t health = api_flag(r, "trust-health") ? REG_RESTORE_TRUST_HEALTH : 0;
    start_restore(r, api_flag(r, "kv-only") ? REG_RESTORE_KV_ONLY : health, true);
}
