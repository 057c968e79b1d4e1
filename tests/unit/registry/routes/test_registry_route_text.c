/* Routes as they are written: each row a text and what it says, or why it says nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "registry/command.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_publish.h"

/* ---- what came out, as text ---- */

static struct buf out;

static void add_list(const char *name, struct reg_list l)
{
    struct rd it = reg_list_iter(l);
    struct slice s;
    for (const char *sep = name; reg_list_next(&it, &s); sep = ",") {
        buf_add_str(&out, sep);
        buf_add_slice(&out, s);
    }
}

static void add_field(const char *name, struct slice s)
{
    if (s.len > 0) {
        buf_add_str(&out, name);
        buf_add_slice(&out, s);
    }
}

static void on_route(void *arg, const struct reg_route *r)
{
    (void)arg;
    buf_add_str(&out, out.len > 0 ? " | " : "");
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if ((r->methods & 1U << i) != 0) {
            buf_printf(&out, "%s ", route_verbs[i]);
        }
    }
    buf_printf(&out, "%s ", route_match_names[r->match]);
    buf_add_slice(&out, r->path);
    add_list(" hosts=", r->hosts);
    add_list(" scopes=", r->scopes);
    add_list(" labels=", r->labels);
    add_field(" strip=", r->strip);
    add_field(" rewrite=", r->rewrite);
    add_field(" subset=", r->subset);
    add_field(" port=", r->port);
    add_field(" tls_name=", r->tls_name);
    buf_add_str(&out, r->verify_none ? " unverified" : "");
    add_field(" plugins=", r->plugins);
    if (r->id.len != 16) { /* else a hash */
        add_field(" id=", r->id);
    }
    if (r->auth != ROUTE_AUTH_NONE) {
        buf_printf(&out, " auth=%s", route_auth_names[r->auth]);
    }
    if (r->scheme != ROUTE_HTTP) {
        buf_printf(&out, " scheme=%s", route_scheme_names[r->scheme]);
    }
    if (r->priority != 0) {
        buf_printf(&out, " prio=%d", r->priority);
    }
    if (r->timeout_ms != 0) {
        buf_printf(&out, " ms=%u", r->timeout_ms);
    }
    if (r->revision != 0) {
        buf_printf(&out, " rev=%d", (int)r->revision);
    }
    buf_add_str(&out, r->websocket ? " ws" : "");
    buf_add_str(&out, r->disabled ? " off" : "");
}

static void on_error(void *arg, const char *where, const char *text)
{
    (void)arg;
    buf_printf(&out, "%s(%s) %s", out.len > 0 ? " | " : "", where, text);
}

static const struct route_sink sink = {on_route, on_error, NULL};

static const char *said(void)
{
    buf_add_char(&out, '\0');
    assert_true(buf_ok(&out));
    return out.p;
}

static const char *read_text(const char *text, uint8_t source)
{
    struct route_about about = {.where = "T", .source = source};
    buf_reset(&out);
    (void)route_text(slice_str(text), &about, &sink);
    return said();
}

static int free_out(void **state)
{
    (void)state;
    buf_fini(&out);
    return 0;
}

/* ---- texts ---- */

#define CHAR(c, shown)                                 \
    {                                                  \
        "/a" c "b", "(T) path must not contain " shown \
    }

static void texts_say_what_they_say(void **state)
{
    static const struct {
        const char *text;
        const char *says;
    } rows[] = {
        {"", ""},
        {" ; \n ;", ""},
        {"/v1/x", "exact /v1/x"},
        {"\xef\xbb\xbf\r\n{\"path\": \"/v1/x\"}\r\n", "exact /v1/x"},
        {"GET,post /v1/orders/{id} auth=required prio=10 scopes=orders.read",
         "GET POST template /v1/orders/{id} scopes=orders.read auth=required prio=10"},
        {"* /x", "exact /x"},
        {"/a; GET /b/*", "exact /a | GET prefix /b/"},
        {"/users/:id/posts/:post", "template /users/{id}/posts/{post}"},
        {"~/v[0-9]+/(users|orders)/[^/]+", "regex /v[0-9]+/(users|orders)/[^/]+"},
        {"/x/* host=API.example.org,*.shop.org strip=/x rewrite=/y timeout=1.5s ws scheme=grpc",
         "prefix /x/ hosts=api.example.org,*.shop.org strip=/x rewrite=/y scheme=grpc ms=1500 ws"},
        {"/x host=a.test,A.Test host=b.test,a.test scopes=a,a",
         "exact /x hosts=a.test,b.test scopes=a auth=required"},
        {"/x subset=v2 port=admin", "exact /x subset=v2 port=admin"},
        {"/x subset=v2 label.team=pay label.app=a enabled=false rev=7 id=one",
         "exact /x labels=app,a,team,pay subset=v2 id=one rev=7 off"},
        {"/x match=prefix priority=-3", "prefix /x prio=-3"},
        {"{\"service\":\"auth\",\"routes\":[{\"path\":\"/login\",\"methods\":[\"POST\"],"
         "\"auth\":false},{\"path\":\"/keys\",\"methods\":[\"GET\",\"POST\"],\"auth\":true}]}",
         "POST exact /login | GET POST exact /keys auth=required"},
        {"[{\"Path\":\"\\/a\\u002fb\",\"TimeoutMS\":250,\"Labels\":{\"b\":1,\"a\":\"x\"}}]",
         "exact /a/b labels=a,x,b,1 ms=250"},
        {"{\"path\":\"/x\",\"hosts\":null,\"Instances\":3,\"Conflicts\":[{}]}", "exact /x"},
        {"/x scheme=https tls_name=Pay.example.org verify=none",
         "exact /x tls_name=pay.example.org unverified scheme=https"},
        {"{\"path\":\"/x\",\"Scheme\":\"https\",\"TLSName\":\"\",\"Verify\":true}",
         "exact /x scheme=https"},
        {"{\"path\":\"/x\",\"scheme\":\"https\",\"verify\":false}",
         "exact /x unverified scheme=https"},
        /* what is wrong; the rest stays */
        {"/x tls_name=a.b", "(T) tls_name and verify need scheme=https"},
        {"/x scheme=grpc verify=none", "(T) tls_name and verify need scheme=https"},
        {"/x scheme=https verify=maybe", "(T) verify is neither none nor true or false"},
        {"/x scheme=https tls_name=10.0.0.1", "(T) tls_name is not a host name"},
        {"/x scheme=https tls_name=*.a.b", "(T) tls_name is not a host name"},
        {"/x scheme=https tls_name=a.b.", "(T) host is not a host name"},
        {"GET", "(T) path is missing"},
        {"FETCH /x; /y", "(T) \"FETCH\" is no method | exact /y"},
        {"x/y /z", "(T) \"x/y\" is no method"},
        {"/x colour=red", "(T) unknown field \"colour\""},
        {"/x auth=maybe", "(T) auth is none of none, optional, required"},
        {"/x prio=1000001", "(T) priority is not a number from 0 to 1000000"},
        {"/x host=a..b", "(T) host has an empty label"},
        {"/x host=a_b", "(T) host must not contain '_'"},
        {"/x strip=/y", "(T) path does not begin with what strip takes away"},
        {"/x strip=/x/", "(T) strip must begin with '/' and not end with it"},
        {"/a/x{id}", "(T) path: \"{name}\" must be a whole segment"},
        {"/a/{id", "(T) path: \"{name}\" must be a whole segment"},
        {"/a/{}", "(T) path: \"{name}\" must be a whole segment"},
        {"/x label.a=1 label.a=2", "(T) a label is there twice"},
        {"{\"path\":\"/x\"", "(T) malformed JSON"},
        {"{\"path\":\"/x\"} x", "(T) malformed JSON"},
        {"[1,\"GET /a;/b\"]", "(T) a route must be an object or a line | GET exact /a | exact /b"},
        {"{\"path\":{}}", "(T) field \"path\" is no object"},
        {"{\"path\":\"/caf\\u00e9\"}", "(T) path must not contain the byte 0x80"},
        {"{\"path\":\"/x\",\"plugins\":{}}", "(T) plugins are for operators, by KV or the API"},
        CHAR("\\", "'\\'"),
        CHAR("\"", "'\"'"),
        CHAR("'", "'''"),
        CHAR("$", "'$'"),
        CHAR("%20", "'%'"),
        CHAR("}", "'}'"),
        CHAR("#", "'#'"),
        CHAR("`", "'`'"),
        CHAR("\x01", "the byte 0x01"),
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const char *says = read_text(rows[i].text, ROUTE_META);
        if (strcmp(says, rows[i].says) != 0) {
            fail_msg("%s\n  says     %s\n  expected %s", rows[i].text, says, rows[i].says);
        }
    }
    assert_string_equal(read_text("{\"path\":\"/x\",\"plugins\":{\"kong\":[]}}", ROUTE_KV),
                        "exact /x plugins={\"kong\":[]}");
}

static void expressions_are_those_that_all_gateways_read_alike(void **state)
{
    static const char *const good[] = {"/a.b",   "/a\\.b", "/[a-z0-9_-]+/x?", "/(a|b(c|d))/\\d+",
                                       "/[^/]*", "/\\w+",  "/[\\d\\.-]"};
    static const char *const bad[] = {
        "/(a+)+", "/(a)*", "/(?:a)", "/a|b",           "/a{2}",    "/[a",      "/[]a]",    "/(a",
        "/a)",    "/\\1",  "/a**",   "/[z-a]",         "/[[:a:]]", "/[\\w-z]", "/[a-f-z]", "/a$",
        "^/a",    "/\\",   "/*",     "/((((((a))))))", "a",        ""};
    (void)state;
    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) {
        char text[64];
        (void)snprintf(text, sizeof text, "~%s", good[i]);
        if (strncmp(read_text(text, ROUTE_META), "regex /", 7) != 0) {
            fail_msg("%s: %s", good[i], out.p);
        }
    }
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        char text[64];
        (void)snprintf(text, sizeof text, "~%s", bad[i]);
        if (strncmp(read_text(text, ROUTE_META), "(T) ", 4) != 0) {
            fail_msg("%s: %s", bad[i], out.p);
        }
    }
}

static void a_thousand_routes_are_enough(void **state)
{
    struct buf text = BUF_INIT;
    struct route_about about = {.where = "T"};
    (void)state;
    for (int i = 0; i < 1002; i++) {
        buf_printf(&text, "/%d;", i);
    }
    buf_reset(&out);
    assert_int_equal(route_text(buf_slice(&text), &about, &sink), 1000);
    assert_non_null(strstr(said(), "/999 | (T) more than 1000 routes"));
    buf_fini(&text);
}

/* ---- what a record publishes ---- */

static struct reg_list list_of(struct buf *b, const char *const *items, unsigned n)
{
    struct reg_list_builder lb;
    reg_list_begin(&lb, b);
    for (unsigned i = 0; i < n; i++) {
        reg_list_add(&lb, slice_str(items[i]));
    }
    return reg_list_end(&lb);
}

static void meta_tags_and_body_are_read(void **state)
{
    static const char *const meta[] = {
        "route-a",    "GET /a; /a2", "route-b",   "/b sco", "route-b-2", "pes=x pr",
        "route-b-3",  "io=4",        "route-c-2", "/c",     "routes",    "[{\"path\":\"/r\"}]",
        "routes-rev", "12",          "version",   "1"};
    static const char *const tags[] = {"blue", "route:PUT /t"};
    struct buf m = BUF_INIT;
    struct buf t = BUF_INIT;
    struct reg_service s = {.routes = SLICE_LIT("[{\"Path\":\"/body\",\"ID\":\"x\",\"rev\":3}]")};
    (void)state;
    s.meta = list_of(&m, meta, 14);
    s.tags = list_of(&t, tags, 2);
    buf_reset(&out);
    route_publish(&s, &sink);
    assert_string_equal(said(),
                        "GET exact /a id=a rev=12 | exact /a2 id=a.2 rev=12 | "
                        "exact /b scopes=x id=b auth=required prio=4 rev=12 | "
                        "exact /c id=c-2 rev=12 | "
                        "exact /r rev=12 | PUT exact /t rev=12 | exact /body id=x rev=3");
    assert_int_not_equal(route_published(&s), 0);
    buf_fini(&m);
    buf_fini(&t);
}

static void what_publishes_nothing_is_found_out_by_looking_at_names(void **state)
{
    static const char *const meta[] = {"router", "x", "version", "1"};
    struct buf m = BUF_INIT;
    struct reg_service s = {.port = 1};
    (void)state;
    assert_int_equal(route_published(&s), 0);
    s.meta = list_of(&m, meta, 4);
    assert_int_equal(route_published(&s), 0);
    buf_fini(&m);
}

struct import {
    const char *tags[6];
    const char *says;
};

static void check_imports(const struct import *rows, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        struct buf t = BUF_INIT;
        unsigned tags = 0;
        while (tags < 6 && rows[i].tags[tags] != NULL) {
            tags++;
        }
        struct reg_service s = {
            .name = SLICE_LIT("shop"), .port = 80, .tags = list_of(&t, rows[i].tags, tags)};
        buf_reset(&out);
        route_publish(&s, &sink);
        if (strcmp(said(), rows[i].says) != 0) {
            fail_msg("%s\n  says     %s\n  expected %s", rows[i].tags[0], out.p, rows[i].says);
        }
        buf_fini(&t);
    }
}

#define FABIO "(a tag for Fabio) "
#define TRAEFIK "(a tag for Traefik) "
#define RULE "traefik.http.routers.r.rule=PathPrefix(`/api`)"

static void tags_for_fabio_are_imported(void **state)
{
    static const struct import rows[] = {
        {{"urlprefix-/x strip=/x"}, "prefix /x strip=/x"},
        {{"urlprefix-/x/y strip=/x/ prepend=/v2"}, "prefix /x/y strip=/x rewrite=/v2"},
        {{"urlprefix-/x prepend=/v2"}, "prefix /x rewrite=/v2"},
        {{"urlprefix-Shop.org/ proto=https"}, "prefix / hosts=shop.org scheme=https"},
        {{"urlprefix-/ proto=https tlsskipverify=true"}, "prefix / unverified scheme=https"},
        {{"urlprefix-/ tlsskipverify=true"}, "prefix /"},
        {{"urlprefix-/a.B/C proto=grpc"}, "prefix /a.B/C scheme=grpc"},
        {{"urlprefix-:1234 proto=tcp"}, ""},
        {{"urlprefix-shop.org/ proto=tcp"}, ""},
        {{"urlprefix-/ proto=grpcs"}, FABIO "proto=grpcs: no route can say this, so there is none"},
        /* What protects still does. */
        {{"urlprefix-/admin auth=staff"}, "prefix /admin auth=required"},
        {{"urlprefix-/admin auth="}, "prefix /admin"},
        {{"urlprefix-/admin allow=ip:10.0.0.0/8"},
         FABIO "allow=ip:10.0.0.0/8: " ROUTE_ERROR_CLOSED
               " | prefix /admin scopes=rollcall-closed auth=required"},
        {{"urlprefix-shop.org/ proto=tcp+sni auth=staff"}, ""},
        {{"urlprefix-/old redirect=301,https://new.org/"},
         FABIO "redirect=301,https://new.org/: no route can say this, so there is none"},
        {{"urlprefix-/x weight=0.5 register=x"},
         FABIO "weight=0.5: instances have weights, routes have none | prefix /x"},
        {{"urlprefix-/x proto=https host=In.org"},
         FABIO "host=In.org: the service sees the host that the client asked for | "
               "prefix /x tls_name=in.org scheme=https"},
        {{"urlprefix-${DC}.org/"}, FABIO "host must not contain '$'"},
    };
    (void)state;
    check_imports(rows, sizeof rows / sizeof rows[0]);
}

static void rules_of_traefik_are_imported(void **state)
{
#define NO_RULE                                                                            \
    TRAEFIK "router r: a route cannot express this rule; it supports Host, Method, Path " \
            "and PathPrefix, joined by && and ||"
    static const struct import rows[] = {
        {{"traefik.http.routers.r.rule=Host(`a.org`) && PathPrefix(`/p`) && Method(`GET`)"},
         "GET prefix /p hosts=a.org id=r"},
        {{"traefik.http.routers.r.rule=Host(`a.org`)"}, "prefix / hosts=a.org id=r"},
        {{"traefik.http.routers.r.rule=Path(`/x`)"}, "exact /x id=r"},
        {{"traefik.HTTP.Routers.r.Rule=(Host(\"a.org\")||Host(`b.org`)) && path(`/x`)"},
         "exact /x hosts=a.org,b.org id=r"},
        {{"traefik.http.routers.r.rule=Host(`a.org`) || Host(`b.org`)"},
         "prefix / hosts=a.org,b.org id=r"},
        {{"traefik.http.routers.r.rule=Host(`a.org`, `b.org`) && PathPrefix(`/x`)"},
         "prefix /x hosts=a.org,b.org id=r"},
        {{"traefik.http.routers.r.rule=Host(`a.org`) || Path(`/x`)"},
         "prefix / hosts=a.org id=r | exact /x id=r.2"},
        {{"traefik.http.routers.r.rule=Host(`a`) || Host(`b`) && Path(`/x`)"},
         "prefix / hosts=a id=r | exact /x hosts=b id=r.2"},
        {{"traefik.http.routers.r.rule=PathPrefix(`/a`) && (Path(`/a/x`) || Path(`/b`))"},
         "exact /a/x id=r"},
        {{"traefik.http.routers.r.rule=PathRegexp(`^/a$`) || PathRegexp(`^/b/.*`)"},
         "exact /a id=r | prefix /b/ id=r.2"},
        {{"traefik.http.routers.r.rule=PathRegexp(`^/ab*`)"}, NO_RULE},
        /* These take fewer requests, or others, than a route could say. */
        {{"traefik.http.routers.r.rule=Host(`a.org`) && Host(`b.org`)"}, NO_RULE},
        {{"traefik.http.routers.r.rule=!Path(`/x`)"}, NO_RULE},
        {{"traefik.http.routers.r.rule=Path(`/x`) && ClientIP(`10.0.0.0/8`)"}, NO_RULE},
        {{"traefik.http.routers.r.rule=Path(`/x`) Path(`/y`)"}, NO_RULE},
        {{"traefik.http.routers.r.rule=(Path(`/x`)"}, NO_RULE},
        {{"traefik.http.routers.r.rule=Path(`/x"}, NO_RULE},
        {{"traefik.http.routers.r.rule="}, NO_RULE},
        {{"traefik.http.routers.r.priority=7", "traefik.enable=true"}, ""},
    };
    (void)state;
    check_imports(rows, sizeof rows / sizeof rows[0]);
}

static void what_else_is_said_of_a_router_counts(void **state)
{
#define ROUTER "traefik.http.routers.r."
#define MIDDLE "traefik.http.middlewares."
#define OUT "it may keep clients out, so this route has auth=required"
    static const struct import rows[] = {
        {{RULE, "traefik.enable=false"}, ""},
        {{RULE, ROUTER "priority=1000"}, "prefix /api id=r prio=982"},
        {{RULE, ROUTER "priority=1"}, "prefix /api id=r prio=-17"},
        {{RULE, ROUTER "entrypoints=web,inside"}, "prefix /api id=r"},
        {{RULE, ROUTER "entryPoints=inside"},
         TRAEFIK "router r: entrypoints: " OUT " | prefix /api id=r auth=required"},
        /* Middlewares: of the same tags, of a file, of both. */
        {{RULE, ROUTER "middlewares=staff", MIDDLE "staff.basicauth.users=a:b"},
         "prefix /api id=r auth=required"},
        {{RULE, ROUTER "middlewares=basic-auth@file"},
         TRAEFIK "router r: basic-auth@file: " OUT " | prefix /api id=r auth=required"},
        {{RULE, ROUTER "middlewares=cut@consulcatalog, more",
          MIDDLE "cut.stripprefix.prefixes=/x,/api", MIDDLE "more.addPrefix.prefix=/v2"},
         "prefix /api strip=/api rewrite=/v2 id=r"},
        {{RULE, ROUTER "middlewares=all", MIDDLE "all.chain.middlewares=staff,small",
          MIDDLE "staff.forwardAuth.address=http://x", MIDDLE "small.compress=true"},
         TRAEFIK "router r: small: no route can say this, so it is left out | "
                 "prefix /api id=r auth=required"},
        {{RULE, ROUTER "middlewares=a", MIDDLE "a.chain.middlewares=a"},
         TRAEFIK "router r: a: " OUT " | prefix /api id=r auth=required"},
        {{RULE, ROUTER "middlewares=tls", MIDDLE "tls.redirectscheme.scheme=https"},
         TRAEFIK "router r: tls: it redirects, so there is no route"},
        /* Where it leads. */
        {{RULE, ROUTER "service=api@internal"},
         TRAEFIK "router r: api@internal: this is another service, so there is no route"},
        {{RULE, ROUTER "service=shop"}, "prefix /api id=r"},
        {{RULE, "traefik.http.services.s.loadbalancer.server.port=80",
          "traefik.http.services.s.loadbalancer.server.scheme=h2c"},
         "prefix /api id=r scheme=grpc"},
        {{RULE, ROUTER "service=s", "traefik.http.services.s.loadbalancer.server.port=81"},
         TRAEFIK "router r: port: the service has no such port, so there is no route"},
    };
    (void)state;
    check_imports(rows, sizeof rows / sizeof rows[0]);
}

static void on_checked(void *arg, const struct reg_route *r)
{
    struct errmsg e;
    ++*(unsigned *)arg;
    if (route_check_path(r->path, (enum route_match)r->match, &e) != 0) {
        fail_msg("%.*s: %s", (int)r->path.len, r->path.p, e.text);
    }
}

static void on_any_error(void *arg, const char *where, const char *text)
{
    (void)arg;
    assert_true(route_where_is_import(slice_str(where)));
    assert_true(*text != '\0');
}

/* Parts of tags in any order, cut anywhere: each route is a good one, and it ends. */
static void odd_tags_make_no_odd_routes(void **state)
{
    static const char *const parts[] = {"traefik.",
                                        "http.",
                                        "routers.",
                                        "middlewares.",
                                        "services.",
                                        "r.",
                                        "m.",
                                        "rule=",
                                        "(",
                                        ")",
                                        "Host(`a`)",
                                        "Path(`/x`)",
                                        "PathPrefix(`/x`,`/y`)",
                                        " && ",
                                        " || ",
                                        "`",
                                        "\"",
                                        ",",
                                        "m",
                                        "middlewares=m",
                                        "chain.middlewares=m,m,m",
                                        "stripprefix.prefixes=/x",
                                        "priority=",
                                        "9999999999",
                                        "traefik.http.routers.r.rule=",
                                        "traefik.http.middlewares.m.",
                                        "urlprefix-",
                                        "/x",
                                        " strip=",
                                        " proto=",
                                        "https",
                                        "loadbalancer.server.port=",
                                        "=",
                                        "@file",
                                        " ",
                                        "\xff",
                                        "enable=false"};
    unsigned routes = 0;
    const struct route_sink counted = {on_checked, on_any_error, &routes};
    (void)state;
    srand(19);
    for (int round = 0; round < 20000; round++) {
        struct buf text = BUF_INIT;
        struct buf t = BUF_INIT;
        const char *tags[6];
        size_t at[6];
        const unsigned n = 1 + (unsigned)rand() % 6;
        for (unsigned i = 0; i < n; i++) {
            at[i] = text.len;
            buf_add_str(&text, rand() % 2 == 0 ? parts[24 + rand() % 3] : "");
            for (int k = rand() % 6; k > 0; k--) {
                const char *part = parts[(size_t)rand() % (sizeof parts / sizeof parts[0])];
                buf_add(&text, part, rand() % 16 == 0 ? strlen(part) / 2 : strlen(part));
            }
            buf_add_char(&text, '\0');
        }
        for (unsigned i = 0; i < n; i++) {
            tags[i] = text.p + at[i];
        }
        struct reg_service s = {.name = SLICE_LIT("m"), .port = 80, .tags = list_of(&t, tags, n)};
        route_publish(&s, &counted);
        buf_fini(&text);
        buf_fini(&t);
    }
    assert_true(routes > 100);
}

/* Else a change of them would go unnoticed. */
static void what_else_is_said_of_a_router_is_published(void **state)
{
    static const char *const tags[] = {RULE, "traefik.enable=false", "blue"};
    struct buf t = BUF_INIT;
    struct reg_service s = {.port = 1};
    uint64_t of[4];
    (void)state;
    for (unsigned n = 0; n < 4; n++) {
        s.tags = list_of(&t, tags, n);
        of[n] = route_published(&s);
    }
    assert_int_equal(of[0], 0);
    assert_int_not_equal(of[1], of[0]);
    assert_int_not_equal(of[2], of[1]);
    assert_int_equal(of[3], of[2]);
    s.tags = list_of(&t, tags + 1, 2);
    assert_int_equal(route_published(&s), 0);
    buf_fini(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(texts_say_what_they_say),
        cmocka_unit_test(expressions_are_those_that_all_gateways_read_alike),
        cmocka_unit_test(a_thousand_routes_are_enough),
        cmocka_unit_test(meta_tags_and_body_are_read),
        cmocka_unit_test(what_publishes_nothing_is_found_out_by_looking_at_names),
        cmocka_unit_test(tags_for_fabio_are_imported),
        cmocka_unit_test(rules_of_traefik_are_imported),
        cmocka_unit_test(what_else_is_said_of_a_router_counts),
        cmocka_unit_test(odd_tags_make_no_odd_routes),
        cmocka_unit_test(what_else_is_said_of_a_router_is_published),
    };
    return cmocka_run_group_tests(tests, NULL, free_out);
}
