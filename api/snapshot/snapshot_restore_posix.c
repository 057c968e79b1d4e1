/* PUT snapshot: an archive takes the place of the state (api/consul.md 1.4, 4.5).
 *
 * The body is in a file by now. A thread reads it to its end, and only when all of it is good reads
 * it again and proposes it, piece by piece, each after the one before is committed. Other commands
 * go between. The new state grows beside the old one (registry/snapshot/restore.h), so whatever
 * ends this early has changed nothing.
 *
 * A piece may be sent again, so a leader that changes only costs time.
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
#include <unistd.h>

#include "api/snapshot/snapshot_health.h"
#include "api/snapshot/snapshot_restoring.h"
#include "api/snapshot/snapshot_secondary.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/log/progress.h"
#include "base/rand.h"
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
    ERASURE_MS = 60 * 1000, /* to wait for a purge to reach the undo copies */
    ROUTES_MS = 5 * 1000    /* ... for the routes */
};

/* How much of the work reading it for the first time is: a fifth. */
static const double CHECKING = 0.2;

const char restoring_release_hint[] =
    "Each recovers with its next successful probe, heartbeat or registration. To give them their "
    "saved status now, repeat the restore with -trust-health (HTTP: ?trust-health). "
    "The instances on a client agent's node also need that agent to reconnect.";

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

/* The records of deregistered IDs can differ between servers, so the proposer applies them and not
 * the state machine. An archive with history keeps all instances, as its history refers to them. */
static bool omits_deregistered(const struct restoring *w)
{
    return w->options == 0 && w->past_from == 0;
}

/* The first reading: validates a row, and decides whether it is proposed. */
static int examine_row(struct restoring *w, unsigned table, struct slice key, struct slice value)
{
    const char *name = w->header.tables[table - 1];
    const int rc = reg_snapshot_check_row(name, key, value);
    if (rc != 0 || (restoring_is_kv_only(w) && !reg_restore_is_kv_table(name))) {
        return rc;
    }
    bool is_omitted = false;
    if (strcmp(name, "acl") == 0) {
        report_add_acl(&w->report, value);
    } else if (strcmp(name, "kv") == 0) {
        is_omitted = report_add_key(&w->report, value);
    } else if (strcmp(name, "services") == 0 && omits_deregistered(w)) {
        is_omitted = report_is_deregistered(&w->report, value);
    }
    if (is_omitted) {
        buf_put_u64(&w->omitted, w->position);
        return buf_ok(&w->omitted) ? 0 : E_NOMEM;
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
static bool select_row(struct restoring *w, unsigned table)
{
    struct rd next = w->next_omitted;
    if (rd_left(&next) > 0 && rd_u64(&next) == w->position) {
        w->next_omitted = next;
        return false;
    }
    if (w->omits_past && table >= w->past_from) {
        return false;
    }
    return !restoring_is_kv_only(w) || reg_restore_is_kv_table(w->header.tables[table - 1]);
}

static int restoring_add_row(struct restoring *w,
                             unsigned table,
                             struct slice key,
                             struct slice value)
{
    if (w->piece.len > 0 && w->piece.len + key.len + value.len > PIECE_SIZE) {
        int rc = restoring_propose_piece(w);
        if (rc != 0) {
            return rc;
        }
    }
    state_row_encode(&w->piece, table, key, value);
    return buf_ok(&w->piece) ? 0 : E_NOMEM;
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct restoring *w = arg;
    w->position++;
    if (!w->proposing) {
        return examine_row(w, table, key, value);
    }
    return select_row(w, table) ? restoring_add_row(w, table, key, value) : 0;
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
    if (w->is_secondary && w->report.has_replica && !w->report.keeps_global &&
        snapshot_secondary_is_behind(w->server)) {
        return err_set(
            &w->e, E_BUSY,
            "the snapshot may have tokens that the primary datacenter has deleted: wait for the "
            "first ACL replication, and try again. If it keeps failing, correct the error in "
            "/v1/acl/replication first");
    }
    const bool follows_cluster = w->server->acl != NULL && w->server->acl->cluster_enables;
    if (w->report.disables_acls && follows_cluster && w->undoes == 0 && !restoring_is_kv_only(w)) {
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

/* Returns the position of the table "kv" in the archive's header, from 1, or 0 if it is missing. */
static unsigned restoring_kv_table(const struct restoring *w)
{
    unsigned table = w->header.n_tables;
    while (table > 0 && strcmp(w->header.tables[table - 1], "kv") != 0) {
        table--;
    }
    return table;
}

static int examine_archive(struct restoring *w)
{
    w->consul = consul_import_new(&w->consul_options);
    w->report.is_undo = w->undoes != 0;
    int rc =
        w->consul == NULL ? E_NOMEM : report_begin(&w->report, w->server->store, w->is_secondary);
    if (rc != 0) {
        return err_set(&w->e, rc, "cannot read the current state: %s", err_text(rc));
    }
    w->recovery = restore_health_is_recovery(w->report.reader);
    rc = read_archive(w, &w->e);
    if (report_end(&w->report, rc == 0 && !restoring_is_kv_only(w)) != 0 && rc == 0) {
        rc = err_set(&w->e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    w->rows += restoring_kv_table(w) != 0 ? w->report.n_current_splits : 0;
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
    if ((w->past_from != 0 && !restoring_is_kv_only(w)) ||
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
        restoring_pause_ms(RESTORING_PAUSE_MS);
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

/* Adds the rows of the splits that stay. It reads them again, because an operator may have rolled
 * back a canary while the archive was proposed. */
static int restoring_add_current_splits(struct restoring *w)
{
    const unsigned table = restoring_kv_table(w);
    struct reg_reader *reader = NULL;
    struct buf row = BUF_INIT;
    struct rd it = rd_of(buf_slice(&w->report.current_splits));
    struct reg_kv split;
    struct reg_kv newer;
    int rc = reg_reader_open(w->server->store, NULL, NULL, &reader);
    while (rc == 0 && table != 0 && rd_left(&it) > 0 && reg_kv_decode(rd_bytes(&it), &split) == 0) {
        reg_read_begin(reader);
        struct reg_kv *entry = reg_kv_find(reader, split.key, &newer) ? &newer : &split;
        entry->session = slice_of(NULL, 0); /* the archive may lack it; the merge keeps its locks */
        buf_reset(&row);
        reg_kv_encode(&row, entry);
        reg_read_end(reader);
        /* The state machine derives the key of a row from its record. */
        rc = buf_ok(&row) ? restoring_add_row(w, table, SLICE_LIT("-"), buf_slice(&row)) : E_NOMEM;
    }
    if (reader != NULL) {
        reg_reader_close(reader);
    }
    buf_fini(&row);
    return rc != 0 && w->e.text[0] == '\0' ? err_set(&w->e, rc, "%s", err_text(rc)) : rc;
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
        w->position = 0;
        w->next_omitted = rd_of(buf_slice(&w->omitted));
        rc = read_archive(w, &ignored);
    }
    if (rc == 0 && !restoring_is_kv_only(w)) {
        snapshot_consul_check_cluster(w->consul, w->server);
    }
    if (rc == 0) {
        rc = restoring_add_current_splits(w);
    }
    if (rc == 0) {
        rc = restoring_propose_piece(w);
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
                 w->left_critical, restoring_release_hint);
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
        restoring_pause_ms(RESTORING_PAUSE_MS);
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
    if (rc == 0 && !restoring_is_kv_only(w)) {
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
        log_info("agent",
                 "The restore kept traffic splits that differ from the snapshot: "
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
    buf_fini(&w->omitted);
    buf_fini(&w->piece);
    buf_fini(&w->header_body);
}

void restoring_run(void *arg)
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
