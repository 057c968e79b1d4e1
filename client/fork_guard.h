/* Keeps fork() from copying a lock that one of the library's threads holds.
 *
 * The resolver, OpenSSL and other parts of the C library have process-wide locks, and a child has
 * no thread that would release an inherited one. The library uses those parts only inside a guard.
 * fork() waits until no thread is inside, and no thread enters until fork() has returned. If
 * that takes more than a second, threads enter anyway, because a fork handler of the program may be
 * waiting for one of them.
 *
 * Any thread may call these functions. It must not hold a mutex when it enters a guard. */
#ifndef CLIENT_FORK_GUARD_H_
#define CLIENT_FORK_GUARD_H_

/* A lookup that takes longer is waiting for a name server, and holds no lock while it does. */
enum { FORK_GUARD_LOOKUP_MS = 1000 };

/* These enclose work that neither waits for the network nor runs a callback. Calls may nest. */
void fork_guard_enter(void);
void fork_guard_leave(void);

/* These enclose a name lookup. fork() waits for it until FORK_GUARD_LOOKUP_MS after its start, so
 * that a DNS outage does not block the program. Another thread may end the lookup. */
void fork_guard_begin_lookup(void);
void fork_guard_end_lookup(void);

/* Returns a number that is different in a child of fork(). Unlike getpid(), it needs no system
 * call. */
unsigned fork_guard_generation(void);

#endif
