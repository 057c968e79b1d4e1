#include "registry/machine/admission.h"

#include "registry/cluster.h"
#include "registry/core/capacity.h"

enum {
    RESERVE_MIN = 1024 * 1024,
    RESERVE_MAX = 64 * 1024 * 1024,
    RESERVE_DISK = 8 * 1024 * 1024, /* the largest reserve on nearly full disks */
    RESERVE_DIVISOR = 16,
    MEASURE_AFTER_BYTES = 1024 * 1024,
    BASELINE_SAMPLES = 3 /* by then every server has stopped admitting growth */
};

static bool exceeds_state_max(const struct capacity_sample *sample)
{
    return sample->state_max != 0 && sample->state > sample->state_max;
}

static bool is_full(const struct capacity_sample *sample)
{
    return exceeds_state_max(sample) || sample->disks_full;
}

static bool cluster_disks_are_full(struct reg_cluster *cluster)
{
    struct reg_cluster_view view;
    cluster->view(cluster, &view);
    return view.disks_full;
}

static struct capacity_sample take_sample(const struct capacity *capacity,
                                          struct reg_reader *reader,
                                          uint64_t state_max)
{
    struct reg_capacity now;
    reg_capacity(reader, &now);
    return (struct capacity_sample){
        .state = now.state,
        .state_max = state_max,
        .disks_full = capacity->cluster != NULL && cluster_disks_are_full(capacity->cluster),
        .live_full = capacity->live_max != 0 && now.live > capacity->live_max,
    };
}

void capacity_measure(struct capacity *capacity,
                      struct reg_reader *reader,
                      struct reg_cluster *cluster,
                      uint64_t state_max,
                      uint64_t live_max)
{
    if (state_max == 0 && live_max == 0) {
        *capacity = (struct capacity){.n_full = 0};
        return;
    }
    capacity->cluster = cluster;
    capacity->live_max = live_max;
    const struct capacity_sample sample = take_sample(capacity, reader, state_max);
    capacity_update(capacity, &sample);
}

void capacity_update(struct capacity *capacity, const struct capacity_sample *sample)
{
    capacity->last = *sample;
    capacity->admitted = 0;
    capacity->written = 0;
    if (!is_full(sample)) {
        capacity->n_full = 0;
    } else if (capacity->n_full < BASELINE_SAMPLES) {
        capacity->n_full++;
        capacity->baseline = sample->state;
    } else if (sample->state < capacity->baseline) {
        capacity->baseline = sample->state;
    }
}

static uint64_t reserve_size(const struct capacity_sample *sample)
{
    const uint64_t most = sample->disks_full ? RESERVE_DISK : RESERVE_MAX;
    const uint64_t share = sample->state_max / RESERVE_DIVISOR;
    return share < RESERVE_MIN ? RESERVE_MIN : share > most ? most : share;
}

static const char *full_refusal(const struct capacity *capacity, const struct growth *growth)
{
    const struct capacity_sample *last = &capacity->last;
    const uint64_t reserve = reserve_size(last);
    const uint64_t used = last->state - capacity->baseline + capacity->admitted;
    /* Concurrent writes can each claim the same freed bytes, so such claims have a limit too. */
    const uint64_t freed = used < 3 * reserve ? growth->freed : 0;
    /* On a full disk a rewritten value is growth, because history keeps the old one. */
    const bool rewrites = last->disks_full && growth->sets_keys && growth->added == growth->freed;
    if (growth->added > freed || rewrites) {
        return exceeds_state_max(last)
                   ? "The state has reached limits.state_max_size: delete data or raise the limit"
                   : "The disk is nearly full: delete data or enlarge the disk";
    }
    if (growth->added + growth->locks > freed && used + growth->locks > reserve) {
        return exceeds_state_max(last)
                   ? "The state exceeds limits.state_max_size, and the reserve for sessions and "
                     "locks is used up: delete data or raise the limit"
                   : "The disk is nearly full, and the reserve for sessions and locks is used up: "
                     "delete data or enlarge the disk";
    }
    return NULL;
}

const char *capacity_admit(struct capacity *capacity, const struct growth *growth)
{
    const char *refusal = is_full(&capacity->last) ? full_refusal(capacity, growth) : NULL;
    if (refusal != NULL) {
        return refusal;
    }
    if (capacity->last.live_full && growth->live > 0) {
        return "The number of checks and sessions has reached limits.state_max_live: delete some "
               "or raise the limit";
    }
    capacity->admitted += growth->locks;
    return NULL;
}

/* A client can write hundreds of MiB between two samples. This measurement is not one of the
 * BASELINE_SAMPLES, because those must be a second apart. */
static void count_written(struct capacity *capacity, struct reg_reader *reader, size_t bytes)
{
    capacity->written += bytes;
    const bool full_on_another_thread = capacity_last_measured(reader) > capacity->last.state_max;
    if (capacity->written >= MEASURE_AFTER_BYTES || full_on_another_thread) {
        struct reg_capacity now;
        reg_capacity(reader, &now);
        capacity->last.state = now.state;
        capacity->baseline = now.state;
        capacity->written = 0;
    }
}

/* Measures the state, and keeps the sample only if a limit no longer applies. Other samples would
 * move the baseline of the reserve. Returns true if it kept the sample. */
static bool lift_limit(struct capacity *capacity, struct reg_reader *reader)
{
    const struct capacity_sample *last = &capacity->last;
    const struct capacity_sample now = take_sample(capacity, reader, last->state_max);
    const bool lifted = (is_full(last) && !is_full(&now)) || (last->live_full && !now.live_full);
    if (lifted) {
        capacity_update(capacity, &now);
    }
    return lifted;
}

const char *capacity_admit_command(struct capacity *capacity,
                                   struct reg_reader *reader,
                                   struct slice command)
{
    struct growth growth;
    if (capacity->last.state_max != 0 && !is_full(&capacity->last)) {
        count_written(capacity, reader, command.len);
    }
    if (!is_full(&capacity->last) && !capacity->last.live_full) {
        return NULL;
    }
    if (growth_estimate(reader, command, &growth) != 0) {
        return "The state is at a limit, and the size of this write could not be determined";
    }
    const char *refusal = capacity_admit(capacity, &growth);
    if (refusal != NULL && lift_limit(capacity, reader)) {
        return capacity_admit(capacity, &growth);
    }
    return refusal;
}
