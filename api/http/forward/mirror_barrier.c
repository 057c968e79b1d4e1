#include "api/http/forward/mirror_barrier.h"

#include "api/http/forward/forward.h"
#include "registry/operator/migration_timing.h"
#include "registry/prepared/prepared_run.h"

/* A server without a migration ignores the parameter. */
#define PROBE_PATH "/v1/status/leader"
#define PROBE_PARAM "await-mirror"

enum { PROBE_TIMEOUT_MS = MIRROR_WAIT_MS + 1000, PROBE_PAUSE_MS = 10000 };

/* ---- on a server ---- */

/* Returns the time of the last comparison, or 0 if no further one is expected soon. */
static int64_t mirror_synced_ms(struct api_loop *a)
{
    struct reg_migration state;
    struct reg_migration_report report;
    reg_read_begin(a->reader);
    reg_migration_get(a->reader, &state);
    reg_migration_get_report(a->reader, &report);
    reg_read_end(a->reader);
    const bool is_running = migration_has_mirror(&state, &report) &&
                            migration_report_age_ms(&report) <= MIGRATION_LAG_MAX_MS;
    return is_running ? report.synced_ms : 0;
}

/* The next report may be of a comparison that has already begun. A secondary datacenter allows one
 * more for its primary's mirror and the replication. */
struct mirror_barrier mirror_barrier_begin(struct api_loop *a)
{
    return (struct mirror_barrier){.synced_ms = mirror_synced_ms(a),
                                   .reports_left = a->server->primary_datacenter != NULL ? 3 : 2};
}

bool mirror_barrier_has_passed(struct mirror_barrier *barrier, struct api_loop *a)
{
    const int64_t synced_ms = mirror_synced_ms(a);
    if (synced_ms != barrier->synced_ms && barrier->reports_left > 0) {
        barrier->reports_left--;
    }
    barrier->synced_ms = synced_ms;
    return synced_ms == 0 || barrier->reports_left == 0 || a->stopping;
}

bool mirror_lacks_token(struct request *r)
{
    struct acl_who *who;
    if (!r->loop->acl_mode.on) {
        return false;
    }
    const int rc = api_find_token(&r->pub, r->pub.token, &who);
    if (rc == 0) {
        acl_who_unref(who);
    }
    return rc == E_NOTFOUND;
}

bool mirror_lacks_query(struct request *r)
{
    const struct slice tail = r->pub.tail;
    const size_t verb_size = sizeof "/execute" - 1;
    if (!slice_starts(r->pub.path, SLICE_LIT("/v1/query/")) || tail.len <= verb_size ||
        api_flag(&r->pub, QUERY_DEFINITION_PARAM)) {
        return false;
    }
    const struct slice verb = slice_from(tail, tail.len - verb_size);
    if (!slice_is(verb, "/execute") && !slice_is(verb, "/explain")) {
        return false;
    }
    struct reg_prepared_run run;
    struct errmsg e;
    reg_read_begin(r->pub.reader);
    const int rc =
        reg_prepared_begin(&run, r->pub.reader, slice_of(tail.p, tail.len - verb_size), &e);
    reg_prepared_end(&run);
    reg_read_end(r->pub.reader);
    return rc == E_NOTFOUND;
}

bool mirror_is_probe(const struct request *r)
{
    return slice_is(r->pub.path, PROBE_PATH) && api_flag(&r->pub, PROBE_PARAM);
}

/* ---- on a client agent ---- */

/* It lives in the arena of its request. */
struct probe {
    struct request *request;
    struct forward_external external;
};

static void on_probe_failure(struct forward_external *external)
{
    struct request *r = container_of(external, struct probe, external)->request;
    r->loop->mirror_probe_ms = uv_now(r->loop->uv) + PROBE_PAUSE_MS;
    r->next(r);
}

static void on_probe_response(struct forward_external *external, struct forward_response *response)
{
    static const struct wait_type barrier = {.resume = request_continue, .cancel = request_dequeue};
    struct request *r = container_of(external, struct probe, external)->request;
    const bool has_mirror = forward_response_header(response, MIRROR_PROBE_HEADER).len > 0;
    forward_cancel(r);
    if (has_mirror) {
        read_barrier_wait(r, false, &barrier);
    } else {
        on_probe_failure(external);
    }
}

bool mirror_probe(struct request *r, void (*next)(struct request *r))
{
    struct api_loop *a = r->loop;
    if (uv_now(a->uv) < a->mirror_probe_ms || a->stopping || loop_is_disconnected(a)) {
        return false;
    }
    struct probe *probe = api_alloc(&r->pub, sizeof *probe);
    *probe = (struct probe){.request = r,
                            .external = {.probe = SLICE_LIT(PROBE_PATH "?" PROBE_PARAM),
                                         .collects = true,
                                         .timeout_ms = PROBE_TIMEOUT_MS,
                                         .on_response = on_probe_response,
                                         .on_failure = on_probe_failure}};
    r->next = next;
    (void)forward_start_with(a->forwarder, r, &probe->external); /* @r continues in either case */
    return true;
}
