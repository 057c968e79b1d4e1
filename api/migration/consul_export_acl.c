/* Writes the tokens, policies, roles, auth methods and binding rules of an export. */
#include <openssl/sha.h>

#include "api/acl/acl_method.h"
#include "api/migration/consul_export_private.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_object.h"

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
    struct reg_acl system;
    unsigned char hash[REG_ACL_HASH];
    if (secret.len == 0 || !reg_acl_find(x->reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system)) {
        return false;
    }
    acl_secret_hash(system.secret, secret, hash);
    const bool matches = slice_eq(token.secret, slice_of((const char *)hash, sizeof hash));
    buf_add(out, secret.p, matches ? secret.len : 0);
    return matches;
}

/* ---- links ---- */

static void export_id_links(struct msgpack_writer *w, const char *key, struct reg_list ids)
{
    struct slice id;
    pack_array(w, key);
    for (struct rd all = reg_list_iter(ids); reg_list_next(&all, &id);) {
        pack_map(w, NULL);
        pack_bytes(w, "ID", id);
        pack_end(w);
    }
    pack_end(w);
}

static void export_datacenters(struct msgpack_writer *w, struct slice joined)
{
    if (joined.len == 0) {
        return;
    }
    pack_array(w, "Datacenters");
    while (joined.len > 0) {
        const char *comma = memchr(joined.p, ',', joined.len);
        const size_t len = comma == NULL ? joined.len : (size_t)(comma - joined.p);
        pack_bytes(w, NULL, slice_of(joined.p, len));
        joined = slice_from(joined, comma == NULL ? len : len + 1);
    }
    pack_end(w);
}

static void export_links(struct msgpack_writer *w, const struct reg_acl *object)
{
    struct slice name;
    struct slice variable;
    struct slice datacenters;
    export_id_links(w, "Policies", object->policies);
    export_pairs(w, "NodeIdentities", object->nodes, "NodeName", "Datacenter");
    pack_array(w, "ServiceIdentities");
    for (struct rd all = reg_list_iter(object->services);
         reg_list_next(&all, &name) && reg_list_next(&all, &datacenters);) {
        pack_map(w, NULL);
        pack_bytes(w, "ServiceName", name);
        export_datacenters(w, datacenters);
        pack_end(w);
    }
    pack_end(w);
    pack_array(w, "TemplatedPolicies"); /* since Consul 1.17 */
    for (struct rd all = reg_list_iter(object->templates); reg_list_next(&all, &name) &&
                                                           reg_list_next(&all, &variable) &&
                                                           reg_list_next(&all, &datacenters);) {
        pack_map(w, NULL);
        pack_bytes(w, "TemplateName", name);
        pack_map(w, "TemplateVariables");
        pack_bytes(w, "Name", variable);
        pack_end(w);
        export_datacenters(w, datacenters);
        pack_end(w);
    }
    pack_end(w);
}

/* ---- objects ---- */

/* Consul caches parsed policies by this value, so it must differ whenever the content does. */
static void export_hash(struct msgpack_writer *w, const struct reg_acl *object)
{
    struct buf record = BUF_INIT;
    unsigned char digest[SHA256_DIGEST_LENGTH];
    reg_acl_encode(&record, object);
    (void)SHA256((const unsigned char *)record.p, record.len, digest); /* it returns @digest */
    pack_bytes(w, "Hash", slice_of((const char *)digest, sizeof digest));
    w->out->failed = w->out->failed || !buf_ok(&record);
    buf_fini(&record);
}

static int export_token(struct exporter *x, const struct reg_acl *token, struct errmsg *e)
{
    struct msgpack_writer *w = &x->writer;
    struct buf secret = BUF_INIT;
    const bool known = export_token_secret(x, token->id, &secret) && buf_ok(&secret);
    pack_bytes(w, "AccessorID", token->id);
    pack_bytes(w, "SecretID", buf_slice(&secret));
    pack_bool(w, "Local", token->local);
    pack_bytes(w, "AuthMethod", token->method);
    pack_time(w, "CreateTime", token->created_ns);
    if (token->expires_ns != 0) {
        pack_time(w, "ExpirationTime", token->expires_ns);
    }
    export_id_links(w, "Roles", token->roles);
    export_links(w, token);
    buf_fini(&secret);
    return known ? 0
                 : err_set(e, E_DENIED,
                           "Consul needs the secret of the token %.*s, but Rollcall has only its "
                           "hash. Delete the token, and create it again after the hand-back",
                           SLICE_ARGS(token->id));
}

static void export_config(struct msgpack_writer *w, const char *key, const struct reg_acl *object)
{
    json_t *config = acl_method_config(object);
    if (json_object_size(config) > 0) {
        pack_json(w, key, config);
    }
    json_decref(config);
}

static void export_login_object(struct msgpack_writer *w, const struct reg_acl *object)
{
    if (object->kind == REG_ACL_METHOD) {
        pack_bytes(w, "Name", object->id);
        pack_bytes(w, "DisplayName", object->name);
        pack_bytes(w, "Type", object->type);
        pack_i64(w, "MaxTokenTTL", object->ttl_ns);
        pack_bytes(w, "TokenLocality", object->locality);
        export_config(w, "Config", object);
        return;
    }
    pack_bytes(w, "ID", object->id);
    pack_bytes(w, "AuthMethod", object->method);
    pack_bytes(w, "Selector", object->selector);
    pack_bytes(w, "BindType", object->type);
    pack_bytes(w, "BindName", object->bind_name);
    export_config(w, "BindVars", object);
}

static int export_object(struct exporter *x,
                         enum consul_record_type type,
                         const struct reg_acl *object,
                         struct errmsg *e)
{
    struct msgpack_writer *w = export_begin(x, type, object->create_index, object->modify_index);
    int rc = 0;
    pack_bytes(w, "Description", object->description);
    if (type == CONSUL_TOKEN) {
        rc = export_token(x, object, e);
    } else if (type == CONSUL_POLICY || type == CONSUL_ROLE) {
        pack_bytes(w, "ID", object->id);
        pack_bytes(w, "Name", object->name);
        export_hash(w, object);
        if (type == CONSUL_POLICY) {
            pack_bytes(w, "Rules", object->rules);
            pack_strings(w, "Datacenters", object->datacenters);
        } else {
            export_links(w, object);
        }
    } else {
        export_login_object(w, object);
    }
    pack_end(w);
    return rc;
}

int export_acls(struct exporter *x, struct errmsg *e)
{
    static const enum consul_record_type types[REG_ACL_KINDS] = {
        [REG_ACL_TOKEN] = CONSUL_TOKEN,
        [REG_ACL_POLICY] = CONSUL_POLICY,
        [REG_ACL_ROLE] = CONSUL_ROLE,
        [REG_ACL_METHOD] = CONSUL_AUTH_METHOD,
        [REG_ACL_BINDING] = CONSUL_BINDING_RULE};
    int rc = 0;
    for (unsigned kind = REG_ACL_TOKEN; rc == 0 && kind <= REG_ACL_BINDING; kind++) {
        struct reg_iter all;
        struct reg_acl object;
        reg_acls(x->reader, &all, (enum reg_acl_kind)kind);
        while (rc == 0 && reg_acls_next(&all, &object)) {
            if (kind != REG_ACL_POLICY || acl_builtin_policy(object.id) == NULL) {
                rc = export_object(x, types[kind], &object, e);
            }
        }
        reg_iter_end(&all);
    }
    return rc;
}
