/* A thread passes a gate's mutex to enter it. The forking thread holds that mutex across fork(),
 * and polls until the gate is empty. A read-write lock would not do: the child cannot release one
 * that readers still hold after a timeout.
 *
 * Lookups have their own gate, which is closed first, so that heartbeats continue while fork()
 * waits for a lookup. */
#include "client/fork_guard.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <time.h>

#include "base/clock.h"

enum {
    WORK_MS = 5000, /* only a hanging file system delays work this long */
    FORK_MS = 1000, /* after that, another fork handler probably waits for the library */
    POLL_NS = 100 * 1000,
};

struct gate {
    pthread_mutex_t entrance;
    atomic_uint inside;
    _Atomic uint64_t last_entry_ms;
};

static const struct timespec poll_pause = {.tv_nsec = POLL_NS};
static _Atomic uint64_t overdue_ms; /* from this time, threads pass the closed gates; 0: never */
static struct gate work_gate = {.entrance = PTHREAD_MUTEX_INITIALIZER};
static struct gate lookup_gate = {.entrance = PTHREAD_MUTEX_INITIALIZER};
static atomic_uint generation;
static _Thread_local unsigned work_depth;

static void gate_enter(struct gate *gate)
{
    bool locked = false;
    for (;;) {
        const uint64_t limit_ms = atomic_load(&overdue_ms);
        locked = pthread_mutex_trylock(&gate->entrance) == 0;
        if (locked || (limit_ms != 0 && clock_mono_ms() >= limit_ms)) {
            break;
        }
        (void)nanosleep(&poll_pause, NULL); /* a shorter pause does no harm */
    }
    atomic_fetch_add(&gate->inside, 1);
    atomic_store(&gate->last_entry_ms, clock_mono_ms());
    if (locked) {
        (void)pthread_mutex_unlock(&gate->entrance);
    }
}

/* Stops further entries, and waits until the gate is empty or its last entry is @limit_ms old. */
static void gate_close(struct gate *gate, uint64_t limit_ms)
{
    (void)pthread_mutex_lock(&gate->entrance);
    while (atomic_load(&gate->inside) > 0 && clock_mono_ms() < gate->last_entry_ms + limit_ms) {
        (void)nanosleep(&poll_pause, NULL); /* a shorter pause does no harm */
    }
}

static void before_fork(void)
{
    gate_close(&lookup_gate, FORK_GUARD_LOOKUP_MS);
    gate_close(&work_gate, WORK_MS);
    atomic_store(&overdue_ms, clock_mono_ms() + FORK_MS);
}

static void open_gates(void)
{
    atomic_store(&overdue_ms, 0);
    (void)pthread_mutex_unlock(&work_gate.entrance);
    (void)pthread_mutex_unlock(&lookup_gate.entrance);
}

static void after_fork_in_child(void)
{
    atomic_store(&work_gate.inside, work_depth > 0 ? 1 : 0);
    atomic_store(&lookup_gate.inside, 0);
    atomic_fetch_add(&generation, 1);
    open_gates();
}

/* A registration on first use could itself be interrupted by a fork in another thread. */
__attribute__((constructor)) static void fork_guard_install(void)
{
    (void)pthread_atfork(before_fork, open_gates, after_fork_in_child); /* needs only memory */
}

void fork_guard_enter(void)
{
    if (work_depth++ == 0) {
        gate_enter(&work_gate);
    }
}

void fork_guard_leave(void)
{
    if (--work_depth == 0) {
        atomic_fetch_sub(&work_gate.inside, 1);
    }
}

void fork_guard_begin_lookup(void)
{
    gate_enter(&lookup_gate);
}

void fork_guard_end_lookup(void)
{
    atomic_fetch_sub(&lookup_gate.inside, 1);
}

unsigned fork_guard_generation(void)
{
    return atomic_load(&generation);
}
