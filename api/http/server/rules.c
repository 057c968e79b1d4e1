/* The rules and their order are Consul's (api/consul.md 2.2). Responses about the path
 * lack the headers of an endpoint, because in Consul they come from Go's router. */
#include "api/http/server/rules.h"

#include <stdio.h>

#include "api/http/request_limits.h"
#include "api/http/server/front.h"
#include "api/http/target.h"
#include "api/http/write_params.h"
#include "base/clock.h"

/* A rule returns the response that rejects @r, or NULL. */
typedef struct answer *(*rule_fn)(struct request *r);

/* Terminates @text and returns it, or returns NULL if the buffer has failed. */
static const char *rules_text(struct buf *text)
{
    buf_add_char(text, '\0');
    return buf_ok(text) ? text->p : NULL;
}

/* Appends the endpoint that was probably meant, if one has this method. */
static void rules_add_suggestion(const struct request *r, struct buf *text)
{
    const char *meant = router_near(r->loop->router, r->pub.path, r->pub.method);
    if (meant != NULL) {
        buf_printf(text, "; did you mean %s?", meant);
    }
}

/* ---- The host and the path ---- */

void rules_reject_host(struct request *r, struct slice host)
{
    enum { SHOWN_MAX = 253 }; /* the longest DNS name */
    char text[SHOWN_MAX + 160];
    (void)snprintf(text, sizeof text,
                   "Host \"%.*s\" is not allowed for browser requests over loopback. Use localhost "
                   "or an IP address, or add the name to http_config.allowed_hosts.",
                   host.len < SHOWN_MAX ? (int)host.len : SHOWN_MAX, host.p);
    request_abort(r, 403, text);
}

struct answer *rules_unknown_path(struct request *r)
{
    struct buf *text = api_buf(&r->pub);
    if (memmem(r->pub.path.p, r->pub.path.len, "/v1/", 4) != NULL) {
        buf_add_str(text, "Invalid URL path: not a recognized HTTP API endpoint");
        rules_add_suggestion(r, text);
    } else {
        buf_add_str(text,
                    "Invalid URL path: if attempting to use the HTTP API, ensure the path starts "
                    "with '/v1/'");
    }
    buf_add_char(text, '\n');
    return response_plain(404, rules_text(text));
}

/* Applies limits.request_limits. */
static struct answer *rule_rate(struct request *r)
{
    struct request_limits *limits = r->pub.server->limits;
    if (limits == NULL || !r->has_client) {
        return NULL;
    }
    const uint64_t wait_ns = request_limits_take(limits, &r->pub, r->client, clock_mono_ns());
    if (wait_ns == 0) {
        return NULL;
    }
    struct answer *a =
        response_text(429, "rate limit exceeded, try again later or against a different server");
    buf_printf(&a->head, "Retry-After: %llu\r\n", (unsigned long long)wait_ns / 1000000000 + 1);
    return a;
}

/* Returns true if the path ends in the ID of a service or a check to change. A registration accepts
 * unprintable characters in the ID, so its heartbeats and its deregistration must too. */
static bool rules_path_has_id(const struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    return endpoint != NULL && endpoint->operation != NULL && (endpoint->flags & API_TAIL) != 0 &&
           memchr(r->pub.path.p, '\0', r->pub.path.len) == NULL; /* no ID contains NUL */
}

/* Rejects or redirects a path that is not canonical. */
static struct answer *rule_path(struct request *r)
{
    if (r->options_star || (!target_printable(r->pub.path) && !rules_path_has_id(r))) {
        return response_plain(r->options_star ? 200 : 400, NULL);
    }
    const bool is_clean = target_is_clean(r->raw_path);
    bool add_slash = is_clean && r->add_slash;
    if (is_clean && !add_slash) {
        return NULL;
    }
    if (!is_clean && r->pub.method == API_PUT && rules_path_has_id(r)) {
        /* The redirect would lead to the record of another ID. */
        return response_plain(400,
                              "The ID in the path has an empty, \".\" or \"..\" segment: write "
                              "each \"/\" of the ID as %2F");
    }
    struct buf *path = api_buf(&r->pub);
    if (is_clean) {
        buf_add_slice(path, r->raw_path);
    } else {
        target_clean(r->raw_path, path);
        (void)router_find(r->loop->router, buf_slice(path), &add_slash); /* only for the flag */
    }
    buf_add_str(path, add_slash ? "/" : "");
    return front_redirect(r, 307, buf_slice(path));
}

/* ---- The endpoint ---- */

/* Applies http_config.block_endpoints. */
static struct answer *rule_blocked(struct request *r)
{
    const struct api_access *access = loop_access(r->loop);
    return access != NULL && access_is_blocked(access, r->pub.path)
               ? response_text(403, "Endpoint is blocked by agent configuration")
               : NULL;
}

/* On a tunnel, a local endpoint would act on this server instead of the client agent. */
static struct answer *rule_tunnel(struct request *r)
{
    const enum api_client_path path = r->pub.endpoint->on_client;
    return r->loop->opts.tunnels && path != ON_CLIENT_FORWARDED && path != ON_CLIENT_CACHED
               ? response_text(403, "This endpoint cannot be forwarded by a client agent")
               : NULL;
}

static struct answer *rule_query(struct request *r)
{
    if (r->params_error == E_TOOBIG) {
        return response_text(400, "Too many query parameters");
    }
    return r->params_error != 0 ? response_text(500, NULL) : NULL;
}

static unsigned rules_methods(const struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    return endpoint->methods != NULL ? endpoint->methods(&r->pub) : endpoint_methods(endpoint);
}

bool rules_allow_method(const struct request *r)
{
    return (rules_methods(r) & r->pub.method) != 0;
}

/* Lists the allowed methods in response to OPTIONS, or to a method that the endpoint lacks. */
static struct answer *rule_method(struct request *r)
{
    if (rules_allow_method(r)) {
        return NULL;
    }
    const bool depends_on_tail = r->pub.endpoint->methods != NULL;
    const bool is_options = r->pub.method == API_OPTIONS;
    struct answer *a;
    if (!is_options) {
        struct buf *text = api_buf(&r->pub);
        buf_printf(text, "method %.*s not allowed", SLICE_ARGS(r->pub.method_text));
        rules_add_suggestion(r, text);
        a = response_text(405, rules_text(text));
    } else if (depends_on_tail) {
        a = response_new(200, "application/json");
        response_add_json(r, a, SLICE_LIT("{}"));
    } else {
        a = response_new(200, NULL);
    }
    struct buf *allow = api_buf(&r->pub);
    endpoint_allow(rules_methods(r), is_options || !depends_on_tail, allow);
    answer_header(&a->head, "Allow", buf_slice(allow));
    return a;
}

/* Applies http_config.allow_write_http_from. */
static struct answer *rule_writer(struct request *r)
{
    const struct api_access *access = loop_access(r->loop);
    if (access == NULL || access->n_writers == 0 ||
        (r->pub.method & (API_GET | API_HEAD | API_OPTIONS)) != 0 ||
        (r->has_client && access_may_write(access, r->client))) {
        return NULL;
    }
    return response_text(403, "Access is restricted");
}

/* Any web page can make a browser send a POST, also to 127.0.0.1. For other methods and for custom
 * headers, the browser first sends a preflight request, which this server does not approve. */
static struct answer *rule_origin(struct request *r)
{
    const struct api_req *pub = &r->pub;
    if (pub->method != API_POST || r->loop->opts.tunnels ||
        api_header(pub, "X-Requested-With").len > 0 ||
        slice_is(api_header(pub, "Sec-Fetch-Site"), "same-origin") ||
        !access_is_foreign(pub->server->access, api_header(pub, "Origin"),
                           api_header(pub, "Host"))) {
        return NULL;
    }
    return response_text(403, "Cross-site write requests from browsers are not allowed");
}

static struct answer *rule_acls_enabled(struct request *r)
{
    return (r->pub.endpoint->flags & API_ACL) != 0 && !r->loop->acl_mode.on
               ? response_text(401, "ACL support disabled")
               : NULL;
}

/* Rejects a namespace or a partition, in a parameter or in a header. */
static struct answer *rule_enterprise(struct request *r)
{
    static const struct {
        const char *param, *header, *feature;
        unsigned ignored_with; /* endpoint flags */
    } rows[] = {{"ns", "X-Consul-Namespace", "Namespaces", API_NO_SPACES | API_PARTITION_ONLY},
                {"partition", "X-Consul-Partition", "Partitions", API_NO_SPACES}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if ((r->pub.endpoint->flags & rows[i].ignored_with) != 0) {
            continue;
        }
        const bool in_query = api_value(&r->pub, rows[i].param).len > 0;
        if (in_query || api_header(&r->pub, rows[i].header).len > 0) {
            struct buf *text = api_buf(&r->pub);
            buf_printf(text, "Invalid %s: \"%s\" - %s are a Consul Enterprise feature",
                       in_query ? "query parameter" : "header",
                       in_query ? rows[i].param : rows[i].header, rows[i].feature);
            return response_text(400, rules_text(text));
        }
    }
    return NULL;
}

/* Rollcall's own writes reject the parameters that their row does not list. */
static struct answer *rule_write_params(struct request *r)
{
    struct api_req *pub = &r->pub;
    if (pub->method == API_GET || pub->endpoint->write_params == NULL) {
        return NULL;
    }
    struct buf *error = api_buf(pub);
    return write_params_check(pub->endpoint->write_params, pub->params, &pub->n_params, error)
               ? NULL
               : response_text(400, rules_text(error));
}

static struct answer *rule_tail(struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    return (endpoint->flags & API_TAIL) != 0 && r->pub.tail.len == 0 && endpoint->missing != NULL
               ? response_text(400, endpoint->missing)
               : NULL;
}

static bool rules_apply(struct request *r, const rule_fn *rules)
{
    for (; *rules != NULL; rules++) {
        struct answer *rejection = (*rules)(r);
        if (rejection != NULL) {
            request_respond(r, rejection);
            return false;
        }
    }
    return true;
}

bool rules_admit_path(struct request *r)
{
    static const rule_fn rules[] = {rule_rate, rule_path, NULL};
    return rules_apply(r, rules);
}

bool rules_admit_local(struct request *r)
{
    static const rule_fn rules[] = {
        rule_blocked, rule_tunnel,       rule_query,      rule_method,       rule_writer,
        rule_origin,  rule_acls_enabled, rule_enterprise, rule_write_params, rule_tail,
        NULL};
    return rules_apply(r, rules);
}

bool rules_admit_forwarded(struct request *r)
{
    static const rule_fn rules[] = {rule_blocked, rule_writer, rule_origin, NULL};
    return rules_apply(r, rules);
}
