/* For api/http/ only: one evaluation of a read: what does the store say now, and is it news? */
#ifndef API_HTTP_READ_EVALUATE_H_
#define API_HTTP_READ_EVALUATE_H_

#include "api/http/request/request.h"

/* What an evaluation is for. */
struct read_aim {
    uint64_t above; /* the index that is known; 0: the content is wanted, whatever the index */
    bool moved;     /* any other index is news, not only a higher one */
    bool quiet;     /* a mere signal is none (struct api_resource) */
};

/* Do the indexes of @r's endpoint have no order? Then each other one is news. */
bool read_is_unordered(const struct request *r);
/* Returns true if the client of @r accepts gzip. Without a client, @r is evaluated for the blocking
 * queries of the group @key, and one of their clients is enough. */
bool read_wants_gzip(const struct request *r, struct slice key);
/* Returns true if @x, which can be NULL, accepts gzip, but @cached is uncompressed and too large to
 * compress on the loop. The read is then evaluated again. */
bool read_lacks_gzip(const struct exchange *x, const struct answer *cached);

/* On the loop. Returns the answer, which is kept under @key if it may be; or NULL, if there is no
 * news. *@cut: it would take too long here. Then there is no answer, and of *@res only the watch
 * keys count. */
struct answer *read_evaluate_on_loop(struct request *r,
                                     struct slice key,
                                     const struct read_aim *aim,
                                     struct api_resource *res,
                                     bool *cut);
/* On a thread (api/http/read/long_read.c), without a bound. Returns the answer, or NULL if there is no
 * news; *@res is filled in either way. */
struct answer *read_evaluate_on_thread(struct request *r,
                                       const struct read_aim *aim,
                                       struct api_resource *res);
/* 200 with what @render writes in a bracket. On the loop: NULL if that would take too long. */
struct answer *read_render(struct request *r, api_render_fn render);
/* Keep @answer under @key, if it may be kept; nothing of @res has changed since the evaluation. */
void read_keep(struct request *r,
               struct slice key,
               struct answer *answer,
               const struct api_resource *res);

#endif
