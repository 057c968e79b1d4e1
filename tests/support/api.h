/* One serving loop on a loopback port of the kernel's choice, over a store of its own, for tests of
 * api/: clients that send text, a read barrier and a cluster door that the test works by hand. One
 * thread: whoever waits for something turns the loop until it is there. */
#ifndef TESTS_SUPPORT_API_H_
#define TESTS_SUPPORT_API_H_

#include <uv.h>

#include "api/http/request/loop.h"
#include "api/http/server.h"
#include "tests/support/store.h"

enum { TEST_QUESTIONS_MAX = 16 };

struct test_api {
    struct test_store store;
    struct reg_reader *reader;
    uv_loop_t uv;
    struct queue replies;
    struct api_server server;
    struct reg_proposer proposer; /* applies each command at once */
    struct api_loop *loop;
    bool stopping;
    bool stopped;
    /* What the server believes. */
    bool known_leader;
    uint64_t last_contact_ms;
    struct api_raft raft;
    /* The read barrier: which levels are open, what was asked and is not answered yet, oldest
     * first. */
    struct reg_read_barrier read_barrier;
    bool open[2];
    bool empty; /* it never had a state */
    struct reg_read_barrier_req *questions[TEST_QUESTIONS_MAX];
    unsigned n_questions;
    unsigned n_asked; /* in all */
    int refuse;       /* not 0: what submit() returns */
    bool late; /* questions that are open when the loop stops are answered well, after that */
    /* The cluster: what it shows, and the last request. */
    struct reg_cluster cluster;
    struct reg_cluster_view view;
    struct reg_cluster_req *request; /* NULL: none waits */
    int refuse_cluster;
};

/* Everything zero but for the doors and names; set what the test wants, then test_api_start(). */
void test_api_init(struct test_api *t);
void test_api_start(struct test_api *t);
void test_api_stop(struct test_api *t);
/* For who wants to see how it stops: turn the loop until t->stopped, then test_api_stop(). */
void test_api_begin_stop(struct test_api *t);
/* What `proposer` does; for tests that have one of their own. */
int test_api_propose(struct reg_proposer *proposer, struct reg_proposal *p);
/* One turn of the loop, at most 1 ms long; never in vain for more than some ten seconds. */
void test_api_turn(struct test_api *t, unsigned *turns);
/* Turns the loop until a long read has started. It leaves the replies in their queue, so the read
 * cannot finish before the next test_api_turn(). */
void test_api_until_long_read(struct test_api *t);
/* Writes more keys below @prefix than the loop may read for a request. Returns the last index. */
uint64_t test_api_put_many(struct test_api *t, const char *prefix);
/* Answer the oldest question. */
void test_api_answer(struct test_api *t, int status);
/* Answer the cluster request. */
void test_api_cluster_answer(struct test_api *t, int code, const char *why);

struct test_client {
    int fd;
    const char *headers; /* to send along, each line with its CR LF; may be NULL */
    struct buf in;
    /* The last answer, until the next call. */
    int status;
    struct buf head; /* NUL-terminated, as the next */
    struct buf body;
};

void test_client_open(struct test_api *t, struct test_client *c);
/* @reset: as a client that dies; else it closes its side in an orderly way. */
void test_client_close(struct test_client *c, bool reset);
/* Send "METHOD target" as a request without body. */
void test_client_send(struct test_client *c, const char *line);
/* Turn the loop until an answer is there. */
void test_client_wait(struct test_api *t, struct test_client *c);
/* Both. Returns the body. */
const char *test_client_ask(struct test_api *t, struct test_client *c, const char *line);
/* The value of the header @name of the last answer in @value; "" when there is none. */
const char *test_client_header(const struct test_client *c, const char *name, char value[128]);

#endif
