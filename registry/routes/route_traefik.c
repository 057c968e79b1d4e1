/* A router is what several tags of an instance say together, "traefik.http.KIND.NAME.OPTION=VALUE".
 * These are sorted once, so that each is found by a few looks, however many there are. */
#include <stdio.h>
#include <stdlib.h>

#include "base/vector.h"
#include "registry/core/state.h"
#include "registry/ports.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_pool.h"
#include "registry/routes/route_traefik.h"
#include "registry/routes/route_traefik_alternatives.h"

enum {
    CHAIN_DEEP = 4,   /* middlewares that are lists of others */
    CHAIN_LONG = 256, /* middlewares that are looked at for a router */
    KEY_MAX = 512     /* of a tag, up to its "=" */
};

struct traefik {
    const struct reg_service *s;
    const struct route_about *about;
    const struct route_sink *to;
    const struct slice *tags; /* those that begin with "traefik.", sorted whatever their case */
    size_t n;
    struct route_draft d;
    struct slice name; /* of the router */
    unsigned looked_at;
    bool elsewhere; /* requests do not go to the service */
    bool redirects;
    bool is_reported; /* an earlier alternative of the rule has reported the router's options */
    struct route_pool_name pool;
};

static void traefik_tell(const struct traefik *t, struct slice subject, const char *what)
{
    if (t->is_reported) {
        return;
    }
    struct errmsg e;
    const size_t n = subject.len > 64 ? 64 : subject.len;
    const size_t m = t->name.len > 64 ? 64 : t->name.len;
    (void)err_set(&e, E_INVAL, "router %.*s: %.*s: %s", (int)m, t->name.p, (int)n, subject.p, what);
    t->to->error(t->to->arg, t->about->where, e.text);
}

/* ---- tags ---- */

static int compare_tags(const void *a, const void *b)
{
    const struct slice *x = a;
    const struct slice *y = b;
    const size_t n = x->len < y->len ? x->len : y->len;
    for (size_t i = 0; i < n; i++) {
        const unsigned char c = (unsigned char)slice_lower(x->p[i]);
        const unsigned char d = (unsigned char)slice_lower(y->p[i]);
        if (c != d) {
            return c < d ? -1 : 1;
        }
    }
    return x->len != y->len ? (x->len > y->len) - (x->len < y->len) : slice_cmp(*x, *y);
}

/* Returns the position of the first tag that does not sort before @wanted. */
static size_t traefik_lower_bound(const struct traefik *t, struct slice wanted)
{
    size_t low = 0;
    size_t high = t->n;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (compare_tags(&t->tags[middle], &wanted) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* The first tag that begins with "traefik.@kind@name@option", whatever their case; what stands
 * behind that goes to *@rest. */
static bool find_tag(const struct traefik *t,
                     const char *kind,
                     struct slice name,
                     const char *option,
                     struct slice *rest)
{
    char key[KEY_MAX];
    const int len =
        snprintf(key, sizeof key, "traefik.%s%.*s%s", kind, (int)name.len, name.p, option);
    if (len < 0 || (size_t)len >= sizeof key) {
        return false;
    }
    const struct slice wanted = slice_of(key, (size_t)len);
    const size_t low = traefik_lower_bound(t, wanted);
    if (low == t->n || t->tags[low].len < wanted.len ||
        !slice_ieq(slice_of(t->tags[low].p, wanted.len), wanted)) {
        return false;
    }
    *rest = slice_of(t->tags[low].p + wanted.len, t->tags[low].len - wanted.len);
    return true;
}

/* Cut the next of what commas separate from *@rest, without blanks around it. */
static bool next_item(struct slice *rest, struct slice *item)
{
    if (rest->len == 0) {
        return false;
    }
    const char *comma = memchr(rest->p, ',', rest->len);
    const size_t n = comma == NULL ? rest->len : (size_t)(comma - rest->p);
    *item = slice_of(rest->p, n);
    *rest = comma == NULL ? slice_of(NULL, 0) : slice_of(comma + 1, rest->len - n - 1);
    while (item->len > 0 && *item->p == ' ') {
        *item = slice_of(item->p + 1, item->len - 1);
    }
    while (item->len > 0 && item->p[item->len - 1] == ' ') {
        item->len--;
    }
    return true;
}

/* Does @name belong to the tags of services, "NAME" or "NAME@consulcatalog"? Then only the first
 * part is left of it. */
static bool is_of_tags(struct slice *name)
{
    const char *at = name->len == 0 ? NULL : memchr(name->p, '@', name->len);
    if (at == NULL) {
        return true;
    }
    const size_t n = (size_t)(at - name->p);
    const bool ours = slice_is(slice_of(at, name->len - n), "@consulcatalog");
    name->len = ours ? n : name->len;
    return ours;
}

/* ---- middlewares ---- */

static void ask_who(struct traefik *t, struct slice subject)
{
    t->d.r.auth = ROUTE_AUTH_REQUIRED;
    traefik_tell(t, subject, "it may keep clients out, so this route has auth=required");
}

static void traefik_close(struct traefik *t, struct slice subject)
{
    route_draft_close(&t->d);
    traefik_tell(t, subject, ROUTE_ERROR_CLOSED);
}

static void traefik_set_strip(struct traefik *t, struct slice name, struct slice prefixes)
{
    struct slice one;
    const struct slice path = t->d.r.path;
    while (next_item(&prefixes, &one)) {
        one.len -= one.len > 1 && one.p[one.len - 1] == '/' ? 1 : 0;
        if (one.len > 1 && slice_starts(path, one) &&
            (path.len == one.len || path.p[one.len] == '/')) {
            t->d.r.strip = one;
            return;
        }
    }
    const bool was_reported = t->is_reported;
    t->is_reported = false; /* this error depends on the alternative */
    traefik_tell(t, name, "it changes only some paths of this route, and is left out");
    t->is_reported = was_reported;
}

enum effect { KEEPS_OUT, AUTHENTICATES, REDIRECTS, LOST };

/* What a middleware does; others may keep clients out. */
static enum effect effect_of(struct slice type)
{
    static const struct {
        const char *type;
        enum effect effect;
    } known[] = {
        {"basicauth", AUTHENTICATES},
        {"digestauth", AUTHENTICATES},
        {"forwardauth", AUTHENTICATES},
        {"redirectregex", REDIRECTS},
        {"redirectscheme", REDIRECTS},
        {"buffering", LOST},
        {"circuitbreaker", LOST},
        {"compress", LOST},
        {"contenttype", LOST},
        {"encodedcharacters", LOST},
        {"errors", LOST},
        {"grpcweb", LOST},
        {"headers", LOST},
        {"inflightreq", LOST},
        {"passtlsclientcert", LOST},
        {"ratelimit", LOST},
        {"replacepath", LOST},
        {"replacepathregex", LOST},
        {"retry", LOST},
        {"stripprefixregex", LOST},
    };
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) {
        if (slice_ieq(type, slice_str(known[i].type))) {
            return known[i].effect;
        }
    }
    return KEEPS_OUT;
}

static void apply_effect(struct traefik *t, struct slice name, enum effect effect)
{
    switch (effect) {
        case KEEPS_OUT:
            ask_who(t, name);
            break;
        case AUTHENTICATES:
            t->d.r.auth = ROUTE_AUTH_REQUIRED;
            break;
        case REDIRECTS:
            t->elsewhere = t->redirects = true;
            traefik_tell(t, name, "it redirects, so there is no route");
            break;
        case LOST:
            traefik_tell(t, name, "no route can say this, so it is left out");
            break;
    }
}

/* Returns true for an address filter or an unknown type, which authentication cannot replace. A
 * replaced path can confine clients to a part of the service. A plugin often authenticates. */
static bool traefik_must_close(struct slice type)
{
    if (slice_istarts(type, SLICE_LIT("replacepath"))) {
        return true;
    }
    return effect_of(type) == KEEPS_OUT && !slice_ieq(type, SLICE_LIT("plugin")) &&
           !slice_ieq(type, SLICE_LIT("stripprefix")) && !slice_ieq(type, SLICE_LIT("addprefix"));
}

/* Those of the list @names, and those that they stand for. */
static void add_middlewares(struct traefik *t, struct slice names, unsigned deep)
{
    static const char kind[] = "http.middlewares.";
    struct slice name;
    struct slice type;
    struct slice value;
    while (next_item(&names, &name)) {
        if (deep == CHAIN_DEEP || t->looked_at++ == CHAIN_LONG || !is_of_tags(&name) ||
            !find_tag(t, kind, name, ".", &type)) {
            ask_who(t, name);
            if (t->looked_at > CHAIN_LONG) {
                return;
            }
        } else if (find_tag(t, kind, name, ".chain.middlewares=", &value)) {
            add_middlewares(t, value, deep + 1);
        } else if (find_tag(t, kind, name, ".stripprefix.prefixes=", &value)) {
            traefik_set_strip(t, name, value);
        } else if (find_tag(t, kind, name, ".addprefix.prefix=", &value)) {
            struct errmsg e;
            if (route_draft_set(&t->d, SLICE_LIT("rewrite"), value, &e) != 0) {
                t->d.r.rewrite = slice_of(NULL, 0);
                traefik_tell(t, name, e.text);
            }
        } else {
            size_t n = 0;
            while (n < type.len && type.p[n] != '.' && type.p[n] != '=') {
                n++;
            }
            type.len = n;
            if (traefik_must_close(type)) {
                traefik_close(t, name);
            } else {
                apply_effect(t, name, effect_of(type));
            }
        }
    }
}

/* ---- the rest of a router ---- */

/* A decimal number of up to nine digits; -1: none. */
static int32_t traefik_number_of(struct slice s)
{
    int32_t n = 0;
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] < '0' || s.p[i] > '9' || i == 9) {
            return -1;
        }
        n = n * 10 + (s.p[i] - '0');
    }
    return s.len > 0 ? n : -1;
}

/* There a rule without a priority has its length as such: what is above that goes first here, what
 * is below it last. */
static void traefik_set_priority(struct traefik *t, struct slice rule)
{
    struct slice value;
    t->d.r.import_priority = (uint32_t)rule.len;
    if (!find_tag(t, "http.routers.", t->name, ".priority=", &value) ||
        traefik_number_of(value) == 0) {
        return;
    }
    const int32_t n = traefik_number_of(value);
    const int32_t length = (int32_t)(rule.len > ROUTE_PRIORITY_MAX ? ROUTE_PRIORITY_MAX : rule.len);
    if (n < 0) {
        traefik_tell(t, SLICE_LIT("priority"), "it is no number, and is left out");
    } else {
        t->d.r.import_priority = (uint32_t)n;
        t->d.r.priority = n - length > ROUTE_PRIORITY_MAX ? ROUTE_PRIORITY_MAX : n - length;
    }
}

/* Others than the usual names may be for the inside only. */
static void traefik_set_entry_points(struct traefik *t)
{
    static const char *const open[] = {"web", "websecure", "http", "https"};
    struct slice names;
    struct slice name;
    if (!find_tag(t, "http.routers.", t->name, ".entrypoints=", &names)) {
        return;
    }
    while (next_item(&names, &name)) {
        for (size_t i = 0; i < sizeof open / sizeof open[0]; i++) {
            if (slice_ieq(name, slice_str(open[i]))) {
                return; /* everybody comes in there */
            }
        }
    }
    ask_who(t, SLICE_LIT("entrypoints"));
}

/* By name where it is not the default one. */
static void traefik_set_port(struct traefik *t, struct slice value)
{
    const int32_t port = traefik_number_of(value);
    struct rd it = rd_of(t->s->ports);
    struct reg_port p;
    if (port == t->s->port) {
        return;
    }
    while (rd_left(&it) > 0 && reg_ports_next(&it, &p)) {
        struct errmsg e;
        if (p.port == port && route_draft_set(&t->d, SLICE_LIT("port"), p.name, &e) == 0) {
            return;
        }
    }
    t->elsewhere = true;
    traefik_tell(t, SLICE_LIT("port"), "the service has no such port, so there is no route");
}

static int traefik_set_service(struct traefik *t, struct errmsg *e)
{
    static const char kind[] = "http.services.";
    struct slice name = {NULL, 0};
    struct slice value;
    if (find_tag(t, kind, name, "", &value)) { /* the only one, unless the router names another */
        const char *dot = value.len == 0 ? NULL : memchr(value.p, '.', value.len);
        name = slice_of(value.p, dot == NULL ? value.len : (size_t)(dot - value.p));
    }
    t->pool = route_pool_of_traefik(t->s, name);
    const bool named = find_tag(t, "http.routers.", t->name, ".service=", &name);
    if (named && (!is_of_tags(&name) ||
                  (!find_tag(t, kind, name, ".", &value) && !slice_ieq(name, t->s->name)))) {
        t->elsewhere = true;
        if (slice_is(name, "noop@internal") && !t->redirects) {
            route_draft_close(&t->d); /* the usual way to block a path */
        }
        traefik_tell(t, name, "this is another service, so there is no route");
        return 0;
    }
    const struct route_pool_name pool = route_pool_of_traefik(t->s, name);
    if (route_pool_has(slice_str(pool.text), t->s)) {
        t->pool = pool; /* the name of the Consul service need not be that of a Traefik service */
    }
    if (find_tag(t, kind, name, ".loadbalancer.server.port=", &value)) {
        traefik_set_port(t, value);
    }
    if (find_tag(t, kind, name, ".loadbalancer.server.scheme=", &value) &&
        !slice_is(value, "http")) {
        const bool h2c = slice_is(value, "h2c");
        return route_draft_set(&t->d, SLICE_LIT("scheme"), h2c ? SLICE_LIT("grpc") : value, e);
    }
    return 0;
}

/* Closes a router with TLS options, which can require client certificates, or with an unknown
 * option, which can be a misspelled restriction. */
static void traefik_check_options(struct traefik *t)
{
    static const char *const harmless[] = {
        "rule=", "rulesyntax=", "priority=",         "entrypoints=", "middlewares=",  "service=",
        "tls=",  "tls.domains", "tls.certresolver=", "observability."};
    char key[KEY_MAX];
    const int length = snprintf(key, sizeof key, "traefik.http.routers.%.*s.", SLICE_ARGS(t->name));
    const struct slice prefix = slice_of(key, MIN((size_t)length, sizeof key - 1));
    for (size_t i = traefik_lower_bound(t, prefix); i < t->n && slice_istarts(t->tags[i], prefix);
         i++) {
        const struct slice option = slice_from(t->tags[i], prefix.len);
        bool is_harmless = slice_ieq(option, SLICE_LIT("tls")) ||
                           slice_ieq(option, SLICE_LIT("tls.options=default"));
        for (size_t k = 0; k < sizeof harmless / sizeof harmless[0]; k++) {
            is_harmless = is_harmless || slice_istarts(option, slice_str(harmless[k]));
        }
        if (!is_harmless) {
            traefik_close(t, option);
            return;
        }
    }
}

static void traefik_begin_route(struct traefik *t, struct slice id, struct slice rule)
{
    struct route_about own = *t->about;
    own.id = id;
    t->elsewhere = t->redirects = false;
    t->looked_at = 0;
    route_draft_begin(&t->d, id.len + rule.len, &own);
}

/* Applies the router's options to the draft, and passes it on. @rule_error is NULL if the draft
 * has the router's match. */
static void traefik_end_route(struct traefik *t, struct slice rule, const struct errmsg *rule_error)
{
    struct errmsg e;
    struct slice names;
    traefik_set_priority(t, rule);
    traefik_set_entry_points(t);
    if (find_tag(t, "http.routers.", t->name, ".middlewares=", &names)) {
        add_middlewares(t, names, 0);
    }
    traefik_check_options(t);
    const int rc = traefik_set_service(t, &e);
    t->d.r.pool = slice_str(t->pool.text);
    if (!t->elsewhere) {
        route_draft_end(&t->d, rule_error != NULL ? rule_error : rc != 0 ? &e : NULL, t->to);
    } else if (t->about->closes) {
        route_close(&t->d, t->to);
    }
}

/* Imports a rule that is more than one route. The second route has the ID NAME.2, and so on. */
static void traefik_add_alternatives(struct traefik *t, struct slice rule, const struct errmsg *e)
{
    struct traefik_alternatives list;
    traefik_parse_alternatives(rule, &list);
    for (unsigned i = 0; i < list.count; i++) {
        const struct traefik_alternative *item = &list.items[i];
        char id[KEY_MAX];
        (void)snprintf(id, sizeof id, "%.*s.%u", SLICE_ARGS(t->name), i + 1);
        traefik_begin_route(t, i == 0 ? t->name : slice_str(id), rule);
        (void)route_draft_set(&t->d, SLICE_LIT("host"), item->host, NULL); /* it adds doubts */
        (void)route_draft_set(&t->d, SLICE_LIT("method"), item->method, NULL);
        t->d.r.path = item->path;
        t->d.r.match = item->is_exact ? ROUTE_EXACT : ROUTE_PREFIX;
        t->d.has_match = true;
        t->d.doubts |= item->is_narrower ? DOUBT_REQUESTS : 0;
        t->is_reported = i > 0;
        traefik_end_route(t, rule, t->d.doubts != 0 ? e : NULL);
    }
    t->is_reported = false;
}

/* The router NAME of a tag "traefik.http.routers.NAME.rule=RULE". */
static void add_router(struct traefik *t, struct slice name, struct slice rule)
{
    struct errmsg e;
    t->name = name;
    traefik_begin_route(t, name, rule);
    if (route_traefik_rule(&t->d, rule, &e) == 0) {
        traefik_end_route(t, rule, NULL);
    } else {
        (void)err_set(&e, E_INVAL,
                      "router %.*s: a route cannot express this rule; it supports Host, Method, "
                      "Path and PathPrefix, joined by && and ||",
                      (int)MIN(name.len, 64U), name.p);
        traefik_add_alternatives(t, rule, &e);
    }
}

static bool is_off(const struct traefik *t)
{
    struct slice value;
    return find_tag(t, "enable", slice_of(NULL, 0), "=", &value) &&
           !slice_ieq(value, SLICE_LIT("true")) && !slice_is(value, "1") &&
           !slice_ieq(value, SLICE_LIT("t"));
}

static void add_routers(struct traefik *t)
{
    static const struct slice prefix = {"traefik.http.routers.", 21};
    static const struct slice field = {".rule=", 6};
    unsigned n = 0;
    for (size_t i = 0; i < t->n; i++) {
        const struct slice tag = t->tags[i];
        const char *equals = memchr(tag.p, '=', tag.len);
        const size_t key = equals == NULL ? 0 : (size_t)(equals - tag.p) + 1;
        if (key <= prefix.len + field.len || !slice_ieq(slice_of(tag.p, prefix.len), prefix) ||
            !slice_ieq(slice_of(tag.p + key - field.len, field.len), field)) {
            continue;
        }
        if (n++ == ROUTES_PER_SERVICE_MAX) {
            t->to->error(t->to->arg, t->about->where, "more than 1000 routers");
            return;
        }
        add_router(t, slice_of(tag.p + prefix.len, key - field.len - prefix.len),
                   slice_of(tag.p + key, tag.len - key));
    }
}

void route_traefik(const struct reg_service *s,
                   const struct route_about *about,
                   const struct route_sink *to)
{
    struct buf tags = BUF_INIT;
    struct rd it = reg_list_iter(s->tags);
    struct slice tag;
    while (reg_list_next(&it, &tag)) {
        if (tag.len > 8 && slice_ieq(slice_of(tag.p, 8), SLICE_LIT("traefik."))) {
            buf_add(&tags, &tag, sizeof tag);
        }
    }
    stored_must(buf_ok(&tags) ? 0 : E_NOMEM, "tags");
    struct traefik t = {.s = s, .about = about, .to = to, .n = tags.len / sizeof tag};
    if (t.n > 0) {
        qsort(tags.p, t.n, sizeof tag, compare_tags);
        t.tags = (const struct slice *)(const void *)tags.p;
        if (!is_off(&t)) {
            add_routers(&t);
        }
    }
    route_draft_fini(&t.d);
    buf_fini(&tags);
}
