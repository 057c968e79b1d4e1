/* The main thread calls all functions. */
#include "cli/kubernetes/kube_process.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/log/log.h"

enum {
    LOCK_WAIT_MS = 1000,
    REGISTRY_TIMEOUT_S = 10,
    CONNECT_TIMEOUT_S = 1, /* a balancer keeps sending connections to a server on a lost node */
};

void kube_process_init(struct kube_process *process,
                       struct cli_call *call,
                       const struct kube_sync_options *options)
{
    *process = (struct kube_process){
        .options = options,
        .catalog = {.writer = &process->writer, .cache = &process->cache},
        .expiry = {.after_s = options->expire_after_s},
    };
    call->client.progress_s = REGISTRY_TIMEOUT_S;
    call->client.connect_s = CONNECT_TIMEOUT_S;
    kube_writer_init(&process->writer, call, options->cluster);
    kube_cache_init(&process->cache, &options->selection.namespaces);
    kube_catalog_init(&process->catalog);
}

void kube_process_fini(struct kube_process *process)
{
    kube_process_end_session(process);
    kube_watches_fini(&process->watches);
    kube_catalog_fini(&process->catalog);
    kube_cache_fini(&process->cache);
    json_decref(process->status);
}

int kube_process_connect(struct kube_process *process, struct errmsg *e)
{
    return kube_watches_init(&process->watches, &process->cache, &process->options->api,
                             &process->options->selection, e);
}

void kube_process_end_session(struct kube_process *process)
{
    if (process->has_session) {
        lock_client_close(&process->lock);
    }
    process->has_session = process->is_holder = false;
}

static int process_open_session(struct kube_process *process, struct errmsg *e)
{
    struct kube_writer *writer = &process->writer;
    char name[KUBE_SESSION_NAME_SIZE];
    kube_status_session_name(writer->cluster, NULL, name);
    process->lease = (struct lock_client_lease){.renewed_ms = 0};
    process->lock = (struct lock_client){.client = writer->call->client,
                                         .prefix = writer->prefix,
                                         .limit = 1,
                                         .lease = &process->lease,
                                         .fenced = true};
    const int rc = lock_client_open(&process->lock, name, e);
    process->has_session = rc == 0;
    if (rc == 0) {
        (void)snprintf(writer->session, sizeof writer->session, "%s",
                       lock_client_session(&process->lock));
    }
    return rc;
}

int kube_process_lock(struct kube_process *process, struct errmsg *e)
{
    if (process->is_holder && clock_mono_ms() < process->lock_at_ms) {
        return 0;
    }
    int rc = process->has_session ? 0 : process_open_session(process, e);
    rc = rc != 0 ? rc
                 : lock_client_acquire(&process->lock, process->is_holder ? 1 : LOCK_WAIT_MS, e);
    process->lock_at_ms = rc == 0 ? clock_mono_ms() + KEY_LOCK_RENEW_MS : 0;
    if (rc == 0 || rc == E_TIMEOUT) {
        process->is_holder = rc == 0;
    } else if (rc == E_NOTFOUND) {
        kube_process_end_session(process);
    }
    return rc;
}

int kube_process_scan(struct kube_process *process, bool is_first, struct errmsg *e)
{
    struct kube_catalog *catalog = &process->catalog;
    const int rc = kube_catalog_scan(catalog, process->state.uid, e);
    if (rc != 0) {
        return rc;
    }
    kube_expiry_observe(&process->expiry, catalog->expiry_check);
    process->is_reported = false; /* a restore or an operator can have changed the key */
    if (is_first && process->state.services == 0 && catalog->instances > 0) {
        return err_set(e, E_INVAL,
                       "no Service is selected, but the node %s has %zu instances; check "
                       "-namespace and -all, or remove them with -purge",
                       process->writer.node, catalog->instances);
    }
    return 0;
}

json_t *kube_process_status(const struct kube_process *process, const char *mode)
{
    json_t *status =
        kube_status_new(&process->catalog, process->state.services, &process->expiry.error);
    kube_set(status, mode, json_true());
    if (process->expiry.after_s > 0) {
        struct buf duration = BUF_INIT;
        duration_format(&duration, process->expiry.after_s * 1000000000LL);
        kube_set(status, "ExpireAfter", kube_text(buf_slice(&duration)));
        buf_fini(&duration);
    }
    return status;
}

/* Prints the errors of @status, or else its warnings, that the previous status did not have. */
static void process_print_new(const struct kube_process *process, const json_t *status, bool errors)
{
    const char *member = errors ? "Errors" : "Warnings",
               *start = errors ? "Error in" : "Warning for";
    const char *name;
    json_t *message;
    json_object_foreach(json_object_get(status, member), name, message)
    {
        const char *kind = name[0] != '-' ? "the Service " : "";
        if (json_equal(message, kube_get(process->status, member, name))) {
            continue;
        }
        if (!process->catalog.has_timestamps) {
            (void)cli_error("%s %s%s: %s", start, kind, name, kube_str(message));
        } else if (errors) {
            log_error("kubernetes", "%s %s%s: %s", start, kind, name, kube_str(message));
        } else {
            log_warn("kubernetes", "%s %s%s: %s", start, kind, name, kube_str(message));
        }
    }
}

int kube_process_report(struct kube_process *process, json_t *status, struct errmsg *e)
{
    const struct kube_writer *writer = &process->writer;
    const bool is_stored =
        writer->session[0] == '\0' || (process->is_reported && json_equal(status, process->status));
    const int rc =
        is_stored ? 0 : kube_writer_write_key(writer, kube_status_operation(writer, status), e);
    if (rc != 0) {
        json_decref(status);
        return rc;
    }
    process_print_new(process, status, true);
    process_print_new(process, status, false);
    json_decref(process->status);
    process->status = status;
    process->is_reported = true;
    return 0;
}
