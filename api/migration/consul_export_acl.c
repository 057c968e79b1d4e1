/* Writes the tokens, policies, roles, auth methods and binding rules of an export. */
#include "api/acl/acl_method.h"
#include "api/acl/acl_render.h"
#include "api/migration/consul_export_private.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_replica.h"
#include "registry/acl/acl_rules_translate.h"

bool export_token_secret(const struct exporter *x, struct slice accessor, struct buf *out)
{
    const struct acl_config *acl = x->options->acl;
    struct reg_acl token;
    if (slice_is(accessor, ACL_ANONYMOUS_ID)) {
        buf_add_str(out, "anonymous");
        return true;
    }
    if (!reg_acl_find(x->reader, REG_ACL_TOKEN, accessor, &token)) {
        return false;
    }
    if (acl != NULL && acl->sealer.arg != NULL &&
        acl->sealer.open(acl->sealer.arg, token.id, token.config, out)) {
        return true;
    }
    /* The token may have been created again with another secret since the take-over. */
    const struct slice secret = consul_base_secret(x->options->base, accessor);
    struct reg_acl holder;
    const bool matches =
        acl_find_by_secret(x->reader, secret, &holder) && slice_eq(holder.id, token.id);
    buf_add(out, secret.p, matches ? secret.len : 0);
    return matches;
}

/* Consul refuses all logins with a method of the type kubernetes if its Config has another member
 * than these, or lacks one. Only Rollcall uses the others, such as signing keys. */
static void export_kubernetes_config(const struct exporter *x,
                                     const struct reg_acl *method,
                                     struct json *out)
{
    static const char *const names[] = {"Host", "CACert", "ServiceAccountJWT"};
    json_t *config = acl_method_config(method);
    json_obj(out);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        const char *value = json_string_value(json_object_get(config, names[i]));
        if (value == NULL || value[0] == '\0') {
            export_note(x, x->options->lost, "a Config without Host, CACert or ServiceAccountJWT");
            break;
        }
        json_put_cstr(out, names[i], value);
    }
    json_obj_end(out);
    if (json_object_size(config) > sizeof names / sizeof names[0]) {
        export_note(x, x->options->rollcall_only, "the additional fields in the Config");
    }
    json_decref(config);
}

static int export_object(struct exporter *x,
                         enum consul_record_type type,
                         const struct reg_acl *stored,
                         struct errmsg *e)
{
    unsigned char hash[REG_ACL_HASH];
    struct acl_object object = {.stored = *stored};
    /* A login generates this name, and an older Consul has none for its own logins. */
    if (type == CONSUL_TOKEN && stored->method.len > 0 &&
        x->options->base->version < CONSUL_VERSION(2, 0)) {
        object.stored.name = slice_of(NULL, 0);
    }
    acl_content_hash(&object.stored, hash);
    object.hash = slice_of((const char *)hash, sizeof hash);
    struct buf text = BUF_INIT;
    bool has_secret = true;
    if (type == CONSUL_TOKEN) {
        has_secret = export_token_secret(x, stored->id, &text);
        object.secret = buf_slice(&text);
    } else if (type == CONSUL_POLICY &&
               acl_rules_translate(stored->rules, ACL_RULES_IMPORTED, &text) != 0) {
        export_note(x, x->options->lost, "Rules");
    } else if (type == CONSUL_AUTH_METHOD) {
        /* A method that refuses logins is still as Consul had it. */
        if (slice_is(stored->type, "kubernetes") && !stored->local) {
            export_kubernetes_config(x, stored, &(struct json){.b = &text});
        } else {
            acl_method_show_config(&(struct json){.b = &text}, stored);
        }
        object.stored.config = buf_slice(&text);
    }
    export_record(x, type, acl_schema_of((enum reg_acl_kind)stored->kind), &object);
    x->writer.out->failed = x->writer.out->failed || !buf_ok(&text);
    buf_fini(&text);
    return has_secret
               ? 0
               : err_set(e, E_DENIED,
                         "Consul needs the secret of the token %.*s, but Rollcall has only its "
                         "hash. Delete the token, and create it again after the hand-back",
                         SLICE_ARGS(stored->id));
}

int export_acls(struct exporter *x, struct errmsg *e)
{
    static const struct {
        enum consul_record_type type;
        const char *noun;
    } kinds[REG_ACL_KINDS] = {[REG_ACL_TOKEN] = {CONSUL_TOKEN, "token"},
                              [REG_ACL_POLICY] = {CONSUL_POLICY, "policy"},
                              [REG_ACL_ROLE] = {CONSUL_ROLE, "role"},
                              [REG_ACL_METHOD] = {CONSUL_AUTH_METHOD, "auth method"},
                              [REG_ACL_BINDING] = {CONSUL_BINDING_RULE, "binding rule"}};
    int rc = 0;
    for (unsigned kind = REG_ACL_TOKEN; rc == 0 && kind <= REG_ACL_BINDING; kind++) {
        struct reg_iter all;
        struct reg_acl object;
        reg_acls(x->reader, &all, (enum reg_acl_kind)kind);
        while (rc == 0 && reg_acls_next(&all, &object)) {
            const bool has_name = kind == REG_ACL_POLICY || kind == REG_ACL_ROLE;
            x->subject = (struct export_subject){.noun = kinds[kind].noun,
                                                 .name = has_name ? object.name : object.id};
            if (kind != REG_ACL_POLICY || acl_builtin_policy(object.id) == NULL) {
                rc = export_object(x, kinds[kind].type, &object, e);
            }
        }
        reg_iter_end(&all);
    }
    return rc;
}
