/* A guard is added once one of its instances is not critical, and stays until they are
 * deregistered. A deployment that never becomes healthy thus changes no route. An instance that
 * the last resort can use is not critical here; see rows_instance_status(). */
#include "registry/routes/route_merge_guards.h"

#include <stdio.h>

#include "registry/query/rows.h"
#include "registry/routes/route_admission.h"
#include "registry/routes/route_fallback.h"
#include "registry/routes/route_merge_private.h"
#include "registry/routes/route_overlap.h"

enum {
    UNFINALIZED_STEPS_MAX = 4000000,
    GUARD_STEPS_PER_US = 16,
    REMARKS_MAX = 4 /* they leave room for the errors of invalid routes */
};

bool merge_admits(const struct merge *m)
{
    const uint8_t version =
        m->to->r != NULL ? m->to->r->feature_version : feature_version_stored(m->to->tx);
    return version >= FEATURE_ROUTE_ADMISSION;
}

void merge_guards_init(struct merge_guards *guards, struct merge *merge)
{
    *guards = (struct merge_guards){.merge = merge, .steps_left = UNFINALIZED_STEPS_MAX};
    if (!merge_admits(merge)) {
        return;
    }
    struct reg_kv entry;
    guards->steps_left = PROTECT_STEPS_MAX;
    buf_reset(&merge->scratch);
    route_fallback_key(&merge->scratch, merge->name);
    must_have(&merge->scratch);
    if (kv_get_entry(merge->to->tx, buf_slice(&merge->scratch), &entry)) {
        route_fallback_read_sets(entry.value, &guards->remote_routes, &guards->sets);
        guards->n_remote = guards->sets.len;
    }
}

void merge_guards_add_set(struct merge_guards *guards,
                          uint32_t position,
                          const struct reg_route *routes,
                          size_t n)
{
    const struct route_set set = {sets_of(guards->merge)[position].hash, routes, .n_routes = n};
    const bool has_memory = set.hash == 0 || (vector_push(&guards->sets, &set) &&
                                              vector_push(&guards->positions, &position));
    stored_must(has_memory ? 0 : E_NOMEM, "routes");
}

static void guards_withhold(struct merge_guards *guards, const struct route_set *set)
{
    const size_t local = (size_t)(set - guards->sets.items) - guards->n_remote;
    sets_of(guards->merge)[guards->positions.items[local]].is_withheld = true;
}

/* Returns the instances of @set to which @route can send requests. */
static struct group_members guards_find_receivers(struct merge_guards *guards,
                                                  const struct route_set *set,
                                                  const struct reg_route *route)
{
    if (route->subset.len > 0) {
        return route_groups_get(guards->groups, set->hash, route_group_of_tag(route->subset));
    }
    const struct group_members share = route_groups_get(guards->groups, set->hash, GROUP_SHARE);
    const struct group_members reserve = route_groups_get(guards->groups, set->hash, GROUP_RESERVE);
    return (struct group_members){.count = share.count + reserve.count,
                                  .is_live = share.is_live || reserve.is_live};
}

static bool guards_reach(void *guards, const struct route_set *set, const struct reg_route *route)
{
    return guards_find_receivers(guards, set, route).count > 0;
}

static bool guards_have_live_instance(struct merge_guards *guards, const struct route_set *set)
{
    bool is_live = false;
    for (uint64_t group = GROUP_SHARE; group <= GROUP_IDLE; group++) {
        is_live = is_live || route_groups_get(guards->groups, set->hash, group).is_live;
    }
    return is_live;
}

/* A guard for forwarded paths is permanent, and needs no attention while its route has other paths.
 */
static void guards_report(struct merge_guards *guards, const struct route_guard *added)
{
    const struct reg_route *protection = added->protection;
    const char *star = protection->match == ROUTE_PREFIX ? "*" : "";
    const struct reg_route *weaker = &guards->table->routes.items[added->position];
    char text[ROUTE_PATH_MAX + 200];
    if (added->is_forwarded && !route_covers_path(added->guard, weaker)) {
        return;
    }
    if (added->is_forwarded) {
        (void)snprintf(text, sizeof text,
                       "after strip and rewrite, the route leads to the paths of %.*s%s, so that "
                       "protection applies to it; to leave it open, pin the route",
                       SLICE_ARGS(protection->path), star);
    } else {
        (void)snprintf(text, sizeof text,
                       "another version of the service protects %.*s%s, so that protection applies "
                       "while its instances can receive the requests",
                       SLICE_ARGS(protection->path), star);
    }
    if (guards->n_remarks++ < REMARKS_MAX) {
        merge_add_remark(guards->merge, weaker->id, added->guard->source, text);
    }
}

/* A set stays admitted while other instances of it are live. Its critical ones get no requests, and
 * their recovery starts a merge. */
static bool guards_accept(void *arg, const struct route_guard *added)
{
    struct merge_guards *guards = arg;
    const struct route_set *set = added->set;
    /* The routes of a single version are served whatever its health, and so are their guards. */
    const bool is_own = added->is_forwarded && guards->positions.len == 1;
    if (set == NULL || set->is_remote || is_own ||
        guards_find_receivers(guards, set, added->guard).is_live ||
        merge_is_stored(guards->merge, added->guard->id)) {
        guards_report(guards, added);
        return true;
    }
    if (!guards_have_live_instance(guards, set)) {
        guards_withhold(guards, set);
    }
    return false;
}

bool merge_guards_add(struct merge_guards *guards, struct route_list *table, bool is_preview)
{
    struct merge *merge = guards->merge;
    const int64_t steps_before = guards->steps_left;
    guards->table = table;
    guards->n_remarks = 0;
    const bool is_complete =
        routes_protect(table, &(struct protect_input){.sets = guards->sets.items,
                                                      .n_sets = guards->sets.len,
                                                      .ignores_hosts = is_preview,
                                                      .is_unfinalized = !merge_admits(merge),
                                                      .steps_left = &guards->steps_left,
                                                      .reaches = guards_reach,
                                                      .on_guard = guards_accept,
                                                      .arg = guards});
    merge->to->cost_us += (unsigned)((steps_before - guards->steps_left) / GUARD_STEPS_PER_US);
    /* A preview that exceeds a limit is not served, so production decides. */
    for (size_t i = 0; i < guards->sets.len && !is_preview; i++) {
        const struct route_set *set = &guards->sets.items[i];
        if (set->is_protected && set->is_remote) {
            stored_must(vector_push(&merge->admitted, &set->hash) ? 0 : E_NOMEM, "routes");
        } else if (!set->is_protected && !set->is_remote) {
            guards_withhold(guards, set);
        }
    }
    return is_complete;
}

void merge_guards_finish(struct merge_guards *guards)
{
    route_list_fini(&guards->remote_routes);
    vector_fini(&guards->sets);
    vector_fini(&guards->positions);
}

bool merge_store_admission(struct merge *m)
{
    if (!merge_admits(m)) {
        return false;
    }
    for (size_t i = 0; i < m->sets.len / sizeof(struct set); i++) {
        const struct set *set = &sets_of(m)[i];
        if (set->hash != 0 && !set->is_withheld) {
            stored_must(vector_push(&m->admitted, &set->hash) ? 0 : E_NOMEM, "routes");
        }
    }
    return route_admission_store(m->to->tx, m->name, m->admitted.items, m->admitted.len,
                                 m->has_restrictions || m->left_out);
}
