/* GET /v1/x/access: may this token do that, which rule of which policy says so, and what is the
 * least rule that would allow it? */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "base/clock.h"
#include "base/text/json.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_mode.h"

struct access_question {
    enum acl_resource resource;
    enum acl_access access;
    struct slice name;
    struct slice accessor; /* whose rights; that of the caller unless it says otherwise */
};

static bool access_word(struct slice s, const char *(*name)(int i), int from, int to, int *out)
{
    for (int i = from; i < to; i++) {
        if (slice_is(s, name(i))) {
            *out = i;
            return true;
        }
    }
    return false;
}

static const char *access_resource(int i)
{
    return acl_resource_name((enum acl_resource)i);
}

static const char *access_level(int i)
{
    return acl_access_name((enum acl_access)i);
}

/* What is wrong with the parameters, or NULL. */
static const char *access_parse(struct api_req *r, struct access_question *q)
{
    struct slice s = {NULL, 0};
    int resource = ACL_SERVICE;
    int level = ACL_READ;
    *q = (struct access_question){.name = {NULL, 0}};
    if (!api_param(r, "resource", &s) ||
        !access_word(s, access_resource, 0, ACL_RESOURCES, &resource)) {
        return "Missing or invalid ?resource: use a resource type such as key, service, node, "
               "session or operator";
    }
    if (api_param(r, "access", &s) && s.len > 0 &&
        !access_word(s, access_level, ACL_READ, ACL_WRITE + 1, &level)) {
        return "Invalid value for ?access: must be read, list or write";
    }
    (void)api_param(r, "name", &q->name); /* else it is empty */
    q->resource = (enum acl_resource)resource;
    q->access = (enum acl_access)level;
    q->name = q->resource < ACL_NAMED ? slice_of(NULL, 0) : q->name;
    if (!api_param(r, "accessor", &q->accessor) || q->accessor.len == 0) {
        q->accessor = r->who == NULL || r->who->anonymous ? SLICE_LIT(ACL_ANONYMOUS_ID)
                                                          : slice_str(r->who->accessor);
    }
    return NULL;
}

void access_find(struct api_req *r, struct api_resource *res)
{
    struct access_question q;
    struct reg_acl token;
    const char *fault = access_parse(r, &q);
    const bool own = r->who != NULL && slice_is(q.accessor, r->who->accessor);
    if (fault != NULL) {
        res->status = 400;
        res->error = fault;
    } else if (own || api_find_allowed(res, api_denial(r, ACL_ACL, slice_of(NULL, 0), ACL_READ))) {
        handler_depend(r, res, REG_W_ACL_TOKENS, slice_of(NULL, 0));
        handler_depend(r, res, REG_W_ACL_POLICIES, slice_of(NULL, 0));
        handler_depend(r, res, REG_W_ACL_ROLES, slice_of(NULL, 0));
        res->private_body = true; /* tokens expire, and who asks for their own has one target */
        if (!reg_acl_find(r->reader, REG_ACL_TOKEN, q.accessor, &token) &&
            !slice_is(q.accessor, ACL_ANONYMOUS_ID)) {
            res->status = 404;
            res->error = "No token with this accessor ID exists";
        }
    }
}

/* As one writes it in a policy. */
static void access_put_rule(struct api_req *r,
                            struct json *j,
                            const char *key,
                            const struct acl_rule *rule)
{
    struct buf *b = api_buf(r);
    if (rule != NULL) {
        buf_add_str(b, acl_resource_name(rule->resource));
        buf_add_str(b, rule->prefix ? "_prefix" : "");
    }
    if (rule != NULL && rule->resource >= ACL_NAMED) {
        buf_add_str(b, " \"");
        for (size_t i = 0; i < rule->name.len; i++) {
            if (rule->name.p[i] == '"' || rule->name.p[i] == '\\') {
                buf_add_char(b, '\\');
            }
            buf_add_char(b, rule->name.p[i]);
        }
        buf_printf(b, "\" { policy = \"%s\" }", acl_access_name(rule->access));
    } else if (rule != NULL) {
        buf_printf(b, " = \"%s\"", acl_access_name(rule->access));
    }
    json_key(j, key);
    json_str(j, buf_slice(b));
}

/* The policy that brought the rule at @at. */
static struct slice access_policy_of(const struct buf *sources, unsigned at)
{
    const struct acl_source *s = (const struct acl_source *)(const void *)sources->p;
    const size_t n = sources->len / sizeof *s;
    for (size_t i = 0; i < n; i++) {
        if (at < s[i].end) {
            return s[i].policy;
        }
    }
    return slice_of(NULL, 0);
}

void access_render(struct api_req *r, struct buf *out)
{
    struct access_question q;
    struct reg_acl token;
    struct acl_rules rules = ACL_RULES_INIT;
    struct acl_rule rule;
    struct errmsg e;
    struct buf *sources = api_buf(r);
    struct json j = json_to(out);
    (void)access_parse(r, &q); /* find has refused what is wrong */
    const struct slice datacenter = slice_str(r->server->datacenter);
    const struct acl_mode mode = acl_mode(r->reader, r->server->acl);
    const struct acl *acl =
        acl_of_accessor(r->reader, q.accessor, datacenter, mode.allow, clock_wall_ns());
    const bool allowed = acl != NULL && acl_check(acl, q.resource, q.name, q.access);
    const bool granted = reg_acl_find(r->reader, REG_ACL_TOKEN, q.accessor, &token) &&
                         acl_grant_sources(r->reader, &token, datacenter, &rules, sources, &e) == 0;
    const bool decided = granted && acl_rules_decide(&rules, q.resource, q.name, &rule);
    const struct acl_rule least = {.resource = q.resource, .name = q.name, .access = q.access};
    json_obj(&j);
    json_put_bool(&j, "Allowed", allowed);
    json_put_str(&j, "Policy", decided ? access_policy_of(sources, rule.at) : slice_of(NULL, 0));
    access_put_rule(r, &j, "Rule", decided ? &rule : NULL);
    access_put_rule(r, &j, "Needs", allowed ? NULL : &least);
    json_put_cstr(&j, "Default", mode.allow ? "allow" : "deny");
    json_obj_end(&j);
    out->failed = out->failed || !buf_ok(sources) || !buf_ok(&rules.rows);
    acl_rules_fini(&rules);
}
