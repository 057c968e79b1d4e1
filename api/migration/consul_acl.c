/* Converts tokens, policies, roles, auth methods and binding rules.
 *
 * The import may remove permissions, and reports that. It never adds any: a policy whose rules
 * Rollcall cannot read might deny something, so it fails the import. */
#include "api/acl/acl_method.h"
#include "api/acl/acl_render.h"
#include "api/acl/acl_spelling.h"
#include "api/migration/consul_import_private.h"
#include "base/hash.h"
#include "registry/acl/acl_book.h"
#include "registry/acl/acl_builtin.h"

enum { LEGACY_SYNTAX = 1 }; /* of a policy, until Consul 1.14 */

static struct acl_object acl_import_read(struct consul_import *import,
                                         const struct msgpack_value *record,
                                         enum reg_acl_kind kind)
{
    struct acl_object object = {.stored.kind = (uint8_t)kind};
    fields_read(&import->fields, record, acl_schema_of(kind), &object);
    const bool has_name = kind == REG_ACL_POLICY || kind == REG_ACL_ROLE;
    import->pass.record_name = has_name ? object.stored.name : object.stored.id;
    return object;
}

static int acl_import_add(struct consul_import *import, const struct reg_acl *object)
{
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_acl(import->pass.builder, object);
}

/* ---- links ---- */

/* Each of these returns false if Rollcall cannot use @link. */

static bool acl_import_service_identity(struct schema_tuple *link)
{
    return acl_identity_name_ok(link->item[0]);
}

static bool acl_import_node_identity(struct schema_tuple *link)
{
    return acl_identity_name_ok(link->item[0]) && link->item[1].len > 0;
}

static bool acl_import_templated_policy(struct schema_tuple *link)
{
    const struct acl_template *template = acl_template(link->item[0]);
    link->item[0] = template != NULL ? slice_str(template->name) : link->item[0];
    return template != NULL && acl_template_takes(template, link->item[1]);
}

static void acl_import_filter(struct consul_import *import,
                              struct reg_list *links,
                              unsigned width,
                              bool (*accept)(struct schema_tuple *link))
{
    struct buf storage = BUF_INIT;
    struct reg_list_builder kept;
    struct schema_tuple link;
    reg_list_begin(&kept, &storage);
    for (struct rd all = reg_list_iter(*links); schema_next_tuple(&all, width, &link);) {
        if (!accept(&link)) {
            consul_report_drop(&import->pass.report, CONSUL_DROP_ACL_LINKS,
                               "\"%.*s\" in the token or role %.*s", SLICE_ARGS(link.item[0]),
                               SLICE_ARGS(import->pass.record_name));
            continue;
        }
        for (unsigned i = 0; i < width; i++) {
            reg_list_add(&kept, link.item[i]);
        }
    }
    *links = fields_keep_list(&import->fields, &kept);
}

static void acl_import_links(struct consul_import *import, struct reg_acl *object)
{
    acl_import_filter(import, &object->services, 2, acl_import_service_identity);
    acl_import_filter(import, &object->nodes, 2, acl_import_node_identity);
    acl_import_filter(import, &object->templates, 3, acl_import_templated_policy);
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
    const struct acl_object object = acl_import_read(import, record, REG_ACL_TOKEN);
    const struct slice secret = object.secret;
    struct reg_acl token = object.stored;
    unsigned char hash[REG_ACL_HASH];
    if (field_bytes(f, record, "Rules").len > 0 || token.id.len == 0) {
        consul_report_drop(&pass->report, CONSUL_DROP_LEGACY_ACL, "\"%.*s\" (accessor: %.*s)",
                           SLICE_ARGS(token.description),
                           SLICE_ARGS(token.id.len > 0 ? token.id : SLICE_LIT("none")));
        return import_check_fields(import);
    }
    if (secret.len == 0) {
        fields_reject(f, "SecretID");
    }
    (void)hash_map_put(&pass->tokens, acl_import_hash(import, secret, hash), pass->accessors.len);
    buf_put_bytes(&pass->accessors, token.id);
    if (pass->tokens.failed || !buf_ok(&pass->accessors)) {
        return E_NOMEM;
    }
    token.secret = slice_of((const char *)hash, sizeof hash);
    token.config = acl_import_seal(import, token.id, secret);
    acl_import_links(import, &token);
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
    struct reg_acl policy = acl_import_read(import, record, REG_ACL_POLICY).stored;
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
    struct reg_acl role = acl_import_read(import, record, REG_ACL_ROLE).stored;
    acl_import_links(import, &role);
    return acl_import_add(import, &role);
}

/* ---- logins ---- */

/* A method that cannot be used is imported too, because deleting it would delete its tokens. */
int import_auth_method(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct decode_memory memory = fields_memory(f);
    struct reg_acl method = acl_import_read(import, record, REG_ACL_METHOD).stored;
    struct errmsg cause;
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
    struct reg_acl rule = acl_import_read(import, record, REG_ACL_BINDING).stored;
    if (field_bytes(f, field_map(f, record, "BindVars"), "Name").len == 0) {
        rule.config = slice_of(NULL, 0);
    }
    return acl_import_add(import, &rule);
}
