/* acl ...: tokens, policies, roles, auth methods and binding rules.
 *
 * The five kinds are handled alike, by tables: which flags become which members of the object that
 * is sent (acl_members.c), and which members are printed under which labels (acl_show.c). A
 * command's name says kind and verb. An update reads the object and changes what flags name, unless
 * -no-merge is given. */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/text_file.h"
#include "cli/acl/acl.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/input.h"

#define AT(m) offsetof(struct acl_values, m)

char *acl_text(const char *value)
{
    struct buf text = BUF_INIT;
    struct errmsg e = {""};
    int rc = input_argument(value, &text, &e);
    rc = rc == 0 ? text_file_decode(&text, &e) : rc;
    const unsigned invalid_line = rc == 0 ? text_file_invalid_line(buf_slice(&text)) : 0;
    if (invalid_line > 0) {
        rc = err_set(&e, E_INVAL, "line %u is not valid UTF-8; save the file as UTF-8",
                     invalid_line);
    }
    buf_add_char(&text, '\0');
    if (rc != 0 || !buf_ok(&text)) {
        (void)cli_error("Cannot read '%s': %s", value, rc != 0 ? e.text : err_text(E_NOMEM));
        buf_fini(&text);
        return NULL;
    }
    size_t n;
    return buf_take(&text, &n);
}

/* ---- calling ---- */

/* Send and print what comes back; @o may be NULL. @id names the object, for complaints. */
static int send_object(struct cli_call *call,
                       const char *method,
                       const char *path,
                       const json_t *o,
                       const char *id)
{
    struct errmsg e;
    struct http_answer a;
    char *body = o == NULL ? NULL : json_dumps(o, 0);
    int rc = http_call_ok(&call->client, method, path, slice_str(body), &a, &e);
    free(body);
    if (rc != 0) {
        return acl_fail(call, id, a.status, &e);
    }
    json_t *root = json_loadb(a.body.p == NULL ? "" : a.body.p, a.body.len, JSON_DECODE_ANY, NULL);
    buf_fini(&a.body);
    int status = json_is_true(root) ? 0 : acl_print(call, root);
    json_decref(root);
    return status;
}

void acl_kind(const struct cli_call *call, char kind[32])
{
    const char *from = call->command->name + strlen("acl ");
    (void)snprintf(kind, 32, "%.*s", (int)strcspn(from, " "), from); /* names are short */
}

static int run_create(struct cli_call *call)
{
    char kind[32];
    char path[64];
    json_t *o = json_object();
    int rc = 0;
    acl_kind(call, kind);
    rc = acl_set_members(call, o);
    const struct acl_values *v = call->values;
    if (v->id != NULL) {
        (void)json_object_set_new(o, "AccessorID", json_string(v->id));
    }
    (void)snprintf(path, sizeof path, "/v1/acl/%s", kind); /* fits */
    rc = rc == 0 ? send_object(call, "PUT", path, o, "") : rc;
    json_decref(o);
    return rc;
}

static int run_read(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    struct buf path = BUF_INIT;
    struct buf id = BUF_INIT;
    int rc = acl_path(call, &path, &id);
    if (rc == 0 && v->expanded) {
        path.len--; /* its zero */
        buf_add(&path, "?expanded", sizeof "?expanded");
        rc = buf_ok(&path) ? 0 : cli_error("%s", err_text(E_NOMEM));
    }
    rc = rc == 0 ? send_object(call, "GET", path.p, NULL, id.p) : rc;
    buf_fini(&path);
    buf_fini(&id);
    return rc;
}

static int run_list(struct cli_call *call)
{
    char kind[32];
    char path[64];
    acl_kind(call, kind);
    bool policy = strcmp(kind, "policy") == 0;
    bool templated = strcmp(kind, "templated-policy") == 0;
    (void)snprintf(path, sizeof path, "/v1/acl/%s%s",
                   policy      ? "policies"
                   : templated ? "templated-policies"
                               : kind,
                   policy || templated ? "" : "s"); /* fits */
    return send_object(call, "GET", path, NULL, "");
}

static int run_update(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    struct buf path = BUF_INIT;
    struct buf id = BUF_INIT;
    json_t *o = acl_read(call, &path, &id);
    int rc = o == NULL ? 1 : 0;
    if (o != NULL && v->no_merge) {
        json_t *fresh = json_object();
        (void)json_object_set(fresh, "Local", json_object_get(o, "Local")); /* it cannot change */
        json_decref(o);
        o = fresh;
    }
    rc = rc == 0 ? acl_set_members(call, o) : rc;
    rc = rc == 0 ? send_object(call, "PUT", path.p, o, id.p) : rc;
    json_decref(o);
    buf_fini(&path);
    buf_fini(&id);
    return rc;
}

static int run_delete(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    struct buf path = BUF_INIT;
    struct buf id = BUF_INIT;
    struct buf out = BUF_INIT;
    char kind[32];
    int rc = 0;
    acl_kind(call, kind);
    if (v->self || (v->id == NULL && strcmp(kind, "auth-method") != 0)) {
        json_t *o = acl_read(call, &path, &id); /* the server deletes by id only */
        rc = o == NULL ? 1 : 0;
        json_decref(o);
    } else {
        rc = acl_path(call, &path, &id);
    }
    rc = rc == 0 ? send_object(call, "DELETE", path.p, NULL, id.p) : rc;
    if (rc == 0) {
        acl_noun(call, true, kind);
        buf_printf(&out, "%s \"%s\" deleted successfully\n", kind, id.p);
        rc = cli_print(&out);
    }
    buf_fini(&out);
    buf_fini(&path);
    buf_fini(&id);
    return rc;
}

static int run_clone(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    struct buf path = BUF_INIT;
    struct buf id = BUF_INIT;
    if (v->id == NULL) {
        return acl_no_id(call);
    }
    if (acl_find_id(call, "token", v->id, &id) != 0) {
        return 1;
    }
    json_t *o = json_pack("{s:s,s:s}", "Name", v->name == NULL ? "" : v->name, "Description",
                          v->description == NULL ? "" : v->description);
    buf_printf(&path, "/v1/acl/token/%s/clone", id.p);
    buf_add_char(&path, '\0');
    int rc = send_object(call, "PUT", buf_ok(&path) ? path.p : "/", o, id.p);
    json_decref(o);
    buf_fini(&id);
    buf_fini(&path);
    return rc;
}

/* The rules that a templated policy stands for, once it is filled in. */
static int run_preview(struct cli_call *call)
{
    json_t *o = json_object();
    struct buf path = BUF_INIT;
    int rc = acl_set_members(call, o);
    const json_t *list = json_object_get(o, "TemplatedPolicies");
    const json_t *one = json_array_get(list, 0);
    if (rc == 0 && list == NULL) {
        rc =
            cli_usage_error(call, "Cannot preview a templated policy without specifying -name or -file");
    } else if (rc == 0 && json_array_size(list) != 1) {
        rc = cli_error("Can only preview a single templated policy at a time");
    }
    buf_add_str(&path, "/v1/acl/templated-policy/preview/");
    http_escape_path(&path, slice_str(object_str(one, "TemplateName")));
    buf_add_char(&path, '\0');
    json_t *vars = json_object_get(one, "TemplateVariables");
    vars = vars == NULL ? json_object() : json_incref(vars);
    rc = rc == 0 ? send_object(call, "POST", buf_ok(&path) ? path.p : "/", vars, "") : rc;
    json_decref(vars);
    json_decref(o);
    buf_fini(&path);
    return rc;
}

static int run_bootstrap(struct cli_call *call)
{
    char *secret = call->n_args > 0 ? acl_text(call->args[0]) : NULL;
    if (call->n_args > 0 && secret == NULL) {
        return 1; /* the cluster can be bootstrapped only once, so do not use a random secret */
    }
    if (secret != NULL) {
        const char *start = secret + strspn(secret, " \t\r\n");
        const size_t size = strcspn(start, " \t\r\n");
        memmove(secret, start, size);
        secret[size] = '\0';
    }
    json_t *o = secret == NULL ? NULL : json_pack("{s:s}", "BootstrapSecret", secret);
    free(secret);
    int rc = send_object(call, "PUT", "/v1/acl/bootstrap", o, "");
    json_decref(o);
    return rc;
}

/* Warns if the server reports that it keeps agent tokens in memory only. The token is already set,
 * so a server that does not report the setting causes neither a warning nor an error. */
static void warn_unless_persisted(const struct http_client *client, const char *type)
{
    struct errmsg ignored;
    json_t *self = NULL;
    if (answer_get(client, "/v1/agent/self", &self, &ignored) != 0) {
        return;
    }
    const json_t *tokens = json_object_get(json_object_get(self, "DebugConfig"), "ACLTokens");
    if (json_is_false(json_object_get(tokens, "EnablePersistence"))) {
        (void)cli_error(
            "Warning: the agent will lose the %s token when it restarts. Set "
            "acl.enable_token_persistence = true, restart the agent and run this command again, "
            "or set the token under acl.tokens in its configuration.",
            type);
    }
    json_decref(self);
}

static int run_set_agent_token(struct cli_call *call)
{
    struct errmsg e;
    struct http_answer a;
    struct buf path = BUF_INIT;
    if (call->n_args != 2) {
        return cli_usage_error(call, "Expected two arguments, the token type and the token");
    }
    json_t *o = json_pack("{s:s}", "Token", call->args[1]);
    char *body = json_dumps(o, 0);
    buf_add_str(&path, "/v1/agent/token/");
    http_escape_path(&path, slice_str(call->args[0]));
    buf_add_char(&path, '\0');
    int rc = http_call_ok(&call->client, "PUT", path.p, slice_str(body), &a, &e);
    json_decref(o);
    free(body);
    buf_fini(&path);
    if (rc != 0) {
        return cli_error("Failed to set ACL token \"%s\": %s", call->args[0], e.text);
    }
    buf_fini(&a.body);
    warn_unless_persisted(&call->client, call->args[0]);
    return printf("ACL token \"%s\" set successfully\n", call->args[0]) < 0 ? 1 : 0;
}

/* ---- the commands ---- */

#define S(name, m, value, help) {name, FLAG_STRING, AT(m), value, help}
#define L(name, m, value, help) {name, FLAG_LIST, AT(m), value, help}
#define B(name, m, help) {name, FLAG_BOOL, AT(m), NULL, help}
#define END {NULL, FLAG_BOOL, 0, NULL, NULL}
#define FORMAT S("format", format, "pretty|json", "Output format: pretty (default) or json.")
#define MERGE               \
    B("no-merge", no_merge, \
      "With update: replace the whole object instead of changing only the given fields.")
#define SHOW_META B("meta", meta, "Also show the hash and the Raft indexes.")
#define LINKS                                                                                      \
    L("policy-id", policy_ids, "id", "ID of a policy to attach; may be repeated."),                \
        L("policy-name", policy_names, "name", "Name of a policy to attach; may be repeated."),    \
        L("service-identity", services, "name[:dc,dc]",                                            \
          "Service identity to attach, which grants the permissions that this service needs; may " \
          "be repeated."),                                                                         \
        L("node-identity", nodes, "name:dc",                                                       \
          "Node identity to attach, which grants the permissions that this node needs; may be "    \
          "repeated."),                                                                            \
        L("templated-policy", templates, "name",                                                   \
          "Templated policy to attach, such as builtin/dns."),                                     \
        S("var", variable, "name:value", "Variable for the templated policy, such as name:web."),  \
        S("templated-policy-file", template_file, "path",                                          \
          "File with templated policies to attach, such as "                                       \
          "TemplatedPolicy \"builtin/service\" { Name = \"web\" }."),                              \
        L("replace-templated-policy", new_templates, "name",                                       \
          "Templated policy that replaces all attached templated policies."),                      \
        S("replace-templated-policy-file", new_template_file, "path",                              \
          "File with templated policies that replace all attached templated policies."),           \
        L("append-templated-policy", add_templates, "name",                                        \
          "Templated policy to add to the attached ones."),                                        \
        S("append-templated-policy-file", add_template_file, "path",                               \
          "File with templated policies to add to the attached ones.")

static const struct flag token_flags[] = {
    S("accessor-id", id, "id", "Accessor ID of the token."),
    S("accessor", id, "id", "Alias of -accessor-id."),
    S("id", id, "id", "Alias of -accessor-id."),
    S("secret", secret, "uuid", "Secret ID of a new token. The default is a random UUID."),
    S("name", name, "text", "Name of the token. Names do not have to be unique."),
    S("description", description, "text", "Description of the token."),
    S("expires-ttl", ttl, "duration", "Time until a new token expires, from 1m to 24h."),
    L("role-id", role_ids, "id", "ID of a role to attach; may be repeated."),
    L("role-name", role_names, "name", "Name of a role to attach; may be repeated."),
    L("append-policy-id",
      add_policy_ids,
      "id",
      "ID of a policy to add to the attached ones; may be repeated."),
    L("append-policy-name",
      add_policy_names,
      "name",
      "Name of a policy to add to the attached ones; may be repeated."),
    L("append-role-id",
      add_role_ids,
      "id",
      "ID of a role to add to the attached ones; may be repeated."),
    L("append-role-name",
      add_role_names,
      "name",
      "Name of a role to add to the attached ones; may be repeated."),
    L("append-service-identity",
      add_services,
      "name[:dc,dc]",
      "Service identity to add to the attached ones; may be repeated."),
    L("append-node-identity",
      add_nodes,
      "name:dc",
      "Node identity to add to the attached ones; may be repeated."),
    B("merge-policies",
      merge_policies,
      "Add the given policies instead of replacing the attached ones. Prefer -append-policy-id or "
      "-append-policy-name."),
    B("merge-roles", merge_roles, "Add the given roles instead of replacing the attached ones."),
    B("merge-service-identities",
      merge_services,
      "Add the given service identities instead of replacing the attached ones."),
    B("merge-node-identities",
      merge_nodes,
      "Add the given node identities instead of replacing the attached ones."),
    B("local", local, "Create a token that is local to this datacenter."),
    B("self", self, "Select the token that authenticates this request."),
    B("expanded", expanded, "With read: also show the contents of the token's policies and roles."),
    LINKS,
    MERGE,
    SHOW_META,
    FORMAT,
    END};
static const struct flag policy_flags[] = {
    S("id", id, "id", "ID of the policy."),
    S("name", name, "name", "Name of the policy."),
    S("description", description, "text", "Description of the policy."),
    S("rules",
      rules,
      "text|@file|-",
      "Policy rules in HCL or JSON: inline text, @file, or - for standard input."),
    L("valid-datacenter",
      datacenters,
      "dc",
      "Datacenter in which the policy applies; may be repeated."),
    MERGE,
    SHOW_META,
    FORMAT,
    END};
static const struct flag role_flags[] = {
    S("id", id, "id", "ID of the role."),
    S("name", name, "name", "Name of the role."),
    S("description", description, "text", "Description of the role."),
    LINKS,
    MERGE,
    SHOW_META,
    FORMAT,
    END};
static const struct flag method_flags[] = {
    S("name", name, "name", "Name of the auth method."),
    S("type", type, "jwt|kubernetes", "Type of the auth method."),
    S("display-name", display_name, "text", "Display name of the auth method."),
    S("description", description, "text", "Free-form description."),
    S("config",
      config,
      "json|@file|-",
      "Configuration in JSON (public keys, audiences, claim mappings): inline text, @file, or - "
      "for standard input."),
    S("kubernetes-host", kubernetes_host, "url", "Address of the Kubernetes API server."),
    S("kubernetes-ca-cert",
      kubernetes_ca,
      "pem|@file|-",
      "CA certificate of the Kubernetes API server, in PEM format."),
    S("kubernetes-service-account-jwt",
      kubernetes_jwt,
      "jwt|@file|-",
      "Service account token with which the servers call the TokenReview API."),
    S("max-token-ttl", max_ttl, "duration", "Lifetime of the tokens that the auth method issues."),
    S("token-locality",
      locality,
      "local|global",
      "Locality of the tokens that the auth method issues."),
    S("token-name-format",
      name_format,
      "text",
      "Template for the names of issued tokens. ${value.x} expands to a mapped claim, and "
      "${auth_method_name} to the name of the auth method."),
    MERGE,
    SHOW_META,
    FORMAT,
    END};
static const struct flag binding_flags[] = {
    S("id", id, "id", "ID of the binding rule."),
    S("description", description, "text", "Free-form description."),
    S("method", method, "name", "Name of the auth method."),
    S("selector",
      selector,
      "expression",
      "Expression that the claims of a login must match. By default, the rule applies to every "
      "login."),
    S("bind-type",
      bind_type,
      "type",
      "Type of object to bind: service, node, role, policy or templated-policy."),
    S("bind-name",
      bind_name,
      "name",
      "Name of the object to bind. ${value.x} expands to a mapped claim."),
    L("bind-vars", bind_vars, "name=value", "Variable for a templated policy; may be repeated."),
    MERGE,
    SHOW_META,
    FORMAT,
    END};
static const struct flag template_flags[] = {
    S("name", name, "name", "Name of the templated policy."), SHOW_META, FORMAT, END};
static const struct flag bootstrap_flags[] = {S("name", name, "name", "Has no effect."), SHOW_META,
                                              FORMAT, END};
static const struct flag preview_flags[] = {
    L("name", templates, "name", "Name of the templated policy."),
    S("var", variable, "name:value", "Variable for the templated policy, such as name:web."),
    S("file", template_file, "path", "File that contains the templated policy and its variables."),
    FORMAT, END};

#define COMMAND(symbol, name_, flags_, run_, synopsis_, help_, example_)         \
    const struct cli_command symbol = {.name = (name_),                          \
                                       .args = "[options]",                      \
                                       .synopsis = (synopsis_),                  \
                                       .help = (help_),                          \
                                       .example = (example_),                    \
                                       .flags = (flags_),                        \
                                       .values_size = sizeof(struct acl_values), \
                                       .http = true,                             \
                                       .query = true,                            \
                                       .run = (run_)}

COMMAND(cli_acl_auth_method_create,
        "acl auth-method create",
        method_flags,
        run_create,
        "Create an auth method",
        "Creates an auth method, which lets clients exchange an external JWT for an ACL token with "
        "`rollcall login`. Binding rules determine the permissions of these tokens.",
        "rollcall acl auth-method create -name=ci -type=jwt -config=@ci.json");
COMMAND(cli_acl_auth_method_delete,
        "acl auth-method delete",
        method_flags,
        run_delete,
        "Delete an auth method",
        "Deletes the auth method given by -name, together with its binding rules and the tokens "
        "that it issued.",
        "rollcall acl auth-method delete -name=ci");
COMMAND(cli_acl_auth_method_list,
        "acl auth-method list",
        method_flags,
        run_list,
        "List auth methods",
        "Lists all auth methods.",
        "rollcall acl auth-method list");
COMMAND(cli_acl_auth_method_read,
        "acl auth-method read",
        method_flags,
        run_read,
        "Show an auth method",
        "Shows the auth method given by -name.",
        "rollcall acl auth-method read -name=ci");
COMMAND(cli_acl_auth_method_update,
        "acl auth-method update",
        method_flags,
        run_update,
        "Update an auth method",
        "Changes the given fields of the auth method selected by -name.",
        "rollcall acl auth-method update -name=ci -max-token-ttl=1h");

COMMAND(cli_acl_binding_rule_create,
        "acl binding-rule create",
        binding_flags,
        run_create,
        "Create a binding rule",
        "Creates a binding rule, which attaches an identity, a role or a policy to the tokens that "
        "an auth method issues.",
        "rollcall acl binding-rule create -method=ci -bind-type=service -bind-name=web");
COMMAND(cli_acl_binding_rule_delete,
        "acl binding-rule delete",
        binding_flags,
        run_delete,
        "Delete a binding rule",
        "Deletes the binding rule given by -id.",
        "rollcall acl binding-rule delete -id=\"$RULE_ID\"");
COMMAND(cli_acl_binding_rule_list,
        "acl binding-rule list",
        binding_flags,
        run_list,
        "List binding rules",
        "Lists all binding rules.",
        "rollcall acl binding-rule list");
COMMAND(cli_acl_binding_rule_read,
        "acl binding-rule read",
        binding_flags,
        run_read,
        "Show a binding rule",
        "Shows the binding rule given by -id.",
        "rollcall acl binding-rule read -id=\"$RULE_ID\"");
COMMAND(cli_acl_binding_rule_update,
        "acl binding-rule update",
        binding_flags,
        run_update,
        "Update a binding rule",
        "Changes the given fields of the binding rule selected by -id.",
        "rollcall acl binding-rule update -id=\"$RULE_ID\" -bind-name=api");

COMMAND(cli_acl_policy_create,
        "acl policy create",
        policy_flags,
        run_create,
        "Create a policy",
        "Creates a policy, a named set of rules that can be attached to tokens and roles.",
        "rollcall acl policy create -name=app-read \\\n"
        "    -rules='key_prefix \"app/\" { policy = \"read\" }'");
COMMAND(cli_acl_policy_delete,
        "acl policy delete",
        policy_flags,
        run_delete,
        "Delete a policy",
        "Deletes the policy given by -id or -name.",
        "rollcall acl policy delete -name=app-read");
COMMAND(cli_acl_policy_list,
        "acl policy list",
        policy_flags,
        run_list,
        "List policies",
        "Lists all policies.",
        "rollcall acl policy list");
COMMAND(cli_acl_policy_read,
        "acl policy read",
        policy_flags,
        run_read,
        "Show a policy",
        "Shows the policy given by -id or -name, including its rules.",
        "rollcall acl policy read -name=app-read");
COMMAND(cli_acl_policy_update,
        "acl policy update",
        policy_flags,
        run_update,
        "Update a policy",
        "Changes the given fields of the policy selected by -id or -name.",
        "rollcall acl policy update -name=app-read -rules=@app-read.hcl");

COMMAND(cli_acl_role_create,
        "acl role create",
        role_flags,
        run_create,
        "Create a role",
        "Creates a role, a named set of policies and identities that can be attached to tokens.",
        "rollcall acl role create -name=developers -policy-name=app-read");
COMMAND(cli_acl_role_delete,
        "acl role delete",
        role_flags,
        run_delete,
        "Delete a role",
        "Deletes the role given by -id or -name.",
        "rollcall acl role delete -name=developers");
COMMAND(cli_acl_role_list,
        "acl role list",
        role_flags,
        run_list,
        "List roles",
        "Lists all roles.",
        "rollcall acl role list");
COMMAND(cli_acl_role_read,
        "acl role read",
        role_flags,
        run_read,
        "Show a role",
        "Shows the role given by -id or -name.",
        "rollcall acl role read -name=developers");
COMMAND(cli_acl_role_update,
        "acl role update",
        role_flags,
        run_update,
        "Update a role",
        "Changes the given fields of the role selected by -id or -name. The given policies and "
        "identities are added to the attached ones, unless -no-merge is set.",
        "rollcall acl role update -name=developers -service-identity=web");

COMMAND(cli_acl_templated_policy_list,
        "acl templated-policy list",
        template_flags,
        run_list,
        "List templated policies",
        "Lists the built-in templated policies.",
        "rollcall acl templated-policy list");
COMMAND(cli_acl_templated_policy_preview,
        "acl templated-policy preview",
        preview_flags,
        run_preview,
        "Show the rules that a templated policy generates",
        "Fills in the variables of a templated policy and prints the resulting rules.",
        "rollcall acl templated-policy preview -name=builtin/service -var=name:web");
COMMAND(cli_acl_templated_policy_read,
        "acl templated-policy read",
        template_flags,
        run_read,
        "Show a templated policy",
        "Shows the templated policy given by -name.",
        "rollcall acl templated-policy read -name=builtin/dns");

COMMAND(cli_acl_token_clone,
        "acl token clone",
        token_flags,
        run_clone,
        "Copy a token",
        "Creates a token with the same permissions as the token given by -accessor-id.",
        "rollcall acl token clone -accessor-id=\"$ACCESSOR_ID\" -description=\"Copy\"");
COMMAND(cli_acl_token_create,
        "acl token create",
        token_flags,
        run_create,
        "Create a token",
        "Creates a token and prints it. Clients authenticate with its SecretID. Its AccessorID "
        "identifies the token in other commands.",
        "rollcall acl token create -description=\"DNS\" -templated-policy=builtin/dns");
COMMAND(cli_acl_token_delete,
        "acl token delete",
        token_flags,
        run_delete,
        "Delete a token",
        "Deletes the token given by -accessor-id or -self.",
        "rollcall acl token delete -accessor-id=\"$ACCESSOR_ID\"");
COMMAND(cli_acl_token_list,
        "acl token list",
        token_flags,
        run_list,
        "List tokens",
        "Lists all tokens.",
        "rollcall acl token list");
COMMAND(cli_acl_token_read,
        "acl token read",
        token_flags,
        run_read,
        "Show a token",
        "Shows the token given by -accessor-id or -self.",
        "rollcall acl token read -self -expanded");
COMMAND(cli_acl_token_update,
        "acl token update",
        token_flags,
        run_update,
        "Update a token",
        "Changes the given fields of the token selected by -accessor-id. Flags such as "
        "-policy-name replace the attached items of their type; the -append flags add to them.",
        "rollcall acl token update -accessor-id=\"$ACCESSOR_ID\" -append-role-name=developers");

const struct cli_command cli_acl_bootstrap = {
    .name = "acl bootstrap",
    .args = "[options] [SECRET|@file|-]",
    .synopsis = "Create the initial management token",
    .help =
        "Creates the first management token of the cluster and prints it. Store the secret safely. "
        "To choose the secret yourself, pass it as an argument, as @file, or as - for standard "
        "input.\n\n"
        "A cluster can be bootstrapped only once. To bootstrap it again, write the reset index "
        "from the error message to DATA_DIR/acl-bootstrap-reset.",
    .example = "rollcall acl bootstrap",
    .flags = bootstrap_flags,
    .values_size = sizeof(struct acl_values),
    .http = true,
    .query = true,
    .run = run_bootstrap,
};
const struct cli_command cli_acl_set_agent_token = {
    .name = "acl set-agent-token",
    .args = "[options] TYPE TOKEN",
    .synopsis = "Set a token that the agent uses for its own requests",
    .help =
        "Sets one of the tokens of the server or client agent that receives the request. TYPE is "
        "default, agent, agent_recovery, replication, dns or config_file_service_registration.\n\n"
        "The agent loses the token when it restarts, unless acl.enable_token_persistence is true "
        "in its configuration. The command prints a warning if the token is not persisted.",
    .example = "rollcall acl set-agent-token dns \"$SECRET_ID\"",
    .http = true,
    .query = true,
    .run = run_set_agent_token,
};
