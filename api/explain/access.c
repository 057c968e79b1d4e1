/* Reports the decisions of the authorizer: GET /v1/x/access tests one permission, and
 * /v1/x/permissions lists all rules of a token, a role, a policy or a draft policy.
 *
 * Both get their rules from acl_grant_sources(), which also authorizes requests. */
#include "api/acl/acl_spelling.h"
#include "api/endpoints/common.h"
#include "api/explain/handlers.h"
#include "base/clock.h"
#include "base/text/json_emit.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_mode.h"
#include "registry/acl/acl_rules.h"

enum { RULES_SHOWN_MAX = 2000 };

static const struct slice none = {NULL, 0};

/* The rules of a token and their sources. An expired token and an invalid policy grant nothing. */
struct grants {
    struct acl_rules rules;
    struct buf *sources; /* struct acl_source */
    bool expired;
    struct errmsg error; /* empty if all policies are valid */
};

/* Returns the accessor ID in ?accessor, or otherwise that of the caller. */
static struct slice requested_accessor(struct api_req *r)
{
    const struct slice accessor = api_value(r, "accessor");
    const bool anonymous = r->who == NULL || r->who->anonymous;
    return accessor.len > 0 ? accessor : slice_str(anonymous ? ACL_ANONYMOUS_ID : r->who->accessor);
}

/* Finds a role or policy by its ID or name. */
static bool find_named(struct api_req *r,
                       enum reg_acl_kind kind,
                       struct slice name,
                       struct reg_acl *out)
{
    return reg_acl_find(r->reader, kind, name, out) ||
           reg_acl_find_name(r->reader, kind, name, out);
}

/* Finds the token or role of the request. A policy is returned as a token with only that policy. */
static bool find_holder(struct api_req *r, struct reg_acl *out)
{
    struct slice name;
    struct reg_acl policy;
    *out = (struct reg_acl){.kind = REG_ACL_TOKEN};
    if (api_param(r, "role", &name)) {
        return find_named(r, REG_ACL_ROLE, name, out);
    }
    if (!api_param(r, "policy", &name)) {
        name = requested_accessor(r);
        return reg_acl_find(r->reader, REG_ACL_TOKEN, name, out) ||
               slice_is(name, ACL_ANONYMOUS_ID);
    }
    const bool stored = find_named(r, REG_ACL_POLICY, name, &policy);
    struct reg_list_builder ids;
    reg_list_begin(&ids, api_buf(r));
    reg_list_add(&ids, stored ? policy.id : name);
    out->policies = reg_list_end(&ids);
    return stored || acl_builtin_policy(name) != NULL;
}

/* Loads the grants of the request's token, role or policy. The caller frees their rules. */
static struct grants load_grants(struct api_req *r)
{
    struct grants g = {.rules = ACL_RULES_INIT, .sources = api_buf(r)};
    struct reg_acl holder;
    (void)find_holder(r, &holder); /* find_grants() has checked that it exists */
    const int rc =
        acl_grant_sources(r->reader, &holder, handler_datacenter(r), &g.rules, g.sources, &g.error);
    g.expired = acl_is_expired(&holder, clock_wall_ns());
    if (rc != 0 || g.expired) {
        acl_rules_fini(&g.rules);
    }
    return g;
}

/* Returns the first source that ends after the rule at @position, or NULL for a draft. */
static const struct acl_source *source_of(const struct grants *g, unsigned position)
{
    const struct acl_source *sources = (const void *)g->sources->p;
    for (size_t i = 0; i < g->sources->len / sizeof *sources; i++) {
        if (position < sources[i].end) {
            return &sources[i];
        }
    }
    return NULL;
}

static void put_rule(struct json *j, const char *key, const struct acl_rule *rule, struct buf *text)
{
    buf_reset(text);
    if (rule != NULL) {
        acl_rule_format(rule, text);
    }
    json_put_str(j, key, buf_slice(text));
}

/* ---- x/permissions ---- */

/* Finds the token, role or policy. This needs acl:read unless @own is set. */
static void find_grants(struct api_req *r, struct api_resource *res, bool own)
{
    struct reg_acl holder;
    if (!own && !api_find_allowed(res, api_denial(r, ACL_ACL, none, ACL_READ))) {
        return;
    }
    handler_depend(r, res, REG_W_ACL_TOKENS, none);
    handler_depend(r, res, REG_W_ACL_POLICIES, none);
    handler_depend(r, res, REG_W_ACL_ROLES, none);
    res->private_body = true; /* tokens expire, and one URL shows each caller's own token */
    if (!find_holder(r, &holder)) {
        res->status = 404;
        res->error = api_flag(r, "role")     ? "No role with this name or ID exists"
                     : api_flag(r, "policy") ? "No policy with this name or ID exists"
                                             : "No token with this accessor ID exists";
    }
}

/* A token cannot list its own rules without acl:read, because they can name hidden resources. */
void permissions_find(struct api_req *r, struct api_resource *res)
{
    find_grants(r, res, false);
}

static void put_source(struct json *j, const struct acl_source *source)
{
    static const char *const kinds[] = {"policy", "role", "service-identity", "node-identity",
                                        "templated-policy"};
    struct slice datacenter;
    json_emit(j, "{Kind:?,Name:?,Argument:?,Role:?,Applies:?,Datacenters:[", J(kinds[source->kind]),
              J(source->name), J(source->argument), J(source->role), J_BOOL(source->applies));
    for (struct rd it = reg_list_iter(source->datacenter_list); reg_list_next(&it, &datacenter);) {
        json_str(j, datacenter);
    }
    for (struct slice rest = source->datacenters; acl_next_datacenter(&rest, &datacenter);) {
        json_str(j, datacenter);
    }
    json_emit(j, "]}");
}

/* Writes Rules and Truncated. Intention rules are omitted, because they have no effect. */
static void put_rules(struct api_req *r, struct json *j, const struct grants *g)
{
    struct buf *text = api_buf(r);
    struct acl_rule *rules = (void *)buf_reserve(api_buf(r), (g->rules.n + 1) * sizeof *rules);
    if (rules == NULL || !buf_ok(&g->rules.rows) || !buf_ok(g->sources)) {
        j->b->failed = true;
        return;
    }
    acl_rules_sorted(&g->rules, rules);
    unsigned total = 0;
    json_arr_member(j, "Rules");
    for (const struct acl_rule *rule = rules; rule < rules + g->rules.n; rule++) {
        if (rule->resource == ACL_INTENTION || ++total > RULES_SHOWN_MAX) {
            continue;
        }
        const struct acl_source *source = source_of(g, rule->at);
        json_emit(j, "{Resource:?,Name:?,Prefix:?,Access:?", J(acl_resource_name(rule->resource)),
                  J(rule->name), J_BOOL(rule->prefix), J(acl_access_name(rule->access)));
        put_rule(j, "Rule", rule, text);
        json_emit(
            j, "Source:?,Effective:?}",
            J(source == NULL ? -1 : source - (const struct acl_source *)(void *)g->sources->p),
            J_BOOL(rule->effective));
    }
    json_emit(j, "],Truncated:?", J_BOOL(total > RULES_SHOWN_MAX));
}

/* Renders the draft policy in r->user, or without one the grants that the parameters select. */
void permissions_render(struct api_req *r, struct buf *out)
{
    const struct slice *draft = r->user;
    struct json j = json_to(out);
    struct grants g = draft == NULL ? load_grants(r) : (struct grants){.sources = api_buf(r)};
    struct slice rules = draft != NULL ? *draft : slice_of(NULL, 0);
    if (draft != NULL && acl_accept_rules(&rules, api_buf(r), &g.error) == 0) {
        out->failed = acl_rules_parse(rules, &g.rules, &g.error) != 0;
    }
    const struct acl_source *sources = (const void *)g.sources->p;
    json_emit(&j, "{Datacenter:?,Default:?,Expired:?,Error:?,Sources:[", J(handler_datacenter(r)),
              J(acl_mode(r->reader, r->server->acl).allow ? "allow" : "deny"), J_BOOL(g.expired),
              J(g.error.text));
    for (size_t i = 0; i < g.sources->len / sizeof *sources; i++) {
        put_source(&j, &sources[i]);
    }
    json_arr_end(&j);
    put_rules(r, &j, &g);
    json_obj_end(&j);
    acl_rules_fini(&g.rules);
}

void permissions_put(struct api_req *r)
{
    static const struct decode_field field = {"Rules", sizeof "Rules" - 1, DECODE_TEXT, 0, NULL};
    static const struct decode_object body = {"", sizeof(struct slice), &field, 1, false, false};
    r->user = api_alloc(r, sizeof(struct slice));
    if (api_allowed(r, ACL_ACL, none, ACL_READ) && handler_decode(r, &body, r->user)) {
        api_reply_render(r, permissions_render);
    }
}

/* ---- x/access ---- */

/* Parses the tested permission as the narrowest rule that grants it. Returns an error or NULL. */
static const char *parse_permission(struct api_req *r, struct acl_rule *out)
{
    const struct slice resource = api_value(r, "resource");
    const struct slice access = api_value(r, "access");
    *out = (struct acl_rule){.name = api_value(r, "name"), .access = ACL_READ};
    while (!slice_is(resource, acl_resource_name(out->resource))) {
        if (++out->resource == ACL_RESOURCES) {
            return "Missing or invalid ?resource: use a resource type such as key, service, node, "
                   "session or operator";
        }
    }
    while (access.len > 0 && !slice_is(access, acl_access_name(out->access))) {
        if (out->access++ == ACL_WRITE) {
            return "Invalid value for ?access: must be read, list or write";
        }
    }
    return NULL;
}

void access_find(struct api_req *r, struct api_resource *res)
{
    struct acl_rule needed;
    if (handler_params_ok(res, parse_permission(r, &needed))) {
        find_grants(r, res,
                    r->who != NULL && slice_is(requested_accessor(r), r->who->accessor) &&
                        !api_flag(r, "role") && !api_flag(r, "policy"));
    }
}

void access_render(struct api_req *r, struct buf *out)
{
    struct acl_rule needed;
    struct acl_rule deciding;
    struct json j = json_to(out);
    (void)parse_permission(r, &needed); /* access_find() has validated the parameters */
    struct grants g = load_grants(r);
    const bool allow = acl_mode(r->reader, r->server->acl).allow;
    struct acl *acl = acl_new(&g.rules, allow && !g.expired && g.error.text[0] == '\0');
    const bool allowed = acl != NULL && acl_check(acl, needed.resource, needed.name, needed.access);
    const bool matches = acl_rules_decide(&g.rules, needed.resource, needed.name, &deciding);
    const struct acl_source *source = matches ? source_of(&g, deciding.at) : NULL;
    json_emit(&j, "{Allowed:?,Policy:?", J_BOOL(allowed),
              J(source != NULL ? source->policy : none));
    put_rule(&j, "Rule", matches ? &deciding : NULL, api_buf(r));
    put_rule(&j, "Needs", allowed ? NULL : &needed, api_buf(r));
    json_emit(&j, "Default:?}", J(allow ? "allow" : "deny"));
    out->failed = out->failed || !buf_ok(g.sources) || !buf_ok(&g.rules.rows);
    acl_free(acl);
    acl_rules_fini(&g.rules);
}
