/* Lists and single objects of the ACLs. The endpoint tells the kind. */
#include "api/acl/acl_body.h"
#include "api/acl/acl_method.h"
#include "api/acl/acl_write.h"
#include "api/acl/handlers.h"
#include "api/endpoints/acl_secret.h"
#include "base/clock.h"
#include "base/rand.h"
#include "base/text/json_emit.h"
#include "registry/acl/acl_builtin.h"

static const struct slice none = {NULL, 0};

#define NO_ID(what) "failed acl " what " lookup: index error: UUID must be 36 characters"

static const struct {
    const char *pattern;
    enum reg_acl_kind kind;
    const char *missing; /* the text for one that is not there */
    const char *no_id;   /* ... for what is too short or too long for an id; NULL: names are */
} rows[] = {
    {"/v1/acl/token", REG_ACL_TOKEN, "token does not exist: ACL not found", NO_ID("token")},
    {"/v1/acl/polic", REG_ACL_POLICY, "Requested policy does not exist: ACL not found",
     NO_ID("policy")},
    {"/v1/acl/role", REG_ACL_ROLE, "Requested role does not exist: ACL not found", NO_ID("role")},
    {"/v1/acl/auth-method", REG_ACL_METHOD, "Requested auth method does not exist: ACL not found",
     NULL},
    {"/v1/acl/binding-rule", REG_ACL_BINDING,
     "Requested binding rule does not exist: ACL not found", NO_ID("binding rule")},
};

static size_t row_of(const struct api_req *r)
{
    size_t i = 0;
    while (!slice_starts(slice_str(r->endpoint->pattern), slice_str(rows[i].pattern))) {
        i++; /* every endpoint of this file has a row */
    }
    return i;
}

/* What is shown of an object depends on the names of what it links to. */
static void watch_kind(struct api_req *r, struct api_resource *res, enum reg_acl_kind kind)
{
    handler_watch(res, reg_acl_watch(kind), none);
    if (kind == REG_ACL_TOKEN || kind == REG_ACL_ROLE) {
        handler_watch(res, REG_W_ACL_POLICIES, none);
    }
    if (kind == REG_ACL_TOKEN) {
        handler_watch(res, REG_W_ACL_ROLES, none);
        res->private_body = true; /* what has expired is not shown, and nothing tells of that */
    }
    res->index = reg_index(r->reader, reg_acl_watch(kind), none);
}

static bool has_expired(const struct reg_acl *a)
{
    return a->expires_ns != 0 && a->expires_ns <= clock_wall_ns();
}

const char *acl_id_fault(const struct api_req *r, struct slice id)
{
    return id.len == UUID_LEN ? NULL : rows[row_of(r)].no_id;
}

/* Only tokens have one. */
static struct slice secret_of(const struct api_req *r, const struct reg_acl *a, struct buf *room)
{
    return a->kind == REG_ACL_TOKEN ? acl_secret_shown(r, a, room) : none;
}

/* ---- lists ---- */

static const char *const filters[] = {"policy", "role", "authmethod", "servicename"};

/* Is the list to be of those that have @v as this? An empty one is none. */
static bool asks_for(const struct api_req *r, const char *filter, struct slice *v)
{
    return api_param(r, filter, v) && v->len > 0;
}

void acl_list_find(struct api_req *r, struct api_resource *res)
{
    static const char *const links[] = {"policy", "role"};
    unsigned asked = 0;
    watch_kind(r, res, rows[row_of(r)].kind);
    for (size_t i = 0; i < sizeof filters / sizeof filters[0]; i++) {
        struct slice v;
        asked += asks_for(r, filters[i], &v) ? 1 : 0;
    }
    if (asked > 1 && rows[row_of(r)].kind == REG_ACL_TOKEN) {
        res->status = 500;
        res->error = "can only filter by one of policy, role, serviceName, or methodName at a time";
        return;
    }
    for (size_t i = 0; i < 2; i++) {
        struct slice id = {NULL, 0};
        const char *fault = asks_for(r, links[i], &id) ? acl_id_fault(r, id) : NULL;
        if (fault != NULL) {
            res->status = 500;
            res->error = fault;
            return;
        }
    }
}

static bool list_holds(struct reg_list l, struct slice id, unsigned step)
{
    struct rd it = reg_list_iter(l);
    struct slice s;
    for (unsigned i = 0; reg_list_next(&it, &s); i++) {
        if (i % step == 0 && slice_ieq(s, id)) {
            return true;
        }
    }
    return false;
}

/* Is the token one of the service, by an identity or by the templated policy of services? */
static bool is_of_service(const struct reg_acl *a, struct slice service)
{
    struct rd it = reg_list_iter(a->templates);
    struct slice template;
    struct slice name;
    struct slice datacenters;
    bool found = list_holds(a->services, service, 2);
    while (!found && reg_list_next(&it, &template) && reg_list_next(&it, &name) &&
           reg_list_next(&it, &datacenters)) {
        found = slice_is(template, "builtin/service") && slice_ieq(name, service);
    }
    return found;
}

/* ?policy=, ?role=, ?authmethod=, ?servicename= */
static bool is_wanted(const struct api_req *r, const struct reg_acl *a)
{
    struct slice v;
    return (!asks_for(r, "policy", &v) || list_holds(a->policies, v, 1)) &&
           (!asks_for(r, "role", &v) || list_holds(a->roles, v, 1)) &&
           (!asks_for(r, "authmethod", &v) || slice_ieq(a->method, v)) &&
           (!asks_for(r, "servicename", &v) || is_of_service(a, v)) && !has_expired(a);
}

static struct reg_acl policy_of(const struct acl_builtin_policy *p)
{
    return (struct reg_acl){.kind = REG_ACL_POLICY,
                            .id = slice_str(p->id),
                            .name = slice_str(p->name),
                            .description = slice_str(p->description),
                            .rules = slice_str(p->rules),
                            .create_index = 1,
                            .modify_index = 1};
}

/* The policies that are built in, from the @i-th on, whose names come before @name (NULL: all).
 * Returns how many have had their turn. */
static int render_builtin(struct api_req *r, struct json *j, int i, const struct slice *name)
{
    while (i < ACL_BUILTIN_POLICIES &&
           (name == NULL || slice_cmp(slice_str(acl_builtin_policies[i].name), *name) < 0)) {
        struct reg_acl a = policy_of(&acl_builtin_policies[i++]);
        acl_render(j, r->reader, &a, none, true);
    }
    return i;
}

void acl_list_render(struct api_req *r, struct buf *out)
{
    enum reg_acl_kind kind = rows[row_of(r)].kind;
    struct json j = json_to(out);
    struct reg_iter it;
    struct reg_acl a;
    struct buf *room = api_buf(r);
    int builtin = kind == REG_ACL_POLICY ? 0 : ACL_BUILTIN_POLICIES;
    json_arr(&j);
    reg_acls(r->reader, &it, kind);
    while (reg_acls_next(&it, &a)) {
        builtin = render_builtin(r, &j, builtin, &a.name);
        if (is_wanted(r, &a)) {
            acl_render(&j, r->reader, &a, secret_of(r, &a, room), true);
        }
    }
    reg_iter_end(&it);
    (void)render_builtin(r, &j, builtin, NULL);
    json_arr_end(&j);
}

/* ---- one ---- */

static bool find(struct api_req *r, struct reg_acl *a)
{
    enum reg_acl_kind kind = rows[row_of(r)].kind;
    const struct acl_builtin_policy *p =
        kind == REG_ACL_POLICY ? acl_builtin_policy(r->tail) : NULL;
    if (p != NULL) {
        *a = policy_of(p);
        return true;
    }
    bool by_name = strstr(r->endpoint->pattern, "/name/") != NULL;
    return (by_name ? reg_acl_find_name(r->reader, kind, r->tail, a)
                    : reg_acl_find(r->reader, kind, r->tail, a)) &&
           !has_expired(a);
}

void acl_object_find(struct api_req *r, struct api_resource *res)
{
    struct reg_acl a;
    size_t row = row_of(r);
    bool by_name = strstr(r->endpoint->pattern, "/name/") != NULL;
    watch_kind(r, res, rows[row].kind);
    if (!by_name && acl_id_fault(r, r->tail) != NULL) {
        res->status = 500;
        res->error = acl_id_fault(r, r->tail);
    } else if (!find(r, &a)) {
        /* As Consul: a token that is not there cannot be told from one that may not be seen. */
        bool token = rows[row].kind == REG_ACL_TOKEN;
        res->status = token ? 403 : 404;
        res->index = token ? 0 : res->index;
        res->bare = true;
        res->missing = true;
        res->error = rows[row].missing;
    } else {
        res->reported = res->index;
        res->index = a.modify_index; /* a change of others is no news */
    }
}

static void render_policies(struct api_req *r, struct json *j, struct reg_list ids)
{
    struct rd it = reg_list_iter(ids);
    struct slice id;
    struct reg_acl p;
    while (reg_list_next(&it, &id)) {
        const struct acl_builtin_policy *builtin = acl_builtin_policy(id);
        if (builtin != NULL) {
            p = policy_of(builtin);
        }
        if (builtin != NULL || reg_acl_find(r->reader, REG_ACL_POLICY, id, &p)) {
            acl_render(j, r->reader, &p, none, false);
        }
    }
}

static void render_roles(struct api_req *r, struct json *j, struct reg_list ids)
{
    struct rd it = reg_list_iter(ids);
    struct slice id;
    struct reg_acl role;
    json_arr(j);
    while (reg_list_next(&it, &id)) {
        if (reg_acl_find(r->reader, REG_ACL_ROLE, id, &role)) {
            acl_render(j, r->reader, &role, none, false);
        }
    }
    json_arr_end(j);
}

/* ?expanded: what the links of the token lead to. */
static void render_expanded(struct api_req *r, struct json *j, const struct reg_acl *a)
{
    struct slice id;
    struct reg_acl role;
    json_key(j, "ExpandedPolicies");
    if (reg_list_count(a->policies) == 0 && reg_list_count(a->roles) == 0) {
        json_nil(j);
    } else {
        json_arr(j);
        render_policies(r, j, a->policies);
        struct rd it = reg_list_iter(a->roles);
        while (reg_list_next(&it, &id)) {
            if (reg_acl_find(r->reader, REG_ACL_ROLE, id, &role)) {
                render_policies(r, j, role.policies);
            }
        }
        json_arr_end(j);
    }
    json_key(j, "ExpandedRoles");
    if (reg_list_count(a->roles) == 0) {
        json_nil(j);
    } else {
        render_roles(r, j, a->roles);
    }
    json_emit(j, "NamespaceDefaultPolicyIDs:null,NamespaceDefaultRoleIDs:null");
    json_emit(j, "AgentACLDefaultPolicy:?,AgentACLDownPolicy:'extend-cache',ResolvedByAgent:?",
              J(acl_mode(r->reader, r->server->acl).allow ? "allow" : "deny"), J(r->server->node));
}

void acl_object_render(struct api_req *r, struct buf *out)
{
    struct reg_acl a;
    struct json j = json_to(out);
    if (!find(r, &a)) {
        return; /* within the same bracket it was there */
    }
    if (a.kind == REG_ACL_METHOD && !acl_may(r->acl, ACL_ACL, none, ACL_WRITE)) {
        acl_method_hide_jwt(r, &a);
    }
    const struct slice secret = secret_of(r, &a, api_buf(r));
    if (a.kind != REG_ACL_TOKEN || !api_flag(r, "expanded")) {
        acl_render(&j, r->reader, &a, secret, false);
        return;
    }
    json_obj(&j);
    acl_render_token(&j, r->reader, &a, secret);
    render_expanded(r, &j, &a);
    json_obj_end(&j);
}

/* ---- what is built in ---- */

static void render_template(struct json *j, const struct acl_template *t)
{
    static const char name_schema[] =
        "{\"type\":\"object\",\"properties\":{\"name\":{\"type\":\"string\"}},"
        "\"required\":[\"name\"]}";
    json_emit(j, "{TemplateName:?,Schema:?,Template:?,Description:?}", J(t->name),
              J(t->needs_name ? name_schema : ""), J(t->text), J(t->description));
}

void acl_templates_get(struct api_req *r)
{
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    json_obj(&j);
    for (int i = 0; i < ACL_TEMPLATES; i++) {
        json_key(&j, acl_templates[i].name);
        render_template(&j, &acl_templates[i]);
    }
    json_obj_end(&j);
    api_reply_json(r, buf_slice(b));
}

/* The template that the path names; NULL: the request was answered. */
static const struct acl_template *template_of(struct api_req *r)
{
    const struct acl_template *t = acl_template(r->tail);
    if (t == NULL) {
        api_reply_error(r, 400, "Invalid templated policy Name: %.*s", (int)r->tail.len,
                        r->tail.len == 0 ? "" : r->tail.p);
    }
    return t;
}

void acl_template_get(struct api_req *r)
{
    const struct acl_template *t = template_of(r);
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    if (t != NULL) {
        render_template(&j, t);
        api_reply_json(r, buf_slice(b));
    }
}

/* The policy that the template becomes with these variables. */
void acl_template_preview(struct api_req *r)
{
    struct preview {
        struct slice name;
    };
    static const struct decode_field fields[] = {DECODE_FIELD("Name", STR, struct preview, name)};
    static const struct decode_object object = {
        "ACLTemplatedPolicyVariables", sizeof(struct preview), fields, 1, false, false};
    if (!api_allowed(r, ACL_ACL, slice_of(NULL, 0), ACL_READ)) { /* a POST that changes nothing */
        return;
    }
    struct preview in = {{NULL, 0}};
    const struct acl_template *t = template_of(r);
    if (t == NULL || (r->body.len > 0 && !handler_decode(r, &object, &in))) {
        return;
    }
    if (t->needs_name && !acl_identity_name_ok(in.name)) {
        api_reply_error(r, 400,
                        "validation error for templated policy: Name must be lower-case letters, "
                        "digits, '-' and '_'");
        return;
    }
    struct buf *rules = api_buf(r);
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    acl_template_render(t, in.name, rules);
    struct reg_acl p = {.kind = REG_ACL_POLICY,
                        .id = slice_str(t->id),
                        .name = slice_str(handler_printf(r, "synthetic-policy-%s", t->id)),
                        .description = slice_str(t->description),
                        .rules = buf_slice(rules)};
    acl_render(&j, r->reader, &p, none, false);
    api_reply_json(r, buf_slice(b));
}
