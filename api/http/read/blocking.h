/* Parked queries: who waits for a resource to move past an index.
 *
 * Equal queries share one *group*: one set of subscriptions, one look at the store and one rendered
 * answer for all. A touched group becomes dirty; the caller takes dirty groups, looks at the store
 * again and tells the group its new index and answer; then it takes the waiters that are due, a
 * bounded number a turn. Waiters also run out of time: a heap gives the next one.
 *
 * Some waiters are also woken for what is no change of their answer (a *signal*, struct
 * api_resource): those of a folder that does not exist, when something near it is written.
 * Thousands of them that ask again at once would take all time of the loop, so all together get
 * BLOCKING_SIGNALS of these answers a second; further ones come as soon as there is room.
 *
 * The module has no timer, reads no clock and sends nothing. A connection embeds its waiter. A
 * group uses about 300 bytes and its name.
 *
 * Invariants: a waiter is in its group and in the heap, or in neither. A waiter that is not being
 * woken has an index at or above its group's, unless the group owes it a signal. A group lives
 * while somebody waits in it or while it is pinned. One loop only. */
#ifndef API_HTTP_BLOCKING_H_
#define API_HTTP_BLOCKING_H_

#include "api/http/request/exchange.h"

struct blocking;
struct group;

enum { BLOCKING_SIGNALS = 1000 }; /* a second: some 3 % of the thread */

/* @watch outlives it; @names_max: bytes of all names. NULL without memory. */
struct blocking *blocking_new(struct reg_watch *watch, uint64_t names_max);
void blocking_free(struct blocking *b); /* nobody may be parked; NULL is fine */

/* The group for the query @key, made if there is none, and pinned: group_unpin() it. NULL without
 * memory, or when the names of all take too much. */
struct group *group_get(struct blocking *b, struct slice key);
/* As group_get(), but NULL when there is none. Not pinned. */
struct group *group_find(struct blocking *b, struct slice key);
/* Whose rights count when the group is looked at: all who wait in it may see the same. The first
 * call counts. NULL: ACLs are off. */
void group_set_who(struct group *g, struct acl_who *who);
struct acl_who *group_who(const struct group *g);
void group_pin(struct group *g);
void group_unpin(struct group *g);
struct slice group_key(const struct group *g);
/* The resource's index as of the last look; 0 before it. */
uint64_t group_index(const struct group *g);
/* True when something was touched since the last look, or a look is under way elsewhere. */
bool group_dirty(const struct group *g);
/* Grows with each touch: for who looks without waiting. */
uint32_t group_touches(const struct group *g);
/* What @g waits for was not there at the last look. */
bool group_missing(const struct group *g);
void group_set_missing(struct group *g, bool missing);
/* Returns true if a client that waits in @g accepts gzip. Each waiter must be in an exchange. */
bool group_accepts_gzip(const struct group *g);
/* Look at the group again, whatever was touched. */
void group_mark(struct group *g);
/* A look at @g goes on elsewhere (api/http/read/long_read.h) until group_back(): @g is not handed out as
 * dirty meanwhile, but afterwards if it was touched. */
void group_away(struct group *g);
void group_back(struct group *g);

/* A client that waits in @g has an index from before a signal, which it was not told of yet. */
void group_owe(struct group *g);
bool group_owes(const struct group *g);

/* After a look: subscribe to the keys of @res anew. Without memory the group stays dirty and is
 * looked at again each turn. */
void group_subscribe(struct group *g, const struct api_resource *res);
/* After a look: the index has become @index (the group's own, if nothing moved). With @answer, wake
 * all waiters whose index is below, or simply @all: blocking_take_woken() hands them out with it.
 */
void group_set(struct group *g, uint64_t index, struct answer *answer, bool all);

/* Make @w wait in @g until the index exceeds @index, or until @deadline_ms. */
void waiter_park(struct group *g, struct waiter *w, uint64_t index, uint64_t deadline_ms);
/* Take @w out; harmless when it is not parked. May free its group. */
void waiter_unpark(struct waiter *w);

/* The next dirty group, pinned, no longer dirty; NULL when there is none. */
struct group *blocking_take_dirty(struct blocking *b);
/* Likewise the next one that was only signalled to, if there is room for its waiters now. */
struct group *blocking_take_signalled(struct blocking *b, uint64_t now_ms);
/* Is there room for answers that are only signals? @n of them went out. */
bool blocking_has_room(const struct blocking *b, uint64_t now_ms);
void blocking_take_room(struct blocking *b, uint64_t now_ms, uint64_t n);
/* The next waiter to be answered with *@answer (a reference the caller now owns), unparked; NULL
 * when there is none. */
struct waiter *blocking_take_woken(struct blocking *b, struct answer **answer);
/* A waiter whose time is up, still parked; NULL when there is none. */
struct waiter *blocking_due(struct blocking *b, uint64_t now_ms);
/* The time of those for whom @still is false is up. */
void blocking_hurry(struct blocking *b, bool (*still)(void *arg, struct waiter *w), void *arg);
/* When the next waiter runs out of time, or there is room for a signal; UINT64_MAX: never. */
uint64_t blocking_deadline(const struct blocking *b);
/* True when one of the three has something. */
bool blocking_has_work(const struct blocking *b, uint64_t now_ms);
size_t blocking_count(const struct blocking *b);
/* The memory of the answers whose waiters have not all been handed out yet. */
size_t blocking_answer_bytes(const struct blocking *b);

#endif
