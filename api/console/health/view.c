#include "api/console/health/view.h"

#include <stdlib.h>

#include "registry/acl/visibility.h"

enum { VIEW_QUICK_MAX = 5000 /* instances whose rights are looked up on a loop */ };

static const enum reg_state worst_first[REG_STATES] = {REG_IS_CRITICAL, REG_IS_AWAY, REG_IS_WARNING,
                                                       REG_IS_MAINTAINED, REG_IS_PASSING};

int view_rank(enum reg_state s)
{
    int rank = 0;
    while (worst_first[rank] != s) {
        rank++;
    }
    return rank;
}

static bool is_earlier(const struct health_instance *a, const struct health_instance *b)
{
    return a->state == REG_IS_PASSING ? a->index > b->index : a->index < b->index;
}

bool view_includes(const struct acl *acl,
                   const struct health_service *s,
                   const struct health_instance *x)
{
    return acl == NULL || reg_instance_is_visible(acl, s->name, health_instance_node(s, x));
}

struct slice view_why(const struct view *v)
{
    if (v->filtered && v->by->inherited) {
        return SLICE_LIT("a check of the service that previously had this ID is not passing");
    }
    return health_instance_reason(v->s, v->by);
}

bool view_of(struct view *v, const struct health_service *s, const struct acl *acl)
{
    const struct health_instance *first[REG_STATES] = {NULL};
    const struct health_instance *before = NULL;
    bool seen = true;
    *v = (struct view){.s = s, .filtered = acl != NULL};
    for (uint32_t i = 0; i < s->n; i++) {
        const struct health_instance *x = &s->instances[i];
        if (acl != NULL && (before == NULL || before->node != x->node)) {
            seen = view_includes(acl, s, x);
        }
        before = x;
        if (seen) {
            v->first = v->first == NULL ? x : v->first;
            v->count[x->state]++;
            v->total++;
            v->unchecked += x->unchecked ? 1 : 0;
            if (x->recovered && (v->recovered == NULL || x->index > v->recovered->index)) {
                v->recovered = x;
            }
            first[x->state] =
                first[x->state] == NULL || is_earlier(x, first[x->state]) ? x : first[x->state];
        }
    }
    v->healthy = v->count[REG_IS_PASSING] + v->count[REG_IS_WARNING];
    v->state = REG_IS_PASSING;
    for (int i = REG_STATES - 1; i >= 0; i--) {
        const enum reg_state state = worst_first[i];
        const bool rest = state != REG_IS_MAINTAINED || v->count[state] == v->total;
        if (v->count[state] > 0 && rest) {
            v->state = state;
            v->by = first[state];
        }
    }
    return v->total > 0;
}

static int by_trouble(const void *a, const void *b)
{
    const struct view *x = a;
    const struct view *y = b;
    const int rank = view_rank(x->state) - view_rank(y->state);
    const uint64_t left = (uint64_t)x->healthy * y->total;
    const uint64_t right = (uint64_t)y->healthy * x->total;
    return rank != 0       ? rank
           : left != right ? (left > right) - (left < right)
                           : slice_cmp(x->s->key, y->s->key);
}

struct view *view_all(const struct health_snapshot *p, const struct acl *acl, uint32_t *n)
{
    struct view *all = p->n == 0 ? NULL : calloc(p->n, sizeof *all);
    *n = 0;
    for (uint32_t i = 0; all != NULL && i < p->n; i++) {
        *n += view_of(&all[*n], p->services[i], acl) ? 1 : 0;
    }
    if (*n > 1) {
        qsort(all, *n, sizeof *all, by_trouble);
    }
    return all;
}

bool view_all_is_long(const struct health_snapshot *p, const struct acl *acl)
{
    return p->n > VIEW_QUICK_MAX || (acl != NULL && p->instances > VIEW_QUICK_MAX);
}

size_t view_marks(const struct view *v, char to[VIEW_MARKS_MAX], uint32_t max)
{
    const uint32_t step = (v->total + max - 1) / max;
    size_t n = 0;
    uint32_t at = 0; /* of all instances, worst first */
    for (int i = 0; i < REG_STATES; i++) {
        const uint32_t end = at + v->count[worst_first[i]];
        for (uint32_t next = (uint32_t)n * step; next < end && n < max; next += step) {
            to[n++] = (char)('0' + worst_first[i]);
        }
        at = end;
    }
    return n;
}
