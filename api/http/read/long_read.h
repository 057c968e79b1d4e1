/* For api/ only: reads that would keep the loop too long, done on a thread.
 *
 * A serving loop gives each look at the store a bounded number of rows and bytes (read.c). What
 * needs more comes here and is read anew, in one transaction of the thread's own, into a body that
 * is a file (base/buf_file.h): so it shows one state, and neither its length nor a slow client
 * costs memory or holds the transaction. A loop has one such thread at a time; the others wait, up
 * to 1,024, and clients take turns. Equal reads that wait are answered together.
 *
 * The thread uses the request and its arena, which are its own meanwhile, but neither the loop nor
 * the connection: what a handler may want to know of them is noted here when the read begins. */
#ifndef API_HTTP_LONG_READ_H_
#define API_HTTP_LONG_READ_H_

#include "api/http/access.h"
#include "api/http/read/read.h"
#include "api/http/request/work.h"

/* How a look ended, on the loop. @answer is borrowed, NULL when there is nothing new. @touched:
 * what was looked at has changed since. @g is pinned. @r is the callee's to finish, park or free.
 */
typedef void (*long_read_done)(struct request *r,
                               struct group *g,
                               struct answer *answer,
                               const struct api_resource *res,
                               bool touched);

struct long_read {
    /* What a handler may ask for. */
    struct rng rng;
    bool known_leader;
    uint64_t last_contact_ms;
    bool packs; /* some client of the loop takes gzip */
    /* Private. */
    struct list link; /* of those that wait, or of those that get another's answer */
    uint64_t round;   /* in which it is served */
    struct list same;
    struct request *request;
    struct slice key;
    struct read_aim aim;
    struct group *group; /* of a read; NULL: a call, which has @render instead */
    uint32_t touches;
    api_render_fn render;
    long_read_done done;
    struct work work;
    struct answer *answer;
    struct api_resource res;
};

/* Look for @r, whose answer is kept under @key (borrowed for as long as @r lives; empty: it is for
 * nobody else) and whose keys @g watches already. @done runs once, within this call only if there
 * is no thread to be had: then the answer is 503. */
void long_read_begin(struct request *r,
                     struct slice key,
                     struct group *g,
                     const struct read_aim *aim,
                     long_read_done done);
/* Write a body by @render, which api_reply_render() describes, for other than an answer to @r.
 * @done may run within this call. */
void long_read_render(struct request *r, api_render_fn render, long_read_done done);
/* If an equal read waits, have @r answered with it. False: none does. */
bool long_read_join(struct request *r,
                    struct slice key,
                    const struct read_aim *aim,
                    long_read_done done);

#endif
