/* Kong: the priorities and variants of routes for the traditional router.
 *
 * In a file, the routes are numbered consecutively, and any two routes are assumed to overlap.
 *
 * With ?layout=admin, the rank of a route depends only on the routes that can overlap with it, so
 * that `routes sync` does not rewrite it when an unrelated route is added. A route gets a base
 * priority from its own fields, and is raised above each later route that overlaps with it. It
 * needs the hosts and methods of those routes, and of their variants. Two routes can overlap if the
 * fixed part of one starts with the fixed part of the other. When the routes are sorted by that
 * part, the longer ones follow a route directly, and the shorter ones are its chain of parents. */
#include <assert.h>
#include <stdlib.h>

#include "api/gateways/formats/kong.h"
#include "base/hash.h"
#include "base/net/host.h"
#include "base/net/ip.h"
#include "base/vector.h"
#include "registry/routes/route_strictness.h"

enum {
    PRIORITY_MAX = 1023, /* traditional_compatible shifts the value within 32 bits */
    BASE_NEGATIVE = 1,   /* for the route option prio */
    BASE_DEFAULT = 32,
    BASE_POSITIVE = 864,
    BASE_LENGTHS = 100,          /* longer paths share a base priority */
    OVERLAP_STEPS_MAX = 2000000, /* after these, all routes are assumed to overlap */
    EXTRA_VARIANTS_MAX = 2000,   /* of all open routes; Kong loads them slowly */
    VARIANT_HOSTS_MAX = 100000,  /* in the variants of all open, or of all protected routes */
    ALL_METHODS = (1U << ROUTE_VERBS) - 1
};

static_assert(BASE_DEFAULT + 4 * 2 * BASE_LENGTHS <= BASE_POSITIVE, "four kinds of match must fit");

/* ---- hosts ---- */

static bool is_wildcard(struct slice host)
{
    return host.p[0] == '*';
}

bool kong_accepts_host(struct slice host)
{
    const bool is_ipv6 = host.len > 0 && memchr(host.p, ':', host.len) != NULL;
    for (size_t i = 0; i < host.len; i++) {
        const char c = slice_lower(host.p[i]);
        const bool ends_label = i + 1 == host.len || host.p[i + 1] == '.';
        if ((c == '-' && ends_label) ||
            (c == '.' && (is_ipv6 || i == 0 || (ends_label && i + 1 < host.len)))) {
            return false; /* this includes "::ffff:10.0.0.1" */
        }
    }
    return host_is_valid(host);
}

static bool kong_accepts_route_host(struct slice host)
{
    return kong_accepts_host(slice_from(host, is_wildcard(host) ? strlen("*.") : 0));
}

static struct reg_list kong_end_list(struct gateway_plan *plan, struct reg_list_builder *builder)
{
    const struct reg_list list = reg_list_end(builder);
    plan->scratch->failed = plan->scratch->failed || !buf_ok(builder->b);
    return buf_ok(builder->b) ? list : (struct reg_list){{NULL, 0}};
}

/* Sets the hosts of @rank from an array of format_collect_hosts(). */
static void kong_set_hosts(struct gateway_plan *plan, struct kong_rank *rank, struct buf *array)
{
    const size_t n = format_sort_hosts(array);
    const struct slice *hosts = (const struct slice *)(const void *)array->p;
    struct reg_list_builder exact;
    struct reg_list_builder wildcards;
    reg_list_begin(&exact, gateway_plan_buf(plan));
    reg_list_begin(&wildcards, gateway_plan_buf(plan));
    for (size_t i = 0; i < n; i++) {
        if (kong_accepts_route_host(hosts[i])) {
            reg_list_add(is_wildcard(hosts[i]) ? &wildcards : &exact, hosts[i]);
        }
    }
    rank->exact_hosts = kong_end_list(plan, &exact);
    rank->wildcard_hosts = kong_end_list(plan, &wildcards);
    plan->scratch->failed = plan->scratch->failed || !buf_ok(array);
}

static uint64_t kong_count_hosts(const struct kong_rank *rank)
{
    return reg_list_count(rank->exact_hosts) + reg_list_count(rank->wildcard_hosts);
}

/* Returns the @hosts that @route matches or, if @route is NULL, the @hosts that Kong accepts. */
static struct reg_list kong_filter_hosts(struct gateway_plan *plan,
                                         struct reg_list hosts,
                                         const struct reg_route *route)
{
    struct reg_list_builder kept;
    struct slice host;
    reg_list_begin(&kept, gateway_plan_buf(plan));
    for (struct rd it = reg_list_iter(hosts); reg_list_next(&it, &host);) {
        if (route == NULL ? kong_accepts_route_host(host) : route_takes_host(route, host)) {
            reg_list_add(&kept, host);
        }
    }
    return kong_end_list(plan, &kept);
}

/* ---- variants ---- */

static bool kong_has_wildcard(const struct reg_route *route)
{
    struct slice host;
    for (struct rd it = reg_list_iter(route->hosts); reg_list_next(&it, &host);) {
        if (is_wildcard(host)) {
            return true;
        }
    }
    return false;
}

unsigned kong_variants(struct gateway_plan *plan,
                       const struct kong_rank *rank,
                       unsigned i,
                       struct kong_variant variants[KONG_VARIANTS_MAX])
{
    const struct reg_route *route = plan->routes[i].route;
    const bool has_hosts = reg_list_count(route->hosts) > 0;
    const bool is_open = !format_protects(plan, i);
    const struct reg_list own =
        has_hosts ? kong_filter_hosts(plan, route->hosts, NULL) : route->hosts;
    if (has_hosts && (reg_list_count(own) == 0 || (is_open && rank->omits_if_hosts))) {
        return 0;
    }
    unsigned n = 0;
    variants[n++] = (struct kong_variant){own, route->methods};
    if (is_open && rank->omits_variants) {
        return n;
    }
    if (!has_hosts && reg_list_count(rank->wildcard_hosts) > 0) {
        variants[n++] = (struct kong_variant){rank->wildcard_hosts, route->methods};
    }
    if (reg_list_count(rank->exact_hosts) > 0 && (!has_hosts || kong_has_wildcard(route))) {
        const struct reg_list exact =
            has_hosts ? kong_filter_hosts(plan, rank->exact_hosts, route) : rank->exact_hosts;
        variants[n] = (struct kong_variant){exact, route->methods};
        n += reg_list_count(exact) > 0;
    }
    if (route->methods == 0 && rank->needs_methods) { /* the originals match all other methods */
        for (unsigned k = 0; k < n; k++) {
            variants[n + k] = (struct kong_variant){variants[k].hosts, ALL_METHODS};
        }
        n *= 2;
    }
    return n;
}

static void kong_apply_limits(struct gateway_plan *plan,
                              struct kong_rank *ranks,
                              unsigned extra_variants,
                              uint64_t open_hosts,
                              uint64_t protected_hosts)
{
    const bool omits_variants =
        extra_variants > EXTRA_VARIANTS_MAX || open_hosts > VARIANT_HOSTS_MAX;
    for (unsigned i = 0; i < plan->n_routes; i++) {
        ranks[i].omits_variants = omits_variants;
        ranks[i].omits_if_hosts = protected_hosts > VARIANT_HOSTS_MAX;
    }
    format_lossy_if(plan, omits_variants, LOSSY_PRIORITY);
}

/* ---- ranks in a file ---- */

/* If there are too few priorities, routes that are ordered only by name share a priority. */
static void kong_number_routes(struct gateway_plan *plan, struct kong_rank *ranks)
{
    unsigned priority = 1;
    for (unsigned i = plan->n_routes; i-- > 0;) {
        priority += i + 1 < plan->n_routes && (plan->n_routes <= PRIORITY_MAX ||
                                               reg_route_rank(plan->routes[i].route) !=
                                                   reg_route_rank(plan->routes[i + 1].route));
        format_lossy_if(plan, priority > PRIORITY_MAX, LOSSY_PRIORITY);
        ranks[i] = (struct kong_rank){.priority = MIN(priority, (unsigned)PRIORITY_MAX)};
    }
}

/* Every route before the last one with hosts gets all hosts. The same holds for methods. */
static void kong_rank_globally(struct gateway_plan *plan, struct kong_rank *ranks)
{
    struct buf *hosts = gateway_plan_buf(plan);
    struct kong_rank all = {.priority = 0};
    unsigned hosts_end = 0;
    unsigned methods_end = 0;
    kong_number_routes(plan, ranks);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        format_collect_hosts(hosts, plan->routes[i].route->hosts);
        hosts_end = reg_list_count(plan->routes[i].route->hosts) > 0 ? i + 1 : hosts_end;
        methods_end = plan->routes[i].route->methods != 0 ? i + 1 : methods_end;
    }
    kong_set_hosts(plan, &all, hosts);
    unsigned n_protected = 0;
    unsigned n_complete = 0; /* the first routes, whose variants are within the limits */
    unsigned extra_variants = 0;
    for (unsigned i = 0; i < plan->n_routes; i++) {
        struct kong_variant variants[KONG_VARIANTS_MAX];
        if (i + 1 < hosts_end) {
            ranks[i].exact_hosts = all.exact_hosts;
            ranks[i].wildcard_hosts = all.wildcard_hosts;
        }
        ranks[i].needs_methods = i + 1 < methods_end;
        if (format_protects(plan, i)) {
            n_protected += i < hosts_end;
        } else if (extra_variants <= EXTRA_VARIANTS_MAX) {
            const unsigned n = kong_variants(plan, &ranks[i], i, variants);
            extra_variants += n > 0 ? n - 1 : 0;
        }
        n_complete += extra_variants <= EXTRA_VARIANTS_MAX &&
                      kong_count_hosts(&all) * extra_variants <= VARIANT_HOSTS_MAX;
    }
    kong_apply_limits(plan, ranks, extra_variants, kong_count_hosts(&all) * extra_variants,
                      kong_count_hosts(&all) * n_protected);
    for (unsigned i = 0; !plan->options.has_admin_layout && i < n_complete; i++) {
        ranks[i].omits_variants = false;
    }
}

/* ---- ranks with ?layout=admin ---- */

/* Returns a priority that depends only on @route. reg_route_rank() defines the fields. */
static unsigned kong_base_priority(const struct reg_route *route)
{
    if (route->priority != 0) {
        return route->priority < 0 ? BASE_NEGATIVE : BASE_POSITIVE;
    }
    const unsigned rank = (unsigned)(reg_route_rank(route) & UINT16_MAX);
    const unsigned length = ROUTE_PATH_MAX - (rank >> 1 & 0x1FFF);
    const unsigned step = (3 - (rank >> 14)) * BASE_LENGTHS + MIN(length, BASE_LENGTHS - 1U);
    return BASE_DEFAULT + 2 * step + 1 - (rank & 1);
}

/* The rule for other spellings starts below its route, which then keeps its priority and name. */
static unsigned kong_rule_priority(const struct gateway_plan *plan, unsigned i)
{
    const bool is_spelling = plan->routes[i].route->match == ROUTE_REGEX &&
                             plan->routes[i].published->match != ROUTE_REGEX;
    return kong_base_priority(plan->routes[i].published) - (is_spelling ? 1 : 0);
}

struct path_entry {
    struct slice fixed; /* the first member, for slice_order() */
    unsigned route;
    const struct path_entry *parent; /* the nearest earlier entry with which @fixed starts */
};

struct overlaps {
    struct gateway_plan *plan;
    struct kong_rank *ranks;
    struct buf *hosts; /* for the current route */
    size_t steps;
};

static struct path_entry *kong_sort_paths(const struct gateway_plan *plan)
{
    struct path_entry *entries = gateway_plan_alloc(plan, (plan->n_routes + 1) * sizeof *entries);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        const struct reg_route *route = plan->routes[i].route;
        const bool is_literal = route->match == ROUTE_EXACT || route->match == ROUTE_PREFIX;
        const size_t length = is_literal ? route->path.len : route_fixed_part(route);
        entries[i] = (struct path_entry){slice_of(route->path.p, length), i, NULL};
    }
    qsort(entries, plan->n_routes, sizeof *entries, slice_order);
    for (unsigned i = 1; i < plan->n_routes; i++) {
        const struct path_entry *parent = &entries[i - 1];
        while (parent != NULL && !slice_starts(entries[i].fixed, parent->fixed)) {
            parent = parent->parent;
        }
        entries[i].parent = parent;
    }
    return entries;
}

/* If @other is later than @entry and overlaps with it, collects its priority, hosts and methods. */
static void kong_collect_overlap(struct overlaps *o,
                                 const struct path_entry *entry,
                                 const struct path_entry *other)
{
    const struct reg_route *route = o->plan->routes[other->route].route;
    const struct kong_rank *later = &o->ranks[other->route];
    struct kong_rank *rank = &o->ranks[entry->route];
    if (++o->steps > OVERLAP_STEPS_MAX || other->route < entry->route ||
        o->plan->routes[other->route].priority >= o->plan->routes[entry->route].priority ||
        !route_paths_overlap(o->plan->routes[entry->route].route, route)) {
        return;
    }
    rank->priority = MAX(rank->priority, later->priority + 1);
    rank->needs_methods = rank->needs_methods || route->methods != 0 || later->needs_methods;
    format_collect_hosts(o->hosts, route->hosts);
    format_collect_hosts(o->hosts, later->exact_hosts);
    format_collect_hosts(o->hosts, later->wildcard_hosts);
    o->steps += reg_list_count(route->hosts) + kong_count_hosts(later);
}

/* Returns false if the ranks need too many steps or priorities. */
static bool kong_rank_by_overlap(struct gateway_plan *plan, struct kong_rank *ranks)
{
    struct overlaps o = {plan, ranks, gateway_plan_buf(plan), 0};
    const struct path_entry *entries = kong_sort_paths(plan);
    unsigned *positions = gateway_plan_alloc(plan, (plan->n_routes + 1) * sizeof *positions);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        positions[entries[i].route] = i;
        ranks[i] = (struct kong_rank){.priority = kong_rule_priority(plan, i)};
    }
    for (unsigned i = plan->n_routes; i-- > 0 && o.steps <= OVERLAP_STEPS_MAX;) {
        const struct path_entry *entry = &entries[positions[i]];
        o.hosts->len = 0;
        for (const struct path_entry *other = entry->parent; other != NULL; other = other->parent) {
            kong_collect_overlap(&o, entry, other);
        }
        for (const struct path_entry *other = entry + 1;
             other < entries + plan->n_routes && slice_starts(other->fixed, entry->fixed);
             other++) {
            kong_collect_overlap(&o, entry, other);
        }
        if (ranks[i].priority > PRIORITY_MAX) {
            return false;
        }
        if (o.hosts->len > 0 || !buf_ok(o.hosts)) {
            kong_set_hosts(plan, &ranks[i], o.hosts);
        }
    }
    return o.steps <= OVERLAP_STEPS_MAX;
}

const struct kong_rank *kong_ranks(struct gateway_plan *plan)
{
    struct kong_rank *ranks = gateway_plan_alloc(plan, (plan->n_routes + 1) * sizeof *ranks);
    if (!plan->options.has_admin_layout || !kong_rank_by_overlap(plan, ranks)) {
        kong_rank_globally(plan, ranks);
        return ranks;
    }
    unsigned extra_variants = 0;
    uint64_t open_hosts = 0;
    uint64_t protected_hosts = 0;
    for (unsigned i = 0; i < plan->n_routes; i++) {
        struct kong_variant variants[KONG_VARIANTS_MAX];
        if (format_protects(plan, i)) {
            protected_hosts += kong_count_hosts(&ranks[i]);
        } else if (extra_variants <= EXTRA_VARIANTS_MAX) {
            const unsigned n = kong_variants(plan, &ranks[i], i, variants);
            extra_variants += n > 0 ? n - 1 : 0;
            open_hosts += n > 0 ? kong_count_hosts(&ranks[i]) * (n - 1) : 0;
        }
    }
    kong_apply_limits(plan, ranks, extra_variants, open_hosts, protected_hosts);
    return ranks;
}

/* The name of a protected route has each value that other routes can change. `routes sync` then
 * replaces the route, and deletes the old one only after the open routes that it overrode. */
void kong_add_variant_suffix(struct buf *b,
                             const struct gateway_plan *plan,
                             const struct kong_rank *rank,
                             unsigned i,
                             const struct kong_variant *variants,
                             unsigned k)
{
    const struct reg_list hosts = variants[k].hosts;
    if (format_protects(plan, i) && rank->priority != kong_rule_priority(plan, i)) {
        buf_printf(b, "..priority-%u", rank->priority);
    }
    struct slice host;
    struct rd it = reg_list_iter(hosts);
    if (hosts.raw.p != variants[0].hosts.raw.p && reg_list_next(&it, &host)) {
        buf_add_str(b, is_wildcard(host) ? "..wildcards" : "..hosts");
        if (format_protects(plan, i)) {
            buf_printf(b, "-%016llx", (unsigned long long)hash64(HASH64_INIT, hosts.raw));
        }
    }
    buf_add_str(b, variants[k].methods != variants[0].methods ? "..methods" : "");
}
