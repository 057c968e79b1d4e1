/* Filters and aggregates the instances of a snapshot. */
#include "api/console/health/view.h"

#include "registry/query/visibility.h"

static const enum reg_state worst_first[REG_STATES] = {REG_IS_CRITICAL, REG_IS_AWAY, REG_IS_WARNING,
                                                       REG_IS_MAINTAINED, REG_IS_PASSING};

int view_rank(enum reg_state state)
{
    int rank = 0;
    while (worst_first[rank] != state) {
        rank++;
    }
    return rank;
}

static bool is_more_decisive(const struct health_instance *a, const struct health_instance *b)
{
    return a->state == REG_IS_PASSING ? a->index > b->index : a->index < b->index;
}

bool view_includes(const struct acl *acl,
                   const struct health_service *s,
                   const struct health_instance *x)
{
    return acl == NULL || reg_instance_is_visible(acl, s->name, health_instance_node(s, x));
}

static struct slice visible_reason(const struct view *v, const struct health_instance *x)
{
    if (v->filtered && x->inherited) {
        return SLICE_LIT("a check of the service that previously had this ID is not passing");
    }
    return health_instance_reason(v->service, x);
}

struct slice view_root_reason(const struct view *v, const struct health_instance *x)
{
    const struct slice reason = visible_reason(v, x);
    const char *colon = reason.len == 0 ? NULL : memrchr(reason.p, ':', reason.len);
    return colon == NULL ? reason : slice_from(reason, (size_t)(colon - reason.p));
}

static bool has_state_of_view(const struct view *v, const struct health_instance *x)
{
    return x->state == v->state && view_includes(v->acl, v->service, x);
}

/* Returns the only root reason that can have a majority (the Boyer-Moore majority vote). */
static struct slice leading_root_reason(const struct view *v)
{
    struct slice leader = {NULL, 0};
    uint32_t lead = 0;
    for (uint32_t i = 0; i < v->service->n; i++) {
        const struct health_instance *x = &v->service->instances[i];
        if (has_state_of_view(v, x)) {
            const struct slice reason = view_root_reason(v, x);
            leader = lead == 0 ? reason : leader;
            lead = slice_eq(reason, leader) ? lead + 1 : lead - 1;
        }
    }
    return leader;
}

const struct health_instance *view_representative(const struct view *v)
{
    const bool is_totals = v->first == NULL;
    if (is_totals || v->state == REG_IS_PASSING) {
        return v->decisive;
    }
    const struct slice reason = leading_root_reason(v);
    const struct health_instance *earliest = NULL;
    uint32_t count = 0;
    for (uint32_t i = 0; i < v->service->n; i++) {
        const struct health_instance *x = &v->service->instances[i];
        if (has_state_of_view(v, x) && slice_eq(view_root_reason(v, x), reason)) {
            count++;
            earliest = earliest == NULL || x->index < earliest->index ? x : earliest;
        }
    }
    return earliest != NULL && count > v->count[v->state] / 2 ? earliest : v->decisive;
}

struct slice view_reason(const struct view *v)
{
    return visible_reason(v, view_representative(v));
}

bool view_of(struct view *v, const struct health_service *s, const struct acl *acl)
{
    const struct health_instance *decisive[REG_STATES] = {NULL};
    const struct health_instance *previous = NULL;
    bool visible = true;
    *v = (struct view){.service = s, .filtered = acl != NULL, .acl = acl};
    for (uint32_t i = 0; i < s->n; i++) {
        const struct health_instance *x = &s->instances[i];
        if (acl != NULL && (previous == NULL || previous->node_hash != x->node_hash)) {
            visible = view_includes(acl, s, x);
        }
        previous = x;
        if (visible) {
            v->first = v->first == NULL ? x : v->first;
            v->count[x->state]++;
            v->total++;
            v->unchecked += x->unmonitored ? 1 : 0;
            if (x->recovered && (v->recovered == NULL || x->index > v->recovered->index)) {
                v->recovered = x;
            }
            decisive[x->state] =
                decisive[x->state] == NULL || is_more_decisive(x, decisive[x->state])
                    ? x
                    : decisive[x->state];
        }
    }
    for (int i = REG_STATES - 1; i >= 0; i--) {
        const enum reg_state state = worst_first[i];
        v->healthy += reg_state_is_healthy(state) ? v->count[state] : 0;
        if (v->count[state] > 0 && (state != REG_IS_MAINTAINED || v->count[state] == v->total)) {
            v->state = state;
            v->decisive = decisive[state];
        }
    }
    return v->total > 0;
}

void view_add_to_totals(struct view *totals,
                        const struct health_service *s,
                        const struct health_instance *x)
{
    const struct health_instance *worst = totals->decisive;
    const int order = worst == NULL ? -1 : view_rank(x->state) - view_rank(worst->state);
    totals->count[x->state]++;
    totals->total++;
    if (order < 0 || (order == 0 && x->index < worst->index)) {
        totals->decisive = x;
        totals->service = s;
    }
}

static int compare_worst_first(const void *a, const void *b)
{
    const struct view *x = a;
    const struct view *y = b;
    const int rank = view_rank(x->state) - view_rank(y->state);
    const uint64_t left = (uint64_t)x->healthy * y->total;
    const uint64_t right = (uint64_t)y->healthy * x->total;
    return rank != 0       ? rank
           : left != right ? (left > right) - (left < right)
                           : slice_cmp(x->service->key, y->service->key);
}

struct view *view_all(const struct health_snapshot *snapshot, const struct acl *acl, uint32_t *n)
{
    struct view *all = calloc(snapshot->n + 1, sizeof *all);
    *n = 0;
    for (uint32_t i = 0; all != NULL && i < snapshot->n; i++) {
        *n += view_of(&all[*n], snapshot->services[i], acl) ? 1 : 0;
    }
    if (*n > 1) {
        qsort(all, *n, sizeof *all, compare_worst_first);
    }
    return all;
}

uint32_t view_failing(const struct view *v)
{
    return v->count[REG_IS_CRITICAL] + v->count[REG_IS_AWAY];
}

size_t view_marks(const struct view *v, char to[VIEW_MARKS_MAX], uint32_t max)
{
    const uint32_t step = (v->total + max - 1) / max;
    size_t n = 0;
    uint32_t end = 0; /* of the state in the list of all instances, worst first */
    for (int i = 0; i < REG_STATES; i++) {
        end += v->count[worst_first[i]];
        for (uint32_t next = (uint32_t)n * step; next < end && n < max; next += step) {
            to[n++] = (char)('0' + worst_first[i]);
        }
    }
    return n;
}
