/* x/tape: the number of critical and warning instances in each bucket of a time range.
 *
 * An instance counts once in a bucket, with its worst state in that bucket. */
#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/health/intervals.h"
#include "api/console/health/view.h"
#include "api/endpoints/common.h"
#include "base/text/json_emit.h"

enum {
    BUCKETS = 320,
    BUCKETS_MAX = 2000,
    DEFAULT_RANGE_MS = 24 * 3600 * 1000,
    INTERVALS_MAX = 50000000, /* of one request, which then fails */
    SERVERS_MAX = 16          /* through which one instance is followed */
};

struct histogram {
    int64_t from_ms, to_ms;
    uint64_t n;
    struct api_req *r;
    const struct transitions *transitions;
    bool *counted; /* indexed by the position of each subject's newest transition */
    uint64_t intervals;
    uint32_t critical[BUCKETS_MAX], warning[BUCKETS_MAX];
    /* The instance that is being counted: passing, warning or critical, and the marked range. */
    uint8_t worst[BUCKETS_MAX];
    uint64_t first, end;
};

static bool parse_range(struct api_req *r, struct histogram *h)
{
    const struct slice n = api_value(r, "n");
    h->n = BUCKETS;
    h->to_ms = request_time_ms(r);
    const bool valid = request_time_param(r, "to", &h->to_ms);
    h->from_ms = h->to_ms - DEFAULT_RANGE_MS;
    return valid && request_time_param(r, "from", &h->from_ms) && h->from_ms < h->to_ms &&
           (n.len == 0 || slice_to_u64(n, BUCKETS_MAX, &h->n)) && h->n > 0;
}

void console_histogram_find(struct api_req *r, struct api_resource *res)
{
    struct histogram h;
    if (!parse_range(r, &h)) {
        res->status = 400;
        res->error =
            "Invalid value: ?from and ?to must be times such as 2026-01-31T14:03:00Z or -1h, ?from "
            "must be before ?to, and ?n must be a number up to 2000";
        return;
    }
    (void)health_request_find_rough(r, res); /* @res reports a failure */
    res->is_long = true;                     /* it reads the change log */
    res->keep_ms = 5000;                     /* the range moves with time */
}

static uint64_t histogram_bucket_of(const struct histogram *h, int64_t ms)
{
    return MIN((uint64_t)(ms - h->from_ms) * h->n / (uint64_t)(h->to_ms - h->from_ms), h->n - 1);
}

/* Mark the buckets of one interval of the current instance. */
static void mark(struct histogram *h, enum reg_state state, int64_t from_ms, int64_t to_ms)
{
    from_ms = MAX(from_ms, h->from_ms);
    to_ms = MIN(to_ms, h->to_ms);
    if (state == REG_IS_PASSING || state == REG_IS_MAINTAINED || from_ms > to_ms) {
        return;
    }
    const uint8_t level = state == REG_IS_WARNING ? REG_IS_WARNING : REG_IS_CRITICAL;
    const uint64_t first = histogram_bucket_of(h, from_ms);
    const uint64_t end = histogram_bucket_of(h, to_ms) + 1;
    for (uint64_t i = first; i < end; i++) {
        h->worst[i] = level > h->worst[i] ? level : h->worst[i];
    }
    h->first = MIN(h->first, first);
    h->end = MAX(h->end, end);
}

/* Mark the intervals of an instance on one node, and on the servers that it moved from. */
static void mark_intervals(struct histogram *h,
                           uint64_t subject,
                           const struct interval_source *source,
                           unsigned depth)
{
    const struct transition *newest = transitions_newest(h->transitions, subject);
    if (newest != NULL) {
        bool *counted = &h->counted[newest - h->transitions->list.items];
        if (*counted) {
            return;
        }
        *counted = true;
    }
    struct intervals it;
    struct interval interval;
    intervals_begin(&it, h->transitions, h->r->reader, source);
    while (h->intervals++ < INTERVALS_MAX && intervals_next(&it, &interval)) {
        mark(h, interval.state, interval.from_ms, interval.to_ms);
        const struct transition *from =
            interval.registration == NULL
                ? NULL
                : transitions_moved_from(h->transitions, interval.registration);
        if (from != NULL && depth < SERVERS_MAX) {
            const struct interval_source previous = {transition_node(from), source->id, true,
                                                     false};
            mark_intervals(h, from->subject, &previous, depth + 1);
        }
    }
}

/* Add the marked buckets to the totals, and start the next instance. */
static void count_marks(struct histogram *h)
{
    for (uint64_t i = h->first; i < h->end; i++) {
        h->critical[i] += h->worst[i] == REG_IS_CRITICAL;
        h->warning[i] += h->worst[i] == REG_IS_WARNING;
        h->worst[i] = REG_IS_PASSING;
    }
    h->first = h->n;
    h->end = 0;
}

static void count_service(struct histogram *h, const struct health_service *s)
{
    for (const struct health_instance *x = s->instances; x < s->instances + s->n; x++) {
        const bool changed = transitions_newest(h->transitions, x->hash) != NULL ||
                             transitions_newest(h->transitions, x->node_hash) != NULL;
        if ((!changed && x->state == REG_IS_PASSING) || !view_includes(h->r->acl, s, x)) {
            continue;
        }
        if (changed || x->inherited) { /* the caller's ACLs can hide an inherited check */
            const struct interval_source source = {health_instance_node(s, x),
                                                   health_instance_id(s, x), x->cluster_owned,
                                                   x->state == REG_IS_PASSING};
            mark_intervals(h, x->hash, &source, 0);
        } else {
            mark(h, x->state, x->since_ms, h->to_ms);
        }
        count_marks(h);
    }
}

static void count_all(struct histogram *h, struct slice service)
{
    const struct health_snapshot *snapshot = health_request_snapshot(h->r);
    for (uint32_t i = 0; i < snapshot->n; i++) {
        if (service.len == 0 || slice_ieq(service, snapshot->services[i]->name)) {
            count_service(h, snapshot->services[i]);
        }
    }
    for (size_t i = h->transitions->list.len; i-- > 0;) {
        const struct transition *t = &h->transitions->list.items[i];
        if (t->kind == TRANSITION_DEREGISTERED) {
            const struct interval_source source = {transition_node(t), transition_id(t),
                                                   t->cluster_owned, false};
            mark_intervals(h, t->subject, &source, 0);
            count_marks(h);
        }
    }
}

static void put_counts(struct json *j, const char *key, const uint32_t *counts, uint64_t n)
{
    json_arr_member(j, key);
    for (uint64_t i = 0; i < n; i++) {
        json_u64(j, counts[i]);
    }
    json_arr_end(j);
}

void console_histogram_render(struct api_req *r, struct buf *out)
{
    const struct slice service = api_value(r, "service");
    struct histogram h = {.r = r, .first = BUCKETS_MAX};
    h.transitions = parse_range(r, &h) ? health_request_transitions(r, h.from_ms, service) : NULL;
    h.counted = h.transitions != NULL ? calloc(h.transitions->list.len + 1, sizeof(bool)) : NULL;
    if (h.counted != NULL) {
        count_all(&h, service);
    }
    out->failed = out->failed || h.counted == NULL || h.intervals > INTERVALS_MAX;
    free(h.counted);
    struct json j = json_to(out);
    json_emit(&j, "{From:?,To:?", J_TIME_MS(h.from_ms), J_TIME_MS(h.to_ms));
    put_counts(&j, "Critical", h.critical, out->failed ? 0 : h.n);
    put_counts(&j, "Warning", h.warning, out->failed ? 0 : h.n);
    json_obj_end(&j);
}
