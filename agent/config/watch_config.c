/* A watch is checked key by key, then turned into the request that it stands for
 * (api/watch/funcs.go in Consul), so that agent/watches/watches.c needs to know nothing of types. */
#include "agent/config/watch_config.h"

#include <string.h>
#include <strings.h>

#include "agent/config/config_load.h"
#include "base/duration.h"
#include "base/net/http_client.h"

enum { PATH_LEN = 160 };
#define SECOND_NS ((int64_t)1000000000)

/* A watch as it is written. */
struct written {
    const char *type, *key, *prefix, *service, *service_id, *state, *name, *filter, *datacenter,
        *token;
    const char *handler, *handler_type;
    json_t *tag, *args, *http;
    bool passing, stale;
};

static int refuse(const struct place *p, const char *key, const char *text)
{
    return err_set(p->e, E_INVAL, "%s: %s: %s", p->origin, key, text);
}

/* ---- reading ---- */

static const struct {
    const char *name;
    size_t at;
} strings[] = {
    {"type", offsetof(struct written, type)},
    {"key", offsetof(struct written, key)},
    {"prefix", offsetof(struct written, prefix)},
    {"service", offsetof(struct written, service)},
    {"service_id", offsetof(struct written, service_id)},
    {"state", offsetof(struct written, state)},
    {"name", offsetof(struct written, name)},
    {"filter", offsetof(struct written, filter)},
    {"datacenter", offsetof(struct written, datacenter)},
    {"token", offsetof(struct written, token)},
    {"handler", offsetof(struct written, handler)},
    {"handler_type", offsetof(struct written, handler_type)},
};

static int read_member(const struct place *p,
                       const char *path,
                       const char *key,
                       json_t *v,
                       struct written *w)
{
    for (size_t i = 0; i < sizeof strings / sizeof strings[0]; i++) {
        if (strcmp(key, strings[i].name) == 0) {
            *(const char **)(void *)((char *)w + strings[i].at) = json_string_value(v);
            return json_is_string(v) ? 0 : place_wrong_type(p, path, "a string", v);
        }
    }
    if (strcmp(key, "passingonly") == 0 || strcmp(key, "stale") == 0) {
        *(key[0] == 'p' ? &w->passing : &w->stale) = json_is_true(v);
        return json_is_boolean(v) ? 0 : place_wrong_type(p, path, "a boolean", v);
    }
    if (strcmp(key, "tag") == 0) {
        w->tag = v;
        return json_is_string(v) || json_is_array(v)
                   ? 0
                   : place_wrong_type(p, path, "a string or a list of strings", v);
    }
    if (strcmp(key, "args") == 0) {
        w->args = v;
        return json_is_string(v) || json_is_array(v)
                   ? 0
                   : place_wrong_type(p, path, "a list of strings", v);
    }
    if (strcmp(key, "http_handler_config") == 0) {
        w->http = v;
        return 0;
    }
    return place_unknown_key(p, path, NULL);
}

static int read_all(const struct place *p, const char *key, json_t *v, struct written *w)
{
    const char *name;
    json_t *member;
    if (!json_is_object(v)) {
        return place_wrong_type(p, key, "an object", v);
    }
    json_object_foreach(v, name, member)
    {
        char path[PATH_LEN];
        int n = snprintf(path, sizeof path, "%s.%s", key, name);
        if (n < 0 || (size_t)n >= sizeof path) {
            return refuse(p, key, "a key is too long");
        }
        int rc = json_is_null(member) ? 0 : read_member(p, path, name, member, w);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

/* ---- the request ---- */

struct request {
    struct buf b;
    char sep;
};

static void begin(struct request *r, const char *path, const char *tail)
{
    buf_add_str(&r->b, path);
    if (tail != NULL) {
        http_escape_path(&r->b, slice_str(tail));
    }
    r->sep = '?';
}

/* Returns @key without a leading slash, as Consul does. The prefix "/" thus selects all keys. */
static const char *without_leading_slash(const char *key)
{
    return key != NULL && key[0] == '/' ? key + 1 : key;
}

/* NULL as the value: none is given, nothing is added. */
static void param(struct request *r, const char *name, const char *value)
{
    if (value == NULL) {
        return;
    }
    buf_add_char(&r->b, r->sep);
    buf_printf(&r->b, "%s=", name);
    http_escape_query(&r->b, slice_str(value));
    r->sep = '&';
}

static int add_tags(const struct place *p, const char *key, struct request *r, json_t *tag)
{
    if (json_is_string(tag)) {
        param(r, "tag", json_string_value(tag));
        return 0;
    }
    for (size_t i = 0; i < json_array_size(tag); i++) { /* NULL has none */
        const char *one = json_string_value(json_array_get(tag, i));
        if (one == NULL) {
            return refuse(p, key, "tag: expected a list of strings");
        }
        param(r, "tag", one);
    }
    return 0;
}

/* What Consul's watch of this type asks for; the texts are its own. */
static int begin_request(const struct place *p,
                         const char *key,
                         const struct written *w,
                         struct request *r)
{
    if (w->type == NULL) {
        return refuse(p, key, "Watch type must be specified");
    }
    if (strcmp(w->type, "key") == 0) {
        begin(r, "/v1/kv/", without_leading_slash(w->key));
        return w->key != NULL && w->key[0] != '\0'
                   ? 0
                   : refuse(p, key, "Must specify a single key to watch");
    }
    if (strcmp(w->type, "keyprefix") == 0) {
        begin(r, "/v1/kv/", without_leading_slash(w->prefix));
        param(r, "recurse", "");
        return w->prefix != NULL ? 0 : refuse(p, key, "Must specify a single prefix to watch");
    }
    if (strcmp(w->type, "services") == 0 || strcmp(w->type, "nodes") == 0) {
        begin(r, "/v1/catalog/", w->type);
        return 0;
    }
    if (strcmp(w->type, "service") == 0) {
        begin(r, "/v1/health/service/", w->service);
        param(r, "passing", w->passing ? "true" : NULL);
        return w->service != NULL && w->service[0] != '\0'
                   ? add_tags(p, key, r, w->tag)
                   : refuse(p, key, "Must specify a single service to watch");
    }
    if (strcmp(w->type, "agent_service") == 0) {
        begin(r, "/v1/agent/service/", w->service_id);
        return w->service_id != NULL && w->service_id[0] != '\0'
                   ? 0
                   : refuse(p, key, "Must specify a single service ID to watch");
    }
    if (strcmp(w->type, "checks") == 0) {
        begin(r, w->service != NULL ? "/v1/health/checks/" : "/v1/health/state/",
              w->service != NULL ? w->service
              : w->state != NULL ? w->state
                                 : "any");
        return w->service == NULL || w->state == NULL
                   ? 0
                   : refuse(p, key, "Cannot specify service and state");
    }
    if (strcmp(w->type, "event") == 0) {
        begin(r, "/v1/event/list", NULL);
        param(r, "name", w->name);
        return 0;
    }
    return err_set(p->e, E_INVAL, "%s: %s: Unsupported watch type: %s", p->origin, key, w->type);
}

static const char *request_of(const struct place *p, const char *key, const struct written *w)
{
    struct request r = {.b = BUF_INIT};
    const char *path = NULL;
    if (begin_request(p, key, w, &r) == 0) {
        param(&r, "filter", w->filter);
        param(&r, "dc", w->datacenter);
        param(&r, "stale", w->stale ? "" : NULL);
        buf_add_char(&r.b, '\0');
        path = buf_ok(&r.b) ? config_strdup(p->c, r.b.p) : NULL;
    }
    buf_fini(&r.b);
    return path;
}

/* ---- the handler ---- */

/* A program and its arguments; a text is the program alone. */
static int read_args(const struct place *p, const char *key, json_t *args, const char ***out)
{
    const bool alone = json_is_string(args);
    size_t n = alone ? 1 : json_array_size(args);
    if (n == 0 || n > WATCH_ARGS_MAX) {
        return refuse(p, key, "args: expected a program and at most 63 arguments");
    }
    const char **list = config_alloc(p->c, (n + 1) * sizeof *list);
    for (size_t i = 0; i < n; i++) {
        const char *one = json_string_value(alone ? args : json_array_get(args, i));
        if (one == NULL) {
            return refuse(p, key, "args: expected a list of strings");
        }
        list[i] = config_strdup(p->c, one);
    }
    *out = list;
    return 0;
}

static bool has_line_break(const char *s)
{
    return strpbrk(s, "\r\n") != NULL;
}

/* "http://host:port/path?query", or with https, into address and path. */
static int split_url(const struct place *p, const char *key, const char *url, struct watch_url *out)
{
    const bool https = strncasecmp(url, "https://", 8) == 0;
    if ((!https && strncasecmp(url, "http://", 7) != 0) || has_line_break(url)) {
        return refuse(p, key,
                      "http_handler_config.path: expected a URL such as http://host:port/path");
    }
    const char *host = url + (https ? 8 : 7);
    size_t n = strcspn(host, "/?");
    const char *bracket = memchr(host, ']', n);
    const char *from = bracket != NULL ? bracket : host;
    bool port = memchr(from, ':', n - (size_t)(from - host)) != NULL;
    struct buf address = BUF_INIT;
    struct buf path = BUF_INIT;
    buf_printf(&address, "http://%.*s%s", (int)n, host, port ? "" : https ? ":443" : ":80");
    buf_printf(&path, "%s%s", host[n] == '/' ? "" : "/", host + n);
    buf_add_char(&address, '\0');
    buf_add_char(&path, '\0');
    struct http_client probe;
    struct errmsg why;
    const struct http_flag_values to = {.address = address.p, .token = "", .plain = true};
    int rc = buf_ok(&address) && buf_ok(&path) ? http_client_init(&probe, &to, &why) : E_NOMEM;
    if (rc == 0) {
        http_client_fini(&probe);
        const char *rest = address.p + strlen("http"); /* what was tried needs no certificates */
        char *whole = config_alloc(p->c, strlen(rest) + sizeof "https");
        (void)snprintf(whole, strlen(rest) + sizeof "https", "%s%s", https ? "https" : "http",
                       rest); /* it fits */
        out->address = whole;
        out->path = config_strdup(p->c, path.p);
    }
    buf_fini(&address);
    buf_fini(&path);
    return rc == 0 ? 0 : refuse(p, key, "http_handler_config.path: invalid host or port");
}

/* {name: value} or {name: [value, ...]} as lines of a request. */
static int read_headers(const struct place *p, const char *key, json_t *v, struct buf *out)
{
    const char *name;
    json_t *values;
    json_object_foreach(v, name, values)
    {
        size_t n = json_is_array(values) ? json_array_size(values) : 1;
        for (size_t i = 0; i < n; i++) {
            const char *one =
                json_string_value(json_is_array(values) ? json_array_get(values, i) : values);
            if (one == NULL || has_line_break(one) || has_line_break(name) ||
                strchr(name, ':') != NULL || name[0] == '\0') {
                return refuse(
                    p, key,
                    "http_handler_config.header: expected header names with lists of values");
            }
            if (strcasecmp(name, "Host") != 0) { /* as in Consul, the URL determines it */
                buf_printf(out, "%s: %s\r\n", name, one);
            }
        }
    }
    return 0;
}

static int read_url_member(const struct place *p,
                           const char *key,
                           const char *name,
                           json_t *v,
                           struct watch_url *out,
                           struct buf *headers)
{
    const char *text = json_string_value(v);
    int64_t ns = 0;
    if (strcmp(name, "header") == 0) {
        return read_headers(p, key, v, headers);
    }
    if (strcmp(name, "tls_skip_verify") == 0) {
        out->unverified = json_is_true(v);
        return json_is_boolean(v)
                   ? 0
                   : refuse(p, key, "http_handler_config.tls_skip_verify: expected true or false");
    }
    if (strcmp(name, "path") == 0 && text != NULL) {
        return split_url(p, key, text, out);
    }
    if (strcmp(name, "method") == 0 && text != NULL &&
        strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == strlen(text)) {
        out->method = text[0] == '\0' ? "POST" : config_strdup(p->c, text);
        return 0;
    }
    if (strcmp(name, "timeout") == 0 && text != NULL && duration_parse(slice_str(text), &ns) == 0 &&
        ns >= 0) {
        int64_t s = (ns + SECOND_NS - 1) / SECOND_NS;
        out->timeout_s = s == 0 || s > WATCH_TIMEOUT_MAX_S ? WATCH_TIMEOUT_MAX_S : (int)s;
        if (s > WATCH_TIMEOUT_MAX_S) {
            (void)config_list_add(p->c, &p->c->warnings, /* past the bound it is left out */
                                  "watches: http_handler_config.timeout is limited to 10s");
        }
        return 0;
    }
    return err_set(
        p->e, E_INVAL, "%s: %s: http_handler_config.%.100s: %s", p->origin, key, name,
        strcmp(name, "timeout") == 0 ? "expected a duration such as \"10s\"" : "unknown setting");
}

static int read_url(const struct place *p, const char *key, json_t *v, struct watch_url *out)
{
    const char *name;
    json_t *member;
    struct buf headers = BUF_INIT;
    int rc = 0;
    v = json_is_array(v) && json_array_size(v) == 1 ? json_array_get(v, 0) : v; /* as in HCL */
    *out = (struct watch_url){.method = "POST", .timeout_s = WATCH_TIMEOUT_MAX_S};
    json_object_foreach(v, name, member)
    {
        rc = rc == 0 ? read_url_member(p, key, name, member, out, &headers) : rc;
    }
    if (rc == 0 && out->address == NULL) {
        rc = refuse(p, key, "Requires 'path' to be set");
    }
    buf_add_str(&headers, "Content-Type: application/json\r\n");
    buf_add_char(&headers, '\0');
    rc = rc != 0 || buf_ok(&headers) ? rc : err_set(p->e, E_NOMEM, "%s", err_text(E_NOMEM));
    if (rc == 0) {
        out->headers = config_strdup(p->c, headers.p);
    }
    buf_fini(&headers);
    return rc;
}

static int read_handler(const struct place *p,
                        const char *key,
                        const struct written *w,
                        const char ***out,
                        struct watch_url *url)
{
    const char *type = w->handler_type != NULL ? w->handler_type : "script";
    if (strcmp(type, "http") == 0) {
        return w->args != NULL || w->handler != NULL
                   ? refuse(p, key, "Only one watch handler allowed")
                   : read_url(p, key, w->http, url);
    }
    if (strcmp(type, "script") != 0) {
        return err_set(p->e, E_INVAL, "%s: %s: Handler type '%s' not recognized", p->origin, key,
                       type);
    }
    if ((w->handler != NULL) == (w->args != NULL)) {
        return refuse(
            p, key,
            w->args != NULL ? "Only one watch handler allowed" : "Must define a watch handler");
    }
    if (w->args != NULL) {
        return read_args(p, key, w->args, out);
    }
    const char **list = config_alloc(p->c, 4 * sizeof *list);
    list[0] = "/bin/sh"; /* the old form, a line for the shell */
    list[1] = "-c";
    list[2] = config_strdup(p->c, w->handler);
    *out = list;
    return 0;
}

static int add_one(const struct place *p, const char *key, json_t *v)
{
    struct watch_definitions *all = &p->c->watches;
    struct written w = {.type = NULL};
    const char **args = NULL;
    struct watch_url url = {.address = NULL};
    int rc = read_all(p, key, v, &w);
    rc = rc == 0 ? read_handler(p, key, &w, &args, &url) : rc;
    const char *path = rc == 0 ? request_of(p, key, &w) : NULL;
    if (path == NULL) {
        return rc != 0 ? rc : E_INVAL;
    }
    if (all->n == WATCHES_MAX) {
        return err_set(p->e, E_TOOBIG, "%s: %s: more than %d watches", p->origin, key, WATCHES_MAX);
    }
    all->items = config_grow(p->c, all->items, all->n, sizeof all->items[0]);
    all->items[all->n++] = (struct watch_definition){
        .type = config_strdup(p->c, w.type),
        .path = path,
        .token = config_secret(p->c, w.token != NULL ? w.token : ""),
        .args = args,
        .url = url,
    };
    return 0;
}

int watch_definitions_add(const struct place *p, const char *key, json_t *v)
{
    size_t n = json_is_array(v) ? json_array_size(v) : 1;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < n; i++) {
        rc = add_one(p, key, json_is_array(v) ? json_array_get(v, i) : v);
    }
    return rc;
}
