/* Routes are read by the code that reads those of registrations, and matched by that of
 * /v1/routes/match. A route that has not changed can only lose its requests to one that has, so
 * only those are asked for most. */
#include "cli/gateway/route_loss.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/gateways/route_table.h"
#include "base/err.h"
#include "cli/object.h"
#include "registry/routes/route_preview.h"
#include "registry/routes/route_text.h"

enum { STEPS = 32768 /* for an expression and a path, as in the server */ };

/* One list, in the order in which its routes match. */
struct loss_list {
    struct buf records;
    struct buf ends; /* size_t: behind each record */
    struct reg_route *routes;
    bool *changed; /* not so in the other list */
    bool *moved;   /* it matches other requests there, or is absent */
    unsigned n;
};

/* ---- reading ---- */

/* What a gateway need not know of a route. */
static bool is_detail(const char *key)
{
    static const char *const details[] = {"Instances", "CreateIndex", "ModifyIndex",
                                          "Revision",  "Source",      "Pinned"};
    for (size_t i = 0; i < sizeof details / sizeof details[0]; i++) {
        if (strcmp(key, details[i]) == 0) {
            return true;
        }
    }
    return false;
}

static bool has_all_of(const json_t *a, const json_t *b)
{
    const char *key;
    const json_t *value;
    json_object_foreach((json_t *)(uintptr_t)a, key, value)
    {
        if (!is_detail(key) && !json_equal(value, json_object_get(b, key))) {
            return false;
        }
    }
    return true;
}

static bool route_same(const json_t *a, const json_t *b)
{
    return has_all_of(a, b) && has_all_of(b, a);
}

static bool route_has_same_requests(const json_t *a, const json_t *b)
{
    static const char *const keys[] = {"Path",     "Match",   "Hosts",         "Methods",
                                       "Priority", "Enabled", "ImportPriority"};
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        const json_t *x = json_object_get(a, keys[i]);
        const json_t *y = json_object_get(b, keys[i]);
        if (x != y && !json_equal(x, y)) {
            return false;
        }
    }
    return true;
}

/* Its place in a map: no id has a blank, and no service a NUL. */
static bool route_key(const json_t *route, struct buf *key)
{
    buf_reset(key);
    buf_printf(key, "%s %s", object_str(route, "ID"), object_str(route, "Service"));
    buf_add_char(key, '\0');
    return buf_ok(key);
}

/* The routes of @list by id and service; NULL without memory. */
static json_t *routes_map(const json_t *list)
{
    struct buf key = BUF_INIT;
    json_t *map = json_object();
    bool good = map != NULL;
    for (size_t i = 0; good && i < json_array_size(list); i++) {
        json_t *route = json_array_get(list, i);
        good = route_key(route, &key) && json_object_set(map, key.p, route) == 0;
    }
    buf_fini(&key);
    if (!good) {
        json_decref(map);
        return NULL;
    }
    return map;
}

static void on_route(void *arg, const struct reg_route *route)
{
    struct loss_list *to = arg;
    reg_route_encode(&to->records, route);
}

static void on_error(void *arg, const char *where, const char *text)
{
    (void)arg; /* a route of a newer server: it counts as one that takes nothing */
    (void)where;
    (void)text;
}

static bool loss_list_add(struct loss_list *l, const json_t *route)
{
    const struct route_about about = {
        .where = "", .id = slice_str(object_str(route, "ID")), .source = ROUTE_KV};
    const struct route_sink sink = {on_route, on_error, l};
    char *text = json_dumps(route, JSON_COMPACT);
    if (text == NULL) {
        return false;
    }
    (void)route_text(slice_str(text), &about, &sink);
    free(text);
    buf_add(&l->ends, &l->records.len, sizeof l->records.len);
    return buf_ok(&l->records) && buf_ok(&l->ends);
}

static void loss_list_free(struct loss_list *l)
{
    buf_fini(&l->records);
    buf_fini(&l->ends);
    free(l->routes);
    free(l->changed);
    free(l->moved);
}

/* @others: the routes of the other list, by routes_map(). */
static bool loss_list_read(struct loss_list *l, const json_t *routes, const json_t *others)
{
    struct buf key = BUF_INIT;
    const unsigned n = (unsigned)json_array_size(routes);
    *l = (struct loss_list){.routes = calloc(n + 1, sizeof *l->routes),
                            .changed = calloc(n + 1, sizeof *l->changed),
                            .moved = calloc(n + 1, sizeof *l->moved)};
    bool good = l->routes != NULL && l->changed != NULL && l->moved != NULL;
    for (unsigned i = 0; good && i < n; i++) {
        const json_t *route = json_array_get(routes, i);
        good = route_key(route, &key) && loss_list_add(l, route);
        const json_t *other = good ? json_object_get(others, key.p) : NULL;
        l->changed[i] = other == NULL || !route_same(route, other);
        l->moved[i] = other == NULL || !route_has_same_requests(route, other);
    }
    buf_fini(&key);
    const size_t *ends = (const size_t *)(const void *)l->ends.p;
    for (size_t from = 0; good && l->n < n; l->n++) { /* now the records move no more */
        struct reg_route *r = &l->routes[l->n];
        if (reg_route_decode(slice_of(l->records.p + from, ends[l->n] - from), r) != 0) {
            *r = (struct reg_route){.disabled = true};
        }
        r->service = slice_str(object_str(json_array_get(routes, l->n), "Service"));
        from = ends[l->n];
    }
    return good;
}

/* ---- matching ---- */

struct request {
    uint16_t method;
    struct slice host;
    struct slice path;
    bool any; /* false: none could be made up */
};

/* A request that @r takes, in the memory of @text. */
static struct request request_of_route(const struct reg_route *r, struct buf *text)
{
    struct request q = {.method = r->methods == 0 ? 1 : (uint16_t)(r->methods & -r->methods),
                        .any = r->match != ROUTE_REGEX};
    struct rd it = reg_list_iter(r->hosts);
    struct slice host = slice_of(NULL, 0);
    (void)reg_list_next(&it, &host); /* there may be none */
    buf_reset(text);
    const bool wildcard = host.len > 0 && host.p[0] == '*';
    buf_add_str(text, wildcard ? "x" : "");
    buf_add_slice(text, slice_from(host, wildcard ? 1 : 0));
    const size_t host_len = text->len;
    bool open = false;
    for (size_t i = 0; i < r->path.len; i++) {
        const char c = r->path.p[i];
        const bool brace = r->match == ROUTE_TEMPLATE && (c == '{' || c == '}');
        if (!open && !brace) {
            buf_add_char(text, c);
        } else if (c == '{') {
            buf_add_char(text, 'x');
        }
        open = r->match == ROUTE_TEMPLATE && (c == '{' || (open && c != '}'));
    }
    buf_add_str(text, r->match == ROUTE_PREFIX ? "x" : "");
    q.any = q.any && buf_ok(text);
    q.host = slice_of(text->p, host_len);
    q.path = slice_of(text->p + host_len, text->len - host_len);
    return q;
}

static bool loss_takes(const struct reg_route *r, const struct request *q)
{
    uint32_t steps = STEPS;
    return !r->disabled && (r->methods == 0 || (r->methods & q->method) != 0) &&
           route_takes_host(r, q->host) && route_takes_path(r, q->path, &steps);
}

/* Which route of @now serves what the route @old took; NULL: none. */
static const struct reg_route *heir_of(const struct loss_list *now,
                                       const struct reg_route *old,
                                       bool changed,
                                       struct buf *text)
{
    const struct request q = request_of_route(old, text);
    for (unsigned i = 0; i < now->n; i++) {
        const struct reg_route *r = &now->routes[i];
        const bool itself = slice_eq(r->service, old->service) && slice_eq(r->id, old->id);
        if (itself && !changed) {
            return r;
        }
        if (q.any && (changed || now->changed[i]) && loss_takes(r, &q)) {
            return r;
        }
        if (itself && !q.any) {
            return r; /* of an expression nothing better is known */
        }
    }
    return NULL;
}

/* Records in @services that the route @old has lost its requests to @heir, which may be NULL. Later
 * routes are included, because they receive the requests if @heir is withheld. */
static bool loss_note_takers(json_t *services,
                             const struct loss_list *now,
                             const struct reg_route *old,
                             const struct reg_route *heir,
                             struct buf *text)
{
    const struct slice name = old->service;
    if (json_object_getn(services, name.p, name.len) == NULL &&
        json_object_setn_new(services, name.p, name.len, json_pack("{s{}}", "takers")) != 0) {
        return false;
    }
    json_t *takers = json_object_get(json_object_getn(services, name.p, name.len), "takers");
    const struct request q = request_of_route(old, text);
    bool stays = false; /* a later route of the service matches too, so the takers precede it */
    unsigned end = heir != NULL ? (unsigned)(heir - now->routes) : now->n;
    const unsigned first = end;
    for (; end < now->n && !stays; end++) {
        stays = slice_eq(now->routes[end].service, name) && loss_takes(&now->routes[end], &q);
    }
    for (unsigned i = first; i < end; i++) {
        const struct reg_route *r = &now->routes[i];
        if ((now->moved[i] || (stays && now->changed[i])) && loss_takes(r, &q) &&
            json_object_setn_new(takers, r->service.p, r->service.len, json_true()) != 0) {
            return false;
        }
    }
    return true;
}

/* ---- counting ---- */

struct tally {
    struct slice service;
    unsigned routes, lost;
    struct slice to; /* who took the first of them; empty: nobody */
};

static int by_service(const void *a, const void *b)
{
    const struct tally *x = a;
    const struct tally *y = b;
    return slice_cmp(x->service, y->service);
}

static bool loss_judge(struct tally *t, unsigned n, struct route_loss *out, json_t *services)
{
    for (unsigned i = 0; i < n;) {
        struct tally sum = {.service = t[i].service};
        for (; i < n && slice_eq(t[i].service, sum.service); i++) {
            sum.routes++;
            sum.lost += t[i].lost;
            sum.to = sum.to.len == 0 ? t[i].to : sum.to;
        }
        struct route_loss loss = {.percent = sum.lost * 100 / sum.routes};
        (void)snprintf(loss.text, sizeof loss.text, "%.*s loses %u of its %u routes%s%.*s",
                       sum.service.len > 80 ? 80 : (int)sum.service.len, sum.service.p, sum.lost,
                       sum.routes, sum.to.len > 0 ? ", the first to " : "",
                       sum.to.len > 80 ? 80 : (int)sum.to.len,
                       sum.to.len > 0 ? sum.to.p : ""); /* fits */
        *out = loss.percent > out->percent ? loss : *out;
        json_t *entry = json_object_getn(services, sum.service.p, sum.service.len);
        if (entry != NULL &&
            (json_object_set_new(entry, "percent", json_integer(loss.percent)) != 0 ||
             json_object_set_new(entry, "text", json_string_nocheck(loss.text)) != 0)) {
            return false;
        }
    }
    return true;
}

static int loss_count(const struct loss_list *was,
                      const struct loss_list *now,
                      struct route_loss *out,
                      json_t *services)
{
    struct buf text = BUF_INIT;
    struct tally *tallies = calloc(was->n + 1, sizeof *tallies);
    unsigned n = 0;
    bool good = tallies != NULL;
    for (unsigned i = 0; good && i < was->n; i++) {
        const struct reg_route *old = &was->routes[i];
        if (old->disabled || route_is_preview(old)) { /* only an operator removes a preview */
            continue;
        }
        const struct reg_route *heir = heir_of(now, old, was->changed[i], &text);
        const bool lost = heir == NULL || !slice_eq(heir->service, old->service);
        tallies[n++] =
            (struct tally){.service = old->service,
                           .lost = lost,
                           .to = lost && heir != NULL ? heir->service : slice_of(NULL, 0)};
        good = !lost || services == NULL || loss_note_takers(services, now, old, heir, &text);
    }
    if (good && n > 0) {
        qsort(tallies, n, sizeof *tallies, by_service);
        good = loss_judge(tallies, n, out, services);
    }
    buf_fini(&text);
    free(tallies);
    return good ? 0 : E_NOMEM;
}

int route_loss(const json_t *before, const json_t *now, struct route_loss *out, json_t *services)
{
    struct loss_list was = {.n = 0};
    struct loss_list is = {.n = 0};
    json_t *was_map = routes_map(before);
    json_t *is_map = routes_map(now);
    *out = (struct route_loss){.percent = 0};
    const bool good = was_map != NULL && is_map != NULL && loss_list_read(&was, before, is_map) &&
                      loss_list_read(&is, now, was_map);
    const int rc = good ? loss_count(&was, &is, out, services) : E_NOMEM;
    loss_list_free(&was);
    loss_list_free(&is);
    json_decref(was_map);
    json_decref(is_map);
    return rc;
}

/* ---- what differs ---- */

bool route_lists_same(const json_t *before, const json_t *now)
{
    const size_t n = json_array_size(before);
    bool same = n == json_array_size(now);
    for (size_t i = 0; same && before != now && i < n; i++) { /* an unchanged list is shared */
        same = route_same(json_array_get(before, i), json_array_get(now, i));
    }
    return same;
}

/* Append to the list of each service in @to the routes of it that @list has; with @others, only
 * note the services of those that are not so there. */
static bool note(json_t *to, const json_t *list, const json_t *others)
{
    struct buf key = BUF_INIT;
    bool good = true;
    for (size_t i = 0; good && i < json_array_size(list); i++) {
        json_t *route = json_array_get(list, i);
        const char *service = object_str(route, "Service");
        json_t *routes = json_object_get(to, service);
        if (others == NULL) {
            good = routes == NULL || json_array_append(routes, route) == 0;
            continue;
        }
        good = route_key(route, &key);
        const json_t *other = good ? json_object_get(others, key.p) : NULL;
        if (good && routes == NULL && (other == NULL || !route_same(route, other))) {
            good = json_object_set_new(to, service, json_array()) == 0;
        }
    }
    buf_fini(&key);
    return good;
}

json_t *route_lists_differ(const json_t *list, const json_t *other)
{
    json_t *list_map = routes_map(list);
    json_t *other_map = routes_map(other);
    json_t *services = json_object();
    if (list_map == NULL || other_map == NULL || services == NULL ||
        !note(services, list, other_map) || !note(services, other, list_map) ||
        !note(services, list, NULL)) {
        json_decref(services);
        services = NULL;
    }
    json_decref(list_map);
    json_decref(other_map);
    return services;
}
