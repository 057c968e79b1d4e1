/* Converts tokens, policies, roles, auth methods and binding rules.
 *
 * The import may remove permissions, and reports that. It never adds any: a policy whose rules
 * Rollcall cannot read might deny something, so it fails the import. */
#include "api/acl/acl_method.h"
#include "api/acl/acl_spelling.h"
#include "api/migration/consul_import_private.h"
#include "base/hash.h"
#include "registry/acl/acl_book.h"
#include "registry/acl/acl_builtin.h"

enum { LEGACY_SYNTAX = 1 }; /* of a policy, until Consul 1.14 */

static struct reg_acl acl_import_common(struct fields *f,
                                        const struct msgpack_value *record,
                                        enum reg_acl_kind kind,
                                        const char *id_field)
{
    return (struct reg_acl){
        .kind = (uint8_t)kind,
        .id = field_required(f, record, id_field),
        .description = field_bytes(f, record, "Description"),
        .create_index = field_u64(f, record, "CreateIndex"),
        .modify_index = field_u64(f, record, "ModifyIndex"),
    };
}

static int acl_import_add(struct consul_import *import, const struct reg_acl *object)
{
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_acl(import->pass.builder, object);
}

/* ---- links ---- */

/* Adds the strings of one link to @list. Returns false if Rollcall cannot use the link. */
typedef bool add_link_fn(struct fields *f,
                         const struct msgpack_value *link,
                         struct reg_list_builder *list);

/* A link's Name is outdated after a rename, so only its ID counts. */
static bool acl_import_id_link(struct fields *f,
                               const struct msgpack_value *link,
                               struct reg_list_builder *list)
{
    reg_list_add(list, field_bytes(f, link, "ID"));
    return true;
}

static struct slice acl_import_datacenters(struct fields *f, const struct msgpack_value *link)
{
    struct buf joined = BUF_INIT;
    struct slice name;
    for (struct rd names = reg_list_iter(field_strings(f, link, "Datacenters"));
         reg_list_next(&names, &name);) {
        buf_add_str(&joined, joined.len > 0 ? "," : "");
        buf_add_slice(&joined, name);
    }
    return fields_keep(f, &joined);
}

static bool acl_import_service_identity(struct fields *f,
                                        const struct msgpack_value *link,
                                        struct reg_list_builder *list)
{
    const struct slice name = field_bytes(f, link, "ServiceName");
    if (!acl_identity_name_ok(name)) {
        return false;
    }
    reg_list_add(list, name);
    reg_list_add(list, acl_import_datacenters(f, link));
    return true;
}

static bool acl_import_node_identity(struct fields *f,
                                     const struct msgpack_value *link,
                                     struct reg_list_builder *list)
{
    const struct slice name = field_bytes(f, link, "NodeName");
    const struct slice datacenter = field_bytes(f, link, "Datacenter");
    if (!acl_identity_name_ok(name) || datacenter.len == 0) {
        return false;
    }
    reg_list_add(list, name);
    reg_list_add(list, datacenter);
    return true;
}

static bool acl_import_templated_policy(struct fields *f,
                                        const struct msgpack_value *link,
                                        struct reg_list_builder *list)
{
    const struct acl_template *template = acl_template(field_bytes(f, link, "TemplateName"));
    const struct slice name = field_bytes(f, field_map(f, link, "TemplateVariables"), "Name");
    if (template == NULL || !acl_template_takes(template, name)) {
        return false;
    }
    reg_list_add(list, slice_str(template->name));
    reg_list_add(list, name);
    reg_list_add(list, acl_import_datacenters(f, link));
    return true;
}

static struct reg_list acl_import_list(struct consul_import *import,
                                       const struct msgpack_value *record,
                                       const char *name,
                                       add_link_fn *add)
{
    struct fields *f = &import->fields;
    const struct msgpack_value *links = field_array(f, record, name);
    struct buf storage = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &storage);
    for (const struct msgpack_value *link = NULL; (link = msgpack_next(links, link)) != NULL;) {
        import->pass.report.dropped[CONSUL_DROP_ACL_LINKS] += !add(f, link, &list);
    }
    return fields_keep_list(f, &list);
}

static void acl_import_links(struct consul_import *import,
                             const struct msgpack_value *record,
                             struct reg_acl *object)
{
    object->policies = acl_import_list(import, record, "Policies", acl_import_id_link);
    object->roles = acl_import_list(import, record, "Roles", acl_import_id_link);
    object->services =
        acl_import_list(import, record, "ServiceIdentities", acl_import_service_identity);
    object->nodes = acl_import_list(import, record, "NodeIdentities", acl_import_node_identity);
    object->templates =
        acl_import_list(import, record, "TemplatedPolicies", acl_import_templated_policy);
}

/* ---- tokens ---- */

/* Writes the salted hash of @secret to @hash, and returns the key for pass.tokens. */
static uint64_t acl_import_hash(const struct consul_import *import,
                                struct slice secret,
                                unsigned char hash[REG_ACL_HASH])
{
    acl_secret_hash(slice_of(import->salt, sizeof import->salt), secret, hash);
    return hash64(HASH64_INIT, slice_of((const char *)hash, REG_ACL_HASH));
}

struct slice import_find_accessor(const struct consul_import *import, struct slice secret)
{
    unsigned char hash[REG_ACL_HASH];
    const uint64_t *offset =
        hash_map_find(&import->pass.tokens, acl_import_hash(import, secret, hash));
    if (offset == NULL) {
        return slice_of(NULL, 0);
    }
    struct rd accessors = rd_of(buf_slice(&import->pass.accessors));
    (void)rd_raw(&accessors, *offset); /* skips the earlier accessors */
    return rd_bytes(&accessors);
}

static struct slice acl_import_seal(struct consul_import *import,
                                    struct slice accessor,
                                    struct slice secret)
{
    const struct acl_config *acl = import->options.acl;
    struct buf sealed = BUF_INIT;
    if (acl != NULL && acl->sealer.arg != NULL && secret.len <= ACL_SECRET_MAX &&
        !slice_is(accessor, ACL_ANONYMOUS_ID)) {
        (void)acl->sealer.seal(acl->sealer.arg, accessor, secret, &sealed); /* else only the hash */
    }
    return fields_keep(&import->fields, &sealed);
}

int import_token(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    struct import_pass *pass = &import->pass;
    if (field_bytes(f, record, "Rules").len > 0 || field_bytes(f, record, "AccessorID").len == 0) {
        pass->report.dropped[CONSUL_DROP_LEGACY_ACL]++;
        return import_check_fields(import);
    }
    unsigned char hash[REG_ACL_HASH];
    const struct slice secret = field_required(f, record, "SecretID");
    struct reg_acl token = acl_import_common(f, record, REG_ACL_TOKEN, "AccessorID");
    pass->record_name = token.id;
    (void)hash_map_put(&pass->tokens, acl_import_hash(import, secret, hash), pass->accessors.len);
    buf_put_bytes(&pass->accessors, token.id);
    if (pass->tokens.failed || !buf_ok(&pass->accessors)) {
        return E_NOMEM;
    }
    token.secret = slice_of((const char *)hash, sizeof hash);
    token.config = acl_import_seal(import, token.id, secret);
    token.name = field_bytes(f, record, "Name");
    token.local = field_bool(f, record, "Local");
    token.method = field_bytes(f, record, "AuthMethod");
    token.created_ns = field_time_ns(f, record, "CreateTime");
    token.expires_ns = field_time_ns(f, record, "ExpirationTime");
    acl_import_links(import, record, &token);
    return acl_import_add(import, &token);
}

int import_acl_system(struct consul_import *import)
{
    const struct import_pass *pass = &import->pass;
    if (pass->tokens.len == 0 && pass->bootstrap_index == 0) {
        return 0;
    }
    const struct reg_acl system = {.kind = REG_ACL_SYSTEM,
                                   .id = SLICE_LIT("system"),
                                   .secret = slice_of(import->salt, sizeof import->salt),
                                   .create_index = pass->bootstrap_index,
                                   .modify_index = pass->bootstrap_index};
    return snapshot_builder_acl(pass->builder, &system);
}

/* ---- policies and roles ---- */

static int acl_import_rules(struct consul_import *import, struct reg_acl *policy)
{
    struct buf storage = BUF_INIT;
    struct slice rules = policy->rules;
    const int rc = acl_accept_imported_rules(&rules, &storage, &import->pass.error);
    if (rc != 0) {
        err_prefix(&import->pass.error, "correct this policy in Consul and save another snapshot");
    } else if (!slice_eq(rules, policy->rules)) {
        policy->rules = fields_keep(&import->fields, &storage);
        consul_report_warn(&import->pass.report,
                           "The rules of the policy \"%.*s\" were converted to the standard "
                           "spelling. Review them: in Consul, an access level with capitals never "
                           "overrides a rule of another policy",
                           SLICE_ARGS(policy->name));
    }
    buf_fini(&storage);
    return rc;
}

int import_policy(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    struct reg_acl policy = acl_import_common(f, record, REG_ACL_POLICY, "ID");
    policy.name = field_required(f, record, "Name");
    policy.rules = field_bytes(f, record, "Rules");
    policy.datacenters = field_strings(f, record, "Datacenters");
    import->pass.record_name = policy.name;
    if (acl_builtin_policy(policy.id) != NULL) {
        return import_check_fields(import); /* Rollcall has them without a record */
    }
    if (field_i64(f, record, "Syntax") == LEGACY_SYNTAX) {
        return err_set(&import->pass.error, E_UNSUPPORTED,
                       "the policy has the legacy syntax; translate it with `consul acl "
                       "translate-rules` and save another snapshot");
    }
    const int rc = acl_import_rules(import, &policy);
    return rc != 0 ? rc : acl_import_add(import, &policy);
}

int import_role(struct consul_import *import, const struct msgpack_value *record)
{
    struct reg_acl role = acl_import_common(&import->fields, record, REG_ACL_ROLE, "ID");
    role.name = field_required(&import->fields, record, "Name");
    import->pass.record_name = role.name;
    acl_import_links(import, record, &role);
    return acl_import_add(import, &role);
}

/* ---- logins ---- */

/* A method that cannot be used is imported too, because deleting it would delete its tokens. */
int import_auth_method(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct decode_memory memory = fields_memory(f);
    struct reg_acl method = acl_import_common(f, record, REG_ACL_METHOD, "Name");
    struct errmsg cause;
    import->pass.record_name = method.id;
    method.name = field_bytes(f, record, "DisplayName");
    method.type = field_bytes(f, record, "Type");
    method.ttl_ns = field_duration_ns(f, record, "MaxTokenTTL");
    method.locality = field_bytes(f, record, "TokenLocality");
    method.bind_name = field_bytes(f, record, "TokenNameFormat");
    if (field_map(f, record, "Config") != NULL) {
        method.config = field_json(f, record, "Config");
    }
    if (method.ttl_ns < 0) {
        fields_reject(f, "MaxTokenTTL");
    }
    if (acl_method_take_config(&memory, &method, &cause) != 0 ||
        acl_method_check(&memory, &method, &cause) != 0) {
        method.local = true; /* a login might ignore a restriction in the Config */
        consul_report_warn(&import->pass.report,
                           "Logins with the auth method \"%.*s\" fail until it is updated or "
                           "replaced; its tokens remain valid. %s",
                           SLICE_ARGS(method.id), cause.text);
    }
    return acl_import_add(import, &method);
}

int import_binding_rule(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    struct reg_acl rule = acl_import_common(f, record, REG_ACL_BINDING, "ID");
    import->pass.record_name = rule.id;
    rule.method = field_required(f, record, "AuthMethod");
    rule.selector = field_bytes(f, record, "Selector");
    rule.type = field_bytes(f, record, "BindType");
    rule.bind_name = field_bytes(f, record, "BindName");
    if (field_bytes(f, field_map(f, record, "BindVars"), "Name").len > 0) {
        rule.config = field_json(f, record, "BindVars");
    }
    return acl_import_add(import, &rule);
}
