/* The background thread of a client and its tasks. A task asks one request after the other, for
 * ever or once; the loop finds a server that answers, and rests when none does.
 *
 * Owns the thread, all connections and the time at which each task is due. Knows nothing of what is
 * asked.
 *
 * One lock guards everything here and in the tasks. Hooks run in the thread with the lock held, and
 * must not wait; for a callback of the user they let it go with loop_callback(). The thread is
 * inside the fork guard whenever it holds the lock.
 *
 * Bounds: TASKS_MAX tasks; KEPT_MAX idle connections; one exchange for each task. */
#ifndef CLIENT_LOOP_H_
#define CLIENT_LOOP_H_

#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/list.h"
#include "base/net/credentials.h"
#include "base/rand.h"
#include "client/exchange.h"
#include "client/request.h"
#include "client/rollcall.h"
#include "client/servers.h"

enum { TASKS_MAX = 1024, KEPT_MAX = 8 };
enum { THROTTLED_MAX = KEPT_MAX }; /* concurrent requests of the tasks with is_throttled */
#define TASK_RESTS UINT64_MAX

struct task;

struct task_kind {
    /* Write into @r what to ask of @to now. False: nothing; then due_ms says when to try again. */
    bool (*ask)(struct task *t, const struct server *to, struct request *r, uint64_t now_ms);
    /* An answer of any status has come. Sets due_ms. False: this server cannot do it now, so
     * another is asked. */
    bool (*answered)(struct task *t, const struct answer *a, uint64_t now_ms);
    /* A try has failed, and due_ms says when the next comes; may change that. @code is
     * ROLLCALL_ETIMEOUT, _ELIMIT (the answer is too large) or _EUNKNOWN (a request that may go out
     * only once did). */
    void (*failed)(struct task *t, int code, const char *why, uint64_t now_ms);
    /* Closes the task for rollcall_free(), or sets its close_by_ms. Not for tasks that end by
     * themselves. */
    void (*end)(struct task *t);
    /* Nothing refers to the task any more. Without the lock. */
    void (*free)(struct task *t);
};

/* The result of an asynchronous call. The loop delivers it once: after it has freed the task, or
 * earlier if a hook sets is_ready. */
struct completion {
    struct rollcall_result result; /* set by hooks */
    bool is_ready;
    /* Runs as a hook if rollcall_free() cancels the call. It must set the task's close_by_ms, or
     * close it. If it is NULL, the loop closes the task. */
    void (*cancel)(struct task *t);
    /* private */
    bool is_pending;
    rollcall_done_fn *done; /* may be NULL */
    void *arg;
};

struct task {
    const struct task_kind *kind;
    struct loop *loop;
    uint64_t due_ms; /* when to ask, by clock_mono_ms(); TASK_RESTS: not before task_poke() */
    bool closing;    /* set by hooks, or task_close(): the loop lets go of it */
    /* By clock_boot_ms(); 0: none. From then on the task is due, even if a request is under way. */
    uint64_t lease_end_ms;
    /* By clock_mono_ms(); 0: none. Then the loop cancels its request, reports that as a failure and
     * closes the task. */
    uint64_t close_by_ms;
    unsigned failures; /* consecutive; hooks only read it */
    /* Set by hooks: the response only prepares the next request, so it does not end a backoff. */
    bool is_preparing;
    uint64_t
        next_server; /* set by hooks: the next request goes to this server; 0: the current one */
    bool follows_server; /* set by hooks: it is due when a server closes an idle connection */
    bool fresh;          /* the last request failed on a kept connection; hooks only read it */
    bool is_throttled;   /* it waits, oldest first, while THROTTLED_MAX such tasks are busy */
    struct completion completion;
    /* private */
    struct list link;
    struct exchange x;
    bool busy;          /* an exchange goes on */
    bool parked;        /* one that may take long */
    bool once;          /* one that must not be repeated */
    bool probed;        /* one that waits so long that its server is probed */
    uint64_t probed_ms; /* when the last probe of its server ended */
    bool poked;
    bool interrupted;
    int slot;   /* in loop->polls; -1: none */
    bool *gone; /* set when the loop has let go */
};

struct loop {
    pthread_mutex_t lock;
    pthread_cond_t changed; /* a task has gone, or has got something that somebody may wait for */
    struct credentials *credentials; /* borrowed, as the next */
    const char *datacenter;          /* may be NULL */
    const char *server_name;  /* whose certificate all servers have; NULL: each its own name's */
    struct tls_identity *tls; /* that of the credentials; NULL: no server speaks HTTPS */
    void (*log)(void *arg, const char *line);
    void *log_arg;
    struct servers servers;
    /* private */
    pthread_t thread;
    pid_t pid;
    int wake; /* eventfd */
    bool stopping;
    bool is_canceling;  /* loop_cancel_calls() has begun */
    unsigned n_pending; /* completions whose callback has not returned */
    struct rng random;
    struct list tasks;
    unsigned n_tasks;
    uint64_t answering;               /* the id of the server that answered last; 0: none does */
    bool told;                        /* ... and the user's log says so */
    char distrust[EXCHANGE_WHY_SIZE]; /* the last trouble of TLS since then; "": none */
    struct {
        struct connection connection;
        uint64_t server;
    } kept[KEPT_MAX];
    unsigned n_kept;
    struct exchange probe; /* a readiness probe; its server is 0 while there is none */
    bool probe_logged;     /* a failed probe is in the log, and none has passed since */
    struct pollfd polls[2 + KEPT_MAX + TASKS_MAX];
};

/* Start the thread. The caller has set the public fields from credentials to log_arg; @l->servers
 * begins here with @addresses, which all speak HTTPS if @https. */
int loop_start(struct loop *l, const char *addresses, bool https, struct rollcall_error *e);

/* Waits until all tasks have closed, and stops the thread. Each task must be closing or have a
 * close_by_ms. A pending name lookup is not awaited beyond @deadline_ms. */
void loop_stop(struct loop *l, uint64_t deadline_ms);

/* 0 if the caller may use @l, and, if @waits, may wait for its thread; else ROLLCALL_EPLACE. */
int loop_usable(struct loop *l, bool waits, struct rollcall_error *e);

/* Give @t, of which kind and due_ms are set, to the loop, without the lock. ROLLCALL_ELIMIT: there
 * are too many; then it is still the caller's. */
int task_start(struct loop *l, struct task *t, struct rollcall_error *e);

/* Works like task_start(), and calls @done (may be NULL) with the task's completion.
 * ROLLCALL_ECANCELED: the client is being freed. */
int task_start_async(struct loop *l,
                     struct task *t,
                     rollcall_done_fn *done,
                     void *arg,
                     struct rollcall_error *e);

/* Attaches a new completion with the code 0 to the running task @t, which has none pending. Call it
 * with the lock. ROLLCALL_ECANCELED: the client is being freed. */
int task_add_completion(struct task *t,
                        rollcall_done_fn *done,
                        void *arg,
                        struct rollcall_error *e);

/* Works like task_close(), but returns at once, and calls @done (may be NULL) after the task has
 * been freed. ROLLCALL_EPLACE or ROLLCALL_ECANCELED: the task continues. */
int task_close_async(struct task *t, rollcall_done_fn *done, void *arg, struct rollcall_error *e);

/* Rejects further asynchronous calls, cancels the pending ones, and waits for their callbacks. Call
 * it without the lock. */
void loop_cancel_calls(struct loop *l);

/* Abandons the current request of @t, if any, and makes the task due. Call it with the lock. */
void task_interrupt(struct task *t);

/* Ask soon, whatever due_ms says. With the lock. */
void task_poke(struct task *t);

/* Let go of @t, which is freed by its hook. Returns after that, or, in the thread itself, before.
 * Without the lock. */
void task_close(struct task *t);

/* The first task that still needs its end; NULL: none. Without the lock; for rollcall_free(). */
struct task *loop_first_to_end(struct loop *l);

/* Bracket a callback of the user: the lock is free between them. */
void loop_callback_begin(struct loop *l);
void loop_callback_end(struct loop *l);

/* Write a line to the user's log; with the lock. */
void loop_log(struct loop *l, const char *format, ...) __attribute__((format(printf, 2, 3)));

#endif
