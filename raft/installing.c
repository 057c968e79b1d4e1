#include "raft/installing.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/log/log.h"
#include "raft/log/logstore.h"

static const char NOTE_NAME[] = "installing";

int installing_note(const struct file_ops *ops,
                    const char *dir,
                    const struct snapshot_meta *m,
                    struct errmsg *e)
{
    struct buf bytes = BUF_INIT;
    snapshot_meta_encode(&bytes, m);
    int rc = buf_ok(&bytes) ? file_replace(ops, dir, NOTE_NAME, bytes.p, bytes.len, e)
                            : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&bytes);
    return rc;
}

void installing_clear(const struct file_ops *ops, const char *dir)
{
    char path[4096];
    int n = snprintf(path, sizeof path, "%s/%s", dir, NOTE_NAME);
    if (n > 0 && (size_t)n < sizeof path) {
        (void)ops->unlink(path);
    }
}

bool installing_is_noted(const char *dir)
{
    char path[4096];
    int n = snprintf(path, sizeof path, "%s/%s", dir, NOTE_NAME);
    return n > 0 && (size_t)n < sizeof path && access(path, F_OK) == 0;
}

static int skip(void *arg, uint64_t index, uint64_t term, uint16_t type, struct slice payload)
{
    (void)arg;
    (void)index;
    (void)term;
    (void)type;
    (void)payload;
    return 0;
}

/* *@last: where the log ends then. */
static int replace_log(const struct file_ops *ops,
                       const char *dir,
                       uint64_t server_id,
                       const struct snapshot_meta *m,
                       uint64_t *last,
                       struct errmsg *e)
{
    const struct logstore_options o = {
        .dir = dir, .server_id = server_id, .sync = true, .ops = ops};
    struct logstore *store = NULL;
    struct logstore_state state;
    int rc = logstore_open(&store, &o, skip, NULL, &state, e);
    if (rc != 0) {
        return rc;
    }
    *last = state.next - 1;
    if (*last < m->index) {
        log_info("raft", "Completing an interrupted state transfer: index=%" PRIu64, m->index);
        rc = logstore_snapshot(store, m, true, e);
        *last = m->index;
    }
    logstore_close(store);
    return rc;
}

int installing_finish(const struct file_ops *ops,
                      const char *dir,
                      uint64_t server_id,
                      uint64_t applied,
                      bool *behind,
                      struct errmsg *e)
{
    char *bytes = NULL;
    size_t n = 0;
    *behind = false;
    int rc = file_slurp(ops, dir, NOTE_NAME, SNAPSHOT_FILE_MAX, &bytes, &n, e);
    if (rc == E_NOTFOUND) {
        return 0;
    }
    struct snapshot_meta m;
    struct snapshot_server servers[SNAPSHOT_SERVERS_MAX];
    struct snapshot_token token = {0, 0};
    uint64_t last = applied;
    if (rc == 0 && snapshot_meta_decode(slice_of(bytes, n), &m, servers) == 0 &&
        snapshot_token_decode(m.token, &token) == 0 && applied >= token.index) {
        rc = replace_log(ops, dir, server_id, &m, &last, e);
    }
    free(bytes);
    *behind = rc == 0 && last < applied;
    if (rc == 0 && !*behind) {
        installing_clear(ops, dir);
    }
    return rc;
}
