#include "api/gateways/formats/common.h"

#include <limits.h>
#include <openssl/sha.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/net/ip.h"

void format_report_auth(struct gateway_plan *plan, unsigned i)
{
    const struct reg_route *route = plan->routes[i].route;
    if (format_denies(plan, i) && plan->options.auth_by.len > 0 &&
        reg_list_count(route->scopes) > 0) {
        return; /* there is a mechanism, and the plan has reported the reason */
    }
    format_lossy_if(plan, route->auth != ROUTE_AUTH_NONE && !format_authenticates(plan, i),
                    LOSSY_AUTH);
}

void format_report_srv(struct gateway_plan *plan, const struct planned_upstream *u)
{
    route_zone_report_dns(plan, u);
    format_lossy_if(plan, !route_is_in_dns(u), LOSSY_NAME);
    format_lossy_if(plan, u->selects, LOSSY_SUBSET);
}

void format_report_dns_limit(struct gateway_plan *plan, const struct planned_upstream *u)
{
    const unsigned n = plan->knows_instances ? u->n_backends : UINT_MAX;
    format_lossy_if(plan, n > plan->dns_records_max, LOSSY_DNS_LIMIT);
}

void format_report_balancer(struct gateway_plan *plan,
                            const struct planned_upstream *u,
                            const char *member,
                            const char *round_robin)
{
    struct rj_value chosen;
    format_lossy_if(plan,
                    u->is_split && rj_member(u->settings->upstream.raw, member, &chosen) &&
                        !slice_is(slice_trim(chosen.raw, "\""), round_robin),
                    LOSSY_SPLIT);
}

void format_report_host_names(struct gateway_plan *plan, const struct planned_upstream *u)
{
    format_lossy_if(plan, format_has_shares(u) && format_has_host_names(u),
                    u->is_split ? LOSSY_SPLIT : LOSSY_WEIGHT);
}

struct buf *format_route_id(const struct gateway_plan *plan, unsigned i)
{
    struct buf *b = format_scratch(plan);
    buf_add_slice(b, plan->routes[i].upstream->name);
    buf_add_char(b, '.');
    buf_add_slice(b, plan->routes[i].name);
    format_shorten(b, 64);
    return b;
}

struct buf *format_upstream_id(const struct gateway_plan *plan, const struct planned_upstream *u)
{
    struct buf *b = format_scratch(plan);
    buf_add_slice(b, u->name);
    if (u->variant != 0) {
        buf_printf(b, ".v%016llx", (unsigned long long)u->variant);
    }
    return b;
}

struct buf *format_replacement(const struct gateway_plan *plan,
                               const struct reg_route *route,
                               const char *capture)
{
    struct buf *b = format_scratch(plan);
    route_add_target(b, route);
    buf_add_str(b, route_moves_to_one(route) ? "" : capture);
    return b;
}

/* The hash is cryptographic, so that a service cannot choose the name of another one's route. */
void format_shorten(struct buf *b, size_t max)
{
    enum { DIGEST_BYTES = 16, SUFFIX_LEN = 1 + 2 * DIGEST_BYTES };
    unsigned char digest[SHA256_DIGEST_LENGTH];
    if (!buf_ok(b) || b->len <= max) {
        return;
    }
    SHA256((const unsigned char *)b->p, b->len, digest);
    b->len = max - SUFFIX_LEN;
    buf_add_char(b, '.');
    for (int i = 0; i < DIGEST_BYTES; i++) {
        buf_printf(b, "%02x", digest[i]);
    }
}

void format_add_address(struct buf *b, const struct route_backend *backend)
{
    const bool is_ipv6 = memchr(backend->address.p, ':', backend->address.len) != NULL;
    buf_add(b, "[", is_ipv6 ? 1 : 0);
    buf_add_slice(b, backend->address);
    buf_add(b, "]", is_ipv6 ? 1 : 0);
    buf_add_char(b, ':');
    buf_add_u64(b, (uint64_t)backend->port);
}

void format_add_domain(struct buf *b, const struct planned_upstream *u)
{
    buf_add_str(b, "service");
    format_add_qualifiers(b, u);
}

void format_add_qualifiers(struct buf *b, const struct planned_upstream *u)
{
    if (u->port.len > 0) {
        buf_add_char(b, '.');
        route_name(b, u->port);
        buf_add_str(b, ".port");
    }
    buf_add_str(b, u->discovers_open ? ".open.routes.consul" : ".consul");
}

void format_add_srv_labels(struct buf *b, const struct planned_upstream *u)
{
    buf_add_char(b, '_');
    route_name(b, u->service);
    buf_add_str(b, "._");
    route_name(b, u->subset.len > 0 ? u->subset : SLICE_LIT("tcp"));
}

void format_add_scopes(struct buf *b, const struct reg_route *route)
{
    const char *before = "";
    struct slice scope;
    for (struct rd it = reg_list_iter(route->scopes); reg_list_next(&it, &scope); before = " ") {
        buf_add_str(b, before);
        buf_add_slice(b, scope);
    }
}

void format_add_methods(struct buf *b, uint16_t methods, const char *separator)
{
    const char *before = "";
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if ((methods & 1U << i) != 0) {
            buf_add_str(b, before);
            buf_add_str(b, route_verbs[i]);
            before = separator;
        }
    }
}

void format_add_host_regex(struct buf *b, struct slice host, const char *wildcard)
{
    for (size_t i = 0; i < host.len; i++) {
        if (host.p[i] == '*' || host.p[i] == '.') {
            buf_add_str(b, host.p[i] == '*' ? wildcard : "\\.");
        } else {
            buf_add_char(b, host.p[i]);
        }
    }
}

void format_add_hosts_regex(struct buf *b,
                            struct reg_list hosts,
                            const char *wildcard,
                            const char *separator)
{
    const char *before = "";
    struct slice host;
    for (struct rd it = reg_list_iter(hosts); reg_list_next(&it, &host); before = separator) {
        buf_add_str(b, before);
        format_add_host_regex(b, host, wildcard);
    }
}

void format_collect_hosts(struct buf *array, struct reg_list hosts)
{
    struct slice host;
    for (struct rd it = reg_list_iter(hosts); reg_list_next(&it, &host);) {
        buf_add(array, &host, sizeof host);
    }
}

size_t format_sort_hosts(struct buf *array)
{
    struct slice *hosts = (struct slice *)(void *)array->p;
    const size_t n = buf_ok(array) ? array->len / sizeof *hosts : 0;
    if (n == 0) {
        return 0;
    }
    qsort(hosts, n, sizeof *hosts, slice_order);
    size_t n_distinct = 1;
    for (size_t i = 1; i < n; i++) {
        if (!slice_eq(hosts[i], hosts[n_distinct - 1])) {
            hosts[n_distinct++] = hosts[i];
        }
    }
    return n_distinct;
}

static int format_backend_order(const void *a, const void *b)
{
    const struct route_backend *x = a;
    const struct route_backend *y = b;
    const int order = slice_cmp(x->address, y->address);
    return order != 0 ? order : (x->port > y->port) - (x->port < y->port);
}

const struct route_backend *format_merge_backends(const struct gateway_plan *plan,
                                                  const struct route_backend *backends,
                                                  unsigned *n)
{
    struct route_backend *merged = gateway_plan_alloc(plan, (*n + 1) * sizeof *merged);
    for (unsigned i = 0; i < *n; i++) {
        merged[i] = backends[i];
        merged[i].weight = MAX(backends[i].weight, 0);
    }
    qsort(merged, *n, sizeof *merged, format_backend_order);
    unsigned kept = 0;
    for (unsigned i = 0; i < *n; i++) {
        if (kept > 0 && format_backend_order(&merged[kept - 1], &merged[i]) == 0) {
            merged[kept - 1].weight += MIN(merged[i].weight, INT32_MAX - merged[kept - 1].weight);
        } else {
            merged[kept++] = merged[i];
        }
    }
    *n = kept;
    return merged;
}

/* The address of a backend is valid, so it is IPv4 if its last label is a number. That test is much
 * faster than parsing it. */
static bool format_is_host_name(struct slice address)
{
    size_t start = address.len;
    while (start > 0 && address.p[start - 1] >= '0' && address.p[start - 1] <= '9') {
        start--;
    }
    const bool is_ipv4 = start > 0 && start < address.len && address.p[start - 1] == '.';
    return !is_ipv4 && memchr(address.p, ':', address.len) == NULL;
}

bool format_has_host_names(const struct planned_upstream *u)
{
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        if (format_is_host_name(u->backends[i].address)) {
            return true;
        }
    }
    return false;
}

bool format_has_double_slash(const struct reg_route *route)
{
    return route->path.len > 0 && memmem(route->path.p, route->path.len, "//", 2) != NULL;
}

bool format_has_equal_weights(const struct planned_upstream *u)
{
    for (unsigned i = 1; i < u->n_backends; i++) {
        if (u->backends[i].weight != u->backends[0].weight) {
            return false;
        }
    }
    return true;
}

bool format_has_shares(const struct planned_upstream *u)
{
    return u->is_split ? u->n_backends > 1 : !format_has_equal_weights(u);
}

struct rj_value format_pinned_plugins(const struct reg_route *route,
                                      const char *gateway,
                                      enum rj_type type)
{
    struct rj_value found = {type, type == RJ_ARRAY ? SLICE_LIT("[]") : SLICE_LIT("{}")};
    struct rj_value plugins;
    struct slice name;
    if (route->plugins.len == 0 || !rj_parse(route->plugins, &plugins) ||
        plugins.type != RJ_OBJECT) {
        return found;
    }
    for (struct rj_iter it = rj_iter(&plugins); rj_next(&it, &name, &plugins);) {
        if (plugins.type == type && slice_is(name, gateway)) {
            return plugins;
        }
        if (plugins.type == type && slice_ieq(name, slice_str(gateway))) {
            found = plugins; /* the gateway policy spells the names "Kong" and "APISIX" */
        }
    }
    return found;
}

struct rj_value format_policy_plugins(const struct gateway_plan *plan, unsigned i)
{
    const struct rj_value plugins = plan->routes[i].settings->plugins;
    return plugins.type == RJ_OBJECT ? plugins : (struct rj_value){RJ_OBJECT, SLICE_LIT("{}")};
}

void format_put_plugin_config(const struct gateway_plan *plan,
                              struct json *j,
                              unsigned i,
                              const char *name,
                              void (*generate)(const struct gateway_plan *plan,
                                               struct json *j,
                                               const struct reg_route *route))
{
    struct rj_value overrides;
    if (rj_member(plan->routes[i].settings->plugins.raw, name, &overrides)) {
        struct json generated = json_to(gateway_plan_buf(plan));
        generate(plan, &generated, plan->routes[i].route);
        route_settings_put_merged(j, buf_slice(generated.b), overrides.raw);
    } else {
        generate(plan, j, plan->routes[i].route);
    }
}

void format_put_layout(const struct gateway_plan *plan, struct json *j)
{
    json_emit(j, "layout:'admin'");
    if (plan->access.denial != NULL) {
        json_emit(j, "partial:{reason:?,fingerprint:?}", J(plan->access.denial),
                  J((uint32_t)hash64_mix(plan->access.fingerprint)));
    }
}

struct keyed_route {
    struct slice key;
    unsigned route;
};

static int format_keyed_route_order(const void *a, const void *b)
{
    const struct keyed_route *x = a;
    const struct keyed_route *y = b;
    const int order = slice_cmp(x->key, y->key);
    return order != 0 ? order : (x->route > y->route) - (x->route < y->route);
}

const struct route_group *format_group_routes(const struct gateway_plan *plan,
                                              void (*add_key)(const struct gateway_plan *plan,
                                                              unsigned i,
                                                              struct buf *key))
{
    const unsigned n = plan->n_routes;
    struct keyed_route *sorted = gateway_plan_alloc(plan, (n + 1) * sizeof *sorted);
    struct route_group *groups = gateway_plan_alloc(plan, (n + 1) * sizeof *groups);
    for (unsigned i = 0; i < n; i++) {
        struct buf *key = format_scratch(plan);
        buf_put_u32(key, plan->routes[i].upstream->first);
        add_key(plan, i, key);
        sorted[i] = (struct keyed_route){api_copy(plan->request, buf_slice(key)), i};
    }
    qsort(sorted, n, sizeof *sorted, format_keyed_route_order);
    for (unsigned start = 0, end = 0; start < n; start = end) {
        while (end < n && slice_eq(sorted[end].key, sorted[start].key)) {
            end++;
        }
        for (unsigned k = start; k < end; k++) {
            groups[sorted[k].route] =
                (struct route_group){sorted[start].route, sorted[end - 1].route,
                                     sorted[k > start ? k - 1 : k].route, end - start};
        }
    }
    return groups;
}
