/* A reload has two phases over one table of steps.
 *
 * The prepare phase checks the new configuration for every step and changes nothing, so an invalid
 * configuration has no effect. The commit phase then runs every step. A commit can fail only for a
 * reason outside the configuration, such as a cluster without a leader. The later steps still run,
 * and the error lists the outcome of each. */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "agent/config/config_tls.h"
#include "agent/daemon/banner.h"
#include "agent/daemon/daemon_parts.h"
#include "agent/settings/changes.h"

/* ---- the steps ---- */

static int reload_commit_log(struct daemon *d, const struct config *next, struct errmsg *e)
{
    (void)d;
    enum log_level level;
    const int rc = config_log_level(next, &level, e);
    if (rc == 0) {
        log_set_level(level);
    }
    banner_log_warnings(next, false);
    return rc;
}

static int reload_prepare_serving(struct daemon *d, const struct config *next, struct errmsg *e)
{
    const struct dns_options dns = daemon_dns_options(d, &next->dns);
    return serve_accepts_dns(d->serve, &dns, e);
}

struct serving_change {
    struct daemon *daemon;
    const struct config *next;
};

/* Runs while the serving threads are paused. */
static void reload_change_serving(void *arg)
{
    const struct serving_change *change = arg;
    daemon_apply_to_serving(change->daemon, change->next);
    const struct dns_options dns = daemon_dns_options(change->daemon, &change->next->dns);
    serve_set_dns(change->daemon->serve, &dns);
}

static int reload_commit_serving(struct daemon *d, const struct config *next, struct errmsg *e)
{
    (void)e;
    serve_change(d->serve, reload_change_serving, &(struct serving_change){d, next});
    return 0;
}

static int reload_prepare_certificates(struct daemon *d,
                                       const struct config *next,
                                       struct errmsg *e)
{
    return identities_check(&d->identities, next, e);
}

/* It reads the files again, so it fails if they have been damaged since the prepare phase. */
static int reload_commit_certificates(struct daemon *d, const struct config *next, struct errmsg *e)
{
    hc_reload_system_cas(d->hc);
    const int rc = identities_set(&d->identities, next, e);
    return rc == 0 ? agent_trust_reload(d->trust, next, e) : rc;
}

static int reload_commit_replication(struct daemon *d, const struct config *next, struct errmsg *e)
{
    (void)e;
    repl_set_auto_finalize(d->repl, next->auto_finalize_s);
    return 0;
}

static int reload_prepare_tokens(struct daemon *d, const struct config *next, struct errmsg *e)
{
    return d->acl == NULL ? 0 : acl_setup_check_tokens(d->acl, next, e);
}

static int reload_commit_tokens(struct daemon *d, const struct config *next, struct errmsg *e)
{
    return d->acl == NULL ? 0 : acl_setup_tokens(d->acl, next, e);
}

static int reload_commit_reconciler(struct daemon *d, const struct config *next, struct errmsg *e)
{
    return reconciler_reload(d->reconciler, next, e);
}

static int reload_commit_watches(struct daemon *d, const struct config *next, struct errmsg *e)
{
    return d->watches == NULL ? 0 : watches_set(d->watches, &next->watches, e);
}

/* After its commit, a step's components may borrow the memory of @next, and must have stopped using
 * that of the previous configuration. That also holds if the commit fails. */
static const struct reload_step {
    const char *name;         /* in the error message; NULL omits the step */
    const char *failure_name; /* if not NULL, it replaces @name after a failure of this step */
    enum part_role role;
    int (*prepare)(struct daemon *d, const struct config *next, struct errmsg *e); /* may be NULL */
    int (*commit)(struct daemon *d, const struct config *next, struct errmsg *e);
} reload_steps[] = {
    {.name = "log_level", .role = BOTH, .commit = reload_commit_log},
    {.name = "DNS settings, client limits",
     .role = BOTH,
     .prepare = reload_prepare_serving,
     .commit = reload_commit_serving},
    {.name = "certificates",
     .role = BOTH,
     .prepare = reload_prepare_certificates,
     .commit = reload_commit_certificates},
    {.role = SERVER, .commit = reload_commit_replication},
    /* The tokens precede the definitions, because a client agent registers those with them. */
    {.name = "acl.tokens",
     .role = BOTH,
     .prepare = reload_prepare_tokens,
     .commit = reload_commit_tokens},
    {.name = "services, checks, node_meta",
     .failure_name = "services, checks and node_meta (retried in the background)",
     .role = SERVER,
     .commit = reload_commit_reconciler},
    {.name = "services, checks, node_meta", .role = CLIENT, .commit = daemon_reload_client},
    {.name = "watches", .role = BOTH, .commit = reload_commit_watches},
};
enum { RELOAD_STEPS = sizeof reload_steps / sizeof reload_steps[0] };

/* ---- the two phases ---- */

int daemon_prepare_reload(struct daemon *d, struct config *fresh, struct errmsg *e)
{
    assert(owner_is_here(&d->owner));
    int rc = config_rederive_tls(fresh, d->config, e);
    const struct config next = config_after_reload(d->config, fresh);
    for (size_t i = 0; rc == 0 && i < RELOAD_STEPS; i++) {
        const struct reload_step *step = &reload_steps[i];
        if (step->prepare != NULL && daemon_has_role(d, step->role)) {
            rc = step->prepare(d, &next, e);
        }
    }
    return rc;
}

enum { RELOAD_NAMES_SIZE = ERRMSG_SIZE / 2 };

static void reload_append_name(char names[RELOAD_NAMES_SIZE], const char *name)
{
    const size_t len = strlen(names);
    if (name != NULL) {
        (void)snprintf(names + len, RELOAD_NAMES_SIZE - len, "%s%s", len > 0 ? ", " : "",
                       name); /* all names together fit */
    }
}

/* Runs every commit, and returns the first error. */
static int reload_commit_steps(struct daemon *d, const struct config *next, struct errmsg *e)
{
    char applied[RELOAD_NAMES_SIZE] = "";
    char failed[RELOAD_NAMES_SIZE] = "";
    struct errmsg cause = {""};
    int rc = 0;
    for (size_t i = 0; i < RELOAD_STEPS; i++) {
        const struct reload_step *step = &reload_steps[i];
        if (!daemon_has_role(d, step->role)) {
            continue;
        }
        struct errmsg error = {""};
        const int step_rc = step->commit(d, next, &error);
        if (step_rc == 0) {
            reload_append_name(applied, step->name);
            continue;
        }
        reload_append_name(failed, step->failure_name != NULL ? step->failure_name : step->name);
        if (rc == 0) {
            rc = step_rc;
            cause = error;
        }
    }
    return rc == 0 ? 0
                   : err_set(e, rc, "%.280s. Applied: %s. Failed: %s", cause.text, applied, failed);
}

int daemon_commit_reload(struct daemon *d, struct config *fresh, struct errmsg *e)
{
    assert(owner_is_here(&d->owner));
    const struct config next = config_after_reload(d->config, fresh);
    const int rc = reload_commit_steps(d, &next, e);
    config_fini(&d->reloaded);
    d->reloaded = *fresh;
    *fresh = (struct config){0};
    if (rc != 0) {
        return rc;
    }
    struct buf names = BUF_INIT;
    config_list_restart_changes(&names, d->config, &d->reloaded);
    (void)err_set(e, 0, "%.*s", (int)names.len, names.len == 0 ? "" : names.p); /* may truncate */
    buf_fini(&names);
    return 0;
}
