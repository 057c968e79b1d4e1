/* x/search: names of all kinds that hold the words, the best first.
 *
 * The better, the lower its score: the name is what was asked for, begins so, is short, and is of a
 * kind that people look for first. Each kind has some places, so that a thousand keys do not hide
 * the one service. */
#include <stdio.h>
#include <stdlib.h>

#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/health/view.h"
#include "api/console/listing.h"
#include "api/console/location.h"
#include "api/console/search_terms.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_table.h"

enum hit_kind { HIT_SERVICE, HIT_NODE, HIT_INSTANCE, HIT_KEY, HIT_ROUTE, HIT_KINDS };
enum { HITS_MAX = 7 /* of a kind */, HIT_KEYS_MAX = 200000 /* that are looked at */ };

static const struct {
    const char *name, *screen;
    int behind; /* of equal names that of the lower one comes first */
} hit_kinds[HIT_KINDS] = {
    [HIT_SERVICE] = {"service", "service", 0},    [HIT_NODE] = {"node", "node", 20},
    [HIT_INSTANCE] = {"instance", "service", 30}, [HIT_KEY] = {"key", "keys", 50},
    [HIT_ROUTE] = {"route", "routes", 60},
};

struct hit {
    int score;
    enum hit_kind kind;
    struct slice name, detail;
    const char *state;  /* NULL: it has none */
    struct slice go[2]; /* behind the screen; may be empty */
};

struct search {
    struct api_req *r;
    struct words words;
    struct hit hits[HIT_KINDS * HITS_MAX];
    unsigned n[HIT_KINDS]; /* of each kind, the best first */
};

static int score_of(const struct search *s, enum hit_kind kind, struct slice name)
{
    const struct slice first = s->words.at[0].text;
    const bool begins = name.len >= first.len && slice_ieq(slice_of(name.p, first.len), first);
    const int length = name.len < 90 ? (int)name.len : 90;
    return hit_kinds[kind].behind + length + (!begins ? 200 : name.len > first.len ? 100 : 0);
}

/* The place for one with this name; NULL: there are better ones. What is in it lives as long as the
 * bracket. */
static struct hit *search_take(struct search *s, enum hit_kind kind, struct slice name)
{
    struct hit *of_kind = &s->hits[kind * HITS_MAX];
    const int score = score_of(s, kind, name);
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
    const struct health_snapshot *p = health_request_snapshot(s->r);
    for (uint32_t i = 0; i < p->n; i++) {
        struct view v;
        const struct slice name = p->services[i]->name;
        if (!search_terms_match(&s->words, &name, 1) || !view_of(&v, p->services[i], s->r->acl)) {
            continue;
        }
        struct hit *h = search_take(s, HIT_SERVICE, name);
        if (h != NULL) {
            char text[64];
            const int n = snprintf(text, sizeof text, "%u of %u instance%s healthy", v.healthy,
                                   v.total, v.total == 1 ? "" : "s");
            h->detail = api_copy(s->r, slice_of(text, (size_t)n));
            h->state = reg_state_name(v.state);
            h->go[0] = name;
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
        struct hit *h =
            search_terms_match(&s->words, texts, 2) ? search_take(s, HIT_NODE, n.name) : NULL;
        if (h != NULL) {
            struct reg_condition c;
            reg_node_condition(s->r->reader, n.name, &c);
            h->detail = n.address;
            h->state = reg_state_name(c.state);
            h->go[0] = n.name;
        }
    }
    reg_iter_end(&it);
}

static void take_instance(struct search *s, const struct reg_service *x, const struct reg_node *n)
{
    struct hit *h = search_take(s, HIT_INSTANCE, x->id);
    if (h != NULL) {
        struct reg_condition c;
        struct buf where = BUF_INIT;
        reg_condition(s->r->reader, x, &c);
        location_address(&where, x, n);
        h->detail = api_copy(s->r, buf_slice(&where));
        h->state = reg_state_name(c.state);
        h->go[0] = x->name;
        h->go[1] = x->id;
        buf_fini(&where);
    }
}

static void search_instances(struct search *s)
{
    struct reg_iter it;
    struct reg_service x;
    reg_all_instances(s->r->reader, &it);
    while (reg_instances_next(&it, &x)) {
        const struct slice texts[] = {x.id, x.address};
        struct reg_node n;
        if (search_terms_match(&s->words, texts, 2) && reg_node_find(s->r->reader, x.node, &n)) {
            take_instance(s, &x, &n);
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
    while (seen++ < HIT_KEYS_MAX && reg_kvs_next(&it, &e)) {
        const bool fits =
            search_terms_match(&s->words, &e.key, 1) && handler_lists_key(s->r, e.key);
        struct hit *h = fits ? search_take(s, HIT_KEY, e.key) : NULL;
        if (h != NULL) {
            h->go[0] = e.key;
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
            !search_terms_match(&s->words, texts, 2)) {
            continue;
        }
        struct hit *h = search_take(s, HIT_ROUTE, x->path);
        if (h != NULL) {
            h->detail = x->service;
            h->go[1] = x->path;
        }
    }
}

static int by_score(const void *a, const void *b)
{
    const struct hit *x = *(const struct hit *const *)a;
    const struct hit *y = *(const struct hit *const *)b;
    return x->score != y->score ? x->score - y->score : (x > y) - (x < y);
}

static void hit_write(struct json *j, const struct hit *h)
{
    json_obj(j);
    json_put_cstr(j, "Kind", hit_kinds[h->kind].name);
    json_put_str(j, "Name", h->name);
    json_put_str(j, "Detail", h->detail);
    json_put_cstr(j, "State", h->state == NULL ? "" : h->state);
    json_key(j, "Go");
    json_arr(j);
    json_cstr(j, hit_kinds[h->kind].screen);
    for (int i = 0; i < 2 && (h->go[i].len > 0 || h->go[1].len > 0); i++) {
        json_str(j, h->go[i]);
    }
    json_arr_end(j);
    json_obj_end(j);
}

void console_search_find(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find_rough(r, res); /* @res says what it needs */
    res->private_body = true; /* it depends on more than it watches, and nobody waits for it */
}

void console_search_render(struct api_req *r, struct buf *out)
{
    static void (*const kinds[HIT_KINDS])(struct search * s) = {
        search_services, search_nodes, search_instances, search_keys, search_routes};
    struct search *s = api_alloc(r, sizeof *s);
    const struct hit *all[HIT_KINDS * HITS_MAX];
    unsigned n = 0;
    s->r = r;
    search_terms_parse(&s->words, listing_param(r, "q"));
    for (int k = 0; s->words.n > 0 && k < HIT_KINDS; k++) {
        kinds[k](s);
        for (unsigned i = 0; i < s->n[k]; i++) {
            all[n++] = &s->hits[(unsigned)k * HITS_MAX + i];
        }
    }
    if (n > 1) {
        qsort(all, n, sizeof all[0], by_score);
    }
    struct json j = json_to(out);
    json_arr(&j);
    for (unsigned i = 0; i < n; i++) {
        hit_write(&j, all[i]);
    }
    json_arr_end(&j);
}
