/* Bodies may bring all that answers show, since clients send back what they have read: what does
 * not count is skipped. */
#include "api/acl/acl_body.h"

#include "registry/acl/acl_builtin.h"

#define COUNT(a) (sizeof(a) / sizeof((a)[0]))

struct service_identity {
    struct slice name;
    struct reg_list datacenters;
};
struct node_identity {
    struct slice name;
    struct slice datacenter;
};
struct template_variables {
    struct slice name;
    struct slice lowercase_name; /* responses have both spellings, and clients send them back */
};
struct templated {
    struct slice template;
    const struct template_variables *variables;
    struct reg_list datacenters;
};

#define F(name, kind, member) DECODE_FIELD(name, kind, struct acl_body, member)
#define LIST(name, member, object) DECODE_SUB(name, OBJECTS, struct acl_body, member, object)
#define OBJECT_OF(go, type, fields)                           \
    {                                                         \
        go, sizeof(type), fields, COUNT(fields), false, false \
    }
#define INDEXES DECODE_SKIP("CreateIndex"), DECODE_SKIP("ModifyIndex")

static const struct decode_field link_fields[] = {
    DECODE_FIELD("ID", STR, struct acl_link, id),
    DECODE_FIELD("Name", STR, struct acl_link, name),
};
static const struct decode_object link = OBJECT_OF("ACLLink", struct acl_link, link_fields);

static const struct decode_field service_fields[] = {
    DECODE_FIELD("ServiceName", STR, struct service_identity, name),
    DECODE_FIELD("Datacenters", STRS, struct service_identity, datacenters),
};
static const struct decode_object service =
    OBJECT_OF("ACLServiceIdentity", struct service_identity, service_fields);

static const struct decode_field node_fields[] = {
    DECODE_FIELD("NodeName", STR, struct node_identity, name),
    DECODE_FIELD("Datacenter", STR, struct node_identity, datacenter),
};
static const struct decode_object node =
    OBJECT_OF("ACLNodeIdentity", struct node_identity, node_fields);

static const struct decode_field variables_fields[] = {
    DECODE_FIELD("Name", STR, struct template_variables, name),
    DECODE_FIELD("name", STR, struct template_variables, lowercase_name),
};
static const struct decode_object variables =
    OBJECT_OF("ACLTemplatedPolicyVariables", struct template_variables, variables_fields);
static const struct decode_field templated_fields[] = {
    DECODE_FIELD("TemplateName", STR, struct templated, template),
    DECODE_SUB("TemplateVariables", OBJECT, struct templated, variables, &variables),
    DECODE_FIELD("Datacenters", STRS, struct templated, datacenters),
    DECODE_SKIP("TemplateID"),
};
static const struct decode_object templated =
    OBJECT_OF("ACLTemplatedPolicy", struct templated, templated_fields);

#define LINKS                                                                         \
    LIST("Policies", policies, &link), LIST("ServiceIdentities", services, &service), \
        LIST("NodeIdentities", nodes, &node), LIST("TemplatedPolicies", templates, &templated)

static const struct decode_field token_fields[] = {
    F("AccessorID", STR, id),
    F("SecretID", STR, secret),
    F("Name", STR, name),
    F("Description", TEXT, description),
    LINKS,
    LIST("Roles", roles, &link),
    F("Local", BOOL, local),
    F("ExpirationTTL", DURATION, ttl_ns),
    F("ExpirationTime", STR, expiration),
    F("AuthMethod", STR, method),
    DECODE_SKIP("CreateTime"),
    DECODE_SKIP("ExpandedPolicies"),
    DECODE_SKIP("ExpandedRoles"),
    DECODE_SKIP("AgentACLDefaultPolicy"),
    DECODE_SKIP("AgentACLDownPolicy"),
    DECODE_SKIP("ResolvedByAgent"),
    DECODE_SKIP("Hash"),
    INDEXES,
};
const struct decode_object acl_token_body = OBJECT_OF("ACLToken", struct acl_body, token_fields);

static const struct decode_field policy_fields[] = {
    F("ID", STR, id),
    F("Name", STR, name),
    F("Description", TEXT, description),
    F("Rules", TEXT, rules),
    F("Datacenters", STRS, datacenters),
    DECODE_SKIP("Hash"),
    INDEXES,
};
const struct decode_object acl_policy_body = OBJECT_OF("ACLPolicy", struct acl_body, policy_fields);

static const struct decode_field role_fields[] = {
    F("ID", STR, id),
    F("Name", STR, name),
    F("Description", TEXT, description),
    LINKS,
    DECODE_SKIP("Hash"),
    INDEXES,
};
const struct decode_object acl_role_body = OBJECT_OF("ACLRole", struct acl_body, role_fields);

static const struct decode_field method_fields[] = {
    F("Name", STR, id),
    F("Type", STR, type),
    F("DisplayName", TEXT, name),
    F("Description", TEXT, description),
    F("MaxTokenTTL", DURATION, ttl_ns),
    F("TokenLocality", STR, locality),
    F("TokenNameFormat", STR, bind_name),
    F("Config", JSON, config),
    INDEXES,
};
const struct decode_object acl_method_body =
    OBJECT_OF("ACLAuthMethod", struct acl_body, method_fields);

static const struct decode_field bind_vars_fields[] = {
    DECODE_FIELD("Name", STR, struct acl_link, name),
};
static const struct decode_object bind_vars =
    OBJECT_OF("ACLTemplatedPolicyVariables", struct acl_link, bind_vars_fields);

static const struct decode_field binding_fields[] = {
    F("ID", STR, id),
    F("Description", TEXT, description),
    F("AuthMethod", STR, method),
    F("Selector", TEXT, selector),
    F("BindType", STR, type),
    F("BindName", STR, bind_name),
    DECODE_SUB("BindVars", OBJECT, struct acl_body, bind_vars, &bind_vars),
    INDEXES,
};
const struct decode_object acl_binding_body =
    OBJECT_OF("ACLBindingRule", struct acl_body, binding_fields);

bool acl_decode(struct api_req *r,
                const struct decode_object *o,
                const char *noun,
                struct acl_body *out)
{
    struct errmsg e;
    struct decode_memory m = handler_memory(r);
    if (decode_body(&m, r->body, o, out, &e) == 0) {
        if (slice_starts(out->expiration, SLICE_LIT("0001-01-01T00:00:00"))) {
            out->expiration = slice_of(NULL, 0); /* the zero of typed clients' times */
        }
        return true;
    }
    api_reply_error(r, 400, "%s decoding failed: %s", noun, e.text);
    return false;
}

/* ---- links ---- */

/* The id that @l means; empty: nothing has it. */
static struct slice look_up(struct api_req *r, enum reg_acl_kind kind, const struct acl_link *l)
{
    struct reg_acl found;
    const struct acl_builtin_policy *builtin =
        kind == REG_ACL_POLICY ? acl_builtin_policy(l->id.len > 0 ? l->id : l->name) : NULL;
    if (builtin != NULL) {
        return slice_str(builtin->id);
    }
    bool any = l->id.len > 0 ? reg_acl_find(r->reader, kind, l->id, &found)
                             : reg_acl_find_name(r->reader, kind, l->name, &found);
    return any ? api_copy(r, found.id) : slice_of(NULL, 0);
}

/* Is one of the first @n that? */
static bool ids_have(const struct slice *list, unsigned n, struct slice that)
{
    unsigned i = 0;
    while (i < n && !slice_ieq(list[i], that)) {
        i++;
    }
    return i < n;
}

static bool take_ids(struct api_req *r,
                     enum reg_acl_kind kind,
                     const struct decode_array *links,
                     struct reg_list *out)
{
    const struct acl_link *l = links->items;
    struct reg_list_builder lb;
    struct slice *ids = api_alloc(r, (links->n + 1) * sizeof *ids);
    reg_read_begin(r->reader);
    for (unsigned i = 0; i < links->n; i++) {
        ids[i] = look_up(r, kind, &l[i]);
    }
    reg_read_end(r->reader);
    if (links->n == 0) {
        return true;
    }
    reg_list_begin(&lb, api_buf(r));
    for (unsigned i = 0; i < links->n; i++) {
        if (ids[i].len == 0) {
            bool by_id = l[i].id.len > 0;
            struct slice what = by_id ? l[i].id : l[i].name;
            api_reply_error(r, 500, "No such ACL %s with %s \"%.*s\"",
                            kind == REG_ACL_POLICY ? "policy" : "role", by_id ? "ID" : "name",
                            (int)what.len, what.len == 0 ? "" : what.p);
            return false;
        }
        if (!ids_have(ids, i, ids[i])) {
            reg_list_add(&lb, ids[i]);
        }
    }
    *out = reg_list_end(&lb);
    return true;
}

/* Append the names of @l with commas between them, which no name of a datacenter holds. */
static void join(struct buf *b, struct reg_list l)
{
    struct rd it = reg_list_iter(l);
    struct slice s;
    while (reg_list_next(&it, &s)) {
        buf_add_str(b, b->len > 0 ? "," : "");
        buf_add_slice(b, s);
    }
}

static struct slice datacenters_joined(struct api_req *r, struct reg_list l)
{
    struct buf *b = api_buf(r);
    join(b, l);
    return buf_slice(b);
}

static bool refuse_identity(struct api_req *r,
                            const char *kind,
                            struct slice name,
                            const char *noun)
{
    if (name.len == 0) {
        api_reply_error(r, 500, "%s identity is missing the %s name field on this %s",
                        kind[0] == 'S' ? "Service" : "Node", kind[0] == 'S' ? "service" : "node",
                        noun);
    } else {
        api_reply_error(
            r, 500,
            "%s identity \"%.*s\" has an invalid name. Only lower-case letters, digits, '-' "
            "and '_' are allowed",
            kind, (int)name.len, name.p);
    }
    return false;
}

static bool take_services(struct api_req *r,
                          const struct decode_array *in,
                          const char *noun,
                          struct reg_list *out)
{
    const struct service_identity *s = in->items;
    struct reg_list_builder lb;
    if (in->n == 0) {
        return true;
    }
    reg_list_begin(&lb, api_buf(r));
    for (unsigned i = 0; i < in->n; i++) {
        if (!acl_identity_name_ok(s[i].name)) {
            return refuse_identity(r, "Service", s[i].name, noun);
        }
        struct buf *where = api_buf(r);
        bool again = false;
        for (unsigned k = 0; k < in->n; k++) { /* one for each name, with the datacenters of all */
            bool same = slice_eq(s[k].name, s[i].name);
            again = again || (same && k < i);
            if (same && !again) {
                join(where, s[k].datacenters);
            }
        }
        if (!again) {
            reg_list_add(&lb, s[i].name);
            reg_list_add(&lb, buf_slice(where));
        }
    }
    *out = reg_list_end(&lb);
    return true;
}

static bool take_nodes(struct api_req *r,
                       const struct decode_array *in,
                       const char *noun,
                       struct reg_list *out)
{
    const struct node_identity *n = in->items;
    struct reg_list_builder lb;
    if (in->n == 0) {
        return true;
    }
    reg_list_begin(&lb, api_buf(r));
    for (unsigned i = 0; i < in->n; i++) {
        if (!acl_identity_name_ok(n[i].name)) {
            return refuse_identity(r, "Node", n[i].name, noun);
        }
        if (n[i].datacenter.len == 0) {
            api_reply_error(r, 500, "Node identity is missing the datacenter field on this %s",
                            noun);
            return false;
        }
        bool again = false;
        for (unsigned k = 0; k < i && !again; k++) {
            again = slice_eq(n[k].name, n[i].name) && slice_eq(n[k].datacenter, n[i].datacenter);
        }
        if (!again) {
            reg_list_add(&lb, n[i].name);
            reg_list_add(&lb, n[i].datacenter);
        }
    }
    *out = reg_list_end(&lb);
    return true;
}

/* Returns true if the token or role that @r updates has @template with the variable @name. */
static bool template_is_stored(struct api_req *r, struct slice template, struct slice name)
{
    struct reg_acl stored = {.templates = {{NULL, 0}}};
    bool found = false;
    reg_read_begin(r->reader);
    if (r->tail.len > 0 && (reg_acl_find(r->reader, REG_ACL_TOKEN, r->tail, &stored) ||
                            reg_acl_find(r->reader, REG_ACL_ROLE, r->tail, &stored))) {
        struct rd it = reg_list_iter(stored.templates);
        struct slice fields[3]; /* the template, its variable and its datacenters */
        while (!found && reg_list_next(&it, &fields[0]) && reg_list_next(&it, &fields[1]) &&
               reg_list_next(&it, &fields[2])) {
            found = slice_eq(fields[0], template) && slice_eq(fields[1], name);
        }
    }
    reg_read_end(r->reader);
    return found;
}

/* A client that writes a response back changes only the spelling that it knows, so the other one
 * has the stored value. Returns false after a response. */
static bool take_variable(struct api_req *r, const struct templated *t, struct slice *name)
{
    const struct template_variables given =
        t->variables != NULL ? *t->variables : (struct template_variables){0};
    *name = given.name.len > 0 ? given.name : given.lowercase_name;
    if (given.lowercase_name.len == 0 || slice_eq(*name, given.lowercase_name)) {
        return true;
    }
    const bool lowercase_is_stored = template_is_stored(r, t->template, given.lowercase_name);
    if (lowercase_is_stored == template_is_stored(r, t->template, given.name)) {
        api_reply_error(r, 400,
                        "TemplateVariables has different values for \"Name\" and \"name\". "
                        "Send only one of them.");
        return false;
    }
    *name = lowercase_is_stored ? given.name : given.lowercase_name;
    return true;
}

static bool take_templates(struct api_req *r, const struct decode_array *in, struct reg_list *out)
{
    const struct templated *t = in->items;
    struct reg_list_builder lb;
    if (in->n == 0) {
        return true;
    }
    reg_list_begin(&lb, api_buf(r));
    for (unsigned i = 0; i < in->n; i++) {
        const struct acl_template *known = acl_template(t[i].template);
        struct slice name;
        if (!take_variable(r, &t[i], &name)) {
            return false;
        }
        if (known == NULL) {
            api_reply_error(r, 500, "no such ACL templated policy with Name \"%.*s\"",
                            (int)t[i].template.len, t[i].template.len == 0 ? "" : t[i].template.p);
            return false;
        }
        if (!acl_template_takes(known, name)) {
            api_reply_error(r, 500, "validation error for templated policy %s: Name %s",
                            known->name,
                            known->needs_name ? "must be lower-case letters, digits, '-' and '_'"
                                              : "is not a variable of this template");
            return false;
        }
        reg_list_add(&lb, slice_str(known->name));
        reg_list_add(&lb, name);
        reg_list_add(&lb, datacenters_joined(r, t[i].datacenters));
    }
    *out = reg_list_end(&lb);
    return true;
}

bool acl_take_links(struct api_req *r,
                    const struct acl_body *b,
                    const char *noun,
                    struct reg_acl *a)
{
    return take_ids(r, REG_ACL_POLICY, &b->policies, &a->policies) &&
           take_ids(r, REG_ACL_ROLE, &b->roles, &a->roles) &&
           take_services(r, &b->services, noun, &a->services) &&
           take_nodes(r, &b->nodes, noun, &a->nodes) &&
           take_templates(r, &b->templates, &a->templates);
}
