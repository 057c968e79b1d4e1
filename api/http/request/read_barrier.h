/* For api/ only: where requests wait that need this server's store to be fresh.
 *
 * Each loop has one, in front of the server's (registry/port.h). For each of the two levels at most
 * one question is under way. A request that comes meanwhile waits for the next question, since the
 * answer to the first speaks of a moment before it came. So a loop asks at most twice for a crowd.
 *
 * Bounds: READ_BARRIER_WAITING_MAX requests for each loop; LOOP_WAKES_PER_TURN go on in one turn.
 * Invariants: a waiting request is in one of the lists, has an `after`, and a reply outstanding
 * (`pending`). A question is under way only for requests that it covers, unless they all hung up.
 */
#ifndef API_HTTP_READ_BARRIER_H_
#define API_HTTP_READ_BARRIER_H_

#include <stdbool.h>

#include "base/list.h"
#include "registry/port.h"

struct api_loop;
struct api_req;
struct request;

enum { READ_BARRIER_WAITING_MAX = 65536 };

/* Embedded in a request. */
struct read_barrier_wait {
    struct list link;
    void (*after)(struct request *r, int status); /* NULL: it does not wait */
    int status;
};

/* Private but for their memory. */
struct read_barrier_level {
    struct reg_read_barrier_req question;
    struct api_loop *loop;
    bool asked;          /* the question is on its way */
    struct list covered; /* requests that came before it was asked */
    struct list waiting; /* requests for the next one */
};

struct read_barrier {
    struct read_barrier_level levels[2]; /* default, consistent */
    struct list released;                /* they know how it ended */
    unsigned n;                          /* in all lists */
};

void read_barrier_init(struct read_barrier *g, struct api_loop *a);

/* True: the store, as of now, may answer at this level. Look at the store after asking, not before.
 * Without a read barrier (tests): when there is a leader. */
bool read_barrier_open(struct api_loop *a, bool consistent);
/* May a read that takes an old state be answered at once? Not on a server that never had one. */
bool read_barrier_filled(struct api_loop *a);
/* Let @r wait; @after runs later, on this loop, once: 0, the store may answer it; else E_*, there
 * is no leader to be asked. It is the last touch of @r from here. Returns 0; E_FULL: too many wait;
 * E_NOTLEADER, E_CANCELED: nobody can be asked. After an error nothing has happened. */
int read_barrier_wait(struct request *r,
                      bool consistent,
                      void (*after)(struct request *r, int status));
/* Let the call @r wait in @queue, linked by r->wait.link, for something other than the leader.
 * @then runs in a later turn after read_barrier_resume(). Returns 0, or E_FULL if too many wait. */
int read_barrier_suspend(struct request *r, struct list *queue, void (*then)(struct api_req *r));
void read_barrier_resume(struct request *r);
/* @r goes away: it waits no longer. Harmless when it does not wait. */
void read_barrier_leave(struct request *r);
/* Answer @r, which may not go on because of @status. */
void read_barrier_refuse(struct request *r, int status);

/* Let go on those that were released, a bounded number. */
void read_barrier_turn(struct api_loop *a);
bool read_barrier_has_work(const struct read_barrier *g);
/* A question is on its way: its memory must stay. */
bool read_barrier_asks(const struct read_barrier *g);

#endif
