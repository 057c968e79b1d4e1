/* x/search: finds services, nodes, hosts, instances, keys and routes, best match first.
 *
 * A lower score is better. An exact name or address ranks before a prefix of a name, and a prefix
 * before any other match; then short names and the more important kinds rank first. Each kind has
 * its own limit, so that a thousand keys cannot hide one service. */
#include <stdlib.h>

#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/location.h"
#include "api/console/search_terms.h"
#include "api/console/service_row.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_table.h"
#include "base/net/host.h"
#include "base/text/json_emit.h"

enum hit_kind { HIT_SERVICE, HIT_NODE, HIT_HOST, HIT_INSTANCE, HIT_KEY, HIT_ROUTE, HIT_KINDS };
enum { HITS_MAX = 7 /* of each kind */, SCANNED_KEYS_MAX = 200000 };

static const struct {
    const char *name, *screen;
    int base_score;
} hit_kinds[HIT_KINDS] = {
    [HIT_SERVICE] = {"service", "service", 0}, [HIT_NODE] = {"node", "node", 20},
    [HIT_HOST] = {"host", "host", 25},         [HIT_INSTANCE] = {"instance", "service", 30},
    [HIT_KEY] = {"key", "keys", 50},           [HIT_ROUTE] = {"route", "routes", 60},
};

struct hit {
    int score;
    enum hit_kind kind;
    struct slice name, detail;
    struct slice node;    /* of an instance, whose ID is unique only there */
    const char *state;    /* NULL if the kind has no state */
    struct slice path[2]; /* the link's segments after the screen; can be empty */
};

struct search {
    struct api_req *r;
    struct search_terms terms;
    struct hit hits[HIT_KINDS * HITS_MAX];
    unsigned n[HIT_KINDS]; /* the hits of each kind are sorted by score */
};

static int score_of(const struct search *s, enum hit_kind kind, struct slice name)
{
    const struct slice first = s->terms.items[0].text;
    const int inexactness = name.len > first.len ? 100 : 0;
    return hit_kinds[kind].base_score + (int)MIN(name.len, 90) +
           (slice_istarts(name, first) ? inexactness : 200);
}

static bool is_first_term(const struct search *s, struct slice text)
{
    return slice_ieq(s->terms.items[0].text, text);
}

/* Insert a hit for the caller to complete. Returns NULL if there are enough better hits. The texts
 * of a hit must outlive the read. */
static struct hit *add_hit(struct search *s,
                           enum hit_kind kind,
                           struct slice name,
                           bool has_exact_address)
{
    struct hit *of_kind = &s->hits[kind * HITS_MAX];
    const int score = has_exact_address ? hit_kinds[kind].base_score : score_of(s, kind, name);
    unsigned i = s->n[kind];
    if (i == HITS_MAX && of_kind[i - 1].score <= score) {
        return NULL;
    }
    i -= i == HITS_MAX ? 1 : 0;
    s->n[kind] = i + 1;
    for (; i > 0 && of_kind[i - 1].score > score; i--) {
        of_kind[i] = of_kind[i - 1];
    }
    of_kind[i] = (struct hit){.score = score, .kind = kind, .name = name};
    return &of_kind[i];
}

static void search_services(struct search *s)
{
    const struct health_snapshot *snapshot = health_request_snapshot(s->r);
    for (uint32_t i = 0; i < snapshot->n; i++) {
        struct view v;
        const struct health_service *service = snapshot->services[i];
        const struct slice name = service->name;
        const struct slice texts[] = {name, service_matching_tags(s->r, name).raw};
        if (!search_terms_match(&s->terms, texts, 2) || !view_of(&v, service, s->r->acl)) {
            continue;
        }
        struct hit *h = add_hit(s, HIT_SERVICE, name, false);
        if (h != NULL) {
            h->detail = slice_str(handler_printf(s->r, "%u of %u instance%s healthy", v.healthy,
                                                 v.total, v.total == 1 ? "" : "s"));
            h->state = reg_state_name(v.state);
            h->path[0] = name;
        }
    }
}

static void search_nodes(struct search *s)
{
    struct reg_iter it;
    struct reg_node n;
    reg_nodes(s->r->reader, &it);
    while (reg_nodes_next(&it, &n)) {
        const struct slice texts[] = {n.name, n.address};
        struct hit *h = search_terms_match(&s->terms, texts, 2)
                            ? add_hit(s, HIT_NODE, n.name, is_first_term(s, n.address))
                            : NULL;
        if (h != NULL) {
            struct reg_condition c;
            reg_node_condition(s->r->reader, n.name, &c);
            h->detail = n.address;
            h->state = reg_state_name(c.state);
            h->path[0] = n.name;
        }
    }
    reg_iter_end(&it);
}

/* Adds the page that lists all instances at @host, unless it is already a hit. */
static void search_host(struct search *s, struct slice host)
{
    bool is_new = host.len > 0 && search_terms_match(&s->terms, &host, 1);
    for (unsigned i = 0; is_new && i < s->n[HIT_HOST]; i++) {
        is_new = !slice_ieq(s->hits[HIT_HOST * HITS_MAX + i].name, host);
    }
    struct hit *h = is_new ? add_hit(s, HIT_HOST, host, is_first_term(s, host)) : NULL;
    if (h != NULL) {
        h->detail = SLICE_LIT("all instances at this address");
        h->path[0] = host;
    }
}

/* Finds the instances and their hosts. */
static void search_instances(struct search *s)
{
    struct reg_iter it;
    struct reg_service x;
    struct reg_node n;
    struct buf *address = api_buf(s->r);
    reg_all_instances(s->r->reader, &it);
    while (reg_instances_next(&it, &x)) {
        if (!reg_node_find(s->r->reader, x.node, &n)) {
            continue;
        }
        search_host(s, host_of(x.address));
        buf_reset(address);
        location_address(address, &x, &n);
        const struct slice texts[] = {x.id, x.address, buf_slice(address)};
        const bool is_exact = is_first_term(s, buf_slice(address)) ||
                              is_first_term(s, host_of(x.address.len > 0 ? x.address : n.address));
        struct hit *h = search_terms_match(&s->terms, texts, 3)
                            ? add_hit(s, HIT_INSTANCE, x.id, is_exact)
                            : NULL;
        if (h != NULL) {
            struct reg_condition c;
            reg_condition(s->r->reader, &x, &c);
            h->detail = slice_str(handler_printf(s->r, "%.*s", SLICE_ARGS(*address)));
            h->node = x.node;
            h->state = reg_state_name(c.state);
            h->path[0] = x.name;
            h->path[1] = x.id;
        }
    }
    reg_iter_end(&it);
}

static void search_keys(struct search *s)
{
    const struct slice all = {NULL, 0};
    struct reg_iter it;
    struct reg_kv e;
    unsigned seen = 0;
    reg_kvs(s->r->reader, &it, all, all);
    while (seen++ < SCANNED_KEYS_MAX && reg_kvs_next(&it, &e)) {
        const bool matches =
            search_terms_match(&s->terms, &e.key, 1) && handler_lists_key(s->r, e.key);
        struct hit *h = matches ? add_hit(s, HIT_KEY, e.key, false) : NULL;
        if (h != NULL) {
            h->path[0] = e.key;
        }
    }
    reg_iter_end(&it);
}

static void search_routes(struct search *s)
{
    const struct route_table *t = route_table(s->r);
    for (unsigned i = 0; t != NULL && i < t->n; i++) {
        const struct reg_route *x = &t->routes[i];
        const struct slice texts[] = {x->path, x->service};
        if (!acl_may(s->r->acl, ACL_SERVICE, x->service, ACL_READ) ||
            !search_terms_match(&s->terms, texts, 2)) {
            continue;
        }
        struct hit *h = add_hit(s, HIT_ROUTE, x->path, false);
        if (h != NULL) {
            /* The name is the path as the CLI prints it. */
            h->name =
                slice_str(handler_printf(s->r, "%s%.*s%s", x->match == ROUTE_REGEX ? "~" : "",
                                         SLICE_ARGS(x->path), x->match == ROUTE_PREFIX ? "*" : ""));
            h->detail = x->service;
            h->path[1] = x->path;
        }
    }
}

static int compare_scores(const void *a, const void *b)
{
    const struct hit *x = *(const struct hit *const *)a;
    const struct hit *y = *(const struct hit *const *)b;
    return x->score != y->score ? x->score - y->score : (x > y) - (x < y);
}

static void hit_write(struct json *j, const struct hit *h)
{
    json_emit(j, "{Kind:?,Name:?,Detail:?,State:?,Go:[?", J(hit_kinds[h->kind].name), J(h->name),
              J(h->detail), J(h->state == NULL ? "" : h->state), J(hit_kinds[h->kind].screen));
    for (int i = 0; i < 2 && (h->path[i].len > 0 || h->path[1].len > 0); i++) {
        json_str(j, h->path[i]);
    }
    json_arr_end(j);
    json_put_optional_str(j, "Node", h->node);
    json_obj_end(j);
}

void console_search_find(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find_rough(r, res); /* @res reports a failure */
    res->private_body = true;                /* the body depends on more than its watch keys */
}

void console_search_render(struct api_req *r, struct buf *out)
{
    struct search *s = api_alloc(r, sizeof *s);
    const struct hit *all[HIT_KINDS * HITS_MAX];
    unsigned n = 0;
    s->r = r;
    search_terms_parse(&s->terms, api_value(r, "q"));
    if (s->terms.n > 0) {
        search_services(s);
        search_nodes(s);
        search_instances(s);
        search_keys(s);
        search_routes(s);
    }
    for (int k = 0; k < HIT_KINDS; k++) {
        for (unsigned i = 0; i < s->n[k]; i++) {
            all[n++] = &s->hits[(unsigned)k * HITS_MAX + i];
        }
    }
    qsort(all, n, sizeof all[0], compare_scores);
    struct json j = json_to(out);
    json_arr(&j);
    for (unsigned i = 0; i < n; i++) {
        hit_write(&j, all[i]);
    }
    json_arr_end(&j);
}
