/* Routes as JSON and as ?filter= sees them. */
#include "api/gateways/route_json.h"

#include "api/json/render.h"

static void put(struct json *j, const char *key, struct slice s)
{
    json_key(j, key);
    json_str(j, s);
}

void route_methods_json(struct json *j, uint16_t methods)
{
    json_arr(j);
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if ((methods & 1U << i) != 0) {
            json_cstr(j, route_verbs[i]);
        }
    }
    json_arr_end(j);
}

void route_members_json(struct json *j, const struct reg_route *r)
{
    put(j, "ID", r->id);
    put(j, "Service", r->service);
    json_key(j, "Methods");
    route_methods_json(j, r->methods);
    json_key(j, "Hosts");
    render_strings(j, r->hosts);
    put(j, "Path", r->path);
    json_put_cstr(j, "Match", route_match_names[r->match]);
    json_put_cstr(j, "Auth", route_auth_names[r->auth]);
    json_key(j, "Scopes");
    render_strings(j, r->scopes);
    json_put_i64(j, "Priority", r->priority);
    put(j, "Strip", r->strip);
    put(j, "Rewrite", r->rewrite);
    json_put_u64(j, "TimeoutMS", r->timeout_ms);
    json_put_bool(j, "Websocket", r->websocket);
    json_put_cstr(j, "Scheme", route_scheme_names[r->scheme]);
    if (r->scheme == ROUTE_HTTPS) {
        put(j, "TLSName", r->tls_name);
        json_put_bool(j, "Verify", !r->verify_none);
    }
    put(j, "Subset", r->subset);
    if (r->port.len > 0) {
        put(j, "Port", r->port);
    }
    json_key(j, "Labels");
    render_map(j, r->labels);
    if (r->plugins.len > 0) {
        json_key(j, "Plugins");
        json_raw(j, r->plugins);
    }
    json_put_bool(j, "Enabled", !r->disabled);
    json_put_u64(j, "Revision", r->revision);
    json_put_cstr(j, "Source", route_source_names[r->source]);
    json_put_bool(j, "Pinned", r->source == ROUTE_KV);
    json_put_u64(j, "Instances", r->instances);
    json_put_u64(j, "CreateIndex", r->create_index);
    json_put_u64(j, "ModifyIndex", r->modify_index);
}

void route_json(struct json *j, const struct reg_route *r)
{
    json_obj(j);
    route_members_json(j, r);
    json_obj_end(j);
}

#define FIELD(name, kind, m) {name, kind, offsetof(struct filter_route, m), NULL}
static const struct filter_field fields[] = {
    FIELD("ID", FILTER_STR, r.id),
    FIELD("Service", FILTER_STR, r.service),
    FIELD("Methods", FILTER_STRS, methods),
    FIELD("Hosts", FILTER_STRS, r.hosts),
    FIELD("Path", FILTER_STR, r.path),
    FIELD("Match", FILTER_STR, match),
    FIELD("Auth", FILTER_STR, auth),
    FIELD("Scopes", FILTER_STRS, r.scopes),
    FIELD("Priority", FILTER_INT, r.priority),
    FIELD("Websocket", FILTER_BOOL, r.websocket),
    FIELD("Scheme", FILTER_STR, scheme),
    FIELD("TLSName", FILTER_STR, r.tls_name),
    FIELD("Verify", FILTER_BOOL, verify),
    FIELD("Subset", FILTER_STR, r.subset),
    FIELD("Port", FILTER_STR, r.port),
    FIELD("Labels", FILTER_MAP, r.labels),
    FIELD("Enabled", FILTER_BOOL, enabled),
    FIELD("Source", FILTER_STR, source),
};
const struct filter_type filter_type_route = {fields, sizeof fields / sizeof fields[0],
                                              sizeof(struct filter_route), NULL};

bool route_filter_match(const struct filter *f, const struct reg_route *r)
{
    struct buf methods = BUF_INIT;
    struct reg_list_builder lb;
    struct filter_route view = {.r = *r,
                                .match = slice_str(route_match_names[r->match]),
                                .auth = slice_str(route_auth_names[r->auth]),
                                .scheme = slice_str(route_scheme_names[r->scheme]),
                                .source = slice_str(route_source_names[r->source]),
                                .verify = !r->verify_none,
                                .enabled = !r->disabled};
    reg_list_begin(&lb, &methods);
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if ((r->methods & 1U << i) != 0) {
            reg_list_add(&lb, slice_str(route_verbs[i]));
        }
    }
    view.methods = reg_list_end(&lb);
    bool match = buf_ok(&methods) && filter_match(f, &view);
    buf_fini(&methods);
    return match;
}
