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

#include "api/http/read/read.h"

/* r->op.read points to this while the request resumes. */
struct long_read_result {
    struct answer *answer; /* borrowed; NULL if nothing has changed for the client */
    struct api_resource res;
    struct group *group; /* pinned; NULL for a call */
    bool touched;        /* the resource has changed since the evaluation */
};

struct long_read {
    struct long_read_context context;
    /* Private. */
    struct list link; /* of those that wait, or of those that get another's answer */
    uint64_t round;   /* in which it is served */
    struct list same;
    struct request *request;
    struct read_aim aim;
    uint32_t touches;
    api_render_fn render; /* of a call; NULL for a read */
    struct work work;
    struct long_read_result result;
};

/* Look for @r, whose answer is kept under @key (borrowed for as long as @r lives; empty: it is for
 * nobody else) and whose keys @g watches already. @r waits with @type, and resumes within this call
 * only if there is no thread to be had: then the answer is 503. */
void long_read_begin(struct request *r,
                     struct slice key,
                     struct group *g,
                     const struct read_aim *aim,
                     const struct wait_type *type);
/* Write a body by @render, which api_reply_render() describes, for other than an answer to @r.
 * @r may resume within this call. */
void long_read_render(struct request *r, api_render_fn render, const struct wait_type *type);
/* If an equal read waits, have @r answered with it. False: none does. */
bool long_read_join(struct request *r,
                    struct slice key,
                    const struct read_aim *aim,
                    const struct wait_type *type);

#endif
