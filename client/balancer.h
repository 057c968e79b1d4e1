/* Selects the instance for each call of a discovery, and avoids instances whose calls fail.
 *
 * One weighted round robin selects a group of the traffic split, and another one selects an
 * instance of that group. Without a split, there is one group. An instance without a share is never
 * picked.
 *
 * A reported failure pauses the instance. After the pause, one pick is a trial. A successful trial
 * resumes the instance, and a failed trial doubles the pause. Other results for a paused instance
 * are ignored, because those calls began earlier. Its group keeps its share until all instances of
 * the group are paused. The other groups then divide that share.
 *
 * If all instances are paused, the one that was paused last receives the calls. Each of its
 * failures lets the next pick try another instance early.
 *
 * The state is one record for each current instance. Any thread may call these functions. */
#ifndef CLIENT_BALANCER_H_
#define CLIENT_BALANCER_H_

#include <stdbool.h>
#include <stdint.h>

#include "client/instances.h"

enum {
    BALANCER_PAUSE_FIRST_MS = 500,
    BALANCER_PAUSE_MAX_MS = 30000,
    BALANCER_TRIAL_MAX_MS = 30000, /* a trial without a result is then replaced */
};

struct balancer;

/* Returns a balancer without a list, or NULL if memory is exhausted. @seed selects the first pick.
 * The balancer reads @clock_ms only while an instance is paused. */
struct balancer *balancer_new(uint64_t seed, uint64_t (*clock_ms)(void));

/* Releases the caller's reference to @b, which may be NULL. Instances that it has returned stay
 * valid, and their reports are ignored. */
void balancer_close(struct balancer *b);

/* Replaces the list with @list, and adds a reference to it. An instance with the same ID, address
 * and port keeps its state. Returns false, and changes nothing, if memory is exhausted. */
bool balancer_update(struct balancer *b, struct instances *list);

/* Returns a new reference to the current list, or NULL before the first update. */
struct instances *balancer_list(struct balancer *b);

/* Returns the next instance, or NULL if none has a share. Release it with rollcall_release(), which
 * this module implements together with rollcall_report_call(). */
const struct rollcall_instance *balancer_pick(struct balancer *b);

#endif
