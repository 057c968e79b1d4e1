/* For api/http/ only: reads: answered now, or parked until there is news. read_evaluate.h asks the
 * store, read_wake.c wakes the parked ones. */
#ifndef API_HTTP_READ_H_
#define API_HTTP_READ_H_

#include "api/http/read/blocking.h"
#include "api/http/read/read_evaluate.h"

/* Answer the read @r now or later, or park its connection; @r is not the caller's any more. */
void read_run(struct request *r);
/* The same for a read that may be answered from the store as it is. */
void read_answer_or_park(struct request *r);
/* Consul takes a stale read to the leader when its own state is too old: the answer is then not a
 * stale one. */
void read_settle_level(struct api_loop *a, struct read_options *o);

/* Returns true if this server has no state yet, or one older than @max_stale_ns (0: no limit). */
bool read_is_too_stale(struct api_loop *a, int64_t max_stale_ns);

enum read_index_origin {
    READ_INDEX_KNOWN,  /* the store has reached it */
    READ_INDEX_AHEAD,  /* above a store that may lag, so it may be from another server */
    READ_INDEX_FOREIGN /* above a current store, so it is from another cluster */
};
/* Classifies an index that the client of @r has sent. Unless @r is a stale read, it must have
 * passed the read barrier. */
enum read_index_origin read_index_origin(struct request *r, uint64_t index);

/* The body kept under exactly this target, for clients with the sender's rights, if it may go out
 * now; else NULL. Borrowed, until anything else is done with the loop. It counts as read by
 * the client of @x. */
struct answer *read_cached(struct api_loop *a,
                           const struct http_head *head,
                           const struct exchange *x);

/* ---- read_wake.c ---- */

/* If the rights of a waiting client have changed, it is answered in the next turns. */
void read_recheck_rights(struct api_loop *a);
/* Checks of a current store after which it has everything that was committed when a query came. */
enum { READ_AHEAD_CHECKS = 2 };
/* Answers the queries of READ_INDEX_AHEAD whose index the store lacks after it has caught up. Call
 * it once a second. */
void read_recheck_ahead(struct api_loop *a);
/* Ends all blocking queries after each hold timeout without contact with a leader.
 * They would miss changes at a partitioned or stalled server. Call it once a second. */
void read_recheck_leader(struct api_loop *a);
/* Returns true if the read @r fails without a leader. */
bool read_needs_leader(const struct request *r);
/* Evaluate parked reads that a change has touched, answer woken and overdue ones; a bounded number.
 */
void read_wake_turn(struct api_loop *a);
/* Answer every parked read, for the loop ends. */
void read_wake_all(struct api_loop *a);

#endif
