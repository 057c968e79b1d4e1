/* Small segments, nothing synced: the tests kill no kernel. */
#include "tests/support/raftlog.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "raft/log/compat.h"
#include "raft/log/votefile.h"
#include "registry/batch.h"
#include "registry/command.h"

static void need(int rc, const char *what)
{
    if (rc != 0) {
        fprintf(stderr, "test log: %s: %d\n", what, rc);
        abort();
    }
}

int raftlog_pass_over(void *arg, uint64_t index, uint64_t term, uint16_t type, struct slice payload)
{
    (void)arg;
    (void)index;
    (void)term;
    (void)type;
    (void)payload;
    return 0;
}

static void encode_servers(struct raft_buffer *buf)
{
    struct raft_configuration c;
    raft_configuration_init(&c);
    need(raft_configuration_add(&c, RAFTLOG_A, "127.0.0.1:1", RAFT_VOTER), "server A");
    need(raft_configuration_add(&c, RAFTLOG_B, "127.0.0.1:2", RAFT_VOTER), "server B");
    need(raft_configuration_add(&c, RAFTLOG_C, "127.0.0.1:3", RAFT_STANDBY), "server C");
    need(raft_configuration_encode(&c, buf), "configuration");
    raft_configuration_close(&c);
}

/* One batch that sets the key "k/@n". */
static void encode_entry(struct buf *b, unsigned n)
{
    char key[32];
    struct buf cmd = BUF_INIT;
    (void)snprintf(key, sizeof key, "k/%u", n);
    reg_command_kv(&cmd,
                   &(struct reg_kv_op){
                       .verb = REG_KV_SET, .key = slice_str(key), .value = SLICE_LIT("value")});
    buf_reset(b);
    reg_batch_begin(b, 1);
    buf_add_slice(b, buf_slice(&cmd));
    reg_batch_end(b, 1);
    need(buf_ok(b) && buf_ok(&cmd) ? 0 : E_NOMEM, "command");
    buf_fini(&cmd);
}

static void append(struct logstore *log, uint64_t term, uint16_t type, const void *p, size_t n)
{
    struct errmsg e = {""};
    const struct segment_entry en = {term, type, (uint32_t)n, p};
    need(logstore_append(log, &en, 1, &e), e.text);
}

void raftlog_write(const char *dir, uint64_t id, unsigned n, uint64_t last_term, uint64_t term)
{
    struct errmsg e = {""};
    struct logstore *log;
    struct logstore_state state;
    struct votefile vote;
    struct raft_buffer conf;
    struct buf b = BUF_INIT;
    const struct logstore_options o = {
        .dir = dir, .server_id = id, .segment_size = 64 * 1024, .ops = &file_ops_posix};
    (void)mkdir(dir, 0700); /* it may be there */
    need(votefile_open(&vote, dir, id, false, &file_ops_posix, &e), e.text);
    need(votefile_set(&vote, term, RAFTLOG_B, &e), e.text);
    votefile_close(&vote);
    need(logstore_open(&log, &o, raftlog_pass_over, NULL, &state, &e), e.text);
    encode_servers(&conf);
    append(log, 1, RAFT_CHANGE, conf.base, conf.len);
    raft_free(conf.base);
    for (unsigned i = 0; i < n; i++) {
        encode_entry(&b, i);
        append(log, last_term, RAFT_COMMAND, b.p, b.len);
    }
    need(logstore_sync(log, &e), e.text);
    logstore_close(log);
    buf_fini(&b);
}
