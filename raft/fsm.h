/* The state-machine thread: applies committed entries to the store, the only one to write it.
 *
 * Owns a ring of entries. The core pushes copies; the thread takes all that waits into one
 * transaction (reg_apply for each, one reg_commit), then answers the proposals behind them.
 *
 * Bounds: the core stops proposing at FSM_SOFT entries that the store has not committed yet. A push
 * beyond FSM_HARD entries or FSM_HARD_BYTES waits until some are committed; that happens in replay
 * at start-up, and on a follower whose store cannot keep up. */
#ifndef RAFT_FSM_H_
#define RAFT_FSM_H_

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "base/owner.h"
#include "base/slice.h"
#include "raft/compactor.h"
#include "raft/reclaim.h"
#include "registry/core/store.h"
#include "registry/port.h"

enum {
    FSM_SOFT = 32,
    FSM_HARD = 1024,
    FSM_HARD_BYTES = 16 * 1024 * 1024,
    FSM_TXN_BYTES = 4 * 1024 * 1024, /* entries joined into one transaction, but at least one */
    /* A checkpoint begins when a start would replay more: */
    FSM_REPLAY_BYTES = 48 * 1024 * 1024,
    FSM_REPLAY_ENTRIES = 65536
};

struct fsm {
    struct owner core; /* the thread that may call what is "core only"; it takes this */
    /* Private. */
    struct reg *store;
    void (*progress)(void *arg);
    void *progress_arg;
    pthread_t thread;
    struct owner writer; /* of the store: the thread */
    pthread_mutex_t lock;
    pthread_cond_t more;    /* for the thread */
    pthread_cond_t changed; /* for threads that wait to push, or for an index */
    struct list entries;
    size_t count; /* pushed and not committed */
    size_t bytes;
    uint64_t pushed; /* index of the newest entry pushed; 0 before */
    uint64_t committed;
    atomic_bool is_behind; /* pushed > committed; written under the lock, read without it */
    uint64_t notify_at;    /* call progress() when this is committed; UINT64_MAX: never */
    char *install;         /* a received state to put in place; NULL: none */
    int install_status;    /* of the last one */
    struct errmsg install_why;
    bool was_full;
    bool stopping;
    struct reg_result *results;
    struct reclaim reclaim;
    struct compactor compactor;
    uint64_t durable;       /* reg_durable_index() when it was last looked at, ... */
    size_t undurable_bytes; /* ... and what was applied since it moved */
    size_t undurable_entries;
    unsigned metric_apply, metric_restore; /* series */
    uint64_t idle_ns;                      /* the total of the thread's completed waits */
    uint64_t idle_since_ns;                /* the start of its current wait, or 0 */
};

/* Entries up to @committed are in the store. @progress is called, on any thread, when fsm_full()
 * has become false, when the store has reached the index of fsm_notify(), and when an install has
 * ended. Returns 0 or E_NOMEM. */
int fsm_start(struct fsm *fsm,
              struct reg *store,
              uint64_t committed,
              void (*progress)(void *arg),
              void *progress_arg);
/* Apply what was pushed, then end the thread. */
void fsm_stop(struct fsm *fsm);

/* Core only. Copies @entry; takes the @n proposals out of @proposals (NULL when there are none: the
 * entry came from another server or from the log), one for each command. The process ends when
 * there is no memory. */
void fsm_push(struct fsm *fsm,
              uint64_t index,
              uint64_t term,
              struct slice entry,
              struct list *proposals,
              unsigned n);
/* Any thread: should the core hold back? */
bool fsm_full(struct fsm *fsm);
/* Returns true if readers of the store cannot see every pushed entry yet. Any thread may call it,
 * and it takes no lock. */
bool fsm_is_behind(struct fsm *fsm);

/* Core only: up to where the store holds everything, when the library has applied up to @applied.
 * Barriers and changes of the configuration carry no command and are never pushed, so once all that
 * was pushed is committed it is @applied that counts, not the last command. */
uint64_t fsm_reached(struct fsm *fsm, uint64_t applied);

/* Core only: call progress() once @index is committed to the store (at once, if it is); for an
 * @index beyond all that was pushed, once that is committed. */
void fsm_notify(struct fsm *fsm, uint64_t index);

/* Core only, one at a time: when all that was pushed is applied, replace the store's state by the
 * received copy @path, which is taken over (reg_install); then call progress(). */
void fsm_install(struct fsm *fsm, char *path);
/* Core only: false while an install is under way; else how the last one went. */
bool fsm_installed(struct fsm *fsm, int *status, struct errmsg *why);

/* Any thread but the state machine's, as the next: sleep until @index, which was pushed, is
 * committed to the store. */
void fsm_wait(struct fsm *fsm, uint64_t index);
/* Sleep until all that was pushed so far is committed. */
void fsm_drain(struct fsm *fsm);
/* Any thread. */
uint64_t fsm_committed(struct fsm *fsm);

/* Returns the total time for which the thread has waited for work. Any thread. */
uint64_t fsm_idle_ns(struct fsm *fsm);

#endif
