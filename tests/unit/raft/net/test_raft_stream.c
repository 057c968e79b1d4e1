/* raft/: a state on its way from one server to another, over loopback. */
#include <arpa/inet.h>
#include <dirent.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/hash.h"
#include "raft/net/state_stream.h"
#include "registry/disk/disk.h"
#include "tests/support/store.h"

static struct test_store Small; /* what is sent */
static struct test_store Large;
static struct test_store To;

static void fill(struct test_store *s, unsigned values, size_t size)
{
    struct buf cmd = BUF_INIT;
    char *value = malloc(size);
    assert_non_null(value);
    for (unsigned i = 0; i < values; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "key/%u", i);
        memset(value, 'a' + (int)(i % 26), size);
        reg_command_kv(
            &cmd, &(struct reg_kv_op){
                      .verb = REG_KV_SET, .key = slice_str(key), .value = slice_of(value, size)});
        (void)test_store_apply(s, &cmd, 0);
    }
    free(value);
    buf_fini(&cmd);
}

static int group_setup(void **state)
{
    (void)state;
    test_store_open(&Small);
    test_store_open(&Large);
    fill(&Small, 20, 4000);
    fill(&Large, 50, 400 * 1024);
    return 0;
}

static int group_teardown(void **state)
{
    (void)state;
    test_store_close(&Small);
    test_store_close(&Large);
    return 0;
}

static int setup(void **state)
{
    (void)state;
    test_store_open(&To);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&To);
    return 0;
}

/* ---- the far end: takes one connection, or a few ---- */

struct far {
    /* What it does after WELCOME: */
    struct test_store *from; /* not NULL: send its state ... */
    int64_t cut_at;          /* ... but only so many bytes, WELCOME included; -1: all */
    int64_t flip_at;         /* ... with this byte damaged; -1: none */
    unsigned returns;        /* ... on so many further connections, each cut like the first */
    bool forgets;            /* ... with another copy each time */
    struct slice raw;        /* else: send this, then be silent until the other end goes */
    bool other_cluster;
    /* Private. */
    struct stream_senders senders;
    int listener;
    char address[32];
    int64_t passed;
    int64_t all; /* passed on all connections */
    sem_t greeted;
    pthread_t thread;
};

static void send_all(int fd, const char *p, size_t n)
{
    while (n > 0) {
        ssize_t sent = send(fd, p, n, MSG_NOSIGNAL);
        if (sent <= 0) {
            return; /* the other end has had enough */
        }
        p += sent;
        n -= (size_t)sent;
    }
}

static void read_hello(int fd, struct wire_hello *h)
{
    char in[FRAME_HEADER + FRAME_FIRST_MAX];
    size_t len = 0;
    size_t used;
    uint8_t type;
    struct slice payload;
    while (frame_decode(slice_of(in, len), FRAME_FIRST_MAX, &type, &payload, &used) == E_AGAIN) {
        ssize_t n = recv(fd, in + len, used - len, 0);
        if (n <= 0) {
            abort();
        }
        len += (size_t)n;
    }
    if (type != FRAME_HELLO || wire_hello_decode(payload, h) != 0 || h->purpose != WIRE_STREAM) {
        abort();
    }
}

static void put_welcome(struct buf *out, bool other_cluster)
{
    struct wire_hello me = {.raft_id = 1, .name = "far", .cluster = {other_cluster ? 9 : 1}};
    size_t at = frame_begin(out, FRAME_WELCOME);
    wire_hello_encode(out, &me);
    frame_end(out, at);
}

/* Pass on what comes from @in, up to the cut, with a byte damaged. */
static void relay(struct far *f, int in, int out)
{
    char block[65536];
    ssize_t n;
    while ((n = recv(in, block, sizeof block, 0)) > 0) {
        int64_t at = f->flip_at - f->passed;
        if (f->flip_at >= 0 && at >= 0 && at < n) {
            block[at] = (char)(block[at] ^ 0x10);
        }
        int64_t room = f->cut_at < 0 ? n : f->cut_at - f->passed;
        send_all(out, block, (size_t)(room < n ? room : n));
        f->passed += n;
        f->all += room < n ? room : n;
        if (room < n) {
            break;
        }
    }
}

static void serve(struct far *f, int fd)
{
    struct wire_hello who;
    struct buf welcome = BUF_INIT;
    char byte;
    read_hello(fd, &who);
    put_welcome(&welcome, f->other_cluster);
    if (f->from == NULL) {
        send_all(fd, welcome.p, welcome.len);
        send_all(fd, f->raw.p, f->raw.len);
        (void)sem_post(&f->greeted);
        (void)recv(fd, &byte, 1, 0); /* until it goes */
    } else {
        int pair[2];
        if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
            abort();
        }
        send_all(pair[0], welcome.p, welcome.len);
        who.copy_id += f->forgets;
        stream_send(&f->senders, pair[0], NULL, &who);
        f->passed = 0;
        relay(f, pair[1], fd);
        (void)close(pair[1]);
    }
    buf_fini(&welcome);
    (void)close(fd);
}

static void *far_run(void *arg)
{
    struct far *f = arg;
    if (f->from != NULL) {
        stream_senders_init(&f->senders, f->from->reg);
    }
    for (unsigned i = 0; i <= f->returns; i++) {
        int fd = accept(f->listener, NULL, NULL);
        if (fd < 0) {
            abort();
        }
        if (i == f->returns) {
            (void)close(f->listener); /* who comes again is refused */
            f->cut_at = f->returns > 0 ? -1 : f->cut_at;
        }
        serve(f, fd);
    }
    if (f->from != NULL) {
        stream_senders_stop(&f->senders);
    }
    return NULL;
}

static void far_start(struct far *f)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof at;
    f->passed = 0;
    assert_int_equal(sem_init(&f->greeted, 0, 0), 0);
    f->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(f->listener, (struct sockaddr *)(void *)&at, sizeof at), 0);
    assert_int_equal(listen(f->listener, 1), 0);
    assert_int_equal(getsockname(f->listener, (struct sockaddr *)(void *)&at, &size), 0);
    (void)snprintf(f->address, sizeof f->address, "127.0.0.1:%u", ntohs(at.sin_port));
    assert_int_equal(pthread_create(&f->thread, NULL, far_run, f), 0);
}

static void far_end(struct far *f)
{
    assert_int_equal(pthread_join(f->thread, NULL), 0);
    (void)sem_destroy(&f->greeted);
}

/* ---- the near end ---- */

static struct stream_fetch Fetch;
static sem_t Done;

static void on_done(void *arg)
{
    (void)arg;
    (void)sem_post(&Done);
}

static void fetch_start(const char *address, uint64_t stream_index)
{
    struct wire_hello me = {
        .raft_id = 2, .name = "near", .cluster = {1}, .stream_index = stream_index};
    assert_int_equal(sem_init(&Done, 0, 0), 0);
    assert_int_equal(stream_fetch_start(&Fetch, To.reg, address, &me, &(struct trust){.tls = NULL},
                                        on_done, NULL),
                     0);
}

static int fetch_wait(void)
{
    while (sem_wait(&Done) != 0) {
    }
    assert_true(Fetch.status == 0 || (Fetch.path == NULL && Fetch.why.text[0] != '\0'));
    return Fetch.status;
}

static unsigned incoming_files(void)
{
    unsigned n = 0;
    DIR *d = opendir(To.dir);
    assert_non_null(d);
    for (struct dirent *de; (de = readdir(d)) != NULL;) {
        n += strncmp(de->d_name, "incoming", 8) == 0;
    }
    (void)closedir(d);
    return n;
}

/* The status of one whole fetch from @f; nothing may stay behind. */
static int fetch_from(struct far *f, uint64_t stream_index)
{
    far_start(f);
    fetch_start(f->address, stream_index);
    int rc = fetch_wait();
    assert_int_equal(incoming_files(), rc == 0);
    stream_fetch_stop(&Fetch);
    assert_int_equal(incoming_files(), 0);
    far_end(f);
    return rc;
}

static void a_large_state_arrives_and_can_be_installed(void **state)
{
    (void)state;
    struct far f = {.from = &Large, .cut_at = -1, .flip_at = -1};
    far_start(&f);
    fetch_start(f.address, Large.raft_index);
    if (fetch_wait() != 0) {
        fail_msg("%s", Fetch.why.text);
    }
    assert_int_equal(Fetch.raft_index, Large.raft_index);
    assert_int_equal(Fetch.raft_term, 1);
    char *path = Fetch.path;
    Fetch.path = NULL; /* ours now */
    stream_fetch_stop(&Fetch);
    far_end(&f);
    assert_true(f.passed > 20 * 1000 * 1000);
    assert_int_equal(reg_install(To.reg, path, NULL), 0);
    free(path);
    struct reg_kv e;
    reg_read_begin(To.rd);
    assert_true(reg_kv_find(To.rd, slice_str("key/49"), &e));
    assert_int_equal(e.value.len, 400 * 1024);
    assert_int_equal(e.value.p[e.value.len - 1], 'a' + 49 % 26);
    reg_read_end(To.rd);
}

static int64_t bytes_of_small(void)
{
    struct far f = {.from = &Small, .cut_at = -1, .flip_at = -1};
    assert_int_equal(fetch_from(&f, 0), 0);
    return f.passed;
}

/* Where to meddle: the ends of the frames, byte by byte, and steps between. */
static int64_t next_place(int64_t at, int64_t total)
{
    bool fine = at < 40 || at > total - 36;
    return at + (fine ? 1 : total / 60);
}

static void a_connection_cut_anywhere_leaves_nothing(void **state)
{
    (void)state;
    int64_t total = bytes_of_small();
    for (int64_t at = 0; at < total; at = next_place(at, total)) {
        struct far f = {.from = &Small, .cut_at = at, .flip_at = -1};
        int rc = fetch_from(&f, 0);
        if (rc != E_CONN) {
            fail_msg("cut at %lld of %lld: %s", (long long)at, (long long)total, err_name(rc));
        }
    }
}

static void the_rest_comes_on_another_connection(void **state)
{
    (void)state;
    int64_t total = bytes_of_small();
    for (int64_t at = 200; at < total; at += total / 20) {
        struct far f = {.from = &Small, .cut_at = at, .flip_at = -1, .returns = 2};
        assert_int_equal(fetch_from(&f, 0), 0);
    }
    /* Hardly anything is sent twice. */
    struct far large = {.from = &Large, .cut_at = 8 * 1024 * 1024, .flip_at = -1, .returns = 1};
    assert_int_equal(fetch_from(&large, 0), 0);
    assert_true(large.all < 25 * 1024 * 1024);
    /* Another copy begins anew. */
    struct far other = {.from = &Large, .cut_at = 8 * 1024 * 1024, .flip_at = -1, .returns = 1};
    other.forgets = true;
    assert_int_equal(fetch_from(&other, 0), 0);
    assert_true(other.all > 25 * 1024 * 1024);
}

static void a_damaged_byte_anywhere_is_noticed(void **state)
{
    (void)state;
    int64_t total = bytes_of_small();
    for (int64_t at = 0; at < total; at = next_place(at, total)) {
        struct far f = {.from = &Small, .cut_at = -1, .flip_at = at};
        int rc = fetch_from(&f, 0);
        if (rc != E_PROTO && rc != E_CONN) { /* E_CONN: a length, that the rest does not fill */
            fail_msg("byte %lld of %lld: %s", (long long)at, (long long)total, err_name(rc));
        }
    }
}

static void put_frame(struct buf *out, enum frame_type type, const void *p, size_t n)
{
    size_t at = frame_begin(out, type);
    buf_add(out, p, n);
    frame_end(out, at);
}

static void put_end(struct buf *out, uint64_t size, uint32_t crc)
{
    size_t at = frame_begin(out, FRAME_END);
    buf_put_u64(out, size);
    buf_put_u32(out, crc);
    frame_end(out, at);
}

static void what_is_no_state_is_refused(void **state)
{
    (void)state;
    static const char text[] = "this is no state";
    uint32_t crc = crc32c(0, text, sizeof text);
    enum { NOTHING, WRONG_SIZE, WRONG_CRC, NO_STATE, EMPTY_PIECE, SHORT_END, LATE_HELLO, BIG };
    static const struct {
        const char *name;
        int what;
        int status;
    } cases[] = {
        {"nothing at all", NOTHING, E_CORRUPT},   {"another size", WRONG_SIZE, E_CORRUPT},
        {"another crc", WRONG_CRC, E_CORRUPT},    {"a text", NO_STATE, E_CORRUPT},
        {"an empty piece", EMPTY_PIECE, E_PROTO}, {"a short end", SHORT_END, E_PROTO},
        {"another frame", LATE_HELLO, E_PROTO},   {"a piece too large", BIG, E_PROTO},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct buf raw = BUF_INIT;
        int what = cases[i].what;
        static const char big[STREAM_PIECE + 1];
        switch (what) {
            case NOTHING:
                put_end(&raw, 0, 0);
                break;
            case EMPTY_PIECE:
                put_frame(&raw, FRAME_DATA, text, 0);
                break;
            case SHORT_END:
                put_frame(&raw, FRAME_END, text, 11);
                break;
            case LATE_HELLO:
                put_frame(&raw, FRAME_HELLO, text, sizeof text);
                break;
            case BIG:
                put_frame(&raw, FRAME_DATA, big, sizeof big);
                break;
            default:
                put_frame(&raw, FRAME_DATA, text, sizeof text);
                put_end(&raw, sizeof text + (what == WRONG_SIZE), crc ^ (what == WRONG_CRC));
        }
        struct far f = {.raw = buf_slice(&raw)};
        int rc = fetch_from(&f, 0);
        if (rc != cases[i].status) {
            fail_msg("%s: %s", cases[i].name, err_name(rc));
        }
        buf_fini(&raw);
    }
}

static void a_refusal_says_why(void **state)
{
    (void)state;
    struct far behind = {.from = &Small, .cut_at = -1, .flip_at = -1};
    assert_int_equal(fetch_from(&behind, Small.raft_index + 1), E_NOTFOUND);
    assert_non_null(strstr(Fetch.why.text, "ends at entry 20"));
    struct far none = {.from = &To, .cut_at = -1, .flip_at = -1};
    assert_int_equal(fetch_from(&none, 0), E_NOTFOUND);
    assert_non_null(strstr(Fetch.why.text, "no state yet"));
    struct far other = {.other_cluster = true};
    assert_int_equal(fetch_from(&other, 0), E_DENIED);
}

static void without_a_server_there_is_no_connection(void **state)
{
    (void)state;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof at;
    char address[32];
    assert_int_equal(bind(fd, (struct sockaddr *)(void *)&at, sizeof at), 0); /* does not listen */
    assert_int_equal(getsockname(fd, (struct sockaddr *)(void *)&at, &size), 0);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", ntohs(at.sin_port));
    const char *const addresses[] = {address, "", ":", "[::1", "no-number:1", "127.0.0.1:http"};
    for (size_t i = 0; i < sizeof addresses / sizeof addresses[0]; i++) {
        fetch_start(addresses[i], 0);
        assert_int_equal(fetch_wait(), E_CONN);
        stream_fetch_stop(&Fetch);
    }
    (void)close(fd);
}

static void a_silent_sender_is_left_when_told_to(void **state)
{
    (void)state;
    struct buf raw = BUF_INIT;
    put_frame(&raw, FRAME_DATA, "a beginning", 11);
    struct far f = {.raw = buf_slice(&raw)};
    far_start(&f);
    fetch_start(f.address, 0);
    while (sem_wait(&f.greeted) != 0) {
    }
    stream_fetch_stop(&Fetch);
    assert_int_equal(Fetch.status, E_CANCELED);
    assert_int_equal(incoming_files(), 0);
    stream_fetch_stop(&Fetch); /* does nothing */
    far_end(&f);
    buf_fini(&raw);
}

static void a_full_disk_is_told_as_such(void **state)
{
    (void)state;
    struct rlimit was;
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &was), 0);
    const struct rlimit small = {1024 * 1024, was.rlim_max};
    static const char piece[STREAM_PIECE];
    struct buf raw = BUF_INIT;
    for (size_t sent = 0; sent <= small.rlim_cur; sent += sizeof piece) {
        put_frame(&raw, FRAME_DATA, piece, sizeof piece);
    }
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &small), 0);
    struct far f = {.raw = buf_slice(&raw)};
    far_start(&f);
    fetch_start(f.address, 0);
    int rc = fetch_wait();
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &was), 0);
    assert_int_equal(rc, E_NOSPACE);
    stream_fetch_stop(&Fetch);
    assert_int_equal(incoming_files(), 0);
    far_end(&f);
    buf_fini(&raw);
}

static void senders_are_few_and_end_when_told_to(void **state)
{
    (void)state;
    struct stream_senders s;
    int pairs[STREAM_SENDERS_MAX + 1][2];
    const struct wire_hello who = {.name = "asker"};
    stream_senders_init(&s, Large.reg);
    for (int i = 0; i <= STREAM_SENDERS_MAX; i++) { /* nobody reads, so the first ones stay */
        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pairs[i]), 0);
        stream_send(&s, pairs[i][0], NULL, &who);
    }
    assert_int_equal(atomic_load(&s.active), STREAM_SENDERS_MAX);
    char in[256];
    uint8_t type;
    struct slice payload;
    size_t used;
    ssize_t n = recv(pairs[STREAM_SENDERS_MAX][1], in, sizeof in, 0);
    assert_true(n > 0);
    assert_int_equal(frame_decode(slice_of(in, (size_t)n), FRAME_FIRST_MAX, &type, &payload, &used),
                     0);
    assert_int_equal(type, FRAME_REFUSED);
    assert_int_equal(payload.p[0], WIRE_BUSY);
    assert_int_equal(recv(pairs[STREAM_SENDERS_MAX][1], in, sizeof in, 0), 0);
    (void)close(pairs[0][1]); /* the asker goes: its slot is used again */
    while (atomic_load(&s.active) == STREAM_SENDERS_MAX) {
        (void)sched_yield();
    }
    stream_senders_stop(&s);
    assert_int_equal(atomic_load(&s.active), 0);
    for (int i = 1; i <= STREAM_SENDERS_MAX; i++) {
        (void)close(pairs[i][1]);
    }
}

#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_large_state_arrives_and_can_be_installed),
        T(a_connection_cut_anywhere_leaves_nothing),
        T(the_rest_comes_on_another_connection),
        T(a_damaged_byte_anywhere_is_noticed),
        T(what_is_no_state_is_refused),
        T(a_refusal_says_why),
        T(without_a_server_there_is_no_connection),
        T(a_silent_sender_is_left_when_told_to),
        T(a_full_disk_is_told_as_such),
        T(senders_are_few_and_end_when_told_to),
    };
    return cmocka_run_group_tests(tests, group_setup, group_teardown);
}
