/* Priorities: only 1 to KONG_PRIORITY_MAX work, because traditional_compatible shifts the value
 * within 32 bits. A route gets a base value from its own rank, and is raised above each later route
 * that may overlap with it.
 *
 * Copies: a route needs the hosts and methods of each later route that may overlap with it, and of
 * that route's copies. Two routes may overlap if the fixed part of one starts with the fixed part
 * of the other. When the routes are sorted by that part, the longer ones follow a route directly,
 * and the shorter ones are on its chain of parents. */
#include "api/gateways/formats/kong_order.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/vector.h"

enum {
    BASE_NEGATIVE = 1, /* for the route option prio */
    BASE_DEFAULT = 32,
    BASE_POSITIVE = 864,
    BASE_LENGTHS = 100,         /* longer paths share a base value */
    OVERLAP_STEPS_MAX = 2000000 /* after these, all routes count as overlapping */
};

static_assert(BASE_DEFAULT + 4 * 2 * BASE_LENGTHS <= BASE_POSITIVE, "four kinds of match must fit");

/* Return a priority that depends only on @route. reg_route_rank() defines the fields. */
static unsigned base_priority(const struct reg_route *route)
{
    if (route->priority != 0) {
        return route->priority < 0 ? BASE_NEGATIVE : BASE_POSITIVE;
    }
    const unsigned rank = (unsigned)(reg_route_rank(route) & UINT16_MAX);
    const unsigned length = ROUTE_PATH_MAX - (rank >> 1 & 0x1FFF);
    const unsigned step = (3 - (rank >> 14)) * BASE_LENGTHS + MIN(length, BASE_LENGTHS - 1U);
    return BASE_DEFAULT + 2 * step + 1 - (rank & 1);
}

struct path_entry {
    struct slice fixed;
    unsigned route;
    const struct path_entry *parent; /* the nearest earlier entry with which @fixed starts */
};

struct overlaps {
    struct rendering *g;
    struct kong_order *orders;
    unsigned *priorities;
    struct buf *hosts; /* slices, for the current route */
    size_t steps;
};

static int by_fixed_part(const void *a, const void *b)
{
    return slice_cmp(((const struct path_entry *)a)->fixed, ((const struct path_entry *)b)->fixed);
}

static struct path_entry *sorted_paths(struct rendering *g)
{
    struct path_entry *entries = api_alloc(g->r, (g->n + 1) * sizeof *entries);
    for (unsigned i = 0; i < g->n; i++) {
        const struct reg_route *route = g->routes[i];
        const bool literal = route->match == ROUTE_EXACT || route->match == ROUTE_PREFIX;
        const size_t length = literal ? route->path.len : route_fixed_part(route);
        entries[i] = (struct path_entry){slice_of(route->path.p, length), i, NULL};
    }
    qsort(entries, g->n, sizeof *entries, by_fixed_part);
    for (unsigned i = 1; i < g->n; i++) {
        const struct path_entry *parent = &entries[i - 1];
        while (parent != NULL && !slice_starts(entries[i].fixed, parent->fixed)) {
            parent = parent->parent;
        }
        entries[i].parent = parent;
    }
    return entries;
}

static void collect_hosts(struct overlaps *o, struct reg_list hosts)
{
    struct slice host;
    for (struct rd it = reg_list_iter(hosts); reg_list_next(&it, &host); o->steps++) {
        buf_add(o->hosts, &host, sizeof host);
    }
}

/* If @other is later than @entry and overlaps with it, collect its priority, hosts and methods. */
static void collect_overlap(struct overlaps *o,
                            const struct path_entry *entry,
                            const struct path_entry *other)
{
    const struct path_entry *shorter = entry->fixed.len < other->fixed.len ? entry : other;
    const struct reg_route *route = o->g->routes[other->route];
    const struct kong_order *later = &o->orders[other->route];
    if (++o->steps > OVERLAP_STEPS_MAX || other->route < entry->route ||
        o->g->priorities[other->route] >= o->g->priorities[entry->route] ||
        (entry->fixed.len != other->fixed.len &&
         o->g->routes[shorter->route]->match == ROUTE_EXACT)) {
        return;
    }
    o->priorities[entry->route] = MAX(o->priorities[entry->route], o->priorities[other->route] + 1);
    collect_hosts(o, route->hosts);
    collect_hosts(o, later->whole);
    collect_hosts(o, later->wild);
    if (route->methods != 0 || later->methods_end > 0) {
        o->orders[entry->route].methods_end = o->g->n;
    }
}

/* Set each order. Returns false if that needs too many steps or priorities. */
static bool find_overlaps(struct rendering *g, struct kong_order *orders)
{
    unsigned *priorities = api_alloc(g->r, (g->n + 1) * sizeof *priorities);
    struct overlaps o = {g, orders, priorities, api_buf(g->r), 0};
    const struct path_entry *entries = sorted_paths(g);
    unsigned *positions = api_alloc(g->r, (g->n + 1) * sizeof *positions);
    for (unsigned i = 0; i < g->n; i++) {
        positions[entries[i].route] = i;
        priorities[i] = base_priority(g->published[i]);
        orders[i] = (struct kong_order){.priorities = priorities};
    }
    for (unsigned i = g->n; i-- > 0 && o.steps <= OVERLAP_STEPS_MAX;) {
        const struct path_entry *entry = &entries[positions[i]];
        o.hosts->len = 0;
        for (const struct path_entry *other = entry->parent; other != NULL; other = other->parent) {
            collect_overlap(&o, entry, other);
        }
        for (const struct path_entry *other = entry + 1;
             other < entries + g->n && slice_starts(other->fixed, entry->fixed); other++) {
            collect_overlap(&o, entry, other);
        }
        if (priorities[i] > KONG_PRIORITY_MAX) {
            return false;
        }
        if (o.hosts->len > 0 || !buf_ok(o.hosts)) {
            kong_order_set_hosts(g, &orders[i], o.hosts);
            orders[i].hosts_end = g->n;
        }
    }
    return o.steps <= OVERLAP_STEPS_MAX;
}

const struct kong_order *kong_admin_orders(struct rendering *g)
{
    struct kong_order *orders = api_alloc(g->r, (g->n + 1) * sizeof *orders);
    if (!find_overlaps(g, orders)) {
        struct kong_order all;
        kong_order_find(g, &all);
        for (unsigned i = 0; i < g->n; i++) {
            orders[i] = all;
        }
        return orders;
    }
    uint64_t copies = 0;
    uint64_t open_hosts = 0;
    uint64_t protected_hosts = 0;
    for (unsigned i = 0; i < g->n; i++) {
        struct kong_way ways[KONG_WAYS_MAX];
        const uint64_t hosts = reg_list_count(orders[i].whole) + reg_list_count(orders[i].wild);
        if (kong_route_is_protected(g, i)) {
            protected_hosts += hosts;
        } else if (copies <= KONG_COPIES_MAX) {
            const unsigned n = kong_ways(g, &orders[i], i, ways);
            copies += n > 0 ? n - 1 : 0;
            open_hosts += n > 1 ? hosts * (n - 1) : 0;
        }
    }
    const bool crowded = copies > KONG_COPIES_MAX || open_hosts > KONG_HOSTS_MAX;
    for (unsigned i = 0; i < g->n; i++) {
        orders[i].crowded = crowded;
        orders[i].closed = protected_hosts > KONG_HOSTS_MAX;
    }
    if (crowded) {
        route_lossy(g, "priority");
    }
    return orders;
}

/* The name of a protected route has each value that other routes can change. `routes sync` then
 * replaces the route, and deletes the old one only after the open routes that it kept out. */
void kong_add_name_suffix(struct buf *b,
                          const struct rendering *g,
                          const struct kong_order *order,
                          unsigned i,
                          const struct kong_way *own,
                          const struct kong_way *way)
{
    if (kong_route_is_protected(g, i) && order->priorities[i] != base_priority(g->published[i])) {
        buf_printf(b, "..priority-%u", order->priorities[i]);
    }
    struct slice host;
    struct rd it = reg_list_iter(way->hosts);
    if (way->hosts.raw.p != own->hosts.raw.p && reg_list_next(&it, &host)) {
        buf_add_str(b, host.p[0] == '*' ? "..wildcards" : "..hosts");
        if (kong_route_is_protected(g, i)) {
            buf_printf(b, "-%016llx", (unsigned long long)hash64(HASH64_INIT, way->hosts.raw));
        }
    }
    buf_add_str(b, way->methods != own->methods ? "..methods" : "");
}
