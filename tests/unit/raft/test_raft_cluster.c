/* raft/: several servers in one process, over real sockets on loopback: forming, forwarding, reads,
 * loss and return of servers, membership, state transfer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <arpa/inet.h>
#include <ftw.h>
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "raft/repl.h"
#include "registry/machine/machine.h"
#include "registry/query/query.h"
#include "tests/support/ports.h"
#include "tests/support/skip.h"

enum { SERVERS = 5, PATH = 256, PATIENCE_MS = 60000 };

struct server {
    unsigned n;
    bool up;
    uint16_t port;
    struct reg *store;
    struct repl *repl;
    struct queue replies;
    char address[32];
    char uuid[40];
    char name[16];
    uint64_t snapshot_entries;
    bool founds; /* without asking those to join */
    bool departs;
    struct reg_prober *door;  /* what others ask */
    struct reg_prober prober; /* its probe thread, which the test plays */
    atomic_int unknown;       /* so many questions are answered E_NOTFOUND; -1: all */
    pthread_mutex_t lock;     /* of: */
    char heard[96];           /* the last question, in words */
};

static char dir[PATH];
static struct server servers[SERVERS];
static const char *host; /* that all of them have */

/* ---- files and ports ---- */

static int remove_one(const char *path, const struct stat *st, int flag, struct FTW *ftw)
{
    (void)st;
    (void)flag;
    (void)ftw;
    return remove(path);
}

static const char *sub(const struct server *s, const char *name)
{
    static char path[PATH + 64];
    (void)snprintf(path, sizeof path, "%s/%u-%s", dir, s->n, name);
    return path;
}

/* ---- servers ---- */

static void start_at(struct server *s, uint32_t expect, const char *const *join, unsigned n_join)
{
    struct errmsg e = {""};
    char raft[PATH + 64];
    (void)mkdir(sub(s, "store"), 0700);
    const struct reg_options so = {.dir = sub(s, "store"), .map_size = 1 << 28};
    assert_int_equal(reg_open(&s->store, &so, &e), 0);
    queue_init(&s->replies, (size_t)-1, NULL, NULL);
    (void)snprintf(raft, sizeof raft, "%s", sub(s, "raft"));
    const struct repl_options o = {
        .dir = raft,
        .store = s->store,
        .id = 100 + s->n,
        .address = s->address,
        .sync = false, /* the disk is not what is tested here */
        .snapshot_entries = s->snapshot_entries,
        .trailing_bytes = s->snapshot_entries > 0 ? 1024 : 0,
        .expect = expect,
        .founds = s->founds,
        .departs = s->departs,
        .bind = host,
        .port = s->port,
        .serf_port = 8301,
        .host = host,
        .node_id = s->uuid,
        .node_name = s->name,
        .datacenter = "dc1",
        .version = "1.21.4",
        .join = join,
        .n_join = n_join,
    };
    if (repl_start(&s->repl, &o, &e) != 0) {
        fail_msg("%s", e.text);
    }
    s->up = true;
}

static void start(struct server *s, uint32_t expect)
{
    const char *join[SERVERS];
    unsigned n = 0;
    for (unsigned i = 0; i < SERVERS; i++) {
        if (&servers[i] != s) {
            join[n++] = servers[i].address;
        }
    }
    start_at(s, expect, join, 2); /* two are enough: they tell of each other */
}

static void stop(struct server *s)
{
    repl_stop(s->repl);
    queue_fini(&s->replies);
    reg_close(s->store, true);
    s->up = false;
}

static struct repl_info info(struct server *s)
{
    struct repl_info i;
    repl_info(s->repl, &i);
    return i;
}

static uint64_t deadline;

static void patience(void)
{
    deadline = clock_mono_ms() + PATIENCE_MS;
}

static void pause_ms(const char *waiting_for)
{
    if (clock_mono_ms() > deadline) {
        fail_msg("this never came: %s", waiting_for);
    }
    (void)usleep(5000);
}

/* The server that leads, when exactly one does and the others that are up know it. */
static struct server *leader(void)
{
    patience();
    for (;;) {
        struct server *found = NULL;
        uint64_t id = 0;
        bool agreed = true;
        for (unsigned i = 0; i < SERVERS; i++) {
            if (servers[i].up && info(&servers[i]).leader) {
                agreed = agreed && found == NULL;
                found = &servers[i];
                id = 100 + found->n;
            }
        }
        for (unsigned i = 0; i < SERVERS; i++) {
            agreed = agreed && (!servers[i].up || info(&servers[i]).leader_id == id);
        }
        if (found != NULL && agreed) {
            return found;
        }
        pause_ms("a leader that all know");
    }
}

static struct server *other_than(const struct server * not )
{
    for (unsigned i = 0; i < SERVERS; i++) {
        if (servers[i].up && &servers[i] != not ) {
            return &servers[i];
        }
    }
    fail_msg("no other server");
    return NULL;
}

static void form_three(void)
{
    for (unsigned i = 0; i < 3; i++) {
        start(&servers[i], 3);
    }
    (void)leader();
}

/* ---- commands and reads ---- */

static void on_done(struct reg_reply *reply)
{
    (void)reply;
}

/* Propose what is in @cmd, whatever it is, and empty it. */
static int propose(struct server *s, struct buf *cmd, struct reg_result *result)
{
    struct reg_proposal p = {.reply = {.to = &s->replies, .done = on_done}, .status = 1};
    struct list got;
    list_init(&got);
    p.cmd = *cmd;
    struct reg_proposer *door = repl_proposer(s->repl);
    assert_int_equal(door->propose(door, &p), 0);
    (void)queue_wait(&s->replies, &got);
    (void)list_pop(&got);
    buf_fini(&p.cmd);
    *cmd = (struct buf)BUF_INIT;
    *result = p.result;
    return p.status;
}

static int set(struct server *s, const char *key, const char *value)
{
    struct buf cmd = BUF_INIT;
    struct reg_result result;
    reg_command_kv(&cmd, &(struct reg_kv_op){
                             .verb = REG_KV_SET, .key = slice_str(key), .value = slice_str(value)});
    return propose(s, &cmd, &result);
}

static int pass_read_barrier(struct server *s, bool consistent)
{
    struct reg_read_barrier *read_barrier = repl_read_barrier(s->repl);
    struct reg_read_barrier_req q = {
        .reply = {.to = &s->replies, .done = on_done}, .consistent = consistent, .status = 1};
    struct list got;
    if (read_barrier->open(read_barrier, consistent)) {
        return 0;
    }
    list_init(&got);
    list_init(&q.reply.link);
    assert_int_equal(read_barrier->submit(read_barrier, &q), 0);
    (void)queue_wait(&s->replies, &got);
    (void)list_pop(&got);
    return q.status;
}

/* Does the store of @s hold @value under @key? */
static bool holds(struct server *s, const char *key, const char *value)
{
    struct reg_reader *rd;
    struct reg_kv kv;
    assert_int_equal(reg_reader_open(s->store, NULL, NULL, &rd), 0);
    reg_read_begin(rd);
    bool same = reg_kv_find(rd, slice_str(key), &kv) && slice_is(kv.value, value);
    reg_read_end(rd);
    reg_reader_close(rd);
    return same;
}

static void wait_holds(struct server *s, const char *key, const char *value)
{
    patience();
    while (!holds(s, key, value)) {
        pause_ms(key);
    }
}

static bool filled(struct server *s)
{
    struct reg_read_barrier *read_barrier = repl_read_barrier(s->repl);
    return read_barrier->filled(read_barrier);
}

static void wait_filled(struct server *s)
{
    patience();
    while (!filled(s)) {
        pause_ms("a state");
    }
}

static int administer(struct server *s, enum reg_cluster_op op, const char *target)
{
    struct reg_cluster *door = repl_cluster(s->repl);
    struct reg_cluster_req q = {.reply = {.to = &s->replies, .done = on_done},
                                .op = op,
                                .target = slice_str(target),
                                .code = 1};
    struct list got;
    list_init(&got);
    list_init(&q.reply.link);
    assert_int_equal(door->submit(door, &q), 0);
    (void)queue_wait(&s->replies, &got);
    (void)list_pop(&got);
    return q.code;
}

static struct reg_cluster_view *view(struct server *s)
{
    static struct reg_cluster_view v;
    struct reg_cluster *door = repl_cluster(s->repl);
    door->view(door, &v);
    return &v;
}

static const struct reg_server *seen(struct server *s, const struct server *whom)
{
    const struct reg_cluster_view *v = view(s);
    for (unsigned i = 0; i < v->n; i++) {
        if (v->servers[i].raft_id == 100 + whom->n) {
            return &v->servers[i];
        }
    }
    return NULL;
}

static void wait_voter(struct server *s, const struct server *whom, bool votes)
{
    patience();
    for (;;) {
        const struct reg_server *x = seen(s, whom);
        if ((x != NULL && x->voter) == votes) {
            return;
        }
        pause_ms(votes ? "a vote" : "the loss of a vote");
    }
}

/* ---- fixtures ---- */

static int fresh(void **state)
{
    (void)state;
    host = "127.0.0.1";
    log_set_level(getenv("VERBOSE") != NULL ? LOG_LEVEL_DEBUG : LOG_LEVEL_ERROR);
    (void)snprintf(dir, sizeof dir, "/tmp/test_raft_cluster.XXXXXX");
    for (unsigned i = 0; i < SERVERS; i++) {
        struct server *s = &servers[i];
        *s = (struct server){.n = i, .port = test_port()};
        (void)snprintf(s->address, sizeof s->address, "127.0.0.1:%u", s->port);
        (void)snprintf(s->uuid, sizeof s->uuid, "00000000-0000-0000-0000-00000000000%u", i);
        (void)snprintf(s->name, sizeof s->name, "s%u", i);
    }
    return mkdtemp(dir) == NULL ? -1 : 0;
}

static int gone(void **state)
{
    (void)state;
    for (unsigned i = 0; i < SERVERS; i++) {
        if (servers[i].up) {
            stop(&servers[i]);
        }
    }
    (void)nftw(dir, remove_one, 16, FTW_DEPTH | FTW_PHYS);
    return 0;
}

/* ---- tests ---- */

static void three_servers_become_one_cluster(void **state)
{
    (void)state;
    form_three();
    const struct reg_cluster_view *v = view(&servers[0]);
    assert_int_equal(v->n, 3);
    for (unsigned i = 0; i < 3; i++) {
        assert_true(v->servers[i].voter);
        assert_int_equal(v->servers[i].status, REG_SERVER_ALIVE);
    }
}

static bool has_v6(void)
{
    struct sockaddr_in6 a = {.sin6_family = AF_INET6, .sin6_addr = IN6ADDR_LOOPBACK_INIT};
    int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool has = fd >= 0 && bind(fd, (struct sockaddr *)&a, sizeof a) == 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    return has;
}

static void servers_meet_over_ipv6_and_by_name(void **state)
{
    (void)state;
    char by_name[32];
    if (!has_v6()) {
        SKIP("no IPv6");
    }
    host = "::1";
    for (unsigned i = 0; i < 3; i++) {
        (void)snprintf(servers[i].address, sizeof servers[i].address, "[::1]:%u", servers[i].port);
    }
    (void)snprintf(by_name, sizeof by_name, "localhost:%u", servers[0].port);
    const char *join[2] = {by_name, servers[1].address};
    for (unsigned i = 0; i < 3; i++) {
        start_at(&servers[i], 3, join, 2);
    }
    assert_int_equal(set(leader(), "k", "6"), 0);
    assert_string_equal(seen(&servers[0], &servers[2])->address, servers[2].address);
}

static void two_of_three_wait_for_the_third(void **state)
{
    (void)state;
    start(&servers[0], 3);
    start(&servers[1], 3);
    (void)usleep(400000);
    assert_int_equal(info(&servers[0]).leader_id, 0);
    assert_int_equal(info(&servers[1]).leader_id, 0);
    assert_false(filled(&servers[0])); /* it would deny what a cluster has */
    start(&servers[2], 3);
    (void)leader();
    wait_filled(&servers[0]);
}

static void what_is_written_at_any_server_is_read_at_any(void **state)
{
    (void)state;
    form_three();
    for (unsigned i = 0; i < 3; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(set(&servers[i], key, "v"), 0);
        assert_true(holds(&servers[i], key, "v")); /* read your writes */
        for (unsigned j = 0; j < 3; j++) {
            assert_int_equal(pass_read_barrier(&servers[j], j % 2 == 0), 0);
            assert_true(holds(&servers[j], key, "v"));
        }
    }
}

/* A server whose owner means ill has a certificate, too. */
static void no_command_of_another_server_ends_the_cluster(void **state)
{
    (void)state;
    form_three();
    struct server *other = leader() == &servers[0] ? &servers[1] : &servers[0];
    struct reg_result result;
    struct buf cmd = BUF_INIT;
    buf_add(&cmd, "\x05\0\0\0\x04kkkk", 9); /* a KV command that is nonsense */
    assert_int_equal(propose(other, &cmd, &result), 0);
    assert_int_equal(result.status, E_CORRUPT);
    assert_string_equal(result.text, "the leader cannot decode the command");
    size_t at = reg_command_begin(&cmd, REG_CMD_STATE_HASH);
    buf_add(&cmd, "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0", 17);
    reg_command_end(&cmd, at);
    assert_int_equal(propose(other, &cmd, &result), 0);
    assert_int_equal(result.status, E_DENIED);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(set(&servers[i], "after", "all"), 0);
    }
}

static void a_dead_leader_is_replaced_and_comes_back(void **state)
{
    (void)state;
    form_three();
    struct server *old = leader();
    assert_int_equal(set(old, "before", "1"), 0);
    stop(old);
    struct server *now = leader();
    assert_ptr_not_equal(now, old);
    assert_int_equal(set(other_than(now), "without", "2"), 0);
    start(old, 3);
    (void)leader();
    wait_holds(old, "without", "2");
    assert_int_equal(pass_read_barrier(old, true), 0);
    assert_true(holds(old, "before", "1"));
}

static void who_was_away_tells_nothing_old_unless_nobody_leads(void **state)
{
    (void)state;
    form_three();
    struct server *away = other_than(leader());
    stop(away);
    assert_int_equal(set(other_than(away), "meanwhile", "1"), 0);
    start(away, 3);
    wait_filled(away);
    assert_true(holds(away, "meanwhile", "1"));
    for (unsigned i = 0; i < 3; i++) {
        stop(&servers[i]);
    }
    start(away, 3);
    wait_filled(away);
    assert_int_equal(info(away).leader_id, 0);
}

/* A new leader begins with a barrier, which no store ever sees: reads must not wait for it there.
 */
static void reads_need_no_write_after_a_change_of_leader(void **state)
{
    (void)state;
    form_three();
    struct server *old = leader();
    assert_int_equal(set(old, "before", "1"), 0);
    stop(old);
    (void)leader();
    start(old, 3);
    (void)leader();
    for (unsigned i = 0; i < 6; i++) {
        assert_int_equal(pass_read_barrier(&servers[i % 3], i < 3), 0);
        assert_true(holds(&servers[i % 3], "before", "1"));
    }
}

static void without_a_majority_nothing_is_promised(void **state)
{
    (void)state;
    form_three();
    struct server *last = leader();
    for (unsigned i = 0; i < 3; i++) {
        if (&servers[i] != last) {
            stop(&servers[i]);
        }
    }
    int rc = set(last, "lost", "1");
    assert_true(rc == E_UNKNOWN || rc == E_NOTLEADER);
    assert_int_equal(pass_read_barrier(last, true), E_NOTLEADER);
    assert_int_equal(pass_read_barrier(last, false), E_NOTLEADER);
}

static void leadership_is_handed_over(void **state)
{
    (void)state;
    form_three();
    struct server *old = leader();
    assert_true(repl_handover(old->repl, 5000));
    patience();
    while (info(old).leader_id == 0 || info(old).leader_id == 100 + old->n) {
        pause_ms("another leader");
    }
    assert_int_equal(set(old, "after", "1"), 0); /* it goes to the new one */
}

static void an_operator_moves_leadership(void **state)
{
    (void)state;
    form_three();
    struct server *old = leader();
    struct server *next = other_than(old);
    assert_int_equal(administer(next, REG_CLUSTER_TRANSFER, next->uuid), 0);
    patience();
    while (!info(next).leader) {
        pause_ms("the wanted leader");
    }
    assert_int_equal(administer(next, REG_CLUSTER_TRANSFER, "no-such-server"), E_NOTFOUND);
}

struct writer {
    struct server *at;
    atomic_bool stop;
    unsigned acked;
    pthread_t thread;
};

static void *write_on(void *arg)
{
    struct writer *w = arg;
    for (unsigned i = 0; !atomic_load(&w->stop); i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "w%u/%u", w->at->n, i % 100);
        w->acked += set(w->at, key, "v") == 0 ? 1 : 0;
    }
    return NULL;
}

/* L4: the target must have the log on its disk when it is told to stand for election. */
static void leadership_moves_at_the_first_try_under_load(void **state)
{
    (void)state;
    struct writer writers[3];
    form_three();
    for (unsigned i = 0; i < 3; i++) {
        writers[i] = (struct writer){.at = &servers[i]};
        atomic_init(&writers[i].stop, false);
        assert_int_equal(pthread_create(&writers[i].thread, NULL, write_on, &writers[i]), 0);
    }
    struct queue replies; /* the servers' own are the writers' */
    queue_init(&replies, (size_t)-1, NULL, NULL);
    int codes[6];
    for (unsigned i = 0; i < 6; i++) {
        struct server *asked = leader();
        struct reg_cluster_req q = {.reply = {.to = &replies, .done = on_done},
                                    .op = REG_CLUSTER_TRANSFER,
                                    .target = slice_str(""),
                                    .code = 1};
        struct reg_cluster *door = repl_cluster(asked->repl);
        struct list got;
        list_init(&got);
        list_init(&q.reply.link);
        assert_int_equal(door->submit(door, &q), 0);
        (void)queue_wait(&replies, &got);
        (void)list_pop(&got);
        codes[i] = q.code;
    }
    queue_fini(&replies);
    for (unsigned i = 0; i < 3; i++) {
        atomic_store(&writers[i].stop, true);
        assert_int_equal(pthread_join(writers[i].thread, NULL), 0);
        assert_true(writers[i].acked > 0);
    }
    for (unsigned i = 0; i < 6; i++) {
        assert_int_equal(codes[i], 0);
    }
}

static void a_server_that_joins_later_gets_a_vote_and_can_leave(void **state)
{
    (void)state;
    form_three();
    assert_int_equal(set(&servers[0], "old", "1"), 0);
    start(&servers[3], 0);
    wait_voter(leader(), &servers[3], true);
    wait_holds(&servers[3], "old", "1");
    struct errmsg e = {""};
    assert_int_equal(repl_leave(servers[3].repl, 10000, &e), 0);
    wait_voter(leader(), &servers[3], false);
    stop(&servers[3]);
    struct server *l = leader();
    patience();
    for (;;) {
        const struct reg_server *x = seen(l, &servers[3]);
        if (x != NULL && x->status == REG_SERVER_LEFT) {
            break;
        }
        pause_ms("the server to be listed as gone");
    }
    assert_int_equal(administer(other_than(l), REG_CLUSTER_REMOVE_ID, servers[3].uuid), E_NOTFOUND);
}

static void an_operator_takes_a_server_out(void **state)
{
    (void)state;
    form_three();
    struct server *l = leader();
    struct server *victim = other_than(l);
    stop(victim);
    assert_int_equal(administer(l, REG_CLUSTER_REMOVE_ADDRESS, victim->address), 0);
    wait_voter(l, victim, false);
    assert_int_equal(set(l, "two", "1"), 0);
}

static void a_returning_server_with_a_new_address_is_the_same(void **state)
{
    (void)state;
    form_three();
    struct server *l = leader();
    struct server *moved = other_than(l);
    stop(moved);
    moved->port = test_port();
    (void)snprintf(moved->address, sizeof moved->address, "127.0.0.1:%u", moved->port);
    start(moved, 3);
    assert_int_equal(set(l, "k", "1"), 0);
    wait_holds(moved, "k", "1");
    patience();
    for (;;) {
        const struct reg_server *x = seen(leader(), moved);
        if (x != NULL && strcmp(x->address, moved->address) == 0) {
            break;
        }
        pause_ms("the new address");
    }
    assert_int_equal(view(l)->n, 3);
}

static void a_newcomer_may_have_the_address_of_one_that_moved(void **state)
{
    (void)state;
    form_three();
    struct server *moved = other_than(leader());
    struct server *newcomer = &servers[3];
    uint16_t port = newcomer->port;
    stop(moved);
    newcomer->port = moved->port;
    moved->port = port;
    (void)snprintf(newcomer->address, sizeof newcomer->address, "127.0.0.1:%u", newcomer->port);
    (void)snprintf(moved->address, sizeof moved->address, "127.0.0.1:%u", moved->port);
    start(moved, 3);
    start(newcomer, 0);
    wait_voter(leader(), newcomer, true);
    wait_voter(leader(), moved, true);
}

static void two_clusters_never_merge(void **state)
{
    (void)state;
    const char *none[1] = {NULL};
    start_at(&servers[0], 1, none, 0);
    assert_int_equal(set(&servers[0], "a", "1"), 0);
    const char *first[1] = {servers[0].address};
    servers[1].founds = true;
    start_at(&servers[1], 1, first, 1);
    assert_int_equal(set(&servers[1], "b", "1"), 0);
    (void)usleep(500000);
    assert_true(info(&servers[0]).leader && info(&servers[1]).leader);
    assert_int_equal(info(&servers[0]).peers, 1);
    assert_int_equal(info(&servers[1]).peers, 1);
    assert_false(holds(&servers[1], "a", "1"));
}

static void one_that_could_begin_alone_joins_the_cluster_that_it_finds(void **state)
{
    (void)state;
    const char *none[1] = {NULL};
    const char *others[2] = {servers[0].address, servers[2].address};
    start_at(&servers[1], 1, others, 2); /* nobody is there yet */
    (void)usleep(300000);
    start_at(&servers[0], 1, none, 0);
    assert_int_equal(set(&servers[0], "a", "1"), 0);
    wait_voter(leader(), &servers[1], true);
    wait_holds(&servers[1], "a", "1");
}

static void those_that_could_begin_alone_begin_together(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 3; i++) {
        start(&servers[i], 1);
    }
    struct server *l = leader();
    for (unsigned i = 0; i < 3; i++) {
        wait_voter(l, &servers[i], true);
    }
}

/* Without a word to the cluster but that they stop. */
static void when_two_of_three_stop_the_third_goes_on(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 3; i++) {
        servers[i].departs = true;
    }
    form_three();
    struct server *first = leader();
    struct server *second = other_than(first);
    repl_retire(first->repl);
    repl_retire(second->repl);
    assert_true(repl_handover(first->repl, PATIENCE_MS));
    assert_true(repl_handover(second->repl, PATIENCE_MS));
    assert_true(repl_await_spare(first->repl, PATIENCE_MS));
    assert_true(repl_await_spare(second->repl, PATIENCE_MS));
    stop(first);
    stop(second);
    struct server *third = leader();
    assert_int_equal(set(third, "alone", "1"), 0);
    start(first, 3);
    start(second, 3);
    wait_voter(third, first, true);
    wait_voter(third, second, true);
    wait_holds(second, "alone", "1");
}

/* It had none to hand over when it was asked; then another one that stops hands over to it. */
static void a_server_that_stops_passes_on_late_leadership(void **state)
{
    (void)state;
    form_three();
    struct server *first = leader();
    struct server *second = other_than(first);
    repl_retire(second->repl);
    assert_true(repl_handover(second->repl, PATIENCE_MS));
    assert_int_equal(administer(first, REG_CLUSTER_TRANSFER, second->uuid), 0);
    patience();
    while (info(first).leader_id == 0 || info(first).leader_id == 100 + second->n) {
        pause_ms("a leader that stays");
    }
}

static void a_log_without_a_note_of_its_cluster_still_belongs_to_it(void **state)
{
    (void)state;
    const char *none[1] = {NULL};
    start_at(&servers[0], 1, none, 0);
    assert_int_equal(set(&servers[0], "old", "1"), 0);
    stop(&servers[0]);
    char note[PATH + 96];
    (void)snprintf(note, sizeof note, "%s/cluster", sub(&servers[0], "raft"));
    assert_int_equal(unlink(note), 0);
    start_at(&servers[0], 1, none, 0);
    assert_int_equal(access(note, F_OK), 0);
    const char *first[1] = {servers[0].address};
    start_at(&servers[1], 0, first, 1); /* it can take others in */
    wait_holds(&servers[1], "old", "1");
}

static void write_many(struct server *s, unsigned from, unsigned n)
{
    char key[32];
    for (unsigned i = 0; i < n; i++) {
        (void)snprintf(key, sizeof key, "many/%u", from + i);
        assert_int_equal(set(s, key, "0123456789012345678901234567890123456789"), 0);
    }
}

static void a_server_far_behind_gets_the_state(void **state)
{
    (void)state;
    for (unsigned i = 0; i < SERVERS; i++) {
        servers[i].snapshot_entries = 50;
    }
    form_three();
    struct server *behind = other_than(leader());
    write_many(leader(), 0, 20);
    stop(behind);
    write_many(leader(), 20, 300);
    struct server *l = leader();
    patience();
    for (unsigned i = 0; info(l).snapshot_index <= 100; i++) {
        write_many(l, 1000 + i, 1); /* an entry makes the next one, when the one before is stored */
        pause_ms("a snapshot");
    }
    start(behind, 3);
    wait_holds(behind, "many/319", "0123456789012345678901234567890123456789");
    assert_true(holds(behind, "many/0", "0123456789012345678901234567890123456789"));
    write_many(behind, 320, 10); /* and it follows the log */
    stop(behind);
    start(behind, 3); /* log and store fit together */
    wait_holds(behind, "many/329", "0123456789012345678901234567890123456789");
}

static void an_empty_server_gets_the_state(void **state)
{
    (void)state;
    for (unsigned i = 0; i < SERVERS; i++) {
        servers[i].snapshot_entries = 50;
    }
    form_three();
    write_many(leader(), 0, 200);
    start(&servers[4], 0);
    wait_filled(&servers[4]);
    assert_true(holds(&servers[4], "many/199", "0123456789012345678901234567890123456789"));
    wait_voter(leader(), &servers[4], true);
    write_many(&servers[4], 200, 5);
}

/* ---- what the probe threads of other servers are asked ---- */

static int hear(struct reg_prober *self, struct reg_probe_req *q)
{
    struct server *s = container_of(self, struct server, prober);
    int left = atomic_load(&s->unknown);
    pthread_mutex_lock(&s->lock);
    if (q->op == REG_PROBE_REQ_TTL) {
        (void)snprintf(s->heard, sizeof s->heard, "%.*s is %.*s: %.*s", (int)q->check_id.len,
                       q->check_id.p, (int)q->status.len, q->status.p, (int)q->output.len,
                       q->output.p);
    } else {
        (void)snprintf(s->heard, sizeof s->heard, "renew %.*s", (int)q->session.len, q->session.p);
    }
    pthread_mutex_unlock(&s->lock);
    if (left > 0) {
        atomic_store(&s->unknown, left - 1);
    }
    q->code = left == 0 ? 0 : E_NOTFOUND;
    assert_true(queue_push_reply(q->reply.to, &q->reply.link));
    return 0;
}

static void play_prober(struct server *s)
{
    (void)pthread_mutex_init(&s->lock, NULL);
    s->prober.submit = hear;
    atomic_store(&s->unknown, 0);
    s->heard[0] = '\0';
    s->door = repl_prober(s->repl, &s->prober);
}

static void no_reply(struct reg_reply *reply)
{
    (void)reply;
}

static int ask_prober(struct server *s, struct reg_probe_req *q)
{
    struct list got;
    list_init(&got);
    q->reply = (struct reg_reply){.to = &s->replies, .done = no_reply};
    list_init(&q->reply.link);
    assert_int_equal(s->door->submit(s->door, q), 0);
    (void)queue_wait(&s->replies, &got);
    return q->code;
}

/* Tell server @s of a check of @node. */
static int report(struct server *s, const char *node)
{
    struct reg_probe_req q = {.op = REG_PROBE_REQ_TTL,
                              .node = slice_str(node),
                              .check_id = SLICE_LIT("c"),
                              .status = SLICE_LIT("passing"),
                              .output = SLICE_LIT("fine")};
    return ask_prober(s, &q);
}

static bool has_heard(struct server *s, const char *text)
{
    pthread_mutex_lock(&s->lock);
    bool same = strcmp(s->heard, text) == 0;
    s->heard[0] = '\0';
    pthread_mutex_unlock(&s->lock);
    return same;
}

static void a_report_goes_to_the_server_that_has_the_check(void **state)
{
    (void)state;
    form_three();
    for (unsigned i = 0; i < 3; i++) {
        play_prober(&servers[i]);
    }
    for (unsigned from = 0; from < 3; from++) {
        for (unsigned to = 0; to < 3; to++) {
            assert_int_equal(report(&servers[from], servers[to].name), 0);
            for (unsigned i = 0; i < 3; i++) {
                assert_int_equal(has_heard(&servers[i], "c is passing: fine"), i == to);
            }
        }
    }
    assert_int_equal(report(&servers[1], ""), 0); /* of its own node */
    assert_true(has_heard(&servers[1], "c is passing: fine"));
    atomic_store(&servers[2].unknown, 2); /* it is a little behind */
    assert_int_equal(report(&servers[0], servers[2].name), 0);
    atomic_store(&servers[2].unknown, -1); /* it moved */
    assert_int_equal(report(&servers[0], servers[2].name), E_NOTFOUND);
    assert_int_equal(report(&servers[0], "nobody"), E_TIMEOUT);
    stop(&servers[2]);
    assert_int_equal(report(&servers[0], servers[2].name), E_TIMEOUT);
}

static void a_renewal_goes_to_the_leader(void **state)
{
    (void)state;
    form_three();
    for (unsigned i = 0; i < 3; i++) {
        play_prober(&servers[i]);
    }
    struct server *l = leader();
    struct reg_probe_req q = {.op = REG_PROBE_REQ_RENEW, .session = SLICE_LIT("s1")};
    assert_int_equal(ask_prober(other_than(l), &q), 0);
    assert_true(has_heard(l, "renew s1"));
    atomic_store(&l->unknown, 1);
    assert_int_equal(ask_prober(other_than(l), &q), E_NOTFOUND);
}

/* Proposes a write of @key as a decision of @term. */
static int decide(struct server *s, uint64_t term, const char *key)
{
    struct reg_proposal p = {.reply = {.to = &s->replies, .done = on_done}, .term = term};
    struct list got;
    list_init(&got);
    reg_command_kv(&p.cmd, &(struct reg_kv_op){
                               .verb = REG_KV_SET, .key = slice_str(key), .value = SLICE_LIT("1")});
    struct reg_proposer *proposer = repl_proposer(s->repl);
    assert_int_equal(proposer->propose(proposer, &p), 0);
    (void)queue_wait(&s->replies, &got);
    buf_fini(&p.cmd);
    return p.status;
}

static void a_decision_is_valid_only_in_its_term(void **state)
{
    (void)state;
    form_three();
    struct server *first = leader();
    const uint64_t term = info(first).term;
    assert_int_equal(reg_proposer_status(repl_proposer(first->repl)).term, term);
    assert_int_equal(decide(first, term, "by-leader"), 0);
    assert_int_equal(decide(other_than(first), term, "by-follower"), 0);
    assert_int_equal(administer(first, REG_CLUSTER_TRANSFER, ""), 0);
    struct server *second = leader();
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(decide(&servers[i], term, "late"), E_NOTLEADER);
    }
    assert_int_equal(set(second, "last", "1"), 0);
    assert_true(holds(second, "by-leader", "1") && holds(second, "by-follower", "1"));
    assert_false(holds(second, "late", "1"));
}

/* An argument names the tests to run: "*state*". */
int main(int argc, char **argv)
{
    (void)signal(SIGPIPE, SIG_IGN); /* as the agent does */
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
#define T(f) cmocka_unit_test_setup_teardown(f, fresh, gone)
    const struct CMUnitTest tests[] = {
        T(three_servers_become_one_cluster),
        T(servers_meet_over_ipv6_and_by_name),
        T(two_of_three_wait_for_the_third),
        T(what_is_written_at_any_server_is_read_at_any),
        T(no_command_of_another_server_ends_the_cluster),
        T(a_dead_leader_is_replaced_and_comes_back),
        T(who_was_away_tells_nothing_old_unless_nobody_leads),
        T(reads_need_no_write_after_a_change_of_leader),
        T(without_a_majority_nothing_is_promised),
        T(leadership_is_handed_over),
        T(an_operator_moves_leadership),
        T(leadership_moves_at_the_first_try_under_load),
        T(a_server_that_joins_later_gets_a_vote_and_can_leave),
        T(an_operator_takes_a_server_out),
        T(a_returning_server_with_a_new_address_is_the_same),
        T(a_newcomer_may_have_the_address_of_one_that_moved),
        T(two_clusters_never_merge),
        T(one_that_could_begin_alone_joins_the_cluster_that_it_finds),
        T(those_that_could_begin_alone_begin_together),
        T(when_two_of_three_stop_the_third_goes_on),
        T(a_server_that_stops_passes_on_late_leadership),
        T(a_log_without_a_note_of_its_cluster_still_belongs_to_it),
        T(a_server_far_behind_gets_the_state),
        T(an_empty_server_gets_the_state),
        T(a_report_goes_to_the_server_that_has_the_check),
        T(a_renewal_goes_to_the_leader),
        T(a_decision_is_valid_only_in_its_term),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
