/* A lock that is given out in the order of asking, for threads that take it again at once: with a
 * mutex the one that waits might never get it. */
#ifndef REGISTRY_TURN_H_
#define REGISTRY_TURN_H_

#include <pthread.h>
#include <stdint.h>

struct turn {
    pthread_mutex_t lock;
    pthread_cond_t over;
    uint64_t next; /* number for the next one to ask */
    uint64_t now;  /* the one whose turn it is */
};

void turn_init(struct turn *t);
void turn_fini(struct turn *t); /* nobody has it, or waits */
void turn_take(struct turn *t);
void turn_give(struct turn *t);

#endif
