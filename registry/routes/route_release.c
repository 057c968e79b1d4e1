/* Applies a service's split and previews to its merge.
 *
 * The versions of the routes are chosen once for production, among the instances with a share, and
 * once for each preview, among the instances with its tag. Each result then gets its guards. The
 * guards and the routes of the previews join the candidates as derived routes. */
#include <stdio.h>

#include "base/hash.h"
#include "registry/routes/route_merge_guards.h"
#include "registry/routes/route_merge_private.h"
#include "registry/routes/route_overlap.h"

enum { REMARK_STEPS_MAX = 4000000 };

struct release {
    struct merge *merge;
    struct route_groups groups;
    /* What was gathered, in that order. The routes are views into @text. */
    struct buf text;
    VECTOR(struct candidate) candidates;
    VECTOR(struct reg_route) routes;
    size_t n_sets;
    struct merge_guards *guards;
};

static void release_init(struct release *release, struct merge *m, struct merge_guards *guards)
{
    const struct candidate *candidates = (const struct candidate *)(const void *)m->candidates.p;
    const size_t n = m->candidates.len / sizeof *candidates;
    *release = (struct release){.merge = m,
                                .groups = {.to = m->to, .service = m->name, .split = &m->split},
                                .n_sets = m->sets.len / sizeof(struct set),
                                .guards = guards};
    guards->groups = &release->groups;
    buf_add_slice(&release->text, buf_slice(&m->text));
    must_have(&release->text);
    bool has_memory = true;
    for (size_t i = 0; i < n && has_memory; i++) {
        struct reg_route route;
        const struct slice record = slice_of(release->text.p + candidates[i].at, candidates[i].len);
        stored_must(reg_route_decode(record, &route), "route");
        has_memory = vector_push(&release->candidates, &candidates[i]) &&
                     vector_push(&release->routes, &route);
        if (route.subset.len > 0) {
            route_groups_add_tag(&release->groups, route.subset);
        }
    }
    stored_must(has_memory ? 0 : E_NOMEM, "routes");
    for (size_t first = 0, end = 0; first < n; first = end) {
        while (end < n && candidates[end].set == candidates[first].set) {
            end++;
        }
        merge_guards_add_set(guards, candidates[first].set, &release->routes.items[first],
                             end - first);
    }
    for (size_t i = 0; i < m->previews.len; i++) {
        route_groups_add_tag(&release->groups, slice_str(m->previews.items[i].tag));
    }
}

static void release_fini(struct release *release)
{
    route_groups_fini(&release->groups);
    buf_fini(&release->text);
    vector_fini(&release->candidates);
    vector_fini(&release->routes);
}

/* ---- choosing among some instances ---- */

/* Makes the merge see the instances of @set that are in @group. Returns false if it has none. */
static bool release_select_set(struct release *release, struct set *set, uint64_t group)
{
    const struct group_members members = route_groups_get(&release->groups, set->hash, group);
    set->count = MAX(set->count, members.count);
    set->index = MAX(set->index, members.newest);
    if (members.passes) {
        (void)hash_map_put(&release->merge->passing, set->hash, true); /* it may be known */
    }
    stored_must(release->merge->passing.failed ? E_NOMEM : 0, "routes");
    return members.count > 0;
}

/* Makes the merge see only the keys, and the instances in @group. */
static void release_select(struct release *release, uint64_t group)
{
    struct merge *m = release->merge;
    const struct group_members all = route_groups_get(&release->groups, ANY_ROUTES, group);
    m->sets.len = release->n_sets * sizeof(struct set);
    m->n_instances = all.count;
    m->has_protected = m->has_too_many = false;
    m->knows_passing = true;
    hash_map_clear(&m->passing);
    if (all.passes) {
        (void)hash_map_put(&m->passing, ANY_ROUTES, true); /* a failure is checked below */
    }
    for (size_t i = 0; i < release->n_sets; i++) {
        struct set *set = &sets_of(m)[i];
        if (set->hash != 0) {
            set->count = 0;
            set->index = 0;
        }
        if (set->hash == 0 || release_select_set(release, set, group)) {
            m->has_too_many = m->has_too_many || set->has_too_many;
        }
    }
    stored_must(m->passing.failed ? E_NOMEM : 0, "routes");
    buf_reset(&m->candidates);
    for (size_t i = 0; i < release->candidates.len; i++) {
        const struct candidate *candidate = &release->candidates.items[i];
        if (sets_of(m)[candidate->set].hash == 0 || sets_of(m)[candidate->set].count > 0) {
            merge_note_protection(m, &release->routes.items[i]);
            buf_add(&m->candidates, candidate, sizeof *candidate);
        }
    }
}

/* A route with a subset ignores the split, so it is served although its publishers have no share.
 * It must lead to those publishers, and never replaces a route of the selected instances. */
static void release_select_subsets(struct release *release)
{
    struct merge *m = release->merge;
    struct hash_map selected_ids = {.len = 0};
    for (size_t i = 0; i < release->candidates.len; i++) {
        const struct set *set = &sets_of(m)[release->candidates.items[i].set];
        if (set->hash == 0 || set->count > 0) {
            (void)hash_map_put(&selected_ids, hash64(0, release->routes.items[i].id), true);
        }
    }
    stored_must(selected_ids.failed ? E_NOMEM : 0, "routes");
    for (size_t i = 0; i < release->candidates.len; i++) {
        const struct reg_route *route = &release->routes.items[i];
        struct set *set = &sets_of(m)[release->candidates.items[i].set];
        if (route->subset.len == 0 || hash_map_find(&selected_ids, hash64(0, route->id)) != NULL) {
            continue;
        }
        if (release_select_set(release, set, route_group_of_tag(route->subset))) {
            merge_note_protection(m, route);
            buf_add(&m->candidates, &release->candidates.items[i], sizeof(struct candidate));
        }
    }
    hash_map_fini(&selected_ids);
}

/* Appends the winners among the selected candidates to @out, as @mode requires. */
static void release_choose(struct merge *m, enum merge_mode mode, struct route_list *out)
{
    struct reg_route route;
    size_t position = 0;
    m->mode = mode == MERGE_PREVIEW ? MERGE_PREVIEW : MERGE_FINAL;
    merge_sort_candidates(m);
    merge_add_protection(m);
    m->mode = mode;
    while (merge_next_winner(m, &position, &route)) {
        (void)route_list_add(out, &route);
    }
    m->to->cost_us += (unsigned)(m->candidates.len / sizeof(struct candidate));
    m->mode = MERGE_FINAL;
    m->n_routes = 0;
    m->is_truncated = false;
}

/* Returns the group whose routes serve production. Without an instance that has a share, the routes
 * of the others stay, so that their requests do not reach another service. */
static uint64_t release_production_group(struct release *release)
{
    uint64_t group = GROUP_SHARE;
    while (group < GROUP_IDLE && route_groups_get(&release->groups, ANY_ROUTES, group).count == 0) {
        group++;
    }
    return group;
}

/* Appends a closed route for a service whose guards may be incomplete. */
static void release_close_open_routes(struct merge *m, struct route_list *list)
{
    struct reg_route closed = merge_limit_route(m);
    closed.service = list->routes.items[0].service;
    closed.priority = ROUTE_PRIORITY_MAX;
    closed.create_index = closed.modify_index = m->to->index;
    (void)route_list_add(list, &closed);
    merge_add_error(m, "all instances",
                    "the versions publish too many different routes to compare, so the open routes "
                    "are closed; remove a version, or give it 0% of a split");
}

/* ---- previews ---- */

static uint64_t release_hash_requests(const struct reg_route *route)
{
    const uint64_t hash = hash64(hash64(0, route->path), route->labels.raw);
    return hash ^ hash64_mix((uint64_t)route->methods << 8 | route->match);
}

/* Returns the priority of @route as a number from 0 on. */
static uint64_t release_priority(const struct reg_route *route)
{
    return (uint64_t)((int64_t)route->priority + ROUTE_PRIORITY_MAX);
}

/* Appends the copy of @route for @preview. It keeps its hosts until it has its guards. */
static void release_copy_route(struct route_list *out,
                               const struct route_preview *preview,
                               const struct reg_route *route,
                               bool is_borrowed)
{
    struct buf id = BUF_INIT;
    struct reg_route copy = *route;
    route_preview_id_prefix(&id, slice_str(preview->host));
    buf_add_slice(&id, route->id);
    buf_add_str(&id, is_borrowed ? ".production" : "");
    must_have(&id);
    copy.id = buf_slice(&id);
    copy.subset = slice_str(preview->tag);
    copy.is_partial = route->is_partial && !is_borrowed;
    (void)route_list_add(out, &copy);
    buf_fini(&id);
}

/* Appends the routes of @preview to @out: those that the tag publishes, in @own, and a copy of each
 * route of @production that would otherwise receive requests for the preview's host. A tag without
 * routes of its own gets all routes of production. */
static void release_copy_routes(struct route_list *out,
                                const struct route_preview *preview,
                                const struct route_list *own,
                                const struct route_list *production,
                                struct reg_list host)
{
    struct hash_map priorities = {.len = 0}; /* the highest one for some requests */
    bool publishes = false;
    for (size_t i = 0; i < own->routes.len; i++) {
        const struct reg_route *route = &own->routes.items[i];
        const uint64_t priority = release_priority(route);
        const uint64_t *known = hash_map_find(&priorities, release_hash_requests(route));
        release_copy_route(out, preview, route, false);
        publishes = publishes || route->source != ROUTE_KV;
        if (!route->disabled && (known == NULL || *known < priority)) {
            (void)hash_map_put(&priorities, release_hash_requests(route), priority);
        }
    }
    stored_must(priorities.failed ? E_NOMEM : 0, "routes");
    for (size_t i = 0; i < production->routes.len; i++) {
        const struct reg_route *route = &production->routes.items[i];
        const uint64_t *known = hash_map_find(&priorities, release_hash_requests(route));
        const bool is_replaced = known != NULL && *known >= release_priority(route);
        const bool matches_host = route_covers_hosts(route, &(struct reg_route){.hosts = host});
        const bool serves = !route->disabled && route->closure == ROUTE_NOT_CLOSED;
        if (!is_replaced && route->source != ROUTE_KV && (!publishes || (serves && matches_host))) {
            release_copy_route(out, preview, route, true);
        }
    }
    hash_map_fini(&priorities);
}

/* Returns true if @a admits a client that @b rejects. */
static bool release_is_less_protected(const struct reg_route *a, const struct reg_route *b)
{
    struct slice scope;
    for (struct rd it = reg_list_iter(b->scopes); reg_list_next(&it, &scope);) {
        if (!reg_list_has(a->scopes, scope, false)) {
            return true;
        }
    }
    return b->auth == ROUTE_AUTH_REQUIRED && a->auth != ROUTE_AUTH_REQUIRED;
}

/* Returns true if @production also exempts the requests of @route from its route @borrowed. */
static bool release_has_exemption(const struct route_list *production,
                                  const struct reg_route *route,
                                  const struct reg_route *borrowed)
{
    for (size_t i = 0; i < production->routes.len; i++) {
        const struct reg_route *other = &production->routes.items[i];
        if (!other->disabled && routes_match_equally(other, route) &&
            !release_is_less_protected(route, other) &&
            reg_route_rank(other) < reg_route_rank(borrowed)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the routes in @own serve requests of @borrowed with less protection. When
 * no steps are left, it searches for no further exemptions, so that it warns if in doubt. */
static bool release_lacks_protection(const struct route_list *own,
                                     const struct route_list *production,
                                     const struct reg_route *borrowed,
                                     int64_t *steps_left)
{
    uint64_t exposing_rank = UINT64_MAX;
    uint64_t covering_rank = UINT64_MAX;
    *steps_left -= (int64_t)own->routes.len;
    for (size_t i = 0; i < own->routes.len; i++) {
        const struct reg_route *route = &own->routes.items[i];
        if (route->disabled || !routes_overlap(route, borrowed)) {
            continue;
        }
        if (release_is_less_protected(route, borrowed)) {
            *steps_left -= (int64_t)production->routes.len;
            if (*steps_left <= 0 || !release_has_exemption(production, route, borrowed)) {
                exposing_rank = MIN(exposing_rank, reg_route_rank(route));
            }
        } else if (route_covers(route, borrowed)) {
            covering_rank = MIN(covering_rank, reg_route_rank(route));
        }
    }
    return exposing_rank != UINT64_MAX && exposing_rank <= covering_rank;
}

/* Reports the first path that only a route of production protects at a preview. A test of that
 * path passes, although it will be open after the release. The borrowed routes follow @own. */
static void release_check_borrowed(struct release *release,
                                   const struct route_list *own,
                                   const struct route_list *production,
                                   const struct route_list *copies)
{
    int64_t steps_left = REMARK_STEPS_MAX / PREVIEWS_MAX; /* apart from those of the guards */
    for (size_t i = own->routes.len; i < copies->routes.len && steps_left > 0; i++) {
        const struct reg_route *route = &copies->routes.items[i];
        if (route->auth != ROUTE_AUTH_REQUIRED) {
            continue;
        }
        if (release_lacks_protection(own, production, route, &steps_left)) {
            char text[ROUTE_PATH_MAX + 200];
            (void)snprintf(text, sizeof text,
                           "another version of the service protects %.*s%s; the previewed version "
                           "lacks that protection, which ends when it gets all requests",
                           SLICE_ARGS(route->path), route->match == ROUTE_PREFIX ? "*" : "");
            merge_add_remark(release->merge, route->id, route->source, text);
            return;
        }
    }
}

/* Appends the routes of @preview to @derived. Returns false if they exceed a limit. */
static bool release_add_preview(struct release *release,
                                const struct route_preview *preview,
                                const struct route_list *own,
                                const struct route_list *production,
                                struct route_list *derived)
{
    struct route_list copies = {.routes = {0}};
    struct buf storage = BUF_INIT;
    struct reg_list_builder builder;
    reg_list_begin(&builder, &storage);
    reg_list_add(&builder, slice_str(preview->host));
    const struct reg_list host = reg_list_end(&builder);
    must_have(&storage);

    release_copy_routes(&copies, preview, own, production, host);
    release_check_borrowed(release, own, production, &copies);
    const bool fits = merge_guards_add(release->guards, &copies, true) &&
                      derived->routes.len + copies.routes.len <= PREVIEW_ROUTES_MAX;
    for (size_t i = 0; fits && i < copies.routes.len; i++) {
        copies.routes.items[i].hosts = host;
        copies.routes.items[i].create_index = release->merge->to->index;
        copies.routes.items[i].modify_index = release->merge->to->index;
        (void)route_list_add(derived, &copies.routes.items[i]);
    }
    route_list_fini(&copies);
    buf_fini(&storage);
    return fits;
}

/* Chooses the routes that the tag of each preview publishes. Returns the number of previews whose
 * routes are within the limit. */
static size_t release_choose_for_previews(struct release *release, struct route_list *own)
{
    struct merge *m = release->merge;
    size_t n_routes = 0;
    for (size_t i = 0; i < m->previews.len; i++) {
        release_select(release, route_group_of_tag(slice_str(m->previews.items[i].tag)));
        release_choose(m, MERGE_PREVIEW, &own[i]);
        n_routes += own[i].routes.len;
        if (n_routes > PREVIEW_ROUTES_MAX) {
            return i;
        }
    }
    return m->previews.len;
}

static void release_report_omitted(struct merge *m, const struct route_preview *first)
{
    char where[WHERE_MAX];
    (void)snprintf(where, sizeof where, "preview %.200s", first->host);
    merge_add_error(m, where,
                    "the previews of the service have too many routes, so this one and those after "
                    "it are not served; delete some previews");
}

/* ---- routes that are written as a preview ---- */

/* Returns true if @route sends some hosts to one tag of the split. */
static bool release_is_manual_preview(const struct merge *m, const struct reg_route *route)
{
    bool has_tag = false;
    for (unsigned i = 0; i < m->split.n_groups; i++) {
        has_tag = has_tag || slice_is(route->subset, m->split.groups[i].tag);
    }
    return has_tag && reg_list_count(route->hosts) > 0 && route->match == ROUTE_PREFIX &&
           !route->disabled;
}

static bool release_has_counterpart(const struct route_list *list,
                                    const struct reg_route *preview,
                                    const struct reg_route *route)
{
    const uint16_t methods = route_common_methods(route->methods, preview->methods);
    for (size_t i = 0; i < list->routes.len; i++) {
        const struct reg_route *other = &list->routes.items[i];
        if (other->match == route->match && slice_eq(other->path, route->path) &&
            !other->disabled && route_common_methods(other->methods, methods) == methods &&
            other->auth >= route->auth && !release_is_less_protected(other, route) &&
            slice_eq(other->subset, preview->subset) && route_covers_hosts(other, preview)) {
            return true;
        }
    }
    return false;
}

/* Reports the first route of production that @preview fails to reproduce. */
static void release_check_manual_preview(struct release *release,
                                         const struct route_list *list,
                                         const struct reg_route *preview)
{
    release->guards->steps_left -= (int64_t)list->routes.len;
    for (size_t i = 0; i < list->routes.len && release->guards->steps_left > 0; i++) {
        const struct reg_route *route = &list->routes.items[i];
        if (route->subset.len > 0 || route->disabled || !route_paths_overlap(route, preview) ||
            !route_methods_overlap(route->methods, preview->methods)) {
            continue;
        }
        const bool diverts =
            reg_route_rank(route) < reg_route_rank(preview) && routes_overlap(route, preview);
        const bool exposes = release_is_less_protected(preview, route);
        const char *exposure =
            preview->auth == ROUTE_AUTH_REQUIRED ? "lacks its scopes" : "is not protected";
        release->guards->steps_left -= diverts || exposes ? (int64_t)list->routes.len : 0;
        if ((diverts || exposes) && !release_has_counterpart(list, preview, route)) {
            char text[ROUTE_PATH_MAX + 200];
            (void)snprintf(text, sizeof text,
                           "at the hosts of this route, %.*s%s %s; replace the route with "
                           "`rollcall routes preview`",
                           SLICE_ARGS(route->path), route->match == ROUTE_PREFIX ? "*" : "",
                           diverts ? "does not reach its subset" : exposure);
            merge_add_remark(release->merge, preview->id, preview->source, text);
            return;
        }
    }
}

/* ---- the merge ---- */

/* Returns true if instances publish different sets of routes, or two routes with one ID. A route
 * that an instance publishes may then not be served. The candidates must be in gathered order. */
static bool release_has_versions(const struct merge *m)
{
    if (m->sets.len / sizeof(struct set) > 1 && sets_of(m)[1].hash != 0) { /* keys come last */
        return true;
    }
    const struct candidate *candidates = (const struct candidate *)(const void *)m->candidates.p;
    const size_t n = m->candidates.len / sizeof *candidates;
    struct hash_map ids = {.len = 0};
    size_t count = 0;
    for (; count < n && sets_of(m)[candidates[count].set].hash != 0; count++) {
        (void)hash_map_put(&ids, hash64(0, candidate_id(m, &candidates[count])), true);
    }
    stored_must(ids.failed ? E_NOMEM : 0, "routes");
    const bool repeats_id = ids.len < count;
    hash_map_fini(&ids);
    return repeats_id;
}

static bool release_is_needed(const struct merge *m, const struct merge_guards *guards)
{
    return m->split.n_groups > 0 || m->previews.len > 0 || guards->sets.len > 0 ||
           (m->has_moves && merge_admits(m)) || (m->has_protected && release_has_versions(m));
}

bool merge_apply_release(struct merge *m)
{
    must_have(&m->text);
    struct merge_guards guards;
    merge_guards_init(&guards, m);
    if (!release_is_needed(m, &guards)) {
        merge_guards_finish(&guards);
        return false;
    }
    struct release release;
    struct route_list own[PREVIEWS_MAX] = {{.routes = {0}}};
    struct route_list production = {.routes = {0}};
    struct route_list derived = {.routes = {0}};
    release_init(&release, m, &guards);
    const size_t n_previews = release_choose_for_previews(&release, own);
    if (m->split.n_groups > 0 || m->previews.len > 0) {
        release_select(&release, release_production_group(&release));
        release_select_subsets(&release);
    }
    release_choose(m, MERGE_TRIAL, &production);

    const size_t n_chosen = production.routes.len;
    if (n_chosen > 0 && !merge_guards_add(&guards, &production, false)) {
        release_close_open_routes(m, &production);
    }
    size_t n_served = 0;
    while (n_served < n_previews && release_add_preview(&release, &m->previews.items[n_served],
                                                        &own[n_served], &production, &derived)) {
        n_served++;
    }
    if (n_served < m->previews.len) {
        release_report_omitted(m, &m->previews.items[n_served]);
    }
    for (size_t i = 0; i < n_chosen; i++) {
        if (release_is_manual_preview(m, &production.routes.items[i])) {
            release_check_manual_preview(&release, &production, &production.routes.items[i]);
        }
    }

    for (size_t i = n_chosen; i < production.routes.len; i++) {
        merge_add_derived(m, &production.routes.items[i]);
    }
    for (size_t i = 0; i < derived.routes.len; i++) {
        merge_add_derived(m, &derived.routes.items[i]);
    }
    merge_sort_candidates(m);
    for (size_t i = 0; i < m->previews.len; i++) {
        route_list_fini(&own[i]);
    }
    route_list_fini(&production);
    route_list_fini(&derived);
    merge_guards_finish(&guards);
    release_fini(&release);
    return true;
}
