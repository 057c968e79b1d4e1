/* Requests to every route, from their bytes to the answer, over a store that takes what they write:
 * none ends the server, each ends, and what is called JSON is JSON.
 *
 * An input is short for a request: method and target, header fields, an empty line, the body. What
 * a parser demands of every request is added (fuzz_http looks at the parser alone): else few would
 * get further. The first byte says where the bytes are cut in two; if it is odd, a token that may
 * do everything comes along. What was written stays for the next inputs, up to WRITES_MAX. */
#include <assert.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "api/http/conn/conn_uv.h"
#include "api/json/json_syntax.h"
#include "registry/acl/acl_book.h"
#include "registry/acl/acl_builtin.h"
#include "tests/fuzz/quiet.h"
#include "tests/support/api.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
const char *__asan_default_options(void);

/* What is written stays, which looks like a leak: looking for that would take most of the time. */
const char *__asan_default_options(void)
{
    return "detect_leaks=0";
}

enum { WRITES_MAX = 1000, ANSWER_MAX = 64 * 1024 };

static const char salt[REG_ACL_SALT] = "0123456789abcde";
static struct test_api t;
static struct acl_config acl;
static struct reg_prober prober;
static unsigned writes;
static int sink = -1; /* a file in memory that all connections write to */

static int propose(struct reg_proposer *proposer, struct reg_proposal *p)
{
    writes++;
    return test_api_propose(proposer, p);
}

static int probe(struct reg_prober *self, struct reg_probe_req *q)
{
    (void)self;
    reg_reply_send(&q->reply);
    return 0;
}

static void leave(void *arg)
{
    (void)arg;
}

static int reload(void *arg, struct errmsg *e)
{
    (void)arg;
    return err_set(e, E_INVAL, "not now");
}

static void stats(void *arg,
                  void (*each)(void *to, const char *section, const char *key, const char *value),
                  void *to)
{
    (void)arg;
    each(to, "raft", "state", "Leader");
}

static void apply_acl_op(enum reg_acl_verb verb, const struct reg_acl *a)
{
    struct buf cmd = BUF_INIT;
    reg_command_acl(&cmd, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = *a});
    assert(test_store_apply(&t.store, &cmd, 1).status == 0);
    buf_fini(&cmd);
}

/* The token "m" may do everything. */
static void add_token(void)
{
    unsigned char hash[REG_ACL_HASH];
    struct buf b = BUF_INIT;
    struct reg_list_builder lb;
    acl_secret_hash(slice_of(salt, sizeof salt), SLICE_LIT("m"), hash);
    reg_list_begin(&lb, &b);
    reg_list_add(&lb, SLICE_LIT(ACL_MANAGEMENT_ID));
    apply_acl_op(REG_ACL_INIT, &(struct reg_acl){.kind = REG_ACL_SYSTEM,
                                                 .id = SLICE_LIT("system"),
                                                 .secret = slice_of(salt, sizeof salt)});
    apply_acl_op(REG_ACL_CREATE, &(struct reg_acl){.kind = REG_ACL_TOKEN,
                                                   .id = SLICE_LIT("m"),
                                                   .secret = slice_of((char *)hash, sizeof hash),
                                                   .policies = reg_list_end(&lb)});
    buf_fini(&b);
}

static void world_open(void)
{
    acl = (struct acl_config){.datacenter = "dc1", .node = "one"};
    acl_config_init(&acl);
    test_api_init(&t);
    prober.submit = probe;
    t.proposer.propose = propose;
    t.server.acl = &acl;
    t.server.prober = &prober;
    t.server.leave = leave;
    t.server.reload = reload;
    t.server.stats = stats;
    t.server.cluster_owned = true;
    t.server.settings.route_imports = true;
    t.server.output_max = 64;
    t.server.settings.session_ttl_min_ns = 10 * INT64_C(1000000000);
    t.open[0] = t.open[1] = true;
    test_api_start(&t);
    (void)test_node(&t.store, "one", "10.0.0.1"); /* what is there does not matter much */
    (void)test_service(&t.store, "one", "w", "web", "10.0.0.2", 80, "route:/a", "passing");
    (void)test_put(&t.store, "a", "1");
    add_token();
    writes = 0;
}

static void world_close(void)
{
    test_api_stop(&t);
    acl_config_fini(&acl);
}

/* ---- the request ---- */

/* @line with its end, if it says anything. */
static void add_line(struct buf *out, struct slice line)
{
    if (line.len > 0) {
        buf_add_slice(out, line);
        buf_add_str(out, "\r\n");
    }
}

static void complete(struct buf *out, struct slice in, bool manager)
{
    const char *end = in.len == 0 ? NULL : memmem(in.p, in.len, "\n\n", 2);
    size_t n = end == NULL ? in.len : (size_t)(end - in.p);
    struct slice body = end == NULL ? slice_of(NULL, 0) : slice_of(end + 2, in.len - n - 2);
    const char *eol = n == 0 ? NULL : memchr(in.p, '\n', n);
    size_t first = eol == NULL ? n : (size_t)(eol - in.p);
    buf_add(out, in.p, first);
    buf_add_str(out, " HTTP/1.1\r\nHost: x\r\n");
    if (manager) {
        buf_add_str(out, "X-Consul-Token: m\r\n");
    }
    if (body.len > 0) {
        buf_printf(out, "Content-Length: %zu\r\n", body.len);
    }
    for (size_t at = first + 1; at < n;) {
        eol = memchr(in.p + at, '\n', n - at);
        size_t len = eol == NULL ? n - at : (size_t)(eol - in.p) - at;
        add_line(out, slice_of(in.p + at, len));
        at += len + 1;
    }
    buf_add_str(out, "\r\n");
    buf_add_slice(out, body);
    assert(buf_ok(out));
}

/* As if the socket had them: in memory of their own, so that reading past them is seen. */
static void receive(struct conn *c, struct slice bytes)
{
    if (bytes.len == 0 || c->state == CONN_CLOSED || c->tcp.read_cb == NULL) {
        return; /* nothing, or it does not read now */
    }
    char *copy = malloc(bytes.len);
    assert(copy != NULL);
    memcpy(copy, bytes.p, bytes.len);
    const uv_buf_t b = uv_buf_init(copy, (unsigned)bytes.len);
    c->tcp.read_cb((uv_stream_t *)&c->tcp, (ssize_t)bytes.len, &b);
    free(copy);
}

/* Let everybody answer who was asked. */
static void settle(const struct conn *c, bool all)
{
    while (all ? !list_empty(&t.loop->requests) : c->state == CONN_BUSY && !c->streaming) {
        if (t.request != NULL) {
            test_api_cluster_answer(&t, 0, "");
        }
        if (reg_replies_run(&t.replies) == 0) {
            (void)sched_yield(); /* a thread is at it */
        }
    }
}

/* ---- the answer ---- */

static void check_answer(void)
{
    static char text[ANSWER_MAX + 1];
    off_t n = lseek(sink, 0, SEEK_CUR);
    if (n <= 0 || n > ANSWER_MAX) {
        return; /* it waits for a change, or is long */
    }
    assert(pread(sink, text, (size_t)n, 0) == n);
    assert(lseek(sink, 0, SEEK_SET) == 0);
    text[n] = '\0';
    assert(memcmp(text, "HTTP/1.", 7) == 0);
    const char *body = strstr(text, "\r\n\r\n");
    assert(body != NULL);
    struct slice head = slice_of(text, (size_t)(body - text));
    struct slice json = slice_of(body + 4, (size_t)n - head.len - 4);
    bool plain = memmem(head.p, head.len, "Encoding:", 9) == NULL;
    struct errmsg e;
    if (plain && json.len > 0 && memcmp(text + 8, " 200", 4) == 0 &&
        memmem(head.p, head.len, "application/json", 16) != NULL) {
        assert(json_syntax_check(json, &e) == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf request = BUF_INIT;
    quiet(); /* agent/monitor takes the tap away */
    if (size < 2 || memmem(data, size, "snapshot", 8) != NULL) {
        return 0; /* fuzz_archive has those */
    }
    if (sink < 0 || writes > WRITES_MAX) {
        if (sink < 0) {
            sink = memfd_create("answers", MFD_CLOEXEC);
            (void)atexit(world_close); /* else a directory stays in /tmp */
        } else {
            world_close();
        }
        world_open();
    }
    complete(&request, slice_of((const char *)data + 1, size - 1), data[0] % 2 == 1);
    assert(conn_new(t.loop, dup(sink), false) == 0);
    struct conn *c = container_of(t.loop->conns.prev, struct conn, link);
    size_t cut = data[0] * request.len / 256;
    receive(c, slice_of(request.p, cut));
    settle(c, false);
    receive(c, slice_of(request.p + cut, request.len - cut));
    settle(c, false);
    check_answer();
    if (c->state != CONN_CLOSED) {
        conn_close(c);
    }
    settle(c, true);
    (void)uv_run(&t.uv, UV_RUN_NOWAIT); /* frees it */
    assert(lseek(sink, 0, SEEK_SET) == 0);
    assert(list_empty(&t.loop->conns));
    buf_fini(&request);
    return 0;
}
