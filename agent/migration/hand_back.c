/* The hand-back replaces the data in Consul with Rollcall's while both reject writes. Consul keeps
 * its write fence until the copy is complete, so Rollcall can resume after any earlier failure. */
#include <inttypes.h>
#include <stdio.h>

#include "agent/migration/migrator_private.h"
#include "api/migration/consul_export.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "registry/acl/acl_mode.h"
#include "registry/acl/acl_replica.h"

enum {
    RESTORE_TIMEOUT_S = 60,
    INDEX_MARGIN = 10000 /* for the commands that Rollcall applies until it follows again */
};

/* ---- the snapshot ---- */

static int hand_back_read_base(struct migrator *m, struct errmsg *e)
{
    int rc = preconditions_check_consul(m, e);
    if (rc != 0 || m->has_base) {
        return rc;
    }
    consul_base_fini(&m->base);
    rc = consul_api_read_snapshot(m, consul_base_input(&m->base), e);
    m->has_base = rc == 0;
    return rc;
}

/* Call it inside a read transaction. */
static bool hand_back_keeps_own_token(const struct migrator *m)
{
    struct reg_acl token;
    return m->options.acl == NULL || !acl_mode(m->reader, m->options.acl).on ||
           acl_find_by_secret(m->reader, buf_slice(&m->access.token), &token);
}

/* Logs the fields in @report, and frees it. */
static void hand_back_log_fields(struct consul_report *report, const char *message)
{
    for (struct rd all = rd_of(buf_slice(&report->warnings)); rd_left(&all) > 0;) {
        const struct slice field = rd_bytes(&all);
        log_warn(MIGRATION_LOG, "%s: %.*s: total=%" PRIu64, message, SLICE_ARGS(field),
                 report->n_warnings);
    }
    consul_report_fini(report);
}

/* Writes Consul's state.bin, and sets *@index to its index. */
static int hand_back_export(struct migrator *m,
                            struct buf *state,
                            uint64_t *index,
                            struct errmsg *e)
{
    struct consul_report lost = {.n_warnings = 0};
    struct consul_report rollcall_only = {.n_warnings = 0};
    reg_read_begin(m->reader);
    *index = MAX(reg_published_index(m->options.store), m->base.meta.index) + INDEX_MARGIN;
    const struct consul_export_options options = {.reader = m->reader,
                                                  .base = &m->base,
                                                  .acl = m->options.acl,
                                                  .datacenter = slice_str(m->options.datacenter),
                                                  .index = *index,
                                                  .lost = &lost,
                                                  .rollcall_only = &rollcall_only};
    const int rc = hand_back_keeps_own_token(m)
                       ? consul_export(&options, state, e)
                       : err_set(e, E_DENIED,
                                 "Rollcall lacks the token with which it reaches Consul, so "
                                 "the hand-back would delete it there. Create it in Rollcall");
    reg_read_end(m->reader);
    struct rd warnings = rd_of(buf_slice(&rollcall_only.warnings));
    const struct slice first = rd_bytes(&warnings);
    (void)err_set(&m->omitted, 0, "%.*s%s", SLICE_ARGS(first),
                  rollcall_only.n_warnings > 1 ? ", and others that the leader has logged" : "");
    hand_back_log_fields(&lost, "Consul cannot store a field");
    hand_back_log_fields(&rollcall_only, "Consul does not get a setting that only Rollcall uses");
    return rc;
}

static int on_archive_bytes(void *arg, struct slice bytes)
{
    buf_add_slice(arg, bytes);
    return buf_ok(arg) ? 0 : E_NOMEM;
}

/* Consul ignores the servers that the archive names, and keeps its own. */
static int hand_back_write_archive(struct migrator *m, struct buf *archive, struct errmsg *e)
{
    struct buf state = BUF_INIT;
    struct archive_meta meta = m->base.meta;
    int rc = hand_back_export(m, &state, &meta.index, e);
    struct archive_writer *writer = archive_writer_new(
        &(struct archive_sink){on_archive_bytes, archive}, clock_wall_ns() / 1000000000);
    if (rc == 0 && writer != NULL) {
        meta.size = state.len;
        archive_writer_meta(writer, &meta, m->options.node, "");
        archive_writer_state(writer, buf_slice(&state));
    }
    if (rc == 0 && (writer == NULL || archive_writer_end(writer) != 0)) {
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    archive_writer_free(writer);
    buf_fini(&state);
    return rc;
}

struct upload {
    struct migrator *m;
    struct slice rest;
};

/* A former leader must not complete its upload after its successor has let Consul accept writes. */
static int on_upload_next(void *arg, char *to, size_t room)
{
    struct upload *upload = arg;
    const size_t size = MIN(upload->rest.len, room);
    if (size == upload->rest.len && migrator_confirm_leadership(upload->m, NULL) != 0) {
        return E_NOTLEADER;
    }
    memcpy(to, upload->rest.p, size);
    upload->rest = slice_from(upload->rest, size);
    return (int)size;
}

static int hand_back_upload(struct migrator *m, struct slice archive, struct errmsg *e)
{
    struct upload upload = {m, archive};
    const struct http_transfer transfer = {
        .next = on_upload_next, .size = archive.len, .arg = &upload};
    struct http_client client = m->access.connection->client;
    struct http_answer response;
    client.progress_s = RESTORE_TIMEOUT_S;
    const int rc = http_transfer(&client, "PUT", "/v1/snapshot", &transfer, &response, e);
    buf_fini(&response.body);
    if (rc != 0) {
        err_prefix(e, "cannot restore the snapshot in Consul");
    }
    return rc;
}

/* ---- steps ---- */

static void hand_back_end(struct migrator *m, enum migration_phase phase, const char *failure)
{
    consul_base_fini(&m->base);
    m->has_base = false;
    mirror_fini(&m->mirror);
    migrator_enter(m, phase, failure);
}

static int hand_back_require_fence(struct migrator *m, struct errmsg *e)
{
    const enum consul_fence fence = consul_fence_test(m, e);
    if (fence == FENCE_OPEN) {
        err_prefix(e,
                   "Consul accepts writes, and the hand-back would overwrite them. Enable "
                   "the write fence on every Consul server first");
    }
    return fence == FENCE_COMPLETE ? 0 : E_INVAL;
}

/* The rehearsal finds most errors before the pause begins. */
void hand_back_check(struct migrator *m)
{
    struct buf state = BUF_INIT;
    struct errmsg e = {""};
    uint64_t index;
    m->has_base = false;
    if (preconditions_check_consul(m, &e) == 0 && hand_back_require_fence(m, &e) == 0 &&
        hand_back_read_base(m, &e) == 0 && hand_back_export(m, &state, &index, &e) == 0) {
        migrator_enter(m, MIGRATION_HAND_BACK_DRAIN, "");
    } else {
        hand_back_end(m, MIGRATION_TAKEN_OVER, e.text);
    }
    buf_fini(&state);
}

void hand_back_copy(struct migrator *m)
{
    struct buf archive = BUF_INIT;
    struct errmsg e = {""};
    if (hand_back_read_base(m, &e) == 0 && hand_back_write_archive(m, &archive, &e) == 0 &&
        hand_back_require_fence(m, &e) == 0 && hand_back_upload(m, buf_slice(&archive), &e) == 0) {
        log_info(MIGRATION_LOG, "Restored Rollcall's data in Consul: bytes=%zu", archive.len);
        migrator_enter(m, MIGRATION_HAND_BACK_UNFENCE, "");
    } else {
        hand_back_end(m, MIGRATION_TAKEN_OVER, e.text);
    }
    buf_fini(&archive);
}

/* Both clusters have the same data now. Rollcall resumes only if Consul certainly accepts no write.
 */
void hand_back_await_unfence(struct migrator *m)
{
    struct errmsg e = {""};
    if (!migrator_command_is_over(m)) {
        return;
    }
    if (consul_fence_await_removal(m, &e) == FENCE_COMPLETE) {
        hand_back_end(
            m, MIGRATION_TAKEN_OVER,
            "Consul still rejects writes. The -exec command must remove the write fence from "
            "every Consul server");
        return;
    }
    m->state.own_acl_index = 1; /* Consul has all ACL objects now */
    hand_back_end(m, MIGRATION_FOLLOWING, "");
}
