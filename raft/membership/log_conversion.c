/* The new log has only a snapshot, at the configuration entry of the recovery. No other log has
 * that entry, so no server can continue with a state that other rules have produced. */
#include "raft/membership/log_conversion.h"

#include <inttypes.h>

#include "raft/admission/files.h"
#include "raft/log/compat.h"
#include "raft/log/logstore.h"
#include "registry/batch.h"
#include "registry/convert/convert.h"
#include "registry/disk/disk.h"

struct log_reader {
    uint64_t applied;
    struct reg *store; /* NULL: only count */
    struct unapplied_entries *entries;
};

static int log_conversion_visit(void *arg,
                                uint64_t index,
                                uint64_t term,
                                uint16_t type,
                                struct slice payload)
{
    const struct log_reader *reader = arg;
    struct reg_batch batch;
    if (type != RAFT_COMMAND || index <= reader->applied) {
        return 0;
    }
    if (reg_batch_open(payload, &batch) != 0) {
        return E_CORRUPT;
    }
    reader->entries->count++;
    reader->entries->n_below_floor += batch.feature_version < FEATURE_FLOOR;
    return reader->store == NULL ? 0
                                 : reg_convert_entry(reader->store, index, term, payload,
                                                     &reader->entries->n_rejected);
}

/* Opens the log, and passes its entries to @reader. */
static int log_conversion_open(struct logstore **log,
                               const char *dir,
                               uint64_t id,
                               struct log_reader reader,
                               struct logstore_state *state,
                               struct errmsg *e)
{
    const struct logstore_options options = {
        .dir = dir, .server_id = id, .sync = true, .ops = &file_ops_posix};
    struct errmsg cause = {""}; /* the visitor has only a code */
    const int rc = logstore_open(log, &options, log_conversion_visit, &reader, state, &cause);
    if (rc != 0 && cause.text[0] == '\0') {
        return err_set(e, rc, "cannot read the Raft log in %s: %s", dir, err_text(rc));
    }
    return rc == 0 ? 0 : err_set(e, rc, "%s", cause.text);
}

int log_conversion_count(const char *dir,
                         uint64_t id,
                         uint64_t applied,
                         struct unapplied_entries *out,
                         struct errmsg *e)
{
    struct logstore *log = NULL;
    struct logstore_state state;
    *out = (struct unapplied_entries){0};
    const int rc =
        log_conversion_open(&log, dir, id, (struct log_reader){applied, NULL, out}, &state, e);
    logstore_close(log);
    return rc;
}

/* A start makes the same checks. Without them, a conversion would hide the missing entries. */
static int log_conversion_check(const struct logstore_state *state,
                                uint64_t applied,
                                uint64_t shown,
                                struct errmsg *e)
{
    struct snapshot_token token = {0};
    const uint64_t last = state->next - 2; /* before the entry of the recovery */
    if ((state->has_snapshot && snapshot_token_decode(state->snapshot.token, &token) != 0) ||
        token.index > applied || last < applied || last < shown) {
        return err_set(e, E_CORRUPT,
                       "the Raft log lacks entries that this server has applied. Convert another "
                       "server, or restore the data directory from a backup");
    }
    return 0;
}

/* Replaces the log with a snapshot at its last entry, which is that of @recovery. */
static int log_conversion_discard(struct logstore *log,
                                  const char *dir,
                                  const struct recover_state *recovery,
                                  const struct snapshot_token *token,
                                  struct errmsg *e)
{
    char encoded[SNAPSHOT_TOKEN];
    snapshot_token_encode(encoded, token);
    const struct recover_server *self = &recovery->servers[0];
    const struct snapshot_meta snapshot = {
        .index = recovery->last_index,
        .term = recovery->last_term,
        .configuration_index = recovery->last_index,
        .servers = &(struct snapshot_server){self->id, RAFT_VOTER, slice_str(self->address)},
        .n_servers = 1,
        .token = slice_of(encoded, sizeof encoded),
    };
    /* Admission recognizes a recovery by this term, and stops one that was a mistake. */
    const struct lineage lineage = {
        .last = snapshot.index,
        .n = 1,
        .terms = {{snapshot.index, snapshot.term, TERM_ID_CONFIGURATION}},
    };
    if (!lineage_file_store(dir, &lineage)) {
        return err_set(e, E_IO, "cannot write the lineage in %s", dir);
    }
    original_file_store(dir, false);
    return logstore_snapshot(log, &snapshot, true, e);
}

int log_conversion_apply(const char *dir,
                         const struct recover_server *self,
                         struct reg *store,
                         struct unapplied_entries *out,
                         struct errmsg *e)
{
    struct recover_state recovery;
    struct logstore *log = NULL;
    struct logstore_state state;
    struct snapshot_token token;
    const uint64_t shown = reg_shown_index(store);
    const struct log_reader reader = {reg_durable_index(store), store, out};
    *out = (struct unapplied_entries){0};
    int rc = recover_apply(dir, self->id, self, 1, &recovery, e);
    rc = rc == 0 ? log_conversion_open(&log, dir, self->id, reader, &state, e) : rc;
    reg_commit(store);
    rc = rc == 0 ? log_conversion_check(&state, reader.applied, shown, e) : rc;
    rc = rc == 0 ? reg_convert_finish(store, &token.index, &token.term, e) : rc;
    rc = rc == 0 ? log_conversion_discard(log, dir, &recovery, &token, e) : rc;
    logstore_close(log);
    return rc;
}
