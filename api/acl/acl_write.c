/* Policies, roles, auth methods and binding rules: PUT without an id makes one, with an id replaces
 * all of it. */
#include "api/acl/acl_write.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "api/acl/acl_method.h"
#include "api/acl/acl_spelling.h"
#include "api/acl/handlers.h"
#include "base/encoding.h"
#include "base/rand.h"
#include "base/text/json_emit.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_replica.h"
#include "registry/acl/acl_rules.h"
#include "registry/feature.h"

struct slice acl_new_id(struct api_req *r)
{
    char *id = api_alloc(r, UUID_LEN + 1);
    uuid_make(id);
    return slice_of(id, UUID_LEN);
}

/* ---- proposing ---- */

/* What the answer will show; api_req.user. */
struct written {
    enum reg_acl_kind kind;
    struct slice id;
    struct slice secret;
    bool named;
};

static void reply_object(struct api_req *r, const struct written *w)
{
    struct reg_acl a;
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    reg_read_begin(r->reader);
    bool found = reg_acl_find(r->reader, w->kind, w->id, &a);
    if (found && w->kind == REG_ACL_TOKEN) {
        json_obj(&j);
        if (w->named) {
            json_emit(&j, "ID:?", J(w->secret));
        }
        acl_render_token(&j, r->reader, &a, w->secret);
        json_obj_end(&j);
    } else if (found) {
        acl_render(&j, r->reader, &a, w->secret, false);
    }
    reg_read_end(r->reader);
    if (found) {
        api_reply_json(r, buf_slice(b));
    } else {
        api_reply_error(r, 500, "The ACL object was written, but a concurrent request deleted it");
    }
}

static void on_written(struct api_req *r, int status, const struct reg_result *result)
{
    if (status == 0 && result->status != 0 && strcmp(result->text, REG_ACL_CONFLICT) == 0) {
        api_reply_error(r, 409, REG_ACL_CONFLICT);
    } else if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
    } else {
        reply_object(r, r->user);
    }
}

/* What the log and the audit trail say of it: the path does not name what is new. */
static void tell(struct api_req *r, const struct reg_acl *a)
{
    static const char *const keys[REG_ACL_KINDS] = {
        [REG_ACL_TOKEN] = "token_accessor",
        [REG_ACL_POLICY] = "policy",
        [REG_ACL_ROLE] = "role",
        [REG_ACL_METHOD] = "auth_method",
        [REG_ACL_BINDING] = "binding_rule",
    };
    api_log_as(r, "Changed ACLs", keys[a->kind], a->id);
}

/* Applies ?cas and ?cas-hash to the update @op. A Hash is equal in all datacenters, and an index is
 * not. The state machine repeats the comparison with the index. Returns false after a response. */
static bool acl_write_apply_condition(struct api_req *r, struct reg_acl_op *op)
{
    struct slice index_text;
    struct slice wanted_hash;
    uint64_t index = 0;
    const bool has_index = api_param(r, "cas", &index_text);
    const bool has_hash = api_param(r, "cas-hash", &wanted_hash);
    if (!has_index && !has_hash) {
        return true;
    }
    if (op->verb != REG_ACL_UPDATE ||
        (has_index && (!slice_to_u64(index_text, UINT64_MAX, &index) || index == 0))) {
        api_reply_error(r, 400,
                        "?cas needs the ModifyIndex of an existing object, and ?cas-hash its Hash");
        return false;
    }
    struct reg_acl stored = {.modify_index = 0};
    unsigned char hash[REG_ACL_HASH];
    struct buf *hash_text = api_buf(r);
    reg_read_begin(r->reader);
    const bool exists = reg_acl_find(r->reader, op->object.kind, op->object.id, &stored);
    if (exists) {
        acl_content_hash(&stored, hash);
        base64_add(hash_text, slice_of((const char *)hash, sizeof hash));
    }
    reg_read_end(r->reader);
    if (!exists || (has_index && index != stored.modify_index) ||
        (has_hash && !slice_eq(wanted_hash, buf_slice(hash_text)))) {
        api_reply_error(r, 409, REG_ACL_CONFLICT);
        return false;
    }
    op->reset = stored.modify_index;
    return true;
}

void acl_write(struct api_req *r, const struct reg_acl_op *op, struct slice secret, bool named)
{
    struct reg_acl_op conditional = *op;
    if (!acl_write_apply_condition(r, &conditional)) {
        return;
    }
    struct written *w = api_alloc(r, sizeof *w);
    struct buf *cmd = api_buf(r);
    *w = (struct written){(enum reg_acl_kind)op->object.kind, op->object.id, secret, named};
    r->user = w;
    reg_command_acl(cmd, &conditional);
    tell(r, &op->object);
    api_propose(r, cmd, on_written);
}

static void on_deleted(struct api_req *r, int status, const struct reg_result *result)
{
    const char *missing = r->user;
    if (status == 0 && result->status == 0 && !result->ok) {
        api_reply_error(r, 404, "%s", missing);
    } else {
        handler_on_true(r, status, result);
    }
}

void acl_delete(struct api_req *r, enum reg_acl_kind kind, struct slice id, const char *missing)
{
    const char *fault = acl_id_fault(r, id);
    if (fault != NULL) {
        api_reply_error(r, 500, "%s", fault);
        return;
    }
    struct buf *cmd = api_buf(r);
    r->user = (void *)(uintptr_t)missing;
    /* See registry/acl/acl_local_deletion.h. */
    const bool is_local = kind == REG_ACL_METHOD && acl_is_replica(r);
    const struct reg_acl object = {.kind = (uint8_t)kind, .id = id, .local = is_local};
    reg_command_acl(cmd, &(struct reg_acl_op){.verb = REG_ACL_DELETE, .object = object});
    api_propose(r, cmd, on_deleted);
}

/* The id of the path and the one of the body agree; empty: there is none. False: it was answered.
 */
static bool take_id(struct api_req *r, const char *noun, struct slice *id)
{
    if (r->tail.len > 0 && id->len > 0 && !slice_ieq(*id, r->tail)) {
        api_reply_error(r, 400, "%s in URL and payload do not match", noun);
        return false;
    }
    *id = r->tail.len > 0 ? r->tail : *id;
    return true;
}

static void write_object(struct api_req *r, const struct reg_acl *a, bool is_new)
{
    acl_write(r,
              &(struct reg_acl_op){.verb = is_new ? REG_ACL_CREATE : REG_ACL_UPDATE, .object = *a},
              slice_of(NULL, 0), false);
}

/* Make it if the path names none, else replace that one. */
static void put_object(struct api_req *r, struct reg_acl *a)
{
    bool is_new = r->tail.len == 0;
    if (is_new) {
        a->id = acl_new_id(r);
    }
    write_object(r, a, is_new);
}

/* @value of the object that is there already: it stays what it is, and may be left out. False: the
 * request was answered. */
static bool keep_value(struct api_req *r,
                       const char *what,
                       struct slice stored,
                       struct slice *value)
{
    if (value->len > 0 && !slice_eq(*value, stored)) {
        api_reply_error(r, 500, "the %s is immutable", what);
        return false;
    }
    *value = stored;
    return true;
}

/* The text at @field of the stored object @id, in memory of the request. False: there is none. */
static bool find_text(struct api_req *r,
                      enum reg_acl_kind kind,
                      struct slice id,
                      size_t field,
                      struct slice *text)
{
    struct reg_acl a;
    reg_read_begin(r->reader);
    bool found = id.len > 0 && reg_acl_find(r->reader, kind, id, &a);
    if (found) {
        *text = api_copy(r, *(const struct slice *)(const void *)((const char *)&a + field));
    }
    reg_read_end(r->reader);
    return found;
}

/* ---- policies and roles ---- */

static bool name_ok(struct api_req *r, const char *noun, struct slice name, size_t max)
{
    unsigned slashes = 0;
    bool ok = name.len <= max;
    for (size_t i = 0; ok && i < name.len; i++) {
        char c = slice_lower(name.p[i]);
        slashes += c == '/' ? 1 : 0;
        ok = (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_' ||
             (c == '/' && slashes == 1);
    }
    if (name.len == 0) {
        api_reply_error(r, 500, "Invalid %s: no Name is set", noun);
    } else if (!ok) {
        api_reply_error(r, 500,
                        "Invalid %s: invalid Name. Only letters, digits, '-', '_' and one '/' are "
                        "allowed, up to %zu",
                        noun, max);
    }
    return ok && name.len > 0;
}

/* A policy that is built in stays as it is. True: the request was answered. */
static bool is_builtin(struct api_req *r, const struct acl_body *b)
{
    const struct acl_builtin_policy *p = acl_builtin_policy(r->tail);
    if (p == NULL) {
        return false;
    }
    api_reply_error(r, 500, "Changing the %s for the builtin %s policy is not permitted",
                    slice_is(b->rules, p->rules) ? "Name or Description" : "Rules", p->name);
    return true;
}

/* Warns about the first name with surrounding spaces. It is valid, but almost always a mistake. */
static void warn_of_padded_name(struct api_req *r, struct slice text)
{
    struct acl_rules rules = ACL_RULES_INIT;
    struct errmsg ignored;
    const bool is_parsed = acl_rules_parse(text, &rules, &ignored) == 0 && buf_ok(&rules.rows);
    struct acl_rule *all = is_parsed ? calloc(rules.n + 1, sizeof *all) : NULL;
    if (all != NULL) {
        acl_rules_sorted(&rules, all);
    }
    for (unsigned i = 0; all != NULL && i < rules.n; i++) {
        if (slice_trim(all[i].name, " \t").len != all[i].name.len) {
            struct buf *warning = api_buf(r);
            buf_add_str(warning, "the spaces around the name are part of it in this rule: ");
            all[i].name.len = MIN(all[i].name.len, 200);
            acl_rule_format(&all[i], warning);
            api_set_header(r, "X-Definition-Warnings", slice_trim(buf_slice(warning), "\n"));
            break;
        }
    }
    free(all);
    acl_rules_fini(&rules);
}

void acl_policy_put(struct api_req *r)
{
    struct acl_body b = {.local = false};
    struct errmsg e;
    if (!acl_decode(r, &acl_policy_body, "Policy", &b)) {
        return;
    }
    if (r->tail.len == 0 && b.id.len > 0) {
        api_reply_error(r, 400, "Cannot specify the ID when creating a new policy");
        return;
    }
    if (!take_id(r, "Policy ID", &b.id) || is_builtin(r, &b) ||
        !name_ok(r, "Policy", b.name, 128)) {
        return;
    }
    if (acl_builtin_policy(b.name) != NULL) {
        api_reply_error(r, 500, "Invalid Policy: A Policy with Name \"%.*s\" already exists",
                        (int)b.name.len, b.name.p);
        return;
    }
    if (acl_accept_rules(&b.rules, api_buf(r), &e) != 0) {
        api_reply_error(r, 500, "%s", e.text);
        return;
    }
    struct buf *unknown_type = api_buf(r);
    acl_rules_describe_unknown(b.rules, unknown_type);
    if (unknown_type->len > 0) {
        api_set_header(r, "X-Definition-Warnings", buf_slice(unknown_type));
    }
    warn_of_padded_name(r, b.rules);
    struct reg_acl a = {.kind = REG_ACL_POLICY,
                        .id = b.id,
                        .name = b.name,
                        .description = b.description,
                        .rules = b.rules,
                        .datacenters = b.datacenters};
    put_object(r, &a);
}

void acl_role_put(struct api_req *r)
{
    struct acl_body b = {.local = false};
    if (!acl_decode(r, &acl_role_body, "Role", &b)) {
        return;
    }
    if (r->tail.len == 0 && b.id.len > 0) {
        api_reply_error(r, 400, "Role ID in URL and payload do not match");
        return;
    }
    struct reg_acl a = {.kind = REG_ACL_ROLE, .name = b.name, .description = b.description};
    if (take_id(r, "Role ID", &b.id) && name_ok(r, "Role", b.name, 256) &&
        acl_take_links(r, &b, "role", &a)) {
        a.id = b.id;
        put_object(r, &a);
    }
}

/* ---- auth methods and binding rules ---- */

void acl_method_put(struct api_req *r)
{
    struct acl_body b = {.local = false};
    struct errmsg e;
    if (!acl_decode(r, &acl_method_body, "AuthMethod", &b) ||
        !take_id(r, "AuthMethod name", &b.id) || !name_ok(r, "Auth Method", b.id, 128)) {
        return;
    }
    struct slice type;
    bool is_new = !find_text(r, REG_ACL_METHOD, b.id, offsetof(struct reg_acl, type), &type);
    if (!is_new && !keep_value(r, "Type field of an Auth Method", type, &b.type)) {
        return;
    }
    struct reg_acl a = {.kind = REG_ACL_METHOD,
                        .id = b.id,
                        .name = b.name,
                        .description = b.description,
                        .type = b.type,
                        .config = b.config,
                        .locality = b.locality,
                        .bind_name = b.bind_name,
                        .ttl_ns = b.ttl_ns};
    struct slice stored = {NULL, 0}; /* a new method has none */
    (void)find_text(r, REG_ACL_METHOD, b.id, offsetof(struct reg_acl, config), &stored);
    acl_method_keep_jwt(r, &a, stored);
    struct decode_memory m = handler_memory(r);
    if (acl_method_take_config(&m, &a, &e) != 0 || acl_method_check(&m, &a, &e) != 0) {
        api_reply_error(r, 500, "%s", e.text);
        return;
    }
    if (slice_is(a.locality, "global") && acl_is_replica(r)) {
        api_reply_error(r, 500,
                        "Invalid Auth Method: TokenLocality 'global' can only be used in the "
                        "primary datacenter");
        return;
    }
    write_object(r, &a, is_new && r->tail.len == 0);
}

/* As acl_binding_variable() reads it. */
static struct slice bind_vars_text(struct api_req *r, const struct acl_body *b)
{
    struct json j = json_to(api_buf(r));
    if (b->bind_vars == NULL || b->bind_vars->name.len == 0) {
        return slice_of(NULL, 0);
    }
    json_emit(&j, "{Name:?}", J(b->bind_vars->name));
    return buf_slice(j.b);
}

void acl_binding_put(struct api_req *r)
{
    struct acl_body b = {.local = false};
    struct reg_acl method;
    struct errmsg e;
    if (!acl_decode(r, &acl_binding_body, "BindingRule", &b)) {
        return;
    }
    if (r->tail.len == 0 && b.id.len > 0) {
        api_reply_error(r, 400, "BindingRule ID in URL and payload do not match");
        return;
    }
    if (!take_id(r, "BindingRule ID", &b.id)) {
        return;
    }
    struct slice of;
    if (find_text(r, REG_ACL_BINDING, b.id, offsetof(struct reg_acl, method), &of) &&
        !keep_value(r, "AuthMethod field of an Binding Rule", of, &b.method)) {
        return;
    }
    struct reg_acl a = {.kind = REG_ACL_BINDING,
                        .id = b.id,
                        .description = b.description,
                        .method = b.method,
                        .type = b.type,
                        .selector = b.selector,
                        .bind_name = b.bind_name,
                        .config = bind_vars_text(r, &b)};
    reg_read_begin(r->reader);
    bool found = reg_acl_find(r->reader, REG_ACL_METHOD, b.method, &method);
    reg_read_end(r->reader);
    if (!found) {
        api_reply_error(r, 500, "cannot find auth method with name \"%.*s\"", (int)b.method.len,
                        b.method.len == 0 ? "" : b.method.p);
    } else if (acl_binding_check(r, &a, &e) != 0) {
        api_reply_error(r, 500, "Invalid Binding Rule: %s", e.text);
    } else {
        put_object(r, &a);
    }
}

/* ---- deleting ---- */

void acl_policy_delete(struct api_req *r)
{
    const struct acl_builtin_policy *p = acl_builtin_policy(r->tail);
    if (p != NULL) {
        api_reply_error(r, 500, "Delete operation not permitted on the builtin %s policy", p->name);
    } else {
        acl_delete(r, REG_ACL_POLICY, r->tail, "Cannot find policy to delete");
    }
}

void acl_role_delete(struct api_req *r)
{
    acl_delete(r, REG_ACL_ROLE, r->tail, "Cannot find role to delete");
}

void acl_method_delete(struct api_req *r)
{
    acl_delete(r, REG_ACL_METHOD, r->tail, "Cannot find auth method to delete");
}

void acl_binding_delete(struct api_req *r)
{
    acl_delete(r, REG_ACL_BINDING, r->tail, "Cannot find binding rule to delete");
}

bool acl_is_replica(struct api_req *r)
{
    if (r->server->primary_datacenter == NULL) {
        return false;
    }
    reg_read_begin(r->reader);
    const bool is_replica = acl_origin(r->reader) != ACL_ORIGIN_OWN;
    reg_read_end(r->reader);
    return is_replica;
}
