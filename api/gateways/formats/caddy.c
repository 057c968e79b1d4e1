/* Caddy: one server of its HTTP app, in the form that its admin API accepts.
 *
 * Caddy tries the routes in their order, and matches the decoded path without "//" and "..", as
 * api/gateways/route_path.h does. The last route returns 404, because Caddy's default is 200.
 *
 * A route normally contains its proxy, with the instances. If that would repeat many instances, the
 * routes only set a variable, and the proxy follows the last of them. All routes are in one group,
 * of which Caddy runs only the first that matches. */
#include "api/gateways/formats/common.h"
#include "api/gateways/formats/reserved_headers.h"
#include "base/divisor.h"

enum {
    UPSTREAMS_MAX = 256, /* in one list, although each instance gets at least one entry */
    REPETITIONS_MAX = 16 /* of instances in routes that could share a proxy */
};

const char *caddy_refuses(const struct reg_route *route)
{
    return format_has_double_slash(route)
               ? "Caddy merges // in a request path into /, so this path can never match"
               : NULL;
}

/* On port 443, Caddy serves HTTPS and obtains certificates for the hosts of the routes. */
static bool caddy_serves_https(const struct gateway_plan *plan)
{
    const size_t n = strlen(":443");
    return plan->options.listen.len >= n &&
           slice_is(slice_from(plan->options.listen, plan->options.listen.len - n), ":443");
}

/* Writes a set of matchers. They are regular expressions, because Caddy's path matcher ignores
 * case, and its host matcher accepts only one label for "*." and no final dot. Caddy obtains
 * certificates only for names in its host matcher, so a set @for_certificates uses that. */
static void caddy_put_matchers(const struct gateway_plan *plan,
                               struct json *j,
                               unsigned i,
                               bool for_certificates)
{
    const struct reg_route *route = plan->routes[i].route;
    struct buf *regex = format_scratch(plan);
    buf_add_str(regex, "(?s)"); /* otherwise a path with a line feed bypasses a protected route */
    route_regex(regex, route, NULL);
    json_emit(j, "{path_regexp:{pattern:?}", J(regex));
    if (plan->routes[i].needs_encoded_slash) {
        json_emit(j, "vars_regexp:{'{http.request.uri}':{pattern:?}}",
                  J(FORMAT_ENCODED_SLASH_REGEX));
    }
    if (route->methods != 0) {
        json_emit(j, "method:?", J_METHODS(route->methods));
    }
    if (for_certificates) {
        json_emit(j, "host:?", J_STRINGS(route->hosts));
    } else if (reg_list_count(route->hosts) > 0) {
        regex = format_scratch(plan);
        buf_add_str(regex, "(?i)^(?:");
        format_add_hosts_regex(regex, route->hosts, ".+", "|");
        buf_add_str(regex, ")\\.?(?::[0-9]*)?$");
        json_emit(j, "header_regexp:{Host:{pattern:?}}", J(regex));
    }
    json_obj_end(j);
}

/* Writes the ranges of ?trusted_proxies= into a reverse_proxy handler. */
static void caddy_put_trusted_proxies(const struct gateway_plan *plan, struct json *j)
{
    struct slice list = plan->options.trusted_proxies;
    struct slice range;
    if (route_proxies_next(&list, &range)) {
        json_emit(j, "trusted_proxies:[");
        do {
            json_emit(j, "?", J(range));
        } while (route_proxies_next(&list, &range));
        json_arr_end(j);
    }
}

/* Writes two routes that remove the headers which a client must not set, also with "_", which many
 * frameworks treat as "-". An upgrade to h2c would give it a tunnel to all paths of the service.
 * Caddy would also remove the authenticated user if Connection named that header. */
static void caddy_put_header_routes(const struct gateway_plan *plan, struct json *j)
{
    json_emit(j, "{handle:[{handler:'headers',request:{delete:['X_Forwarded*','X-Forwarded_*'");
    for (const char *const *name = reserved_headers_to_remove(plan); *name != NULL; name++) {
        json_emit(j, "?", J(*name));
    }
    json_emit(j, "'Forwarded','X-Real-Ip','X_Real_Ip','X-Real_Ip','X_Real-Ip'");
    json_emit(j,
              "],replace:{Connection:[{search_regexp:'(?i)remote-user',replace:'x-removed'}]}}}]},"
              "{match:[{header_regexp:{Upgrade:{pattern:?}}}],"
              "handle:[{handler:'headers',request:{delete:['Upgrade']}}]}",
              J("(?i)h2c"));
}

/* Sends a request to ?auth_by=ADDRESS/PATH, like the directive forward_auth. After a 2xx status,
 * the request continues, with the response's user if there is one. Any other response is returned
 * to the client. */
static void caddy_put_forward_auth(const struct gateway_plan *plan, struct json *j, unsigned i)
{
    const struct slice auth = plan->options.auth_by;
    const char *slash = memchr(auth.p, '/', auth.len);
    const size_t address_len = slash != NULL ? (size_t)(slash - auth.p) : auth.len;
    json_emit(j, "{handler:'reverse_proxy',upstreams:[{dial:?}],rewrite:{method:'GET',uri:?}",
              J(slice_of(auth.p, address_len)),
              J(slash != NULL ? slice_from(auth, address_len) : SLICE_LIT("/")));
    caddy_put_trusted_proxies(plan, j);
    json_emit(j,
              "headers:{request:{set:{X-Forwarded-Method:['{http.request.method}'],"
              "X-Forwarded-Uri:['{http.request.orig_uri}']");
    if (reserved_headers_has_scopes(plan, i)) {
        json_emit(j, "?:[?]", J(FORMAT_SCOPES_HEADER),
                  J(reserved_headers_scopes(plan, plan->routes[i].route)));
    }
    json_emit(j,
              "}}},handle_response:[{match:{status_code:[2],headers:{Remote-User:['*']}},"
              "routes:[{handle:[{handler:'headers',"
              "request:{set:{Remote-User:['{http.reverse_proxy.header.Remote-User}']}}}]}]},"
              "{match:{status_code:[2]},routes:[{handle:[{handler:'vars'}]}]}]}");
}

/* Both steps of the handler work on the path as the client encoded it. */
static void caddy_put_rewrite(const struct gateway_plan *plan,
                              struct json *j,
                              const struct reg_route *route)
{
    const bool replaces_all = route_moves_to_one(route);
    json_emit(j, "{handler:'rewrite'");
    if (!replaces_all) {
        json_put_optional_str(j, "strip_path_prefix", route->strip);
    }
    json_emit(j, "path_regexp:[{find:?,replace:?}]}", J(replaces_all ? "^.*$" : "^(?:/|%2[fF])?"),
              J(format_replacement(plan, route, "")));
}

static void caddy_put_transport(struct gateway_plan *plan, struct json *j, unsigned i)
{
    const struct reg_route *route = plan->routes[i].route;
    json_emit(j, "transport:{protocol:'http'");
    if (route->scheme == ROUTE_HTTPS) {
        json_emit(j, "tls:{server_name:?",
                  J(route_tls_common_name(plan, plan->routes[i].upstream)));
        if (plan->routes[i].upstream->verify_none) {
            json_emit(j, "insecure_skip_verify:true");
        } else if (plan->options.ca_file.len > 0) {
            json_emit(j, "root_ca_pem_files:[?]", J(plan->options.ca_file));
        }
        json_obj_end(j);
    } else if (route->scheme == ROUTE_GRPC) {
        json_emit(j, "versions:['h2c','2']");
    }
    if (route->timeout_ms != 0) {
        json_emit(j, "response_header_timeout:?", J((int64_t)route->timeout_ms * 1000000));
    }
    json_obj_end(j);
}

/* Caddy's retries can choose the failed instance again, and it has no backup upstreams. A route
 * therefore has up to three proxies, each of which takes over after a failed connection. Passive
 * health checks are no alternative, because they also count a dropped or slow request. */
enum caddy_stage {
    STAGE_WEIGHTED, /* one attempt, at a random instance; only if the weights differ */
    STAGE_ROTATING, /* the instances in turn, whatever their weights */
    STAGE_BACKUPS   /* random instances of the other zones */
};

/* Caddy chooses a random entry, and has no weights before version 2.7. Each instance is therefore
 * repeated in proportion to its weight. */
static void caddy_put_upstreams(struct gateway_plan *plan,
                                struct json *j,
                                const struct planned_upstream *u,
                                enum caddy_stage stage)
{
    const bool is_backup = stage == STAGE_BACKUPS;
    const struct route_backend *backends = u->backends + (is_backup ? u->n_backends : 0);
    const unsigned n = is_backup ? u->n_backups : u->n_backends;
    uint64_t divisor = 0;
    uint64_t sum = 0;
    for (unsigned i = 0; i < n; i++) {
        divisor = greatest_common_divisor(route_backend_weight(&backends[i]), divisor);
        sum += route_backend_weight(&backends[i]);
    }
    /* The weights of a split are within WEIGHTS_REPETITIONS already. */
    const bool is_exact =
        u->is_split || divisor == 0 || sum / divisor <= UPSTREAMS_MAX || sum / divisor == n;
    format_lossy_if(plan, !is_exact, LOSSY_WEIGHT);
    json_emit(j, "upstreams:[");
    for (unsigned i = 0; i < n && divisor > 0; i++) {
        const uint64_t weight = route_backend_weight(&backends[i]);
        uint64_t entries = is_exact ? weight / divisor : weight * UPSTREAMS_MAX / sum;
        format_add_address(format_scratch(plan), &backends[i]);
        do {
            json_emit(j, "{dial:?}", J(plan->scratch));
        } while (entries-- > 1);
    }
    json_arr_end(j);
}

static void caddy_put_discovery(struct gateway_plan *plan,
                                struct json *j,
                                const struct planned_upstream *u)
{
    route_name(format_scratch(plan), u->service);
    json_emit(j, "dynamic_upstreams:{source:'srv',service:?", J(plan->scratch));
    route_name(format_scratch(plan), u->subset.len > 0 ? u->subset : SLICE_LIT("tcp"));
    json_emit(j, "proto:?", J(plan->scratch));
    format_add_domain(format_scratch(plan), u);
    json_emit(j, "name:?,refresh:'5s'}", J(plan->scratch)); /* the default is a minute */
    gateway_plan_report(plan, LOSSY_WEIGHT);
    format_report_srv(plan, u);
}

/* Caddy retries only while no instance has received the request. An attempt at a silent host takes
 * 3 s. If random choices meet one failed instance of two, all fail for one request in 2^41. */
static void caddy_put_retries(struct json *j,
                              const struct planned_upstream *u,
                              enum caddy_stage stage)
{
    if (stage == STAGE_WEIGHTED) {
        /* 1 ns allows no retry, but makes Caddy keep the request body for the next stage. */
        json_emit(j, "load_balancing:{try_duration:1}");
        return;
    }
    const int64_t duration_s = stage == STAGE_ROTATING && u->n_backups > 0 ? 5 : 15;
    json_emit(j,
              "load_balancing:{retries:40,try_duration:?,try_interval:1000000,"
              "retry_match:[{method:[]}]",
              J(duration_s * 1000000000));
    if (stage == STAGE_ROTATING) {
        json_emit(j, "selection_policy:{policy:'round_robin'}");
    }
    json_obj_end(j);
}

static void caddy_put_proxy(struct gateway_plan *plan,
                            struct json *j,
                            unsigned i,
                            enum caddy_stage stage)
{
    const struct planned_upstream *u = plan->routes[i].upstream;
    json_emit(j, "{handler:'reverse_proxy'");
    if (stage != STAGE_ROTATING) {
        caddy_put_upstreams(plan, j, u, stage);
    } else if (gateway_plan_lists(plan, u)) {
        json_emit(j, "upstreams:[");
        for (unsigned k = 0; k < u->n_backends; k++) {
            format_add_address(format_scratch(plan), &u->backends[k]);
            json_emit(j, "{dial:?}", J(plan->scratch));
        }
        json_arr_end(j);
    } else {
        caddy_put_discovery(plan, j, u);
    }
    if (plan->routes[i].route->scheme != ROUTE_HTTP || plan->routes[i].route->timeout_ms != 0) {
        caddy_put_transport(plan, j, i);
    }
    caddy_put_trusted_proxies(plan, j);
    if (plan->options.stream_close_delay_ns > 0) {
        json_emit(j, "stream_close_delay:?", J(plan->options.stream_close_delay_ns));
    }
    caddy_put_retries(j, u, stage);
    json_obj_end(j);
}

/* Writes the proxy of @stage in a subroute, and opens the error route for the next stage. It
 * matches only a failed connection, after which no instance can have received the request. */
static void caddy_begin_failover(struct gateway_plan *plan,
                                 struct json *j,
                                 unsigned i,
                                 enum caddy_stage stage)
{
    json_emit(j, "{handler:'subroute',routes:[{handle:[");
    caddy_put_proxy(plan, j, i, stage);
    json_emit(j,
              "]}],errors:{routes:[{"
              "match:[{vars_regexp:{'{http.error.message}':{pattern:'^dial '}}}],handle:[");
}

static void caddy_end_failover(struct json *j)
{
    json_emit(j,
              "]},{handle:[{handler:'error',status_code:'{http.error.status_code}',"
              "error:'{http.error.message}'}]}]}}");
}

static void caddy_put_proxies(struct gateway_plan *plan, struct json *j, unsigned i)
{
    const bool is_weighted = !format_has_equal_weights(plan->routes[i].upstream);
    if (is_weighted) {
        caddy_begin_failover(plan, j, i, STAGE_WEIGHTED);
    }
    if (plan->routes[i].upstream->n_backups > 0) {
        caddy_begin_failover(plan, j, i, STAGE_ROTATING);
        caddy_put_proxy(plan, j, i, STAGE_BACKUPS);
        caddy_end_failover(j);
    } else {
        caddy_put_proxy(plan, j, i, STAGE_ROTATING);
    }
    if (is_weighted) {
        caddy_end_failover(j);
    }
}

static void caddy_add_group_key(const struct gateway_plan *plan, unsigned i, struct buf *key)
{
    buf_put_u8(key, format_denies(plan, i));
    buf_put_u32(key, plan->routes[i].route->timeout_ms);
}

/* Writes the rest of a route after its matchers, and the shared proxy if that follows. */
static void caddy_put_handlers(struct gateway_plan *plan,
                               struct json *j,
                               unsigned i,
                               const struct route_group *group)
{
    const struct planned_upstream *u = plan->routes[i].upstream;
    json_emit(j, "group:'rollcall',handle:[");
    if (format_denies(plan, i)) {
        json_emit(j, "{handler:'static_response',status_code:403}],terminal:true}");
        return;
    }
    if (format_authenticates(plan, i)) {
        caddy_put_forward_auth(plan, j, i);
    }
    if (route_moves(plan->routes[i].route)) {
        caddy_put_rewrite(plan, j, plan->routes[i].route);
    }
    if ((size_t)(group->n - 1) * (u->n_backends + u->n_backups) > REPETITIONS_MAX) {
        buf_add_u64(format_scratch(plan), group->last);
        json_emit(j, "{handler:'vars',rollcall_proxy:?}]}", J(plan->scratch));
        if (i != group->last) {
            return;
        }
        json_emit(j, "{match:[{vars:{rollcall_proxy:[?]}}],handle:[", J(plan->scratch));
    }
    caddy_put_proxies(plan, j, i);
    json_emit(j, "],terminal:true}");
}

void caddy_render(struct gateway_plan *plan, struct buf *out)
{
    struct json j = json_to(out);
    json_emit(&j, "{listen:[?]", J(plan->options.listen));
    if (!caddy_serves_https(plan)) { /* gRPC without TLS needs h2c */
        json_emit(&j, "automatic_https:{disable:true},protocols:['h1','h2','h2c']");
    }
    /* The first route rejects dot segments, which a service could follow to an unpublished path. */
    json_emit(&j,
              "routes:[{match:[{vars_regexp:{'{http.request.uri}':{pattern:?}}}],"
              "handle:[{handler:'static_response',status_code:400}],terminal:true}",
              J("(?i)^[^?]*(?:/|%2f|\\\\|%5c)(?:\\.|%2e){1,2}(?:/|%2f|\\\\|%5c|;|\\?|$)"
                "|^[^?]*/;[^?]*/"));
    caddy_put_header_routes(plan, &j);
    const struct route_group *groups = format_group_routes(plan, caddy_add_group_key);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        json_emit(&j, "{match:[");
        caddy_put_matchers(plan, &j, i, false);
        if (caddy_serves_https(plan) && reg_list_count(plan->routes[i].route->hosts) > 0) {
            caddy_put_matchers(plan, &j, i, true);
        }
        json_arr_end(&j);
        caddy_put_handlers(plan, &j, i, &groups[i]);
        format_report_auth(plan, i);
        format_lossy_if(
            plan, reg_list_count(plan->routes[i].route->scopes) > 0 && !format_protects(plan, i),
            LOSSY_SCOPES);
    }
    json_emit(&j, "{handle:[{handler:'static_response',status_code:404}]}]}");
}
