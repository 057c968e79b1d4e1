/* The take-over copies Consul's keys, sessions and prepared queries while Consul rejects writes.
 * The mirror already has everything else. The command that ends the restore also changes the phase,
 * so any earlier failure leaves Consul with all data. */
#include <inttypes.h>
#include <time.h>
#include <unistd.h>

#include "agent/migration/migrator_private.h"
#include "api/migration/consul_hosts.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "base/rand.h"
#include "registry/cluster_session.h"
#include "registry/disk/restore_room.h"
#include "registry/query/members.h"
#include "registry/snapshot/restore_options.h"

enum {
    PIECE_SIZE = 192 * 1024,
    ROWS_SIZE_MAX = 256 * 1024 * 1024, /* they are in memory, and in the log until a checkpoint */
    SNAPSHOT_ATTEMPTS = 3,
    END_ATTEMPTS = 30,
    END_RETRY_NS = 100000000
};

/* The rows of the restore. */
struct copy {
    const struct migrator *m;
    struct state_header header;
    struct buf header_body;
    struct buf pieces; /* as buf_put_bytes() writes them */
    struct buf piece;
    uint64_t rows;
};

/* ---- the snapshot ---- */

static void copy_fini(struct copy *copy)
{
    buf_fini(&copy->header_body);
    buf_fini(&copy->pieces);
    buf_fini(&copy->piece);
    *copy = (struct copy){.m = copy->m};
}

static void copy_end_piece(struct copy *copy)
{
    if (copy->piece.len > 0) {
        buf_put_bytes(&copy->pieces, buf_slice(&copy->piece));
    }
    copy->pieces.failed = copy->pieces.failed || !buf_ok(&copy->piece);
    buf_reset(&copy->piece);
}

static int on_copy_header(void *arg, const struct state_header *header, struct slice body)
{
    struct copy *copy = arg;
    copy->header = *header;
    buf_reset(&copy->header_body);
    buf_add_slice(&copy->header_body, body);
    buf_put_u8(&copy->header_body, REG_RESTORE_TAKE_OVER);
    return buf_ok(&copy->header_body) ? 0 : E_NOMEM;
}

/* Encodes @session with the names that Rollcall has for its node and checks. */
static void copy_translate_session(const struct copy *copy,
                                   struct reg_session session,
                                   struct buf *out)
{
    struct buf checks = BUF_INIT;
    struct buf ownership = BUF_INIT;
    struct reg_list_builder list;
    struct slice check;
    reg_list_begin(&list, &checks);
    for (struct rd all = reg_list_iter(session.node_checks); reg_list_next(&all, &check);) {
        reg_list_add(&list,
                     slice_is(check, MIGRATION_HEALTH_CHECK) ? SLICE_LIT(REG_SERF_HEALTH) : check);
    }
    session.node_checks = reg_list_end(&list);
    if (buf_ok(&checks) && slice_is(session.node, MIGRATION_SHARED_NODE)) {
        session.node = slice_str(copy->m->options.node);
        out->failed = reg_session_make_cluster_owned(&session, &ownership) != 0;
    }
    out->failed = out->failed || !buf_ok(&checks);
    reg_session_encode(out, &session);
    buf_fini(&ownership);
    buf_fini(&checks);
}

static int on_copy_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct copy *copy = arg;
    const char *name = copy->header.tables[table - 1];
    struct buf translated = BUF_INIT;
    struct reg_session session;
    struct reg_kv entry;
    if (!reg_restore_is_take_over_table(name) ||
        (strcmp(name, "kv") == 0 && reg_kv_decode(value, &entry) == 0 &&
         slice_is(entry.key, MIGRATION_TEST_KEY))) {
        return 0;
    }
    if (strcmp(name, "sessions") == 0 && reg_session_decode(value, &session) == 0 &&
        migration_strip_suffix(&session.node)) {
        copy_translate_session(copy, session, &translated);
        value = buf_slice(&translated);
    }
    if (copy->piece.len + key.len + value.len > PIECE_SIZE) {
        copy_end_piece(copy);
    }
    state_row_encode(&copy->piece, table, key, value);
    copy->rows++;
    const int rc = buf_ok(&translated) ? reg_snapshot_check_row(name, key, value) : E_NOMEM;
    buf_fini(&translated);
    return rc;
}

static int copy_check_size(const struct migrator *m, const struct copy *copy, struct errmsg *e)
{
    int spool = -1;
    if (!buf_ok(&copy->pieces)) {
        return err_set(e, E_TOOBIG,
                       "Consul has more than 256 MiB of keys, which is too much for a short "
                       "pause. Migrate with `rollcall snapshot restore`");
    }
    if (copy->pieces.len > reg_restore_max(m->options.state_max)) {
        return err_set(e, E_TOOBIG,
                       "Consul's keys exceed limits.state_max_size. Raise it on each server");
    }
    int rc = reg_spool_open(m->options.store, &spool, e);
    if (rc == 0) {
        rc = reg_restore_room(m->options.store, spool, copy->pieces.len, e);
        (void)close(spool); /* it is empty */
    }
    return rc;
}

static int copy_read(struct migrator *m, struct copy *copy, struct errmsg *e)
{
    const struct state_visitor visitor = {on_copy_header, on_copy_row, copy};
    struct consul_import *import = consul_import_new(&(struct consul_import_options){
        .skip_unknown = m->state.skip_unknown, .now_ns = clock_wall_ns(), .acl = m->options.acl});
    if (import == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    copy_fini(copy);
    copy->pieces.max = ROWS_SIZE_MAX;
    int rc = consul_api_read_snapshot(m, consul_import_begin(import, &visitor), e);
    if (rc == 0 && !consul_import_is_active(import)) {
        rc = err_set(e, E_INVAL, "the snapshot is not from Consul");
    }
    consul_import_free(import);
    copy_end_piece(copy);
    return rc != 0 ? rc : copy_check_size(m, copy, e);
}

/* ---- the restore ---- */

static int copy_propose(struct migrator *m,
                        enum reg_command_type type,
                        const struct reg_restore *part,
                        struct errmsg *e)
{
    struct buf command = BUF_INIT;
    reg_command_restore(&command, type, part);
    if (type == REG_CMD_RESTORE_END) {
        reg_command_sign(&command,
                         &(struct reg_author){.server = slice_str(m->options.node),
                                              .note = SLICE_LIT("Take-over from Consul")});
    }
    return migrator_propose(m, &command, e);
}

static int copy_restore(struct migrator *m, const struct copy *copy, struct errmsg *e)
{
    struct reg_restore part = {.count = copy->rows, .bytes = buf_slice(&copy->header_body)};
    rand_bytes(&part.id, sizeof part.id);
    int rc = copy_propose(m, REG_CMD_RESTORE_BEGIN, &part, e);
    part.count = 0;
    for (struct rd all = rd_of(buf_slice(&copy->pieces)); rc == 0 && rd_left(&all) > 0;
         part.count++) {
        part.bytes = rd_bytes(&all);
        rc = copy_propose(m, REG_CMD_RESTORE_ROWS, &part, e);
    }
    if (rc != 0) {
        return rc;
    }
    part = (struct reg_restore){.id = part.id, .count = copy->rows};
    rc = copy_propose(m, REG_CMD_RESTORE_END, &part, e);
    for (unsigned attempt = 1; rc == E_BUSY && attempt < END_ATTEMPTS; attempt++) {
        (void)nanosleep(&(struct timespec){.tv_nsec = END_RETRY_NS}, NULL); /* less does no harm */
        rc = copy_propose(m, REG_CMD_RESTORE_END, &part, e);
    }
    return rc;
}

/* ---- conditions ---- */

/* The health of a Consul agent's instances would freeze at the take-over. */
static int take_over_check_hosts(const struct migrator *m, struct errmsg *e)
{
    struct consul_hosts hosts;
    reg_read_begin(m->reader);
    consul_hosts_count(m->reader, &hosts);
    int rc = 0;
    if (hosts.server.len > 0) {
        rc = err_set(e, E_BUSY, "the Consul server %.*s still has services. " CONSUL_SERVER_ADVICE,
                     SLICE_ARGS(hosts.server));
    } else if (hosts.remaining > 0) {
        rc = err_set(e, E_BUSY,
                     "Consul agents still have services on %u %s, such as %.*s. Move "
                     "each with `rollcall follow move-host`",
                     hosts.remaining, hosts.remaining == 1 ? "host" : "hosts",
                     SLICE_ARGS(hosts.examples[0]));
    }
    reg_read_end(m->reader);
    return rc;
}

static int take_over_mirror(struct migrator *m, enum mirror_mode mode, struct errmsg *e)
{
    struct mirror_pass pass;
    int rc = preconditions_check_consul(m, e);
    rc = rc == 0 ? mirror_run(m, mode, &pass, e) : rc;
    if (rc != 0) {
        return rc;
    }
    if (pass.differences > 0) {
        return err_set(
            e, E_INVAL, "the mirror is incomplete: %s",
            pass.error.text[0] != '\0' ? pass.error.text : "ACL objects have just changed");
    }
    return take_over_check_hosts(m, e);
}

/* Returns a value that changes with every write that the take-over copies. */
static int take_over_read_indexes(struct migrator *m, uint64_t *sum, struct errmsg *e)
{
    /* A missing key or session has the index of its table. */
    static const char *const paths[] = {"/v1/kv/" MIGRATION_TEST_KEY "/missing",
                                        "/v1/session/info/00000000-0000-0000-0000-000000000000",
                                        "/v1/query"};
    *sum = 0;
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        uint64_t index;
        const int rc = consul_api_index(m, paths[i], &index, e);
        if (rc != 0) {
            return rc;
        }
        *sum += index;
    }
    return 0;
}

static int take_over_require_fence(enum consul_fence fence, struct errmsg *e)
{
    if (fence == FENCE_OPEN) {
        err_prefix(e,
                   "Consul still accepts writes. The -exec command must enable the write fence "
                   "on every Consul server, which needs Consul 1.15 or later");
    }
    return fence == FENCE_COMPLETE ? 0 : E_INVAL;
}

/* Sessions still expire behind the fence, so the data can change a few times. */
static int take_over_read_stable(struct migrator *m, struct copy *copy, struct errmsg *e)
{
    for (unsigned attempt = 0; attempt < SNAPSHOT_ATTEMPTS; attempt++) {
        uint64_t before;
        uint64_t after;
        int rc = take_over_read_indexes(m, &before, e);
        rc = rc == 0 ? copy_read(m, copy, e) : rc;
        rc = rc == 0 ? take_over_mirror(m, MIRROR_FINAL, e) : rc;
        rc = rc == 0 ? take_over_read_indexes(m, &after, e) : rc;
        if (rc != 0) {
            return rc;
        }
        if (before == after) {
            return take_over_require_fence(consul_fence_test(m, e), e);
        }
    }
    return err_set(e, E_BUSY,
                   "Consul's keys or sessions keep changing. Enable the write fence on every "
                   "Consul server");
}

/* ---- steps ---- */

/* The rehearsal finds most errors before the pause begins. */
void take_over_check(struct migrator *m)
{
    const uint64_t began_ms = clock_mono_ms();
    struct copy copy = {.m = m};
    struct errmsg e = {""};
    if (take_over_mirror(m, MIRROR_FROM_CONSUL, &e) == 0 &&
        consul_fence_check_servers(m, &e) == 0 && copy_read(m, &copy, &e) == 0) {
        consul_fence_outlast_changes(began_ms);
        migrator_enter(m, MIGRATION_TAKE_OVER_FENCE, "");
    } else {
        migrator_enter(m, MIGRATION_FOLLOWING, e.text);
    }
    copy_fini(&copy);
}

void take_over_await_fence(struct migrator *m)
{
    struct errmsg e = {""};
    if (!migrator_command_is_over(m)) {
        return;
    }
    if (consul_fence_test(m, &e) == FENCE_COMPLETE) {
        migrator_enter(m, MIGRATION_TAKE_OVER_COPY, "");
        return;
    }
    (void)err_set(&e, E_TIMEOUT,
                  "`rollcall follow take-over` did not report the end of its -exec command");
    migrator_enter(m, MIGRATION_FOLLOWING, e.text);
}

void take_over_copy(struct migrator *m)
{
    struct copy copy = {.m = m};
    struct errmsg e = {""};
    if (take_over_require_fence(consul_fence_await(m, &e), &e) == 0 &&
        take_over_read_stable(m, &copy, &e) == 0 && copy_restore(m, &copy, &e) == 0) {
        log_info(MIGRATION_LOG, "Took over from Consul: rows=%" PRIu64, copy.rows);
    } else {
        migrator_enter(m, MIGRATION_FOLLOWING,
                       e.text); /* it has no effect if the restore has ended after all */
    }
    copy_fini(&copy);
}
