/* Starts threads, and waits on condition variables by the monotonic clock. */
#ifndef BASE_THREAD_H_
#define BASE_THREAD_H_

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

/* Starts a thread that runs @run(@arg) and receives no signal that is sent to the process. @name
 * has at most 15 bytes; with NULL, the thread inherits its name. Returns false and sets errno if
 * the system cannot create a thread. */
bool thread_start(pthread_t *t, const char *name, void *(*run)(void *), void *arg);

/* Initializes a condition variable for thread_wait(). Returns false if that fails. */
bool thread_cond_init(pthread_cond_t *c);

/* Waits for @c until clock_mono_ms() reaches @until_ms. Returns false after the timeout. */
bool thread_wait(pthread_cond_t *c, pthread_mutex_t *m, uint64_t until_ms);

#endif
