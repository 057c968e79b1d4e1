/* The `acl` commands for tokens, policies, roles, auth methods and binding rules.
 *
 * A command's name consists of a kind and a verb, and one function implements a verb for all kinds.
 * acl_members.c converts flags to fields, and acl_show.c prints the result. An update reads the
 * object and changes the given fields, unless -no-merge is set. */
#include <string.h>
#include <unistd.h>

#include "cli/acl/acl.h"
#include "cli/acl/acl_flags.h"
#include "cli/acl_hint.h"

/* A new leader initializes the ACLs within a moment. Until then, it creates no token. */
static bool acl_try_until_initialized(struct cli_request *q)
{
    enum { ATTEMPTS_MAX = 25, PAUSE_US = 200 * 1000 };
    for (unsigned attempt = 1; !cli_try(q); attempt++) {
        if (attempt == ATTEMPTS_MAX ||
            strstr(q->error.text, "The ACL system is not ready") == NULL) {
            return false;
        }
        (void)usleep(PAUSE_US); /* a signal only shortens the pause */
    }
    return true;
}

/* Sends @q with @body, which may be NULL, and prints the response. @id is used in errors. */
static int acl_send(struct cli_request *q, const json_t *body, const char *id)
{
    q->body = slice_str(cli_encode(q->call, body, 0));
    if (!acl_try_until_initialized(q)) {
        return acl_error(q, id);
    }
    if (q->response.warnings[0] != '\0') {
        (void)cli_error("Warning: %s", q->response.warnings);
    }
    return json_is_true(cli_json(q)) ? 0 : acl_print(q->call, q->json);
}

static int run_create(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    json_t *object = cli_own(call, json_object());
    call->write_rules = ACL_HINT_WRITE_ACLS;
    if (acl_set_members(call, object) != 0) {
        return 1;
    }
    object_set_str(object, "AccessorID", v->id);
    return acl_send(cli_request(call, "PUT", "/v1/acl/%s", acl_kind_of(call)->name), object, "");
}

static int run_create_method(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    if (slice_str(v->max_ttl).len == 0) {
        return cli_usage_error(call,
                               "Missing -max-token-ttl: give the lifetime of the tokens that "
                               "logins create, such as 1h, or 0 for tokens that never expire");
    }
    return run_create(call);
}

static int run_read(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    const char *id;
    struct cli_request *q = acl_select(call, "GET", &id);
    if (q == NULL) {
        return 1;
    }
    cli_param_if(q, v->expanded, "expanded");
    if (!cli_try(q)) {
        return acl_error(q, id);
    }
    const char *accessor = object_str(cli_json(q), "AccessorID");
    if (v->self && v->expanded && accessor[0] != '\0') { /* only a read by ID expands a token */
        struct cli_request *by_id = cli_get(call, "/v1/acl/token/%s", accessor);
        cli_param_if(by_id, true, "expanded");
        q = cli_send(by_id, "Warning: cannot read the token's policies and roles") ? by_id : q;
    }
    return acl_print(call, q->json);
}

static int run_list(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    struct cli_request *q = cli_get(call, "/v1/acl/%s", acl_kind_of(call)->plural);
    cli_param(q, "authmethod", v->method);
    return acl_send(q, NULL, "");
}

static int run_update(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    const char *id;
    call->write_rules = ACL_HINT_WRITE_ACLS;
    const json_t *stored = acl_read(call, &id);
    if (stored == NULL) {
        return 1;
    }
    /* Local cannot change. The copy keeps `id` valid, which points into the response. */
    json_t *object =
        cli_own(call, v->no_merge ? json_pack("{s:O*}", "Local", json_object_get(stored, "Local"))
                                  : json_deep_copy(stored));
    if (object == NULL || acl_set_members(call, object) != 0) {
        return 1;
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/acl/%s/%s", acl_kind_of(call)->name, id);
    /* A secondary datacenter has other indexes than the primary, which stores the change. The
     * objects without a hash are never replicated. */
    if (!v->no_merge && *object_str(stored, "Hash") != '\0') {
        cli_param(q, "cas-hash", object_str(stored, "Hash"));
    } else if (!v->no_merge && object_int(stored, "ModifyIndex") > 0) {
        cli_param_u64(q, "cas", (uint64_t)object_int(stored, "ModifyIndex"));
    }
    return acl_send(q, object, id);
}

static int run_delete(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    const struct acl_kind *kind = acl_kind_of(call);
    const char *id;
    struct cli_request *q = NULL;
    call->write_rules = ACL_HINT_WRITE_ACLS;
    if (!v->self && (v->id != NULL || kind == &acl_auth_method)) {
        q = acl_select(call, "DELETE", &id);
    } else if (acl_read(call, &id) != NULL) { /* the server deletes only by ID */
        q = cli_request(call, "DELETE", "/v1/acl/%s/%s", kind->name, id);
    }
    if (q == NULL || acl_send(q, NULL, id) != 0) {
        return 1;
    }
    return cli_println("%s \"%s\" deleted successfully", kind->title, id);
}

static int run_clone(struct cli_call *call)
{
    const struct acl_values *v = call->values;
    if (v->id == NULL) {
        return acl_missing_id_error(call);
    }
    call->write_rules = ACL_HINT_WRITE_ACLS;
    const char *id = acl_find_id(call, &acl_token, v->id);
    if (id == NULL) {
        return 1;
    }
    json_t *body = json_pack("{s:s,s:s}", "Name", v->name == NULL ? "" : v->name, "Description",
                             v->description == NULL ? "" : v->description);
    return acl_send(cli_request(call, "PUT", "/v1/acl/token/%s/clone", id), cli_own(call, body),
                    id);
}

/* Prints the rules that a templated policy generates from its variables. */
static int run_preview(struct cli_call *call)
{
    json_t *object = cli_own(call, json_object());
    if (acl_set_members(call, object) != 0) {
        return 1;
    }
    const json_t *list = json_object_get(object, "TemplatedPolicies");
    if (list == NULL) {
        return cli_usage_error(
            call, "Cannot preview a templated policy without specifying -name or -file");
    }
    if (json_array_size(list) != 1) {
        return cli_error("Can only preview a single templated policy at a time");
    }
    const json_t *policy = json_array_get(list, 0);
    const json_t *variables = json_object_get(policy, "TemplateVariables");
    struct cli_request *q = cli_request(call, "POST", "/v1/acl/templated-policy/preview/%s",
                                        object_str(policy, "TemplateName"));
    return acl_send(q, variables != NULL ? variables : cli_own(call, json_object()), "");
}

static int run_bootstrap(struct cli_call *call)
{
    const json_t *body = NULL;
    if (call->n_args > 0) {
        char *secret = acl_text(call, call->args[0]);
        if (secret == NULL) {
            return 1; /* the cluster can be bootstrapped only once, so do not use a random secret */
        }
        secret += strspn(secret, " \t\r\n");
        secret[strcspn(secret, " \t\r\n")] = '\0';
        const char *source = call->args[0];
        if (secret[0] == '\0' && (source[0] == '@' || strcmp(source, "-") == 0)) {
            return cli_error(
                "Cannot read '%s': the file is empty; write a UUID to it, or omit the argument to "
                "generate a token",
                source);
        }
        body = cli_own(call, json_pack("{s:s}", "BootstrapSecret", secret));
    }
    return acl_send(cli_request(call, "PUT", "/v1/acl/bootstrap"), body, "");
}

static int run_set_agent_token(struct cli_call *call)
{
    const char *type = call->args[0];
    struct cli_request *q = cli_request(call, "PUT", "/v1/agent/token/%s", type);
    const json_t *body = cli_own(call, json_pack("{s:s}", "Token", call->args[1]));
    q->body = slice_str(cli_encode(call, body, 0));
    if (!cli_send(q, "Failed to set ACL token \"%s\"", type)) {
        return 1;
    }
    return cli_println("ACL token \"%s\" set successfully", type);
}

/* ---- the commands ---- */

#define COMMAND(symbol, name_, flags_, run_, synopsis_, help_, example_)         \
    const struct cli_command symbol = {.name = (name_),                          \
                                       .max_args = CLI_UNLIMITED,                \
                                       .synopsis = (synopsis_),                  \
                                       .help = (help_),                          \
                                       .example = (example_),                    \
                                       .flags = TABLE(flags_),                   \
                                       .values_size = sizeof(struct acl_values), \
                                       .api = CLI_QUERY_API,                     \
                                       .run = (run_),                            \
                                       .prepare = acl_warn_of_unused_input}

COMMAND(cli_acl_auth_method_create,
        "acl auth-method create",
        METHOD_FLAGS(CREATE),
        run_create_method,
        "Create an auth method",
        "Creates an auth method, which lets clients exchange an external JWT for an ACL token with "
        "`rollcall login`. Binding rules determine the permissions of these tokens. "
        "-max-token-ttl is required.",
        "rollcall acl auth-method create -name=ci -type=jwt -max-token-ttl=1h -config=@ci.json");
COMMAND(cli_acl_auth_method_delete,
        "acl auth-method delete",
        METHOD_FLAGS(DELETE),
        run_delete,
        "Delete an auth method",
        "Deletes the auth method given by -name, together with its binding rules and the tokens "
        "that it issued.",
        "rollcall acl auth-method delete -name=ci");
COMMAND(cli_acl_auth_method_list,
        "acl auth-method list",
        METHOD_FLAGS(LIST),
        run_list,
        "List auth methods",
        "Lists all auth methods.",
        "rollcall acl auth-method list");
COMMAND(cli_acl_auth_method_read,
        "acl auth-method read",
        METHOD_FLAGS(READ),
        run_read,
        "Show an auth method",
        "Shows the auth method given by -name.",
        "rollcall acl auth-method read -name=ci");
COMMAND(cli_acl_auth_method_update,
        "acl auth-method update",
        METHOD_FLAGS(UPDATE),
        run_update,
        "Update an auth method",
        "Changes the given fields of the auth method selected by -name.",
        "rollcall acl auth-method update -name=ci -max-token-ttl=1h");

COMMAND(cli_acl_binding_rule_create,
        "acl binding-rule create",
        BINDING_FLAGS(CREATE),
        run_create,
        "Create a binding rule",
        "Creates a binding rule, which attaches an identity, a role or a policy to the tokens that "
        "an auth method issues.",
        "rollcall acl binding-rule create -method=ci -bind-type=service -bind-name=web");
COMMAND(cli_acl_binding_rule_delete,
        "acl binding-rule delete",
        BINDING_FLAGS(DELETE),
        run_delete,
        "Delete a binding rule",
        "Deletes the binding rule given by -id.",
        "rollcall acl binding-rule delete -id=\"$RULE_ID\"");
COMMAND(cli_acl_binding_rule_list,
        "acl binding-rule list",
        BINDING_FLAGS(LIST),
        run_list,
        "List binding rules",
        "Lists all binding rules, or those of the auth method given by -method.",
        "rollcall acl binding-rule list");
COMMAND(cli_acl_binding_rule_read,
        "acl binding-rule read",
        BINDING_FLAGS(READ),
        run_read,
        "Show a binding rule",
        "Shows the binding rule given by -id.",
        "rollcall acl binding-rule read -id=\"$RULE_ID\"");
COMMAND(cli_acl_binding_rule_update,
        "acl binding-rule update",
        BINDING_FLAGS(UPDATE),
        run_update,
        "Update a binding rule",
        "Changes the given fields of the binding rule selected by -id.",
        "rollcall acl binding-rule update -id=\"$RULE_ID\" -bind-name=api");

COMMAND(cli_acl_policy_create,
        "acl policy create",
        POLICY_FLAGS(CREATE),
        run_create,
        "Create a policy",
        "Creates a policy, a named set of rules that can be attached to tokens and roles.",
        "rollcall acl policy create -name=app-read \\\n"
        "    -rules='key_prefix \"app/\" { policy = \"read\" }'");
COMMAND(cli_acl_policy_delete,
        "acl policy delete",
        POLICY_FLAGS(DELETE),
        run_delete,
        "Delete a policy",
        "Deletes the policy given by -id or -name.",
        "rollcall acl policy delete -name=app-read");
COMMAND(cli_acl_policy_list,
        "acl policy list",
        POLICY_FLAGS(LIST),
        run_list,
        "List policies",
        "Lists all policies.",
        "rollcall acl policy list");
COMMAND(cli_acl_policy_read,
        "acl policy read",
        POLICY_FLAGS(READ),
        run_read,
        "Show a policy",
        "Shows the policy given by -id or -name, including its rules.",
        "rollcall acl policy read -name=app-read");
COMMAND(cli_acl_policy_update,
        "acl policy update",
        POLICY_FLAGS(UPDATE),
        run_update,
        "Update a policy",
        "Changes the given fields of the policy selected by -id or -name.",
        "rollcall acl policy update -name=app-read -rules=@app-read.hcl");

COMMAND(cli_acl_role_create,
        "acl role create",
        ROLE_FLAGS(CREATE),
        run_create,
        "Create a role",
        "Creates a role, a named set of policies and identities that can be attached to tokens.",
        "rollcall acl role create -name=developers -policy-name=app-read");
COMMAND(cli_acl_role_delete,
        "acl role delete",
        ROLE_FLAGS(DELETE),
        run_delete,
        "Delete a role",
        "Deletes the role given by -id or -name.",
        "rollcall acl role delete -name=developers");
COMMAND(cli_acl_role_list,
        "acl role list",
        ROLE_FLAGS(LIST),
        run_list,
        "List roles",
        "Lists all roles.",
        "rollcall acl role list");
COMMAND(cli_acl_role_read,
        "acl role read",
        ROLE_FLAGS(READ),
        run_read,
        "Show a role",
        "Shows the role given by -id or -name.",
        "rollcall acl role read -name=developers");
COMMAND(cli_acl_role_update,
        "acl role update",
        ROLE_FLAGS(UPDATE),
        run_update,
        "Update a role",
        "Changes the given fields of the role selected by -id or -name. The given policies and "
        "identities are added to the attached ones, unless -no-merge is set.",
        "rollcall acl role update -name=developers -service-identity=web");

COMMAND(cli_acl_templated_policy_list,
        "acl templated-policy list",
        TEMPLATE_FLAGS(LIST),
        run_list,
        "List templated policies",
        "Lists the built-in templated policies.",
        "rollcall acl templated-policy list");
COMMAND(cli_acl_templated_policy_preview,
        "acl templated-policy preview",
        PREVIEW_FLAGS(READ),
        run_preview,
        "Show the rules that a templated policy generates",
        "Fills in the variables of a templated policy and prints the resulting rules.",
        "rollcall acl templated-policy preview -name=builtin/service -var=name:web");
COMMAND(cli_acl_templated_policy_read,
        "acl templated-policy read",
        TEMPLATE_FLAGS(READ),
        run_read,
        "Show a templated policy",
        "Shows the templated policy given by -name.",
        "rollcall acl templated-policy read -name=builtin/dns");

COMMAND(cli_acl_token_clone,
        "acl token clone",
        CLONE_FLAGS(CREATE),
        run_clone,
        "Copy a token",
        "Creates a token with the same permissions as the token given by -accessor-id.",
        "rollcall acl token clone -accessor-id=\"$ACCESSOR_ID\" -description=\"Copy\"");
COMMAND(cli_acl_token_create,
        "acl token create",
        TOKEN_FLAGS(CREATE),
        run_create,
        "Create a token",
        "Creates a token and prints it. Clients authenticate with its SecretID. Its AccessorID "
        "identifies the token in other commands.",
        "rollcall acl token create -description=\"DNS\" -templated-policy=builtin/dns");
COMMAND(cli_acl_token_delete,
        "acl token delete",
        TOKEN_FLAGS(DELETE),
        run_delete,
        "Delete a token",
        "Deletes the token given by -accessor-id or -self.",
        "rollcall acl token delete -accessor-id=\"$ACCESSOR_ID\"");
COMMAND(cli_acl_token_list,
        "acl token list",
        TOKEN_FLAGS(LIST),
        run_list,
        "List tokens",
        "Lists all tokens.",
        "rollcall acl token list");
COMMAND(cli_acl_token_read,
        "acl token read",
        TOKEN_FLAGS(READ),
        run_read,
        "Show a token",
        "Shows the token given by -accessor-id or -self.",
        "rollcall acl token read -self -expanded");
COMMAND(cli_acl_token_update,
        "acl token update",
        TOKEN_FLAGS(UPDATE),
        run_update,
        "Update a token",
        "Changes the given fields of the token selected by -accessor-id. Flags such as "
        "-policy-name replace the attached items of their type; the -append flags add to them.",
        "rollcall acl token update -accessor-id=\"$ACCESSOR_ID\" -append-role-name=developers");

const struct cli_command cli_acl_bootstrap = {
    .name = "acl bootstrap",
    .args = "[options] [SECRET|@file|-]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Create the initial management token",
    .help =
        "Creates the first management token of the cluster and prints it. Store the secret safely. "
        "To choose the secret yourself, pass it as an argument, as @file, or as - for standard "
        "input.\n\n"
        "A cluster can be bootstrapped only once. To bootstrap it again, write the reset index "
        "from the error message to DATA_DIR/acl-bootstrap-reset.",
    .example = "rollcall acl bootstrap",
    .flags = TABLE(BOOTSTRAP_FLAGS(CREATE)),
    .values_size = sizeof(struct acl_values),
    .api = CLI_QUERY_API,
    .run = run_bootstrap,
};
const struct cli_command cli_acl_set_agent_token = {
    .name = "acl set-agent-token",
    .args = "[options] TYPE TOKEN",
    .min_args = 2,
    .max_args = 2,
    .args_error = "Expected two arguments, the token type and the token",
    .synopsis = "Set a token that the agent uses for its own requests",
    .help =
        "Sets one of the tokens of the server or client agent that receives the request. TYPE is "
        "default, agent, agent_recovery, replication, dns or config_file_service_registration.\n\n"
        "The agent stores the token in its data directory, unless acl.enable_token_persistence is "
        "false. A later change of the same token in the configuration replaces it.",
    .example = "rollcall acl set-agent-token dns \"$SECRET_ID\"",
    .api = CLI_QUERY_API,
    .run = run_set_agent_token,
};
