/* The order of a weighted round robin.
 *
 * The user lays its weights end to end on a line of length `total`. Each turn advances by about
 * 0.618 of that length. The step is coprime to the length, so `total` turns visit each point once,
 * and consecutive turns are far apart. The number of turns determines the point, so a resize to the
 * same length does not disturb the order. Pure. */
#ifndef CLIENT_ROUND_ROBIN_H_
#define CLIENT_ROUND_ROBIN_H_

#include <stdint.h>

struct round_robin {
    uint64_t turns; /* initialize it with a random number below 2^63 */
    uint64_t total, step, point;
};

/* Sets the length of the line, which can be 0. */
void round_robin_resize(struct round_robin *r, uint64_t total);

/* Returns the next point, which is less than `total`. The line must not be empty. */
static inline uint64_t round_robin_next(struct round_robin *r)
{
    const uint64_t point = r->point;
    r->turns++;
    r->point += r->step;
    r->point -= r->point >= r->total ? r->total : 0;
    return point;
}

#endif
