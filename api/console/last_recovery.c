/* A check's record does not tell a recovery from a first result, so the candidates are looked up in
 * history, newest first. */
#include "api/console/last_recovery.h"

#include <stdlib.h>

#include "registry/history/changelog.h"

enum { EXAMINED_MAX = 256 };

static int compare_recoveries(const void *a, const void *b)
{
    const uint64_t x = ((const struct recovery *)a)->instance->index;
    const uint64_t y = ((const struct recovery *)b)->instance->index;
    return (x < y) - (x > y);
}

static bool follows_failure(struct reg_reader *rd, struct recovery candidate)
{
    struct reg_service instance;
    struct reg_condition condition;
    struct reg_change change;
    if (!reg_service_find(rd, health_instance_node(candidate.service, candidate.instance),
                          health_instance_id(candidate.service, candidate.instance), &instance)) {
        return false;
    }
    reg_condition(rd, &instance, &condition);
    return condition.checked && reg_check_since(rd, &condition.by, &change) && change.existed &&
           !reg_check_has_not_run(&change.before.check);
}

struct recovery last_recovery(struct api_req *r, const struct view *views, uint32_t n)
{
    VECTOR(struct recovery) candidates = {0};
    struct recovery last = {NULL, NULL};
    bool ok = true;
    for (const struct view *v = views; v < views + n; v++) {
        for (uint32_t i = 0; ok && v->recovered != NULL && i < v->service->n; i++) {
            const struct recovery candidate = {v->service, &v->service->instances[i]};
            if (candidate.instance->recovered &&
                view_includes(r->acl, v->service, candidate.instance)) {
                ok = vector_push(&candidates, &candidate);
            }
        }
    }
    if (candidates.len > 1) {
        qsort(candidates.items, candidates.len, sizeof *candidates.items, compare_recoveries);
    }
    for (size_t i = 0; ok && last.service == NULL && i < MIN(candidates.len, EXAMINED_MAX); i++) {
        if (follows_failure(r->reader, candidates.items[i])) {
            last = candidates.items[i];
        }
    }
    vector_fini(&candidates);
    return last;
}
