/* The thread polls four times a second. A task is due after a change of the cluster or of a
 * subscribed record, and after its interval. The main thread also runs the tasks, at the start and
 * for a reload, so a lock protects all state. */
#include "agent/reconciler/reconciler.h"

#include <stdlib.h>
#include <string.h>

#include "agent/reconciler/tasks.h"
#include "base/clock.h"
#include "base/clock_boot.h"
#include "base/hash.h"
#include "base/jump_filter.h"
#include "base/log/log.h"
#include "base/log/problems.h"
#include "base/log/task_metric.h"
#include "base/worker.h"

enum {
    POLL_MS = 250,
    RETRY_MS = 1000,
    FAST_RETRIES = 10,         /* later retries wait for a change or for TASK_INTERVAL_MS */
    TOLERATED_FAILURES = 5,    /* before a problem; a replaced server fails for a moment */
    FAILURES_PER_WARNING = 60, /* while the error stays the same */
    ATTEMPTS_MAX = 3           /* of a start or a reload */
};

enum { ON_EVERY_SERVER = 0, ON_LEADER = 1, FAILS_START = 2, FAILS_RELOAD = 4 };

static const struct task {
    const char *name;
    unsigned flags;
    int (*run)(struct task_context *c, struct errmsg *e);
    uint64_t (*interval_ms)(const struct task_context *c); /* NULL: TASK_INTERVAL_MS */
} tasks[] = {
    /* On a new server, this write also makes the store catch up before the other tasks read it. */
    {"node", ON_EVERY_SERVER | FAILS_START | FAILS_RELOAD, task_node, NULL},
    {"definitions", ON_EVERY_SERVER | FAILS_RELOAD, task_definitions, NULL},
    {"registrations", ON_EVERY_SERVER, task_registrations, NULL},
    {"import", ON_EVERY_SERVER, task_import, NULL},
    {"autopilot", ON_LEADER, task_autopilot, NULL},
    {"acl", ON_EVERY_SERVER | FAILS_START, task_acl, NULL},
    {"maintenance", ON_LEADER, task_maintenance, task_maintenance_interval_ms},
    {"servers", ON_LEADER, task_servers, task_servers_interval_ms},
    {"imported_checks", ON_LEADER, task_imported_checks, task_imported_checks_interval_ms},
    {"last_resort", ON_LEADER, task_last_resort, NULL},
};
enum { TASKS = sizeof tasks / sizeof tasks[0], SUBSCRIPTIONS = 3 };

struct task_status {
    uint64_t changes; /* the reconciler's count when the last run began */
    uint64_t ended_ms;
    uint64_t failures; /* consecutive */
    struct errmsg error;
};

struct subscription {
    struct reg_sub sub;
    uint64_t *changes;
};

struct reconciler {
    struct worker worker;
    pthread_mutex_t lock;
    struct task_context context;
    struct task_status status[TASKS];
    struct subscription subscriptions[SUBSCRIPTIONS];
    uint64_t changes; /* counts the changes of the cluster and of subscribed records */
    uint64_t view_hash;
    struct jump_filter jumps;
};

static void on_record_changed(struct reg_sub *sub)
{
    ++*container_of(sub, struct subscription, sub)->changes;
}

/* Hashes the fields of the view that affect the catalog. */
static uint64_t reconciler_hash_view(const struct reg_cluster_view *view)
{
    uint64_t hash = hash64(HASH64_INIT, slice_of((const char *)&view->leader_id, sizeof(uint64_t)));
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        const uint64_t fields[] = {s->raft_id, s->status, s->unavailable, s->has_acls, s->denies};
        hash = hash64(hash, slice_of((const char *)fields, sizeof fields));
        hash = hash64(hash, slice_str(s->name));
    }
    return hash;
}

static void reconciler_read_view(struct task_context *c)
{
    const uint64_t term = c->view.term;
    bool leads = false;
    c->options.cluster->view(c->options.cluster, &c->view);
    leader_proposer_init(&c->leader, c->options.proposer, c->view.term);
    for (unsigned i = 0; i < c->view.n; i++) {
        leads = leads || (c->view.servers[i].self && c->view.servers[i].leader);
    }
    if (!leads) {
        c->leader_since_ms = 0;
    } else if (c->leader_since_ms == 0 || c->view.term != term) {
        c->leader_since_ms = clock_mono_ms();
    }
}

static void reconciler_read_acl_mode(struct task_context *c)
{
    const struct acl_agreed before = c->acl_mode;
    reg_read_begin(c->reader);
    acl_agreed(c->reader, &c->acl_mode);
    reg_read_end(c->reader);
    if (!c->acl_mode.told) {
        c->acl_mode.told = before.told;
        c->acl_mode.allow = before.allow;
    }
}

static void refresh_context(struct reconciler *r)
{
    const int64_t wall_ns = clock_wall_ns();
    const int64_t steady_ns = (int64_t)clock_boot_ms() * 1000000;
    (void)jump_filter_update(&r->jumps, wall_ns, steady_ns); /* the filter is not stored */
    r->context.wall_ns = jump_filter_time(&r->jumps, wall_ns, steady_ns);
    reconciler_read_view(&r->context);
    const uint64_t hash = reconciler_hash_view(&r->context.view);
    r->changes += hash != r->view_hash;
    r->view_hash = hash;
    reg_reader_sync(r->context.reader);
    reconciler_read_acl_mode(&r->context);
}

static bool reconciler_is_due(const struct reconciler *r,
                              const struct task *task,
                              const struct task_status *status)
{
    const uint64_t elapsed_ms = clock_mono_ms() - status->ended_ms;
    const bool changed = status->changes != r->changes;
    if (status->failures > 0) {
        return elapsed_ms >=
               (changed || status->failures < FAST_RETRIES ? RETRY_MS : TASK_INTERVAL_MS);
    }
    return changed ||
           elapsed_ms >= (task->interval_ms ? task->interval_ms(&r->context) : TASK_INTERVAL_MS);
}

static int reconciler_run_task(struct reconciler *r,
                               const struct task *task,
                               struct task_status *status)
{
    const bool applies = (task->flags & ON_LEADER) == 0 || r->context.leader_since_ms != 0;
    struct errmsg error = {""};
    status->changes = r->changes;
    const int rc = applies ? task->run(&r->context, &error) : 0;
    if (rc != 0 && (status->failures % FAILURES_PER_WARNING == 0 ||
                    strcmp(error.text, status->error.text) != 0)) {
        log_warn("agent", "Failed to update the catalog, retrying: task=%s error=%s", task->name,
                 error.text);
    } else if (rc == 0 && applies && status->failures > 0) {
        log_info("agent", "A background task has recovered: task=%s", task->name);
    }
    if (rc != 0 && status->failures < TOLERATED_FAILURES) {
        task_set_failing(task->name, true);
    } else if (status->failures > 0) {
        task_set_error(task->name, rc != 0 ? error.text : NULL);
    }
    status->failures = rc == 0 ? 0 : status->failures + 1;
    status->error = error;
    status->ended_ms = clock_mono_ms();
    refresh_context(r); /* the task may have waited through a stall or an election */
    return rc;
}

static uint64_t run_due_tasks(struct worker *worker)
{
    struct reconciler *r = container_of(worker, struct reconciler, worker);
    pthread_mutex_lock(&r->lock);
    refresh_context(r);
    for (size_t i = 0; i < TASKS && !worker_is_stopping(worker); i++) {
        if (r->context.view.leader_id != 0 && reconciler_is_due(r, &tasks[i], &r->status[i])) {
            (void)reconciler_run_task(r, &tasks[i], &r->status[i]); /* it reports its error */
        }
        /* The task cannot run without a leader, which is the problem to report. */
        if (r->context.view.leader_id == 0 && r->status[i].failures > 0) {
            problem_clear(CONDITION_TASK_FAILING, slice_str(tasks[i].name));
        }
    }
    pthread_mutex_unlock(&r->lock);
    return clock_mono_ms() + POLL_MS;
}

/* A leader repeats a decision that became stale, so that a slow disk does not fail a start. */
static int reconciler_run_task_now(struct reconciler *r, size_t i, struct errmsg *e)
{
    for (unsigned attempt = 1; r->context.view.leader_id != 0; attempt++) {
        const bool led = r->context.leader_since_ms != 0;
        const int rc = reconciler_run_task(r, &tasks[i], &r->status[i]);
        if (rc != E_NOTLEADER || !led || attempt == ATTEMPTS_MAX) {
            return rc == 0 ? 0 : err_set(e, rc, "%s", r->status[i].error.text);
        }
    }
    return err_set(e, E_NOTLEADER, "No cluster leader");
}

/* Runs the tasks until one with the flag @required fails. The thread runs the remaining ones. */
static int run_all_tasks(struct reconciler *r, unsigned required, struct errmsg *e)
{
    r->changes++;
    refresh_context(r);
    for (size_t i = 0; i < TASKS; i++) {
        const bool is_required = (tasks[i].flags & required) != 0;
        const int rc = reconciler_run_task_now(r, i, is_required ? e : NULL);
        if (rc != 0 && is_required) {
            return rc;
        }
    }
    return 0;
}

int reconciler_run(struct reconciler *r, struct errmsg *e)
{
    pthread_mutex_lock(&r->lock);
    const int rc = run_all_tasks(r, FAILS_START, e);
    pthread_mutex_unlock(&r->lock);
    return rc;
}

int reconciler_reload(struct reconciler *r, const struct config *config, struct errmsg *e)
{
    pthread_mutex_lock(&r->lock);
    r->context.config = *config;
    r->context.definitions.node_index = 0;
    const int rc = run_all_tasks(r, FAILS_RELOAD, e);
    pthread_mutex_unlock(&r->lock);
    return rc;
}

/* The subscriptions are lazy: they wake no thread, and fire in reg_reader_sync(). */
static int reconciler_subscribe(struct reconciler *r)
{
    struct reg_watch *watch = reg_reader_watch(r->context.reader);
    struct subscription *all = r->subscriptions;
    for (size_t i = 0; i < SUBSCRIPTIONS; i++) {
        all[i] = (struct subscription){{.touched = on_record_changed, .lazy = true}, &r->changes};
        list_init(&all[i].sub.link);
    }
    int rc = reg_watch_add(watch, &all[0].sub, REG_W_NODE, slice_str(r->context.config.node_name));
    rc = rc == 0 ? reg_watch_add(watch, &all[1].sub, REG_W_SERVICE, SLICE_LIT("consul")) : rc;
    return rc == 0 ? reg_watch_add(watch, &all[2].sub, REG_W_ACL_POLICIES, slice_of(NULL, 0)) : rc;
}

int reconciler_new(struct reconciler **out, const struct reconciler_options *o, struct errmsg *e)
{
    struct reconciler *r = calloc(1, sizeof *r);
    if (r == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    worker_init(&r->worker, run_due_tasks);
    (void)pthread_mutex_init(&r->lock, NULL); /* fails only for invalid attributes */
    r->context.config = *o->config;
    int rc = reg_reader_open(o->store, NULL, NULL, &r->context.reader);
    rc = rc == 0 ? reconciler_subscribe(r) : rc;
    if (rc != 0) {
        reconciler_stop(r);
        return err_set(e, rc, "cannot open a store reader: %s", err_text(rc));
    }
    r->context.options = *o;
    for (size_t i = 0; i < TASKS; i++) {
        task_set_failing(tasks[i].name, false);
    }
    *out = r;
    return 0;
}

int reconciler_start(struct reconciler *r, struct errmsg *e)
{
    const int rc = worker_start(&r->worker, "reconciler");
    return rc == 0 ? 0 : err_set(e, rc, "cannot start the thread of the reconciler");
}

void reconciler_stop(struct reconciler *r)
{
    if (r == NULL) {
        return;
    }
    worker_stop(&r->worker);
    if (r->context.reader != NULL) {
        for (size_t i = 0; i < SUBSCRIPTIONS; i++) {
            reg_watch_remove(reg_reader_watch(r->context.reader), &r->subscriptions[i].sub);
        }
        reg_reader_close(r->context.reader);
    }
    (void)pthread_mutex_destroy(&r->lock); /* no thread holds it */
    registrations_free(r->context.options.registrations);
    free(r);
}
