/* The fields are those of api/consul.md 9.1. A link is stored and moved as an ID.
 * Responses add the current name, and omit a link to a deleted object. */
#include "api/acl/acl_render.h"

#include "api/acl/acl_body.h"
#include "api/acl/acl_method.h"
#include "registry/acl/acl_builtin.h"

#define FIELD SCHEMA_FIELD
#define OMIT_EMPTY SCHEMA_OMIT_EMPTY

#define SCHEMA_RECORD struct schema_tuple
static const struct schema_field id_schema[] = {FIELD("ID", TEXT, item[0], 0), SCHEMA_END};

static const struct schema_field link_schema[] = {
    FIELD("ID", TEXT, item[0], 0),
    FIELD("Name", TEXT, item[1], 0),
    SCHEMA_END,
};

static const struct schema_field service_identity_schema[] = {
    FIELD("ServiceName", TEXT, item[0], 0),
    FIELD("Datacenters", NAMES, item[1], OMIT_EMPTY),
    SCHEMA_END,
};

static const struct schema_field node_identity_schema[] = {
    FIELD("NodeName", TEXT, item[0], 0),
    FIELD("Datacenter", TEXT, item[1], 0),
    SCHEMA_END,
};

/* Consul returns `name`, and the manual also shows `Name`. */
static const struct schema_field variables_schema[] = {
    FIELD("Name", TEXT, item[1], 0),
    FIELD("name", TEXT, item[1], 0),
    SCHEMA_END,
};

static const struct schema_field templated_policy_schema[] = {
    FIELD("TemplateName", TEXT, item[0], 0),
    SCHEMA_ROW("TemplateVariables", OBJECT, OMIT_EMPTY, .nested = variables_schema),
    FIELD("Datacenters", NAMES, item[2], OMIT_EMPTY),
    SCHEMA_END,
};

#undef SCHEMA_RECORD
#define SCHEMA_RECORD struct acl_object
#define LINKS(key, ids, links)                                                                   \
    FIELD(key, TUPLES, links, OMIT_EMPTY | SCHEMA_NOT_MOVED, .nested = link_schema, .width = 2), \
        FIELD(key, TUPLES, ids, SCHEMA_NOT_SHOWN, .nested = id_schema, .width = 1)
#define IDENTITIES                                                                                \
    FIELD("ServiceIdentities", TUPLES, stored.services, OMIT_EMPTY,                               \
          .nested = service_identity_schema, .width = 2),                                         \
        FIELD("NodeIdentities", TUPLES, stored.nodes, OMIT_EMPTY, .nested = node_identity_schema, \
              .width = 2),                                                                        \
        FIELD("TemplatedPolicies", TUPLES, stored.templates, OMIT_EMPTY,                          \
              .nested = templated_policy_schema, .width = 3, .since = CONSUL_VERSION(1, 17))
#define LAST_ROWS                                                                           \
    SCHEMA_INDEXES(stored.create_index, stored.modify_index), SCHEMA_INTERNAL(stored.kind), \
        SCHEMA_END

static const struct schema_field token_schema[] = {
    FIELD("AccessorID", TEXT, stored.id, 0),
    FIELD("SecretID", TEXT, secret, OMIT_EMPTY),
    FIELD("Name", TEXT, stored.name, OMIT_EMPTY, .since = CONSUL_VERSION(2, 0)),
    FIELD("Description", TEXT, stored.description, 0),
    LINKS("Policies", stored.policies, policy_links),
    LINKS("Roles", stored.roles, role_links),
    IDENTITIES,
    FIELD("Local", BOOL, stored.local, 0),
    FIELD("AuthMethod", TEXT, stored.method, OMIT_EMPTY),
    FIELD("ExpirationTime", TIME, stored.expires_ns, OMIT_EMPTY),
    FIELD("CreateTime", TIME, stored.created_ns, 0),
    FIELD("Hash", BYTES, hash, SCHEMA_NOT_MOVED), /* Consul computes it for a token */
    SCHEMA_INTERNAL(stored.secret),
    SCHEMA_INTERNAL(stored.config),
    LAST_ROWS,
};

static const struct schema_field policy_schema[] = {
    FIELD("ID", TEXT, stored.id, SCHEMA_REQUIRED),
    FIELD("Name", TEXT, stored.name, SCHEMA_REQUIRED),
    FIELD("Description", TEXT, stored.description, 0),
    FIELD("Rules", TEXT, stored.rules, SCHEMA_NOT_IN_LIST),
    FIELD("Datacenters", STRINGS, stored.datacenters, SCHEMA_NOT_IN_LIST | OMIT_EMPTY),
    FIELD("Datacenters",
          STRINGS,
          stored.datacenters,
          SCHEMA_NOT_IN_DETAIL | SCHEMA_NOT_MOVED,
          .empty = "null"),
    FIELD("Hash", BYTES, hash, 0), /* Consul caches the parsed rules by it */
    LAST_ROWS,
};

static const struct schema_field role_schema[] = {
    FIELD("ID", TEXT, stored.id, SCHEMA_REQUIRED),
    FIELD("Name", TEXT, stored.name, SCHEMA_REQUIRED),
    FIELD("Description", TEXT, stored.description, 0),
    LINKS("Policies", stored.policies, policy_links),
    IDENTITIES,
    FIELD("Hash", BYTES, hash, 0),
    LAST_ROWS,
};

static const struct schema_field method_schema[] = {
    FIELD("Name", TEXT, stored.id, SCHEMA_REQUIRED),
    FIELD("Type", TEXT, stored.type, 0),
    FIELD("DisplayName", TEXT, stored.name, OMIT_EMPTY),
    FIELD("Description", TEXT, stored.description, OMIT_EMPTY),
    FIELD("MaxTokenTTL", DURATION, stored.ttl_ns, OMIT_EMPTY),
    FIELD("TokenLocality", TEXT, stored.locality, OMIT_EMPTY),
    FIELD("TokenNameFormat", TEXT, stored.bind_name, OMIT_EMPTY, .since = CONSUL_VERSION(2, 0)),
    FIELD("Config", JSON, stored.config, SCHEMA_NOT_IN_LIST, .empty = "{}"),
    SCHEMA_INTERNAL(stored.local),
    LAST_ROWS,
};

static const struct schema_field binding_rule_schema[] = {
    FIELD("ID", TEXT, stored.id, SCHEMA_REQUIRED),
    FIELD("Description", TEXT, stored.description, 0),
    FIELD("AuthMethod", TEXT, stored.method, SCHEMA_REQUIRED),
    FIELD("Selector", TEXT, stored.selector, 0),
    FIELD("BindType", TEXT, stored.type, 0),
    FIELD("BindName", TEXT, stored.bind_name, 0),
    FIELD("BindVars", JSON, stored.config, OMIT_EMPTY, .since = CONSUL_VERSION(1, 17)),
    LAST_ROWS,
};

const struct schema_field *acl_schema_of(enum reg_acl_kind kind)
{
    static const struct schema_field *const tables[REG_ACL_KINDS] = {
        [REG_ACL_TOKEN] = token_schema,
        [REG_ACL_POLICY] = policy_schema,
        [REG_ACL_ROLE] = role_schema,
        [REG_ACL_METHOD] = method_schema,
        [REG_ACL_BINDING] = binding_rule_schema};
    return kind < REG_ACL_KINDS ? tables[kind] : NULL;
}

static struct reg_list acl_render_links(struct reg_reader *rd,
                                        enum reg_acl_kind kind,
                                        struct reg_list ids,
                                        struct buf *storage)
{
    struct reg_list_builder links;
    struct slice id;
    reg_list_begin(&links, storage);
    for (struct rd all = reg_list_iter(ids); reg_list_next(&all, &id);) {
        struct reg_acl target;
        const struct acl_builtin_policy *builtin =
            kind == REG_ACL_POLICY ? acl_builtin_policy(id) : NULL;
        if (builtin != NULL || reg_acl_find(rd, kind, id, &target)) {
            reg_list_add(&links, id);
            reg_list_add(&links, builtin != NULL ? slice_str(builtin->name) : target.name);
        }
    }
    return reg_list_end(&links);
}

static void acl_render_members(struct json *j,
                               struct reg_reader *rd,
                               const struct reg_acl *a,
                               struct slice secret,
                               enum schema_purpose purpose)
{
    const struct schema_field *table = acl_schema_of((enum reg_acl_kind)a->kind);
    unsigned char hash[REG_ACL_HASH];
    struct buf policies = BUF_INIT;
    struct buf roles = BUF_INIT;
    struct buf config = BUF_INIT;
    acl_content_hash(a, hash);
    struct acl_object object = {
        .stored = *a,
        .secret = slice_is(a->id, ACL_ANONYMOUS_ID) ? SLICE_LIT("anonymous") : secret,
        .hash = slice_of((const char *)hash, sizeof hash),
        .policy_links = acl_render_links(rd, REG_ACL_POLICY, a->policies, &policies),
        .role_links = acl_render_links(rd, REG_ACL_ROLE, a->roles, &roles)};
    if (a->kind == REG_ACL_METHOD && purpose == SCHEMA_FOR_DETAIL) {
        acl_method_show_config(&(struct json){.b = &config}, a);
        object.stored.config = buf_slice(&config);
    }
    if (!buf_ok(&policies) || !buf_ok(&roles) || !buf_ok(&config)) {
        j->b->failed = true;
    } else if (table != NULL) {
        schema_render_members(j, table, &object, purpose);
    }
    buf_fini(&policies);
    buf_fini(&roles);
    buf_fini(&config);
}

void acl_render_token(struct json *j,
                      struct reg_reader *rd,
                      const struct reg_acl *a,
                      struct slice secret)
{
    acl_render_members(j, rd, a, secret, SCHEMA_FOR_DETAIL);
}

void acl_render(struct json *j,
                struct reg_reader *rd,
                const struct reg_acl *a,
                struct slice secret,
                bool brief)
{
    json_obj(j);
    acl_render_members(j, rd, a, secret, brief ? SCHEMA_FOR_LIST : SCHEMA_FOR_DETAIL);
    json_obj_end(j);
}
