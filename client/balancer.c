/* The percentages of the groups in use lie on one line (round_robin.h), and the weights of each
 * group's instances on a line of its own. The lines are rebuilt when the list changes, and when an
 * instance is paused or resumed. Their numbers of turns outlast that, so frequent updates favor no
 * group and no instance.
 *
 * A normal pick returns an entry of the immutable list. A trial returns an allocated copy with a
 * serial number, by which its report is told apart from the late reports of earlier calls.
 *
 * Each list has a reference to the balancer, so a report is safe for as long as its instance is
 * valid. balancer_close() breaks the cycle. */
#include "client/balancer.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/divisor.h"
#include "base/hash.h"
#include "client/round_robin.h"
#include "client/traffic_split.h"

#define NEVER UINT64_MAX

struct breaker {
    uint32_t pause_ms;    /* 0: the instance is not paused */
    bool keeps_pause;     /* a failure of the running trial does not double the pause */
    uint64_t paused_as;   /* a serial number, which orders the paused instances */
    uint64_t trial;       /* the serial number of the running trial; 0: none */
    uint64_t trial_at_ms; /* when the next trial is due */
};

struct backend {
    uint64_t key;
    const struct instance_entry *entry;
    uint64_t weight;
    uint64_t end; /* of its part of its group's line */
    struct breaker breaker;
};

struct backend_group {
    size_t first, count; /* its range of the backends */
    uint64_t end;        /* of its part of the line of the groups */
    struct round_robin order;
};

struct balancer {
    atomic_uint refs;
    pid_t pid;
    uint64_t (*clock_ms)(void);
    pthread_mutex_t lock;     /* guards the remaining members */
    struct instances *list;   /* NULL before the first update, and after balancer_close() */
    struct backend *backends; /* those with a share, sorted by group and key, without duplicates */
    size_t n_backends;
    struct backend_group groups[TRAFFIC_SPLIT_GROUPS];
    struct round_robin group_order;
    uint64_t serial;
    uint64_t trial_at_ms;           /* no trial is due before this time */
    const struct backend *fallback; /* receives the calls if all are paused; otherwise NULL */
    bool wants_early_trial;
};

/* ---- the lines ---- */

static const struct backend *balancer_find_fallback(const struct balancer *b)
{
    const struct backend *last = NULL;
    for (size_t i = 0; i < b->n_backends; i++) {
        const struct backend *backend = &b->backends[i];
        if (backend->breaker.pause_ms == 0) {
            return NULL;
        }
        if (last == NULL || backend->breaker.paused_as > last->breaker.paused_as) {
            last = backend;
        }
    }
    return last;
}

static uint64_t balancer_weight(const struct balancer *b, const struct backend *backend)
{
    return backend->breaker.pause_ms == 0 || backend == b->fallback ? backend->weight : 0;
}

/* Rebuilds the line of @group. Returns the group's weight, or 0 if it has no instance in use. */
static uint64_t balancer_rebuild_group(struct balancer *b, struct backend_group *group)
{
    const size_t end = group->first + group->count;
    uint64_t common = 0;
    uint64_t total = 0;
    for (size_t i = group->first; i < end; i++) {
        common = greatest_common_divisor(balancer_weight(b, &b->backends[i]), common);
    }
    for (size_t i = group->first; common > 0 && i < end; i++) {
        total += balancer_weight(b, &b->backends[i]) / common;
        b->backends[i].end = total;
    }
    round_robin_resize(&group->order, total);
    if (total == 0) {
        return 0;
    }
    /* The instances without a tag of the split have no percentage, and never share the line. */
    const unsigned percent = b->backends[group->first].entry->percent;
    return percent > 0 ? percent : 1;
}

static void balancer_rebuild(struct balancer *b)
{
    b->fallback = balancer_find_fallback(b);
    b->wants_early_trial = b->wants_early_trial && b->fallback != NULL;
    uint64_t weights[TRAFFIC_SPLIT_GROUPS];
    uint64_t common = 0;
    uint64_t total = 0;
    for (unsigned i = 0; i < TRAFFIC_SPLIT_GROUPS; i++) {
        weights[i] = balancer_rebuild_group(b, &b->groups[i]);
        common = greatest_common_divisor(weights[i], common);
    }
    for (unsigned i = 0; common > 0 && i < TRAFFIC_SPLIT_GROUPS; i++) {
        total += weights[i] / common;
        b->groups[i].end = total;
    }
    round_robin_resize(&b->group_order, total);
}

static const struct instance_entry *balancer_advance(struct balancer *b)
{
    const uint64_t group_point = round_robin_next(&b->group_order);
    struct backend_group *group = b->groups;
    while (group->end <= group_point) {
        group++;
    }
    const uint64_t point = round_robin_next(&group->order);
    size_t low = group->first;
    size_t high = group->first + group->count - 1;
    while (low < high) {
        const size_t middle = (low + high) / 2;
        if (b->backends[middle].end > point) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return b->backends[low].entry;
}

/* ---- trials ---- */

static void balancer_schedule_trial(struct balancer *b, struct breaker *breaker, uint32_t delay_ms)
{
    breaker->trial_at_ms = b->clock_ms() + delay_ms;
    b->trial_at_ms = breaker->trial_at_ms < b->trial_at_ms ? breaker->trial_at_ms : b->trial_at_ms;
}

/* Returns the paused instance whose trial is due first. With @early, it skips the fallback and
 * instances with a running trial. */
static struct backend *balancer_first_paused(struct balancer *b, bool early)
{
    struct backend *first = NULL;
    for (size_t i = 0; i < b->n_backends; i++) {
        struct backend *backend = &b->backends[i];
        const struct breaker *breaker = &backend->breaker;
        if (breaker->pause_ms > 0 && !(early && (backend == b->fallback || breaker->trial != 0)) &&
            (first == NULL || breaker->trial_at_ms < first->breaker.trial_at_ms)) {
            first = backend;
        }
    }
    return first;
}

/* Returns the entry for a new trial, or NULL if this pick is no trial. */
static const struct instance_entry *balancer_start_trial(struct balancer *b)
{
    const uint64_t now_ms = b->clock_ms();
    struct backend *backend = b->wants_early_trial ? balancer_first_paused(b, true) : NULL;
    b->wants_early_trial = false;
    if (backend == NULL && now_ms >= b->trial_at_ms) {
        backend = balancer_first_paused(b, false);
        b->trial_at_ms = backend != NULL ? backend->breaker.trial_at_ms : NEVER;
        backend = now_ms >= b->trial_at_ms ? backend : NULL;
    }
    struct instance_entry *trial = backend != NULL ? malloc(sizeof *trial) : NULL;
    if (trial != NULL) {
        struct breaker *breaker = &backend->breaker;
        *trial = *backend->entry;
        trial->trial = breaker->trial = ++b->serial;
        /* While all instances fail, the pauses stay short, so that all return soon afterward. */
        breaker->keeps_pause = now_ms < breaker->trial_at_ms || backend == b->fallback;
        balancer_schedule_trial(b, breaker, BALANCER_TRIAL_MAX_MS);
    }
    return trial;
}

const struct rollcall_instance *balancer_pick(struct balancer *b)
{
    const struct instance_entry *entry = NULL;
    (void)pthread_mutex_lock(&b->lock);
    if (b->n_backends > 0) {
        entry = b->trial_at_ms != NEVER ? balancer_start_trial(b) : NULL;
        entry = entry != NULL ? entry : balancer_advance(b);
        (void)instances_ref(b->list);
    }
    (void)pthread_mutex_unlock(&b->lock);
    return entry != NULL ? &entry->public : NULL;
}

/* ---- results ---- */

enum outcome { OUTCOME_SUCCESS, OUTCOME_FAILURE, OUTCOME_UNKNOWN };

static int backend_compare_keys(const void *a, const void *b)
{
    const uint64_t left = ((const struct backend *)a)->key;
    const uint64_t right = ((const struct backend *)b)->key;
    return (left > right) - (left < right);
}

static int backend_compare(const void *a, const void *b)
{
    const int left = ((const struct backend *)a)->entry->group;
    const int right = ((const struct backend *)b)->entry->group;
    return left != right ? left - right : backend_compare_keys(a, b);
}

/* Returns the backend of @entry, or NULL. @entry can belong to another list, with another split, so
 * the search only begins in its group. */
static struct backend *balancer_find(const struct balancer *b, const struct instance_entry *entry)
{
    const struct backend wanted = {.key = entry->key};
    struct backend *found = NULL;
    for (unsigned i = 0; found == NULL && i < TRAFFIC_SPLIT_GROUPS; i++) {
        const struct backend_group *group = &b->groups[(entry->group + i) % TRAFFIC_SPLIT_GROUPS];
        if (group->count > 0) {
            found = bsearch(&wanted, &b->backends[group->first], group->count, sizeof wanted,
                            backend_compare_keys);
        }
    }
    return found;
}

static void balancer_end_trial(struct balancer *b, struct breaker *breaker, enum outcome outcome)
{
    if (outcome == OUTCOME_SUCCESS) {
        *breaker = (struct breaker){.pause_ms = 0};
        balancer_rebuild(b);
        return;
    }
    if (outcome == OUTCOME_FAILURE && !breaker->keeps_pause) {
        const uint32_t doubled_ms = 2 * breaker->pause_ms;
        breaker->pause_ms = doubled_ms < BALANCER_PAUSE_MAX_MS ? doubled_ms : BALANCER_PAUSE_MAX_MS;
    }
    breaker->trial = 0;
    balancer_schedule_trial(b, breaker, breaker->pause_ms);
}

static void balancer_apply(struct balancer *b,
                           struct backend *backend,
                           uint64_t trial,
                           enum outcome outcome)
{
    struct breaker *breaker = &backend->breaker;
    if (trial != 0 && trial == breaker->trial) {
        balancer_end_trial(b, breaker, outcome);
    } else if (outcome == OUTCOME_FAILURE && breaker->pause_ms == 0) {
        *breaker = (struct breaker){.pause_ms = BALANCER_PAUSE_FIRST_MS, .paused_as = ++b->serial};
        balancer_schedule_trial(b, breaker, breaker->pause_ms);
        balancer_rebuild(b);
    }
    if (outcome == OUTCOME_FAILURE && backend == b->fallback) {
        b->wants_early_trial = true;
    }
}

static void balancer_record(const struct instance_entry *entry, enum outcome outcome)
{
    if (entry->trial == 0 && outcome != OUTCOME_FAILURE) {
        return;
    }
    struct balancer *b = instances_owner(entry->list);
    if (b->pid != getpid()) {
        return; /* a forked child may have inherited a locked mutex */
    }
    (void)pthread_mutex_lock(&b->lock);
    struct backend *backend = balancer_find(b, entry);
    if (backend != NULL) {
        balancer_apply(b, backend, entry->trial, outcome);
    }
    (void)pthread_mutex_unlock(&b->lock);
}

void rollcall_report_call(const struct rollcall_instance *i, bool succeeded)
{
    if (i != NULL) {
        balancer_record(instances_entry_of(i), succeeded ? OUTCOME_SUCCESS : OUTCOME_FAILURE);
    }
}

void rollcall_release(const struct rollcall_instance *i)
{
    if (i == NULL) {
        return;
    }
    struct instance_entry *entry = instances_entry_of(i);
    struct instances *list = entry->list;
    if (entry->trial != 0) {
        balancer_record(entry, OUTCOME_UNKNOWN); /* without effect after a report */
        free(entry);
    }
    instances_unref(list);
}

/* ---- the list ---- */

static void balancer_unref(void *arg)
{
    struct balancer *b = arg;
    if (atomic_fetch_sub(&b->refs, 1) == 1) {
        (void)pthread_mutex_destroy(&b->lock);
        free(b);
    }
}

static void balancer_locate_groups(struct balancer *b)
{
    size_t next = 0;
    for (unsigned i = 0; i < TRAFFIC_SPLIT_GROUPS; i++) {
        b->groups[i].first = next;
        while (next < b->n_backends && b->backends[next].entry->group == i) {
            next++;
        }
        b->groups[i].count = next - b->groups[i].first;
    }
}

/* Takes over @list and @backends. */
static void balancer_replace(struct balancer *b,
                             struct instances *list,
                             struct backend *backends,
                             size_t n_backends)
{
    (void)pthread_mutex_lock(&b->lock);
    for (size_t i = 0; b->trial_at_ms != NEVER && i < n_backends; i++) {
        const struct backend *old = balancer_find(b, backends[i].entry);
        if (old != NULL) {
            backends[i].breaker = old->breaker;
        }
    }
    struct instances *old_list = b->list;
    struct backend *old_backends = b->backends;
    b->list = list;
    b->backends = backends;
    b->n_backends = n_backends;
    balancer_locate_groups(b);
    balancer_rebuild(b);
    (void)pthread_mutex_unlock(&b->lock);
    free(old_backends);
    instances_unref(old_list);
}

bool balancer_update(struct balancer *b, struct instances *list)
{
    const struct rollcall_instances *public = instances_public(list);
    struct backend *backends = calloc(public->count + 1, sizeof *backends);
    if (backends == NULL) {
        return false;
    }
    size_t count = 0;
    for (size_t i = 0; i < public->count; i++) {
        const struct instance_entry *entry = instances_entry_of(public->all[i]);
        if (entry->has_share) {
            backends[count++] =
                (struct backend){.key = entry->key, .entry = entry, .weight = entry->weight};
        }
    }
    qsort(backends, count, sizeof *backends, backend_compare);
    /* After a failover between Consul agents, one instance is registered on two nodes. */
    size_t n = 0;
    for (size_t i = 0; i < count; i++) {
        if (n > 0 && backend_compare(&backends[n - 1], &backends[i]) == 0) {
            backends[n - 1].weight += backends[i].weight;
        } else {
            backends[n++] = backends[i];
        }
    }
    atomic_fetch_add(&b->refs, 1);
    instances_set_owner(list, b, balancer_unref);
    balancer_replace(b, instances_ref(list), backends, n);
    return true;
}

struct instances *balancer_list(struct balancer *b)
{
    (void)pthread_mutex_lock(&b->lock);
    struct instances *list = b->list != NULL ? instances_ref(b->list) : NULL;
    (void)pthread_mutex_unlock(&b->lock);
    return list;
}

struct balancer *balancer_new(uint64_t seed, uint64_t (*clock_ms)(void))
{
    struct balancer *b = calloc(1, sizeof *b);
    if (b != NULL) {
        atomic_init(&b->refs, 1);
        b->pid = getpid();
        b->clock_ms = clock_ms;
        b->group_order.turns = seed >> 1;
        /* With equal numbers of turns, the first pick's group would also determine its instance. */
        for (unsigned i = 0; i < TRAFFIC_SPLIT_GROUPS; i++) {
            b->groups[i].order.turns = hash64(i, slice_of((const char *)&seed, sizeof seed)) >> 1;
        }
        b->trial_at_ms = NEVER;
        (void)pthread_mutex_init(&b->lock, NULL); /* cannot fail with default attributes */
    }
    return b;
}

void balancer_close(struct balancer *b)
{
    if (b != NULL) {
        balancer_replace(b, NULL, NULL, 0);
        balancer_unref(b);
    }
}
