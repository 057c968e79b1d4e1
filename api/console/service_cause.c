/* docs/guides/console.md states the rules for users.
 *
 * The outage of a service starts when most of its failing instances have failed. The first failure
 * would mislead: a consumer can lose one zone before its dependency does, and the rest afterwards.
 *
 * Each failing service has one candidate: the best of the dependencies that can explain its outage.
 * A candidate can have failed slightly later than its consumer, so candidates can form a cycle. The
 * member of a cycle that failed first is its root, and does not use its candidate. */
#include "api/console/service_cause.h"

#include <stdlib.h>

#include "api/console/consumers.h"
#include "api/console/health/departures.h"
#include "api/console/health/health_request.h"

enum {
    /* Checks run independently, so they report one incident in any order within their intervals. */
    ORDER_TOLERANCE_MS = 30000,
    CHAIN_MAX = 32, /* candidates that are followed in search of a cycle */
};

struct outage {
    const struct health_service *service; /* NULL if there is no outage */
    uint64_t index;                       /* of its start */
    int64_t start_ms;                     /* 0 if it is unknown */
    bool is_major;                        /* at least as many instances fail as are healthy */
    bool is_candidate_known;
    const struct health_service *candidate; /* can be NULL */
};

/* ---- outages ---- */

static int compare_failure_order(const void *a, const void *b)
{
    const struct health_instance *x = a;
    const struct health_instance *y = b;
    return (x->index > y->index) - (x->index < y->index);
}

/* Reports no outage if memory is exhausted. */
static struct outage outage_read(struct api_req *r, const struct health_service *service)
{
    struct outage out = {0};
    struct view view;
    if (!view_of(&view, service, r->acl)) {
        return out;
    }
    /* For its consumers, a service that is wholly in maintenance has failed. */
    const bool is_drained = view.state == REG_IS_MAINTAINED;
    const uint32_t n_failing = is_drained ? view.total : view_failing(&view);
    struct health_instance *failing = n_failing > 0 ? calloc(n_failing, sizeof *failing) : NULL;
    if (failing == NULL) {
        return out;
    }
    uint32_t n = 0;
    for (uint32_t i = 0; i < service->n && n < n_failing; i++) {
        const struct health_instance *x = &service->instances[i];
        if ((is_drained || x->state == REG_IS_CRITICAL || x->state == REG_IS_AWAY) &&
            view_includes(r->acl, service, x)) {
            failing[n++] = *x;
        }
    }
    qsort(failing, n, sizeof *failing, compare_failure_order);
    out.service = service;
    out.index = failing[n / 2].index;
    out.start_ms = health_instance_since(r->reader, &failing[n / 2]);
    out.is_major = n >= view.healthy;
    free(failing);
    return out;
}

/* Returns the cached outage of @service, or NULL. The next outage_of() invalidates the pointer. */
static struct outage *outage_find(struct api_req *r, const struct health_service *service)
{
    const struct health_memo *memo = health_request_memo(r);
    const uint64_t *position = hash_map_find(&memo->positions, health_name_hash(service->key));
    return position == NULL ? NULL : (struct outage *)(void *)memo->records.p + *position;
}

/* Accepts NULL. */
static struct outage outage_of(struct api_req *r, const struct health_service *service)
{
    if (service == NULL) {
        return (struct outage){0};
    }
    const struct outage *cached = outage_find(r, service);
    if (cached != NULL) {
        return *cached;
    }
    struct health_memo *memo = health_request_memo(r);
    const struct outage out = outage_read(r, service);
    buf_add(&memo->records, &out, sizeof out);
    if (buf_ok(&memo->records)) { /* otherwise it is read again */
        (void)hash_map_put(&memo->positions, health_name_hash(service->key),
                           memo->records.len / sizeof out - 1);
    }
    return out;
}

/* This is a total order: the names decide between outages that one change has started. */
static bool outage_precedes(const struct outage *a, const struct outage *b)
{
    return a->index != b->index ? a->index < b->index
                                : slice_cmp(a->service->key, b->service->key) < 0;
}

/* ---- candidates ---- */

static bool outage_can_explain(const struct outage *dependency, const struct outage *consumer)
{
    if (dependency->service == NULL || dependency->service == consumer->service) {
        return false;
    }
    if (!dependency->is_major) {
        return dependency->index < consumer->index;
    }
    return dependency->index <= consumer->index ||
           (dependency->start_ms != 0 && consumer->start_ms != 0 &&
            dependency->start_ms - consumer->start_ms <= ORDER_TOLERANCE_MS);
}

/* Returns the service @name, also if it has recently lost its last instance, or NULL. */
static const struct health_service *dependency_find(const struct api_req *r, struct slice name)
{
    const struct health_snapshot *snapshot = health_request_snapshot(r);
    const struct health_service *service = health_snapshot_find(snapshot, name);
    const struct departure *departure = service == NULL ? departures_find(snapshot, name) : NULL;
    return departure != NULL ? departure->service : service;
}

/* Returns the best dependency that can explain @consumer: a major outage, and then the earliest
 * one. It must also satisfy @accepts, unless that is NULL. */
static struct outage best_dependency(struct api_req *r,
                                     const struct outage *consumer,
                                     bool (*accepts)(struct api_req *, const struct outage *))
{
    const struct reader_count_row *rows;
    const unsigned n = dependencies_of(r, consumer->service->name, &rows);
    struct outage best = {0};
    for (unsigned i = 0; i < n; i++) {
        const struct outage other = outage_of(r, dependency_find(r, rows[i].name));
        if (!outage_can_explain(&other, consumer) || (accepts != NULL && !accepts(r, &other))) {
            continue;
        }
        if (best.service == NULL ||
            (other.is_major != best.is_major ? other.is_major : outage_precedes(&other, &best))) {
            best = other;
        }
    }
    return best;
}

static struct outage candidate_of(struct api_req *r, const struct outage *consumer)
{
    if (consumer->is_candidate_known) {
        return outage_of(r, consumer->candidate);
    }
    const struct outage best = best_dependency(r, consumer, NULL);
    struct outage *cached = outage_find(r, consumer->service);
    if (cached != NULL) {
        cached->is_candidate_known = true;
        cached->candidate = best.service;
    }
    return best;
}

static bool has_no_candidate(struct api_req *r, const struct outage *outage)
{
    return candidate_of(r, outage).service == NULL;
}

/* ---- causes ---- */

/* Returns true if @start is the earliest member of a cycle of candidates. It also returns true for
 * a chain that is too long to decide, so that no cycle remains without a root. */
static bool is_root_of_cycle(struct api_req *r, const struct outage *start)
{
    const struct health_service *visited[CHAIN_MAX];
    struct outage current = *start;
    for (unsigned n = 0; n < CHAIN_MAX; n++) {
        visited[n] = current.service;
        current = candidate_of(r, &current);
        if (current.service == NULL || outage_precedes(&current, start)) {
            return false;
        }
        for (unsigned i = 0; i <= n; i++) {
            if (visited[i] == current.service) {
                return i == 0;
            }
        }
    }
    return true;
}

static struct outage causing_outage(struct api_req *r, const struct view *v)
{
    const struct outage own = outage_of(r, view_failing(v) > 0 ? v->service : NULL);
    if (own.service == NULL) {
        return own;
    }
    /* A dependency without a candidate is outside of every cycle. */
    return is_root_of_cycle(r, &own) ? best_dependency(r, &own, has_no_candidate)
                                     : candidate_of(r, &own);
}

const struct health_service *service_cause(struct api_req *r, const struct view *v)
{
    return causing_outage(r, v).service;
}

bool service_has_failed_dependency(struct api_req *r, const struct view *v)
{
    return causing_outage(r, v).is_major;
}
