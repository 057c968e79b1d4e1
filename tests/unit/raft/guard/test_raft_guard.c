/* raft/: the guard between the real library and a disk and network made of memory. Each test is one
 * defect of libraft (the numbers are those of raft/README.md), provoked by hand-made messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <sys/wait.h>
#include <unistd.h>

#include "base/list.h"
#include "base/rand.h"
#include "raft/guard/guard.h"

enum { SELF = 1, SENDS_MAX = 64, APPENDS_MAX = 16, ELECTION = 1000 };

#ifdef RAFT_VERSION_NUMBER
#define NO_PRE_VOTE .version = RAFT_VOTE_LAYOUT
#else
#define NO_PRE_VOTE .pre_vote = raft_tribool_false
#endif

/* ---- a server whose disk and network are at our command ---- */

static struct {
    struct raft_io io;
    struct raft raft;
    struct raft_fsm fsm;
    struct guard guard;
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
    raft_io_close_cb closed;
    raft_time now;
    raft_term term;
    raft_id vote;
    raft_term entry_terms[8]; /* of the log at start, ended by 0; the first is the configuration */
    struct raft_message sent[SENDS_MAX];
    struct raft_io_send *sends[SENDS_MAX];
    unsigned n_sent;
    unsigned n_done;
    struct raft_io_append *appends[APPENDS_MAX];
    unsigned n_appends;
    unsigned n_truncates;
    struct raft_io_snapshot_put *put;
    struct raft_io_snapshot_get *get;
    unsigned applied;
} t;

static int mem_init(struct raft_io *io, raft_id id, const char *address)
{
    (void)io;
    (void)id;
    (void)address;
    return 0;
}

static void mem_close(struct raft_io *io, raft_io_close_cb cb)
{
    cb(io);
}

static struct raft_buffer configuration(void)
{
    struct raft_configuration c;
    struct raft_buffer buf;
    raft_configuration_init(&c);
    assert_int_equal(raft_configuration_add(&c, 1, "a:1", RAFT_VOTER), 0);
    assert_int_equal(raft_configuration_add(&c, 2, "a:2", RAFT_VOTER), 0);
    assert_int_equal(raft_configuration_add(&c, 3, "a:3", RAFT_VOTER), 0);
    assert_int_equal(raft_configuration_encode(&c, &buf), 0);
    raft_configuration_close(&c);
    return buf;
}

static struct raft_buffer eight_bytes(void)
{
    return (struct raft_buffer){raft_calloc(1, 8), 8};
}

static int mem_load(struct raft_io *io,
                    raft_term *term,
                    raft_id *voted_for,
                    struct raft_snapshot **snapshot,
                    raft_index *start_index,
                    struct raft_entry *entries[],
                    size_t *n_entries)
{
    (void)io;
    *term = t.term;
    *voted_for = t.vote;
    *snapshot = NULL;
    *start_index = 1;
    *n_entries = 0;
    *entries = raft_calloc(8, sizeof **entries);
    for (; t.entry_terms[*n_entries] != 0; (*n_entries)++) {
        struct raft_entry *e = &(*entries)[*n_entries];
        e->term = t.entry_terms[*n_entries];
        e->type = *n_entries == 0 ? RAFT_CHANGE : RAFT_COMMAND;
        e->buf = *n_entries == 0 ? configuration() : eight_bytes();
    }
    return 0;
}

static int mem_start(struct raft_io *io, unsigned msecs, raft_io_tick_cb tick, raft_io_recv_cb recv)
{
    (void)io;
    (void)msecs;
    t.tick = tick;
    t.recv = recv;
    return 0;
}

static int mem_set_term(struct raft_io *io, raft_term term)
{
    (void)io;
    t.term = term;
    t.vote = 0;
    return 0;
}

static int mem_set_vote(struct raft_io *io, raft_id id)
{
    (void)io;
    t.vote = id;
    return 0;
}

static int mem_send(struct raft_io *io,
                    struct raft_io_send *req,
                    const struct raft_message *m,
                    raft_io_send_cb cb)
{
    (void)io;
    assert_true(t.n_sent < SENDS_MAX);
    req->cb = cb;
    t.sends[t.n_sent] = req;
    t.sent[t.n_sent++] = *m;
    return 0;
}

static int mem_append(struct raft_io *io,
                      struct raft_io_append *req,
                      const struct raft_entry entries[],
                      unsigned n,
                      raft_io_append_cb cb)
{
    (void)io;
    (void)entries;
    (void)n;
    assert_true(t.n_appends < APPENDS_MAX);
    req->cb = cb;
    t.appends[t.n_appends++] = req;
    return 0;
}

static int mem_truncate(struct raft_io *io, raft_index index)
{
    (void)io;
    (void)index;
    t.n_truncates++;
    return 0;
}

static int mem_snapshot_put(struct raft_io *io,
                            unsigned trailing,
                            struct raft_io_snapshot_put *req,
                            const struct raft_snapshot *snapshot,
                            raft_io_snapshot_put_cb cb)
{
    (void)io;
    (void)trailing;
    (void)snapshot;
    assert_null(t.put);
    req->cb = cb;
    t.put = req;
    return 0;
}

static int mem_snapshot_get(struct raft_io *io,
                            struct raft_io_snapshot_get *req,
                            raft_io_snapshot_get_cb cb)
{
    (void)io;
    req->cb = cb;
    t.get = req;
    return 0;
}

static raft_time mem_time(struct raft_io *io)
{
    (void)io;
    return t.now;
}

static int mem_random(struct raft_io *io, int min, int max)
{
    (void)io;
    (void)max;
    return min;
}

static int fsm_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    (void)fsm;
    (void)buf;
    *result = NULL;
    t.applied++;
    return 0;
}

static int fsm_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    (void)fsm;
    raft_free(buf->base);
    return 0;
}

static void on_stepped(void *arg)
{
    (void)arg;
}

static void written(int status);

/* The barriers of a new leader: the later line appends one of its own before the guard's. */
static void barriers_written(void)
{
    assert_int_equal(t.n_appends, 1 + RAFT_LATER);
    while (t.n_appends > 0) {
        written(0);
    }
}

/* The sends that were made are reported as failed or done, one turn later. */
static void settle(void)
{
    while (t.n_done < t.n_sent) {
        struct raft_io_send *req = t.sends[t.n_done++];
        req->cb(req, 0);
    }
}

/* The oldest write completes. */
static void written(int status)
{
    assert_true(t.n_appends > 0);
    struct raft_io_append *req = t.appends[0];
    t.n_appends--;
    memmove(t.appends, t.appends + 1, t.n_appends * sizeof t.appends[0]);
    req->cb(req, status);
    settle();
}

static void tick(unsigned ms)
{
    t.now += ms;
    t.tick(&t.io);
    settle();
}

static void receive(struct raft_message *m, raft_id from)
{
    m->server_id = from;
    m->server_address = from == 2 ? "a:2" : "a:3";
    t.recv(&t.io, m);
    settle();
}

/* Begin in @term with @vote given and a log of these entries' terms. */
static void begin(raft_term term, raft_id vote, const raft_term *terms, size_t n)
{
    memset(&t, 0, sizeof t);
    t.term = term;
    t.vote = vote;
    t.now = 1000;
    memcpy(t.entry_terms, terms, n * sizeof *terms);
    t.io = (struct raft_io){.version = 1,
                            .init = mem_init,
                            .close = mem_close,
                            .load = mem_load,
                            .start = mem_start,
                            .set_term = mem_set_term,
                            .set_vote = mem_set_vote,
                            .send = mem_send,
                            .append = mem_append,
                            .truncate = mem_truncate,
                            .snapshot_put = mem_snapshot_put,
                            .snapshot_get = mem_snapshot_get,
                            .time = mem_time,
                            .random = mem_random};
    t.fsm = (struct raft_fsm){.version = 1, .apply = fsm_apply, .restore = fsm_restore};
    guard_init(&t.guard, &t.raft, &t.io, on_stepped, NULL);
    assert_int_equal(raft_init(&t.raft, &t.guard.io, &t.fsm, SELF, "a:1"), 0);
    raft_set_election_timeout(&t.raft, ELECTION);
    assert_int_equal(raft_start(&t.raft), 0);
    guard_step(&t.guard);
}

static void end(void)
{
    while (t.n_appends > 0) {
        written(0);
    }
    settle();
    guard_close(&t.guard);
    raft_close(&t.raft, NULL);
}

static struct raft_message heartbeat(raft_term term, raft_index prev, raft_term prev_term)
{
    return (struct raft_message){
        .type = RAFT_IO_APPEND_ENTRIES,
        .append_entries = {.term = term, .prev_log_index = prev, .prev_log_term = prev_term}};
}

/* One entry of @term behind @prev. */
static struct raft_message entry(raft_term term, raft_index prev, raft_term prev_term)
{
    struct raft_message m = heartbeat(term, prev, prev_term);
    struct raft_entry *e = raft_calloc(1, sizeof *e);
    e->term = term;
    e->type = RAFT_COMMAND;
    e->buf = eight_bytes();
    e->batch = e->buf.base;
    m.append_entries.entries = e;
    m.append_entries.n_entries = 1;
    return m;
}

static struct raft_message stored(raft_term term, raft_index last)
{
    return (struct raft_message){.type = RAFT_IO_APPEND_ENTRIES_RESULT,
                                 .append_entries_result = {.term = term, .last_log_index = last}};
}

static const struct raft_message *last_sent(unsigned type)
{
    for (unsigned i = t.n_sent; i > 0; i--) {
        if (t.sent[i - 1].type == type) {
            return &t.sent[i - 1];
        }
    }
    return NULL;
}

/* Win the election of the next term with the vote of server 2. */
static void win(void)
{
    tick(2 * ELECTION);
    assert_int_equal(raft_state(&t.raft), RAFT_CANDIDATE);
    struct raft_message yes = {
        .type = RAFT_IO_REQUEST_VOTE_RESULT,
        .request_vote_result = {.term = t.raft.current_term, .vote_granted = true, NO_PRE_VOTE}};
    receive(&yes, 2);
    assert_int_equal(raft_state(&t.raft), RAFT_LEADER);
}

/* ---- the defects ---- */

static void s1_old_entries_commit_only_behind_an_entry_of_the_new_term(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1, 1}, 2);
    win();
    assert_int_equal(t.raft.current_term, 2);
    raft_index barrier = t.guard.barrier.index;
    assert_int_equal(barrier, 3 + RAFT_LATER);
    struct raft_message m = stored(2, 2);
    receive(&m, 2); /* a majority has entry 2, which is of term 1 */
    assert_int_equal(t.raft.commit_index, 1);
    assert_int_equal(t.applied, 0);
    barriers_written();
    assert_int_equal(t.raft.commit_index, 1);
    assert_false(t.guard.ready);
    m = stored(2, barrier);
    receive(&m, 2);
    assert_int_equal(t.raft.commit_index, barrier);
    assert_int_equal(t.applied, 1);
    assert_true(t.guard.ready);
    end();
}

static void s1_s18_answers_that_came_too_early_count_once_we_have_stored_it(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1, 1}, 2);
    win();
    struct raft_message m = stored(2, 2);
    receive(&m, 2);
    m = stored(2, t.guard.barrier.index);
    receive(&m, 2); /* the newer one takes its place */
    receive(&m, 3); /* a majority without us (S18) */
    assert_int_equal(t.raft.commit_index, 1);
    barriers_written();
    assert_int_equal(t.raft.commit_index, t.guard.barrier.index);
    assert_true(t.guard.ready);
    end();
}

static void s2_a_follower_reports_only_what_its_leader_compared(void **state)
{
    (void)state;
    /* Entry 3 is of a leader that is gone; the new one has not looked at it. */
    begin(1, 0, (raft_term[]){1, 1, 1}, 3);
    struct raft_message m = heartbeat(2, 2, 1);
    receive(&m, 2);
    const struct raft_message *sent = last_sent(RAFT_IO_APPEND_ENTRIES_RESULT);
    assert_non_null(sent);
    assert_int_equal(sent->append_entries_result.rejected, 0);
    assert_int_equal(sent->append_entries_result.last_log_index, 2);
    m = entry(2, 2, 1); /* replaces entry 3 */
    receive(&m, 2);
    written(0);
    sent = last_sent(RAFT_IO_APPEND_ENTRIES_RESULT);
    assert_int_equal(sent->append_entries_result.last_log_index, 3);
    end();
}

static void s3_a_failed_write_ends_the_process(void **state)
{
    (void)state;
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        (void)close(2); /* the last words are expected */
        begin(1, 0, (raft_term[]){1}, 1);
        struct raft_message m = entry(1, 1, 1);
        receive(&m, 2);
        written(RAFT_NOSPACE);
        _exit(0);
    }
    int status;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 70);
}

static void s4_no_election_while_entries_are_on_their_way_to_the_disk(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1}, 1);
    struct raft_message m = entry(1, 1, 1);
    receive(&m, 2);
    assert_int_equal(t.n_appends, 1);
    tick(3 * ELECTION);
    assert_int_equal(raft_state(&t.raft), RAFT_FOLLOWER);
    struct raft_message now = {.type = RAFT_IO_TIMEOUT_NOW,
                               .timeout_now = {.term = 1, .last_log_index = 2, .last_log_term = 1}};
    receive(&now, 2);
    assert_int_equal(raft_state(&t.raft), RAFT_FOLLOWER);
    written(0);
    tick(3 * ELECTION);
    assert_int_equal(raft_state(&t.raft), RAFT_CANDIDATE);
    end();
}

static void s5_a_vote_is_given_once_in_a_term(void **state)
{
    (void)state;
    begin(5, 2, (raft_term[]){1}, 1);
    struct raft_message m = {.type = RAFT_IO_REQUEST_VOTE,
                             .request_vote = {.term = 5,
                                              .candidate_id = 3,
                                              .last_log_index = 9,
                                              .last_log_term = 4,
                                              .disrupt_leader = true}};
    receive(&m, 3);
    assert_int_equal(t.vote, 2);
    assert_null(last_sent(RAFT_IO_REQUEST_VOTE_RESULT)); /* the library never saw the request */
    end();
}

static void s6_nothing_is_reported_to_a_leader_that_sent_something_else(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1}, 1);
    struct raft_message m = entry(1, 1, 1); /* from the leader of term 1 */
    receive(&m, 2);
    m = heartbeat(2, 1, 1); /* the leader of term 2 knows of no entry 2 */
    receive(&m, 3);
    unsigned before = t.n_sent;
    written(0);
    for (unsigned i = before; i < t.n_sent; i++) {
        if (t.sent[i].type == RAFT_IO_APPEND_ENTRIES_RESULT &&
            t.sent[i].append_entries_result.rejected == 0) {
            assert_true(t.sent[i].append_entries_result.last_log_index <= 1);
        }
    }
    end();
}

static void s7_no_snapshot_of_a_configuration_that_may_be_taken_back(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1}, 1);
    win();
    written(0);
    struct raft_message m = stored(2, 2);
    receive(&m, 2);
    assert_true(guard_may_snapshot(&t.guard));
    static struct raft_change change;
    assert_int_equal(raft_add(&t.raft, &change, 4, "a:4", NULL), 0);
    guard_step(&t.guard);
    assert_false(guard_may_snapshot(&t.guard));
    written(0);
    m = stored(2, 3);
    receive(&m, 2);
    assert_true(guard_may_snapshot(&t.guard));
    end();
}

static void on_put_done(struct raft_io_snapshot_put *req, int status)
{
    (void)req;
    (void)status;
}

static void put(struct raft_io_snapshot_put *req, unsigned trailing)
{
    struct raft_snapshot snapshot = {.index = 2, .term = 1, .configuration_index = 1};
    raft_configuration_init(&snapshot.configuration);
    assert_int_equal(raft_configuration_add(&snapshot.configuration, 1, "a:1", RAFT_VOTER), 0);
    assert_int_equal(t.guard.io.snapshot_put(&t.guard.io, trailing, req, &snapshot, on_put_done),
                     0);
    raft_configuration_close(&snapshot.configuration);
}

static void put_done(void)
{
    struct raft_io_snapshot_put *req = t.put;
    t.put = NULL;
    req->cb(req, 0);
}

static void l2_the_log_is_not_cut_while_a_snapshot_is_stored(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1, 1, 1}, 3);
    struct raft_io_snapshot_put req;
    put(&req, 1);
    struct raft_message m = entry(2, 2, 1); /* takes the place of entry 3 */
    receive(&m, 2);
    assert_int_equal(t.n_truncates, 0);
    assert_int_equal(t.n_appends, 0);
    put_done();
    m = entry(2, 2, 1); /* it comes again */
    receive(&m, 2);
    assert_int_equal(t.n_truncates, 1);
    assert_int_equal(t.n_appends, 1);
    end();
}

static const struct raft_message ask_vote = {.type = RAFT_IO_REQUEST_VOTE,
                                             .request_vote = {.term = 9,
                                                              .candidate_id = 3,
                                                              .last_log_index = 9,
                                                              .last_log_term = 4,
                                                              .disrupt_leader = true}};

static void l3_no_election_while_a_snapshot_is_installed(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1}, 1);
    struct raft_io_snapshot_put req;
    put(&req, 0);
    tick(3 * ELECTION);
    assert_int_equal(raft_state(&t.raft), RAFT_FOLLOWER);
    struct raft_message m = ask_vote;
    receive(&m, 3);
    assert_int_equal(t.term, 1); /* the library never saw the request */
    put_done();
    tick(3 * ELECTION);
    assert_int_equal(raft_state(&t.raft), RAFT_CANDIDATE);
    end();
}

static void l3_no_election_while_the_state_is_fetched(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1}, 1);
    t.guard.fetching = true;
    tick(3 * ELECTION);
    assert_int_equal(raft_state(&t.raft), RAFT_FOLLOWER);
    struct raft_message m = ask_vote;
    receive(&m, 3);
    assert_int_equal(t.term, 1);
    t.guard.fetching = false;
    receive(&m, 3);
    assert_int_equal(t.term, 9);
    end();
}

static void on_got(struct raft_io_snapshot_get *req, struct raft_snapshot *snapshot, int status)
{
    struct raft_message m = {.type = RAFT_IO_INSTALL_SNAPSHOT, .server_id = 2};
    m.install_snapshot.last_index = snapshot == NULL ? 0 : snapshot->index;
    m.install_snapshot.last_term = 1; /* of the snapshot that the library knew of when it asked */
    static struct raft_io_send send;
    *(int *)req->data = status;
    if (status == 0) {
        assert_int_equal(t.guard.io.send(&t.guard.io, &send, &m, NULL), 0);
        t.n_done = t.n_sent;
    }
}

static void s14_a_snapshot_is_sent_with_its_own_term(void **state)
{
    (void)state;
    begin(3, 0, (raft_term[]){1}, 1);
    int status = -1;
    struct raft_io_snapshot_get get = {.data = &status};
    assert_int_equal(t.guard.io.snapshot_get(&t.guard.io, &get, on_got), 0);
    struct raft_snapshot newer = {.index = 9, .term = 3};
    t.get->cb(t.get, &newer, 0);
    assert_int_equal(status, 0);
    assert_int_equal(last_sent(RAFT_IO_INSTALL_SNAPSHOT)->install_snapshot.last_term, 3);
    end();
}

/* The request is on the heap, with itself as data, as the library has it. */
static void s15_a_snapshot_that_cannot_be_read_is_not_sent(void **state)
{
    (void)state;
    begin(3, 0, (raft_term[]){1}, 1);
    struct request {
        struct raft_io_snapshot_get get;
        int status;
    } *req = raft_malloc(sizeof *req);
    assert_non_null(req);
    req->status = -1;
    req->get.data = RAFT_LATER ? (void *)req : &req->status;
    assert_int_equal(t.guard.io.snapshot_get(&t.guard.io, &req->get, on_got), 0);
    t.get->cb(t.get, NULL, RAFT_NOTFOUND); /* the later line is not told, and @req is freed */
    if (!RAFT_LATER) {
        assert_int_equal(req->status, RAFT_NOTFOUND);
        raft_free(req);
    }
    end();
}

static void s16_an_old_message_takes_no_commit_back(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1, 1, 1, 1}, 4);
    struct raft_message m = heartbeat(1, 4, 1);
    m.append_entries.leader_commit = 3;
    receive(&m, 2);
    assert_int_equal(t.raft.commit_index, 3);
    m = heartbeat(1, 2, 1);
    m.append_entries.leader_commit = 4;
    receive(&m, 2);
    assert_true(t.raft.commit_index >= 3);
    end();
}

static void s17_a_leader_of_the_past_gets_no_consent(void **state)
{
    (void)state;
    begin(5, 0, (raft_term[]){1}, 1);
    struct raft_message m = {.type = RAFT_IO_INSTALL_SNAPSHOT,
                             .install_snapshot = {.term = 3, .last_index = 9, .last_term = 3}};
    raft_configuration_init(&m.install_snapshot.conf);
    m.install_snapshot.data = eight_bytes();
    receive(&m, 2);
    m = heartbeat(3, 0, 0);
    receive(&m, 2);
    /* It could lead term 5 when this arrives, and would count it. */
    for (unsigned i = 0; i < t.n_sent; i++) {
        const struct raft_append_entries_result *r = &t.sent[i].append_entries_result;
        assert_true(t.sent[i].server_id == 0 || r->rejected > 0);
    }
    end();
}

static uint64_t term_is_two(void *arg, uint64_t index)
{
    (void)arg;
    return index == 2 ? 2 : 1;
}

static void followers_are_told_of_a_commit_once(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1}, 1);
    win();
    written(0);
    struct raft_message m = stored(2, 2);
    receive(&m, 2);
    assert_int_equal(t.raft.commit_index, 2);
    unsigned before = t.n_sent;
    guard_tell_commit(&t.guard, term_is_two, NULL);
    assert_int_equal(t.n_sent, before + 1); /* server 3 has not said what it has */
    const struct raft_append_entries *ae = &t.sent[before].append_entries;
    assert_int_equal(t.sent[before].server_id, 2);
    assert_int_equal(ae->prev_log_index, 2);
    assert_int_equal(ae->prev_log_term, 2);
    assert_int_equal(ae->leader_commit, 2);
    assert_int_equal(ae->n_entries, 0);
    guard_tell_commit(&t.guard, term_is_two, NULL);
    assert_int_equal(t.n_sent, before + 1);
    settle();
    end();
}

static void on_sent(struct raft_io_send *req, int status)
{
    (void)req;
    (void)status;
}

/* Reads at the leader rely on this, whenever the library sends its messages. */
static void followers_are_not_told_of_a_commit_before_it_is_applied(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1}, 1);
    win();
    struct raft_io_send req;
    struct raft_message m = heartbeat(2, 2, 2);
    m.append_entries.leader_commit = raft_last_applied(&t.raft) + 1;
    assert_int_equal(t.guard.io.send(&t.guard.io, &req, &m, on_sent), 0);
    assert_int_equal(t.sent[t.n_sent - 1].append_entries.leader_commit, raft_last_applied(&t.raft));
    written(0);
    settle();
    end();
}

static void a_majority_is_as_old_as_the_answer_that_completes_it(void **state)
{
    (void)state;
    struct followers f = {.term = 0};
    const uint64_t voters[] = {1, 2, 3};
    assert_int_equal(followers_majority(&f, 5, 1, 900, voters, 3), 0);
    followers_heard(&f, 5, 2, 7, 500);
    followers_heard(&f, 5, 4, 7, 800); /* no voter */
    assert_int_equal(followers_majority(&f, 5, 1, 900, voters, 3), 500);
    followers_heard(&f, 5, 3, 0, 700);
    assert_int_equal(followers_majority(&f, 5, 1, 900, voters, 3), 700);
    assert_int_equal(followers_majority(&f, 6, 1, 900, voters, 3), 0);   /* another term */
    assert_int_equal(followers_majority(&f, 5, 9, 900, voters, 3), 500); /* no voter ourselves */
    assert_int_equal(followers_majority(&f, 5, 1, 900, voters, 1), 900);
}

static void l5_a_message_carries_a_bounded_number_of_bytes(void **state)
{
    (void)state;
    begin(1, 0, (raft_term[]){1}, 1);
    win();
    written(0);
    struct raft_message m = stored(2, 2);
    receive(&m, 2);
    /* A command larger than a message, between small ones; server 3 lacks them all. */
    static struct raft_apply reqs[3];
    for (unsigned i = 0; i < 3; i++) {
        struct raft_buffer buf = {NULL, i == 1 ? GUARD_SEND_BYTES + 8 : 8};
        buf.base = raft_calloc(1, buf.len);
        assert_int_equal(raft_apply(&t.raft, &reqs[i], &buf, 1, NULL), 0);
    }
    settle();
    t.n_sent = 0;
    t.n_done = 0;
    tick(ELECTION / 2);
    for (unsigned i = 0; i < t.n_sent; i++) {
        const struct raft_append_entries *ae = &t.sent[i].append_entries;
        if (t.sent[i].server_id == 3) {
            assert_int_equal(ae->prev_log_index, 1);
            assert_int_equal(ae->n_entries, 2); /* the barrier and the first command */
            assert_true(ae->leader_commit <= 3);
            end();
            return;
        }
    }
    fail_msg("nothing was sent to server 3");
}

/* ---- lies: what a server may send whose owner means ill ---- */

static unsigned n_refused;

static void on_refused(void *arg, uint64_t from, const char *why)
{
    (void)arg;
    assert_true(from >= 2 && why[0] != '\0');
    n_refused++;
}

static struct raft_message snapshot(raft_term term, raft_index last, raft_term last_term)
{
    struct raft_message m = {.type = RAFT_IO_INSTALL_SNAPSHOT,
                             .install_snapshot = {.term = term,
                                                  .last_index = last,
                                                  .last_term = last_term,
                                                  .conf_index = 1,
                                                  .data = eight_bytes()}};
    raft_configuration_init(&m.install_snapshot.conf);
    (void)raft_configuration_add(&m.install_snapshot.conf, 1, "a:1", RAFT_VOTER);
    (void)raft_configuration_add(&m.install_snapshot.conf, 2, "a:2", RAFT_VOTER);
    return m;
}

static void a_message_against_the_rules_is_dropped(void **state)
{
    (void)state;
    const raft_term far = UINT64_MAX;
    struct {
        const char *name;
        bool leads; /* this server, in term 2; else it follows, and has committed entry 1 of term 1
                     */
        struct raft_message m;
    } rows[] = {
        {"a second leader of one term", true, heartbeat(2, 2, 1)},
        {"a second leader with a snapshot", true, snapshot(2, 9, 2)},
        {"the last of all terms", false, heartbeat(far, 2, 1)},
        {"no term", false, heartbeat(0, 0, 0)},
        {"another past", false, heartbeat(9, 1, 7)},
        {"another first entry", false, entry(9, 0, 0)},
        {"an entry of the future", false, entry(9, 2, 10)},
        {"no term before", false, entry(9, 2, 0)},
        {"an empty snapshot", false, snapshot(9, 0, 0)},
        {"a snapshot of another past", false, snapshot(9, 1, 7)},
        {"a candidate of the last term",
         false,
         {.type = RAFT_IO_REQUEST_VOTE, .request_vote = {.term = far, .disrupt_leader = true}}},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        begin(1, 0, (raft_term[]){1, 1}, 2);
        if (rows[i].leads) {
            win();
            barriers_written();
        }
        t.guard.refused = on_refused;
        n_refused = 0;
        const raft_term term = t.raft.current_term;
        receive(&rows[i].m, 3);
        if (n_refused != 1 || t.raft.current_term != term) {
            fail_msg("%s: it was taken", rows[i].name);
        }
        end();
    }
}

/* Numbers near those that count, and the ends of all numbers. */
static uint64_t number(struct rng *rng)
{
    const uint64_t known[] = {0,
                              1,
                              2,
                              3,
                              t.raft.current_term,
                              t.raft.current_term,
                              t.raft.current_term + 1,
                              raft_last_index(&t.raft),
                              raft_last_index(&t.raft) + 1,
                              t.raft.commit_index,
                              rng_below(rng, 8),
                              (uint64_t)1 << 62,
                              UINT64_MAX};
    return known[rng_below(rng, sizeof known / sizeof known[0])];
}

static struct raft_message lie(struct rng *rng)
{
    struct raft_message m = {.type = (unsigned short)(1 + rng_below(rng, 6))};
    const uint64_t a = number(rng);
    const uint64_t b = number(rng);
    const uint64_t c = number(rng);
    switch (m.type) {
        case RAFT_IO_APPEND_ENTRIES:
            m = rng_below(rng, 2) == 0 ? heartbeat(a, b, c) : entry(a, b, c);
            m.append_entries.leader_commit = number(rng);
            if (m.append_entries.n_entries > 0) {
                m.append_entries.entries[0].term = number(rng);
            }
            break;
        case RAFT_IO_INSTALL_SNAPSHOT:
            m = snapshot(a, b, c);
            m.install_snapshot.conf_index = number(rng);
            break;
        case RAFT_IO_APPEND_ENTRIES_RESULT:
            m.append_entries_result =
                (struct raft_append_entries_result){.term = a, .rejected = b, .last_log_index = c};
            break;
        case RAFT_IO_REQUEST_VOTE:
            m.request_vote = (struct raft_request_vote){.term = a,
                                                        .candidate_id = 2 + rng_below(rng, 2),
                                                        .last_log_index = b,
                                                        .last_log_term = c,
                                                        .disrupt_leader = rng_below(rng, 2) == 0,
                                                        .pre_vote = rng_below(rng, 2) == 0};
            break;
        case RAFT_IO_REQUEST_VOTE_RESULT:
            m.request_vote_result = (struct raft_request_vote_result){
                .term = a, .vote_granted = rng_below(rng, 2) == 0, NO_PRE_VOTE};
            break;
        default:
            m.type = RAFT_IO_TIMEOUT_NOW;
            m.timeout_now =
                (struct raft_timeout_now){.term = a, .last_log_index = b, .last_log_term = c};
    }
    return m;
}

static void no_lie_ends_the_process(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);
    for (unsigned round = 0; round < 4000; round++) {
        begin(1, 0, (raft_term[]){1, 1, 1}, 3);
        raft_set_pre_vote(&t.raft, round % 2 == 0);
        for (unsigned i = 0; i < 30; i++) {
            struct raft_message m = lie(&rng);
            receive(&m, 2 + rng_below(&rng, 2));
            if (t.n_appends > 0 && (t.n_appends == APPENDS_MAX || rng_below(&rng, 2) == 0)) {
                written(0);
            }
            if (rng_below(&rng, 4) == 0) {
                tick((unsigned)rng_below(&rng, 2 * ELECTION));
            }
            if (t.put != NULL && rng_below(&rng, 2) == 0) {
                struct raft_io_snapshot_put *put = t.put;
                t.put = NULL;
                put->cb(put, 0);
                settle();
            }
            if (t.get != NULL) { /* there is no snapshot to be sent */
                struct raft_io_snapshot_get *get = t.get;
                t.get = NULL;
                get->cb(get, NULL, RAFT_IOERR);
                settle();
            }
            t.n_sent = t.n_done = 0;
        }
        if (t.put != NULL) {
            t.put->cb(t.put, 0);
        }
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(s1_old_entries_commit_only_behind_an_entry_of_the_new_term),
        cmocka_unit_test(s1_s18_answers_that_came_too_early_count_once_we_have_stored_it),
        cmocka_unit_test(s2_a_follower_reports_only_what_its_leader_compared),
        cmocka_unit_test(s3_a_failed_write_ends_the_process),
        cmocka_unit_test(s4_no_election_while_entries_are_on_their_way_to_the_disk),
        cmocka_unit_test(s5_a_vote_is_given_once_in_a_term),
        cmocka_unit_test(s6_nothing_is_reported_to_a_leader_that_sent_something_else),
        cmocka_unit_test(s7_no_snapshot_of_a_configuration_that_may_be_taken_back),
        cmocka_unit_test(l2_the_log_is_not_cut_while_a_snapshot_is_stored),
        cmocka_unit_test(l3_no_election_while_a_snapshot_is_installed),
        cmocka_unit_test(l3_no_election_while_the_state_is_fetched),
        cmocka_unit_test(s14_a_snapshot_is_sent_with_its_own_term),
        cmocka_unit_test(s15_a_snapshot_that_cannot_be_read_is_not_sent),
        cmocka_unit_test(s16_an_old_message_takes_no_commit_back),
        cmocka_unit_test(s17_a_leader_of_the_past_gets_no_consent),
        cmocka_unit_test(followers_are_told_of_a_commit_once),
        cmocka_unit_test(followers_are_not_told_of_a_commit_before_it_is_applied),
        cmocka_unit_test(a_majority_is_as_old_as_the_answer_that_completes_it),
        cmocka_unit_test(l5_a_message_carries_a_bounded_number_of_bytes),
        cmocka_unit_test(a_message_against_the_rules_is_dropped),
        cmocka_unit_test(no_lie_ends_the_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
