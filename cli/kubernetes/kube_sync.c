/* Three threads keep the cache current. The main thread holds the lock and writes.
 *
 * A process has a session only while its cache is current. A process that loses the API server
 * therefore leaves the lock to one that still reaches it, and nothing is written from old lists. */
#include "cli/kubernetes/kube_sync.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/thread.h"
#include "base/vector.h"
#include "cli/kubernetes/kube_status.h"
#include "cli/kubernetes/kube_watch.h"
#include "cli/kv/lock_client.h"
#include "cli/request.h"

enum {
    STEP_MS = 50, /* changes accumulate during this time */
    PAUSE_MIN_MS = 250,
    PAUSE_MAX_MS = 4000,
    REMOVAL_DELAY_MS = 2000,
    OUTDATED_MAX_MS = 5000, /* after this time, a process with an outdated cache ends its session */
    STATUS_INTERVAL_MS = 1000,
    LOCK_WAIT_MS = 1000,
    REGISTRY_TIMEOUT_S = 10,
};

static atomic_bool sync_stopping;

struct kube_sync {
    const struct kube_sync_options *options;
    char node[KUBE_NAME_SIZE], prefix[KUBE_NAME_SIZE], lock_key[KUBE_NAME_SIZE];
    struct kube_cache cache;
    struct kube_cache_state state;
    struct kube_watch watches[KUBE_KINDS];
    struct kube_catalog catalog;
    struct lock_client lock;
    struct lock_client_lease lease;
    bool has_session, is_active, is_reported;
    bool started; /* the checks before the first session have passed */
    int pause_ms; /* after the last error; 0 after a success */
    uint64_t lock_at_ms, scan_at_ms, status_at_ms;
    uint64_t outdated_since_ms;                     /* 0 while the cache is current */
    int64_t outdated_since_ns;                      /* the same by the wall clock */
    json_t *status;                                 /* the one that was written last */
    struct errmsg kubernetes_error, registry_error; /* the ones that were printed last */
};

static void kube_sync_init(struct kube_sync *s,
                           struct cli_call *call,
                           const struct kube_sync_options *options)
{
    *s = (struct kube_sync){.options = options};
    (void)snprintf(s->node, sizeof s->node, "k8s-%s", options->cluster);
    (void)snprintf(s->prefix, sizeof s->prefix, KUBE_KEY_PREFIX "%s", options->cluster);
    (void)snprintf(s->lock_key, sizeof s->lock_key, KUBE_KEY_PREFIX "%s/.lock", options->cluster);
    call->client.progress_s = REGISTRY_TIMEOUT_S;
    s->catalog = (struct kube_catalog){
        .call = call, .cache = &s->cache, .node = s->node, .lock_key = s->lock_key};
    kube_cache_init(&s->cache);
    kube_catalog_init(&s->catalog);
}

static int kube_sync_connect(struct kube_sync *s, struct errmsg *e)
{
    int rc = 0;
    s->catalog.uid = s->state.uid;
    for (enum kube_kind kind = 0; rc == 0 && kind < KUBE_KINDS; kind++) {
        s->watches[kind] = (struct kube_watch){.kind = kind,
                                               .cache = &s->cache,
                                               .selection = &s->options->selection,
                                               .stopping = &sync_stopping};
        rc = kube_api_init(&s->watches[kind].api, &s->options->api, e);
    }
    return rc;
}

/* The session has no lock delay, so its end lets a standby continue immediately. */
static void kube_sync_end_session(struct kube_sync *s)
{
    if (s->has_session) {
        lock_client_close(&s->lock);
    }
    s->has_session = s->is_active = false;
}

static void kube_sync_fini(struct kube_sync *s)
{
    kube_sync_end_session(s);
    for (enum kube_kind kind = 0; kind < KUBE_KINDS; kind++) {
        kube_api_fini(&s->watches[kind].api);
    }
    kube_catalog_fini(&s->catalog);
    kube_cache_fini(&s->cache);
    json_decref(s->status);
}

/* Acquires the lock, or renews it if that is due. E_TIMEOUT: another process holds it. */
static int kube_sync_lock(struct kube_sync *s, struct errmsg *e)
{
    if (s->is_active && clock_mono_ms() < s->lock_at_ms) {
        return 0;
    }
    if (!s->has_session) {
        char name[KUBE_SESSION_NAME_SIZE];
        kube_status_session_name(s->options->cluster, NULL, name);
        s->lease = (struct lock_client_lease){.renewed_ms = 0};
        s->lock = (struct lock_client){.client = s->catalog.call->client,
                                       .prefix = s->prefix,
                                       .limit = 1,
                                       .lease = &s->lease,
                                       .fenced = true};
        const int rc = lock_client_open(&s->lock, name, e);
        if (rc != 0) {
            return rc;
        }
        s->has_session = true;
        s->catalog.session = lock_client_session(&s->lock);
    }
    const int rc = lock_client_acquire(&s->lock, s->is_active ? 1 : LOCK_WAIT_MS, e);
    s->is_active = rc == 0;
    s->lock_at_ms = clock_mono_ms() + KEY_LOCK_RENEW_MS;
    if (rc == E_NOTFOUND) {
        kube_sync_end_session(s);
    }
    return rc;
}

/* Prints the new errors of Services, and stores the status if it has changed. */
static int kube_sync_report(struct kube_sync *s, struct errmsg *e)
{
    json_t *status = kube_status_new(&s->catalog, &s->state, s->outdated_since_ns);
    const bool is_stored =
        s->catalog.session == NULL || (s->is_reported && json_equal(status, s->status));
    const int rc = is_stored ? 0 : kube_status_write(&s->catalog, s->options->cluster, status, e);
    if (rc != 0) {
        json_decref(status);
        return rc;
    }
    const char *name;
    json_t *error;
    json_object_foreach(json_object_get(status, "Errors"), name, error)
    {
        if (!json_equal(error, kube_get(s->status, "Errors", name))) {
            (void)cli_error("Error in the Service %s: %s", name, kube_str(error));
        }
    }
    json_decref(s->status);
    s->status = status;
    s->is_reported = true;
    s->status_at_ms = is_stored ? 0 : clock_mono_ms() + STATUS_INTERVAL_MS;
    return 0;
}

/* Scans the node, and refuses flags that would remove all its instances. */
static int kube_sync_first_scan(struct kube_sync *s, struct errmsg *e)
{
    const int rc = kube_catalog_scan(&s->catalog, e);
    if (rc == 0 && s->state.services == 0 && s->catalog.instances > 0) {
        return err_set(
            e, E_INVAL,
            "no Service is selected, but the node %s has %zu instances; check -namespace "
            "and -all, or remove them with -purge",
            s->node, s->catalog.instances);
    }
    return rc;
}

/* ---- -once, -dry-run and -purge ---- */

static int kube_sync_require_lock(struct kube_sync *s, struct errmsg *e)
{
    const int rc = s->options->dry_run ? 0 : kube_sync_lock(s, e);
    return rc != E_TIMEOUT
               ? rc
               : err_set(
                     e, rc,
                     "another process holds the lock %s; stop it, or wait 20 s if it was killed",
                     s->lock_key);
}

static int kube_sync_apply_once(struct kube_sync *s, struct errmsg *e)
{
    int rc = kube_sync_connect(s, e);
    for (enum kube_kind kind = 0; rc == 0 && kind < KUBE_KINDS; kind++) {
        rc = kube_watch_list(&s->watches[kind], e);
        kube_cache_report(&s->cache, kind, NULL);
    }
    s->state = kube_cache_state(&s->cache);
    rc = rc != 0 ? rc : kube_sync_require_lock(s, e);
    rc = rc != 0 ? rc : kube_sync_first_scan(s, e);
    for (bool more = true; rc == 0 && more;) {
        rc = kube_catalog_update(&s->catalog, e);
        more = rc == E_AGAIN;
        rc = more ? kube_sync_require_lock(s, e) : rc;
    }
    return rc != 0 ? rc : kube_sync_report(s, e);
}

int kube_sync_once(struct cli_call *call, const struct kube_sync_options *options)
{
    struct kube_sync s;
    struct errmsg e;
    kube_sync_init(&s, call, options);
    int status = 0;
    if (kube_sync_apply_once(&s, &e) != 0) {
        status = cli_error("Error synchronizing %s: %s", options->cluster, e.text);
    } else {
        status = cli_println(
            options->dry_run
                ? "Dry run: %zu Services selected; %u instances to create, %u to update, %u to "
                  "delete."
                : "%zu Services selected; %u instances created, %u updated, %u deleted.",
            s.state.services, s.catalog.created, s.catalog.updated, s.catalog.deleted);
        status = status != 0 || json_object_size(s.catalog.errors) > 0;
    }
    kube_sync_fini(&s);
    return status;
}

int kube_sync_purge(struct cli_call *call, const struct kube_sync_options *options)
{
    struct kube_sync s;
    struct errmsg e;
    kube_sync_init(&s, call, options);
    int rc = kube_catalog_scan(&s.catalog, &e);
    rc = rc != 0 ? rc : kube_sync_require_lock(&s, &e);
    if (rc == 0 && !options->dry_run) {
        struct cli_request *node = cli_request(call, "PUT", "/v1/catalog/deregister");
        node->body = slice_str(cli_sprintf(call, "{\"Node\": \"%s\"}", s.node));
        struct cli_request *keys = cli_request(call, "DELETE", "/v1/kv/%s/", s.prefix);
        cli_param_if(keys, true, "recurse");
        rc = cli_perform(node, &e);
        rc = rc != 0 ? rc : cli_perform(keys, &e);
    }
    const size_t instances = s.catalog.instances;
    kube_sync_fini(&s);
    if (rc != 0) {
        return cli_error("Error purging %s: %s", options->cluster, e.text);
    }
    return cli_println(
        "%s %zu instances of the node %s.%s",
        options->dry_run ? "Dry run: would delete" : "Deleted", instances, s.node,
        instances == 0 ? " To list the clusters, run: rollcall kubernetes status" : "");
}

/* ---- the loop ---- */

/* The servers authorize a transaction before they evaluate it. One with an unknown session
 * therefore tests the token's permissions for the node and the keys, and changes nothing. */
static int kube_sync_check_token(struct kube_sync *s, struct errmsg *e)
{
    json_t *status = kube_new(json_object());
    s->catalog.session = "00000000-0000-0000-0000-000000000000";
    const int rc = kube_status_write(&s->catalog, s->options->cluster, status, e);
    json_decref(status);
    return rc == E_DENIED && strstr(e->text, "Permission denied") == NULL ? 0 : rc;
}

/* Checks the flags and the token, so that a faulty process never becomes a standby. Then ends the
 * session of an earlier process on this host, so that a restart need not wait for its expiry. */
static int kube_sync_start(struct kube_sync *s, struct errmsg *e)
{
    struct cli_call *call = s->catalog.call;
    const size_t mark = cli_mark(call);
    json_t *hosts = NULL;
    int rc = kube_sync_first_scan(s, e);
    rc = rc != 0 ? rc : kube_sync_check_token(s, e);
    rc = rc != 0 ? rc : kube_status_processes(call, s->options->cluster, &hosts, e);
    const char *session;
    json_t *host;
    json_object_foreach(hosts, session, host)
    {
        if (rc == 0 && kube_status_is_own_host(kube_str(host))) {
            rc = cli_perform(cli_request(call, "PUT", "/v1/session/destroy/%s", session), e);
        }
    }
    cli_release(call, mark);
    s->started = rc == 0;
    return rc;
}

static int kube_sync_follow(struct kube_sync *s, struct errmsg *e)
{
    const bool was_active = s->is_active;
    const bool had_session = s->has_session;
    int rc = s->started ? 0 : kube_sync_start(s, e);
    rc = rc != 0 ? rc : kube_sync_lock(s, e);
    if (s->is_active && !was_active) {
        (void)cli_error("This process is active, and writes the node %s", s->node);
    } else if (rc == E_TIMEOUT && (was_active || !had_session)) {
        (void)cli_error("This process is a standby, and waits for the lock %s", s->lock_key);
    }
    if (rc != 0) {
        s->is_reported = false;
        return rc == E_TIMEOUT ? 0 : rc;
    }
    const uint64_t start_ms = clock_mono_ms();
    if (start_ms >= s->scan_at_ms) {
        rc = kube_catalog_scan(&s->catalog, e);
        s->scan_at_ms = start_ms + s->options->scan_interval_s * 1000ULL;
        s->is_reported = false; /* a restore or an operator can have changed the key */
    }
    rc = rc != 0 ? rc : kube_catalog_update(&s->catalog, e);
    if (rc == 0 && clock_mono_ms() >= s->status_at_ms) {
        rc = kube_sync_report(s, e);
    }
    return rc;
}

/* Ends the session if the outage lasts. The process that was active reports the outage, and
 * acquires the lock briefly for each new cause, until another process holds it. */
static int kube_sync_hold(struct kube_sync *s, struct errmsg *e)
{
    const uint64_t now_ms = clock_mono_ms();
    if (s->outdated_since_ms == 0) {
        s->outdated_since_ms = now_ms;
        s->outdated_since_ns = clock_wall_ns();
    }
    const json_t *reported = json_object_get(s->status, "OutdatedReason");
    int rc = 0;
    if ((s->is_active || (s->is_reported && reported != NULL)) && now_ms >= s->status_at_ms &&
        strcmp(kube_str(reported), s->state.error.text) != 0) {
        rc = kube_sync_lock(s, e);
        rc = rc != 0 ? rc : kube_sync_report(s, e);
        s->is_reported = rc != E_TIMEOUT;
        s->status_at_ms = now_ms + STATUS_INTERVAL_MS;
    }
    if (now_ms - s->outdated_since_ms >= OUTDATED_MAX_MS) {
        kube_sync_end_session(s);
    }
    return rc == E_TIMEOUT ? 0 : rc;
}

/* Prints @error unless it repeats @previous. An empty @error means that @action works. */
static void kube_sync_log(struct errmsg *previous, const char *action, const struct errmsg *error)
{
    if (error->text[0] == '\0' && previous->text[0] != '\0') {
        (void)cli_error("Resumed %s", action);
    } else if (strcmp(error->text, previous->text) != 0) {
        (void)cli_error("Error %s, will retry: %s", action, error->text);
    }
    *previous = *error;
}

/* Returns 0, or E_EXISTS if the node belongs to another cluster. */
static int kube_sync_step(struct kube_sync *s, struct errmsg *e)
{
    s->state = kube_cache_state(&s->cache);
    kube_sync_log(&s->kubernetes_error, "reading Kubernetes", &s->state.error);
    s->outdated_since_ms = s->state.current ? 0 : s->outdated_since_ms;
    const int rc = s->state.current ? kube_sync_follow(s, e) : kube_sync_hold(s, e);
    if (rc == E_EXISTS) {
        return rc;
    }
    const bool failed = rc != 0 && rc != E_AGAIN;
    if (failed || s->state.current) {
        kube_sync_log(&s->registry_error, "writing to Rollcall", failed ? e : &(struct errmsg){""});
    }
    if (failed || !s->is_active) { /* another process may write, or a write's outcome is unknown */
        s->scan_at_ms = s->lock_at_ms = 0;
        kube_catalog_skip(&s->catalog);
    }
    s->pause_ms = failed ? MIN(MAX(2 * s->pause_ms, PAUSE_MIN_MS), PAUSE_MAX_MS) : 0;
    (void)poll(NULL, 0, rc == 0 ? STEP_MS : s->pause_ms); /* a signal may end it */
    return 0;
}

static void on_stop_signal(int signal)
{
    (void)signal;
    atomic_store(&sync_stopping, true);
}

int kube_sync_forever(struct cli_call *call, const struct kube_sync_options *options)
{
    /* A second signal ends the process immediately. */
    const struct sigaction stop = {.sa_handler = on_stop_signal, .sa_flags = (int)SA_RESETHAND};
    struct kube_sync s;
    struct errmsg e;
    pthread_t threads[KUBE_KINDS];
    size_t running = 0;
    (void)sigaction(SIGINT, &stop, NULL); /* these signals can be caught */
    (void)sigaction(SIGTERM, &stop, NULL);
    kube_sync_init(&s, call, options);
    s.catalog.removal_delay_ms = REMOVAL_DELAY_MS;
    int rc = kube_sync_connect(&s, &e);
    while (rc == 0 && running < KUBE_KINDS) {
        const bool started =
            thread_start(&threads[running], "kube-watch", kube_watch_run, &s.watches[running]);
        rc = started ? 0 : err_set(&e, E_NOMEM, "cannot start a thread");
        running += started;
    }
    while (rc == 0 && !atomic_load(&sync_stopping)) {
        rc = kube_sync_step(&s, &e);
    }
    atomic_store(&sync_stopping, true);
    kube_sync_end_session(&s);
    while (running > 0) {
        pthread_join(threads[--running], NULL);
    }
    kube_sync_fini(&s);
    return rc == 0 ? 0 : cli_error("Error synchronizing %s: %s", options->cluster, e.text);
}
