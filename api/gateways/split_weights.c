/* Each instance first gets its exact portion of the requests. The portions then become the smallest
 * whole numbers that are accurate enough. Small numbers matter, because the round robin of APISIX
 * reaches the shares only over a whole cycle, whose length is the sum of the weights. */
#include "api/gateways/split_weights.h"

#include <stdlib.h>
#include <sys/param.h>

enum {
    LARGE_WEIGHT_MAX = 50000, /* below Kong's limit */
    FIXED_SUM = 10000,
    FIXED_SUM_INSTANCES_MAX = 200, /* more instances get a sum of LARGE_WEIGHT_MAX */
    LIGHTEST_MAX = 200,            /* a lightest weight of this size always meets TOLERANCE */
    REPETITIONS_MIN = 256,
    REPETITIONS_PER_INSTANCE = 16
};
#define TOLERANCE 0.005      /* of an instance's share, relative to that share */
#define CARRY_ROOM 0.99      /* a carry can add 1 to the heaviest weight */
#define SHARE_ERROR_MAX 0.01 /* of a group's share, as a fraction of all requests */

struct member {
    struct route_backend backend;
    double portion;
    unsigned group; /* unique among all parts; the members of a group are adjacent */
};

/* The instances that receive requests, or their backups. */
struct tier {
    struct member *members;
    unsigned n;
};

/* ---- portions ---- */

/* Adds the instances of @part to the two @tiers. Relative to other parts, it keeps the weight of
 * its instances that have a share. */
static void split_add_part(struct tier tiers[2],
                           const struct route_backend *list,
                           const struct split_part *part,
                           unsigned first_group,
                           struct slice zone)
{
    struct selection selection;
    double total = 0;
    route_backends_select(list, part->n_backends, &part->split, zone, &selection);
    for (unsigned i = 0; i < part->n_backends; i++) {
        const unsigned group = route_split_group(&part->split, list[i].tags);
        total += selection.groups[group].share > 0 ? route_backend_weight(&list[i]) : 0;
    }
    for (unsigned group = 0; group <= part->split.n_groups; group++) {
        for (unsigned i = 0; selection.groups[group].share > 0 && i < part->n_backends; i++) {
            const struct selection_member member = route_backend_member(&list[i]);
            const struct selection_place place = selection_place(&selection, &member);
            if (place.group == group) {
                struct tier *tier = &tiers[place.role == SELECTION_SERVING ? 0 : 1];
                tier->members[tier->n++] =
                    (struct member){list[i], place.portion * total, first_group + group};
            }
        }
    }
}

/* ---- whole numbers ---- */

struct rounding {
    uint64_t sum;
    double instance_error; /* the largest, as for TOLERANCE */
    double group_error;    /* the largest, as for SHARE_ERROR_MAX */
};

static double split_distance(double a, double b)
{
    return a > b ? a - b : b - a;
}

/* Sets each weight to its portion times @scale. The portions add up to 1. With @carries, each
 * member makes up for the rounding of the earlier ones in its group, and can get the weight 0. */
static struct rounding split_scale(struct tier *tier, double scale, bool carries)
{
    struct rounding result = {.sum = 0};
    double carry = 0;
    for (unsigned i = 0; i < tier->n; i++) {
        struct member *member = &tier->members[i];
        const bool is_first = i == 0 || tier->members[i - 1].group != member->group;
        const double exact = member->portion * scale;
        const double wanted = carries && !is_first ? exact + carry : exact;
        const int32_t nearest = (int32_t)(wanted * 2 + 1) / 2;
        member->backend.weight = MAX(nearest, carries && !is_first ? 0 : 1);
        carry = wanted - member->backend.weight;
        result.sum += (uint64_t)member->backend.weight;
    }
    double excess = 0; /* of the current group */
    for (unsigned i = 0; i < tier->n; i++) {
        const struct member *member = &tier->members[i];
        const double share = member->backend.weight / (double)result.sum;
        const double error = split_distance(share, member->portion) / member->portion;
        result.instance_error = MAX(result.instance_error, error);
        excess += share - member->portion;
        if (i + 1 == tier->n || tier->members[i + 1].group != member->group) {
            result.group_error = MAX(result.group_error, split_distance(excess, 0));
            excess = 0;
        }
    }
    return result;
}

/* Returns the largest scale that keeps the weights of @n instances within @limit. */
static double split_scale_max(enum weight_limit limit, unsigned n, double heaviest)
{
    if (limit == WEIGHTS_REPETITIONS) {
        /* Rounding adds less than 1 to each weight. */
        return MAX((unsigned)REPETITIONS_MIN, n * REPETITIONS_PER_INSTANCE) - n;
    }
    const unsigned large = MIN((unsigned)LARGE_WEIGHT_MAX, UINT32_MAX / n); /* Envoy's sum */
    return (limit == WEIGHTS_256_EACH ? 256 : large) / heaviest;
}

/* Sets the weights of @tier, which is not empty. Returns the largest error of a group's share. */
static double split_round(struct tier *tier, enum weight_limit limit)
{
    double total = 0;
    double lightest = 1;
    double heaviest = 0;
    for (unsigned i = 0; i < tier->n; i++) {
        total += tier->members[i].portion;
    }
    for (unsigned i = 0; i < tier->n; i++) {
        tier->members[i].portion /= total;
        lightest = MIN(lightest, tier->members[i].portion);
        heaviest = MAX(heaviest, tier->members[i].portion);
    }
    if (limit == WEIGHTS_FIXED_SUM) {
        const unsigned sum = tier->n <= FIXED_SUM_INSTANCES_MAX ? FIXED_SUM : LARGE_WEIGHT_MAX;
        return split_scale(tier, sum, false).group_error;
    }
    const double scale_max = split_scale_max(limit, tier->n, heaviest);
    double best_scale = scale_max;
    double best_error = split_scale(tier, scale_max, false).group_error;
    for (unsigned weight = 1; weight <= LIGHTEST_MAX && weight / lightest <= scale_max; weight++) {
        const struct rounding rounding = split_scale(tier, weight / lightest, false);
        if (rounding.instance_error <= TOLERANCE) {
            return rounding.group_error;
        }
        if (rounding.group_error < best_error && weight / lightest >= scale_max / 2) {
            best_error = rounding.group_error;
            best_scale = weight / lightest;
        }
    }
    if (best_error <= SHARE_ERROR_MAX) {
        return split_scale(tier, best_scale, false).group_error;
    }
    /* A group has more instances than its share has units of weight, so only some are used. */
    return split_scale(tier, scale_max * CARRY_ROOM, true).group_error;
}

/* Copies the members with a weight to @list, and returns their number. */
static unsigned split_copy_tier(struct route_backend *list, const struct tier *tier)
{
    unsigned n = 0;
    for (unsigned i = 0; i < tier->n; i++) {
        if (tier->members[i].backend.weight > 0) {
            list[n++] = tier->members[i].backend;
        }
    }
    return n;
}

bool split_weights_apply(struct route_backend *list,
                         const struct split_part *parts,
                         unsigned n_parts,
                         struct slice zone,
                         enum weight_limit limit,
                         struct split_result *out)
{
    size_t n = 0;
    for (unsigned i = 0; i < n_parts; i++) {
        n += parts[i].n_backends;
    }
    *out = (struct split_result){.n_backends = 0};
    if (n == 0) {
        return true;
    }
    struct member *members = calloc(2 * n, sizeof *members);
    if (members == NULL) {
        return false;
    }
    struct tier tiers[2] = {{members, 0}, {members + n, 0}};
    const struct route_backend *next = list;
    for (unsigned i = 0; i < n_parts; i++) {
        split_add_part(tiers, next, &parts[i], i * (SPLIT_GROUPS_MAX + 1), zone);
        next += parts[i].n_backends;
    }
    out->is_approximate = tiers[0].n > 0 && split_round(&tiers[0], limit) > SHARE_ERROR_MAX;
    if (tiers[1].n > 0) {
        (void)split_round(&tiers[1], limit); /* backups serve only until the checks fail */
    }
    out->n_backends = split_copy_tier(list, &tiers[0]);
    out->n_backups = split_copy_tier(list + out->n_backends, &tiers[1]);
    free(members);
    return true;
}
