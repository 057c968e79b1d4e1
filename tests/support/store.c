/* Temporary directories are made by mkdtemp() and removed with all they hold. */
#include "tests/support/store.h"

#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "registry/batch.h"
#include "registry/disk/disk.h"
#include "registry/machine/machine.h"

static void need(bool ok, const char *what)
{
    if (!ok) {
        fprintf(stderr, "test store: %s\n", what);
        abort();
    }
}

static void open_store(struct test_store *s)
{
    struct errmsg e;
    const struct reg_options o = {.dir = s->dir,
                                  .map_size = (uint64_t)1 << 30,
                                  .history_bytes = s->history_bytes,
                                  .history_ms = INT64_C(90) * 86400 * 1000};
    if (reg_open(&s->reg, &o, &e) != 0) {
        fprintf(stderr, "test store: %s\n", e.text);
        abort();
    }
    need(reg_reader_open(s->reg, NULL, NULL, &s->rd) == 0, "no reader");
    uint64_t term;
    reg_applied(s->reg, &s->raft_index, &term);
}

void test_store_open(struct test_store *s)
{
    const char *tmp = getenv("TMPDIR");
    (void)snprintf(s->dir, sizeof s->dir, "%s/rollcall-test-XXXXXX",
                   tmp != NULL && strlen(tmp) < 30 ? tmp : "/tmp");
    need(mkdtemp(s->dir) != NULL, "no temporary directory");
    open_store(s);
}

static int remove_one(const char *path, const struct stat *st, int flag, struct FTW *ftw)
{
    (void)st;
    (void)flag;
    (void)ftw;
    return remove(path);
}

void test_store_close(struct test_store *s)
{
    reg_reader_close(s->rd);
    reg_close(s->reg, false);
    (void)nftw(s->dir, remove_one, 16, FTW_DEPTH | FTW_PHYS); /* what is left is in /tmp */
}

void test_store_reopen(struct test_store *s, bool clean)
{
    reg_reader_close(s->rd);
    reg_close(s->reg, clean);
    open_store(s);
}

void test_store_reopened(struct test_store *s)
{
    open_store(s);
}

char *test_store_send(struct test_store *from, struct test_store *to)
{
    char block[65536];
    uint64_t index;
    int n;
    struct reg_copy *copy = NULL;
    char *path = reg_incoming_path(to->reg);
    need(path != NULL && reg_copy_begin(from->reg, &copy, &index, NULL) == 0, "no copy");
    int out = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    while ((n = reg_copy_read(copy, block, sizeof block)) > 0) {
        need(write(out, block, (size_t)n) == n, "cannot copy");
    }
    need(n == 0 && fsync(out) == 0, "cannot copy all");
    reg_copy_end(copy);
    (void)close(out);
    return path;
}

void test_store_make_old(struct test_store *s)
{
    char from[128];
    char to[128];
    reg_reader_close(s->rd);
    reg_close(s->reg, true);
    (void)snprintf(to, sizeof to, "%s/live", s->dir);
    need(mkdir(to, 0700) == 0, "cannot make a directory");
    (void)snprintf(to, sizeof to, "%s/live/data.mdb", s->dir);
    (void)snprintf(from, sizeof from, "%s/data-1.mdb", s->dir);
    need(rename(from, to) == 0, "no data file");
    (void)snprintf(to, sizeof to, "%s/live/clean", s->dir);
    (void)close(open(to, O_WRONLY | O_CREAT, 0600));
    (void)snprintf(from, sizeof from, "%s/checkpoint", s->dir);
    need(unlink(from) == 0, "no checkpoint");
}

struct reg_result test_store_apply(struct test_store *s, struct buf *cmd, int64_t wall_ns)
{
    int64_t passed_ns = wall_ns > s->told_ns ? wall_ns - s->told_ns : 0;
    s->told_ns += passed_ns / REG_STEP_NS * REG_STEP_NS;
    return test_store_apply_after(s, cmd, wall_ns, passed_ns);
}

struct reg_result test_store_apply_after(struct test_store *s,
                                         struct buf *cmd,
                                         int64_t wall_ns,
                                         int64_t passed_ns)
{
    int64_t steps = passed_ns / REG_STEP_NS;
    struct buf entry = BUF_INIT;
    struct reg_result result;
    unsigned n;
    reg_batch_begin(&entry, wall_ns);
    buf_add_slice(&entry, buf_slice(cmd));
    reg_batch_end(&entry, 1);
    need(buf_ok(&entry) && buf_ok(cmd), "no memory");
    reg_batch_set_elapsed(entry.p, (uint16_t)(steps > UINT16_MAX ? UINT16_MAX : steps));
    reg_apply(s->reg, ++s->raft_index, 1, buf_slice(&entry), &result, 1, &n);
    reg_commit(s->reg);
    need(n == 1, "one command gives one result");
    buf_fini(&entry);
    buf_reset(cmd);
    return result;
}

static struct reg_result apply_and_free(struct test_store *s, struct buf *cmd)
{
    struct reg_result r = test_store_apply(s, cmd, 0);
    buf_fini(cmd);
    return r;
}

struct reg_result test_put(struct test_store *s, const char *key, const char *value)
{
    struct buf cmd = BUF_INIT;
    reg_command_kv(&cmd, &(struct reg_kv_op){
                             .verb = REG_KV_SET, .key = slice_str(key), .value = slice_str(value)});
    return apply_and_free(s, &cmd);
}

struct reg_result test_node(struct test_store *s, const char *node, const char *address)
{
    struct buf cmd = BUF_INIT;
    reg_command_register(&cmd, &(struct reg_register){.flags = REG_REG_NODE,
                                                      .node = {.name = slice_str(node),
                                                               .address = slice_str(address)}});
    return apply_and_free(s, &cmd);
}

struct reg_result test_service(struct test_store *s,
                               const char *node,
                               const char *id,
                               const char *name,
                               const char *address,
                               int port,
                               const char *tag,
                               const char *status)
{
    struct buf cmd = BUF_INIT;
    struct buf tags = BUF_INIT;
    struct reg_list_builder lb;
    char check_id[128];
    (void)snprintf(check_id, sizeof check_id, "service:%s", id);
    reg_list_begin(&lb, &tags);
    if (tag != NULL) {
        reg_list_add(&lb, slice_str(tag));
    }
    struct reg_check check = {.check_id = slice_str(check_id),
                              .name = slice_str(check_id),
                              .status = slice_str(status),
                              .service_id = slice_str(id)};
    reg_command_register(&cmd, &(struct reg_register){.flags = REG_REG_SERVICE,
                                                      .node = {.name = slice_str(node)},
                                                      .service = {.id = slice_str(id),
                                                                  .name = slice_str(name),
                                                                  .address = slice_str(address),
                                                                  .port = port,
                                                                  .tags = reg_list_end(&lb),
                                                                  .weight_passing = 1,
                                                                  .weight_warning = 1},
                                                      .checks = &check,
                                                      .n_checks = status != NULL ? 1 : 0});
    buf_fini(&tags);
    return apply_and_free(s, &cmd);
}

struct reg_result test_deregister(struct test_store *s,
                                  const char *node,
                                  const char *service_id,
                                  const char *check_id)
{
    struct buf cmd = BUF_INIT;
    reg_command_deregister(&cmd, &(struct reg_deregister){.node = slice_str(node),
                                                          .service_id = slice_str(service_id),
                                                          .check_id = slice_str(check_id)});
    return apply_and_free(s, &cmd);
}
