/* The flags of the `acl` commands. Header for cmd_acl.c only.
 *
 * All verbs of a kind accept the same flags, because scripts pass them. Each row names the verbs to
 * which its flag applies. For any other verb @v, the row has no help text: the help omits the flag,
 * and acl_warn_of_unused_input() reports it. */
#ifndef CLI_ACL_ACL_FLAGS_H_
#define CLI_ACL_ACL_FLAGS_H_

#include "cli/acl/acl.h"

enum acl_verbs {
    CREATE = 1,
    READ = 2,
    UPDATE = 4,
    DELETE = 8,
    LIST = 16,
    WRITE = CREATE | UPDATE,
    SELECT = READ | UPDATE | DELETE,
    PRINT = WRITE | READ | LIST
};

#define ROW(v, verbs, name, kind, m, value, help) \
    {name, kind, offsetof(struct acl_values, m), value, ((v) & (verbs)) != 0 ? (help) : NULL}
#define S(v, verbs, name, m, value, help) ROW(v, verbs, name, FLAG_STRING, m, value, help)
#define L(v, verbs, name, m, value, help) ROW(v, verbs, name, FLAG_LIST, m, value, help)
#define B(v, verbs, name, m, help) ROW(v, verbs, name, FLAG_BOOL, m, NULL, help)
/* Returns the table that consists of the given rows. */
#define TABLE(...) ((const struct flag[]){__VA_ARGS__, {.name = NULL}})

#define FORMAT_FLAG(v) \
    S(v, PRINT, "format", format, "pretty|json", "Output format: pretty (default) or json.")
#define OUTPUT_FLAGS(v) \
    B(v, PRINT, "meta", meta, "Also show the hash and the Raft indexes."), FORMAT_FLAG(v)
#define MERGE_FLAG(v)                  \
    B(v, UPDATE, "no-merge", no_merge, \
      "Replace the whole object instead of changing only the given fields.")

#define LINK_FLAGS(v)                                                                              \
    L(v, WRITE, "policy-id", policy_ids, "id", "ID of a policy to attach; may be repeated."),      \
        L(v, WRITE, "policy-name", policy_names, "name",                                           \
          "Name of a policy to attach; may be repeated."),                                         \
        L(v, WRITE, "service-identity", services, "name[:dc,dc]",                                  \
          "Service identity to attach, which grants the permissions that this service needs; may " \
          "be repeated."),                                                                         \
        L(v, WRITE, "node-identity", nodes, "name:dc",                                             \
          "Node identity to attach, which grants the permissions that this node needs; may be "    \
          "repeated."),                                                                            \
        L(v, WRITE, "templated-policy", templates, "name",                                         \
          "Templated policy to attach, such as builtin/dns."),                                     \
        S(v, WRITE, "var", variable, "name:value",                                                 \
          "Variable for the templated policy, such as name:web."),                                 \
        S(v, WRITE, "templated-policy-file", template_file, "path",                                \
          "File with templated policies to attach, such as TemplatedPolicy \"builtin/service\" { " \
          "Name = \"web\" }."),                                                                    \
        L(v, WRITE, "replace-templated-policy", new_templates, "name",                             \
          "Templated policy that replaces all attached templated policies."),                      \
        S(v, WRITE, "replace-templated-policy-file", new_template_file, "path",                    \
          "File with templated policies that replace all attached templated policies."),           \
        L(v, WRITE, "append-templated-policy", add_templates, "name",                              \
          "Templated policy to add to the attached ones."),                                        \
        S(v, WRITE, "append-templated-policy-file", add_template_file, "path",                     \
          "File with templated policies to add to the attached ones.")

#define TOKEN_FLAGS(v)                                                                           \
    S(v, WRITE | SELECT, "accessor-id", id, "id", "Accessor ID of the token."),                  \
        S(v, WRITE | SELECT, "accessor", id, "id", "Alias of -accessor-id."),                    \
        S(v, WRITE | SELECT, "id", id, "id", "Alias of -accessor-id."),                          \
        S(v, CREATE, "secret", secret, "uuid",                                                   \
          "Secret ID of a new token. The default is a random UUID."),                            \
        S(v, WRITE, "name", name, "text", "Name of the token. Names do not have to be unique."), \
        S(v, WRITE, "description", description, "text", "Description of the token."),            \
        S(v, CREATE, "expires-ttl", ttl, "duration",                                             \
          "Time until a new token expires, from 1m to 24h."),                                    \
        L(v, WRITE, "role-id", role_ids, "id", "ID of a role to attach; may be repeated."),      \
        L(v, WRITE, "role-name", role_names, "name",                                             \
          "Name of a role to attach; may be repeated."),                                         \
        L(v, WRITE, "append-policy-id", add_policy_ids, "id",                                    \
          "ID of a policy to add to the attached ones; may be repeated."),                       \
        L(v, WRITE, "append-policy-name", add_policy_names, "name",                              \
          "Name of a policy to add to the attached ones; may be repeated."),                     \
        L(v, WRITE, "append-role-id", add_role_ids, "id",                                        \
          "ID of a role to add to the attached ones; may be repeated."),                         \
        L(v, WRITE, "append-role-name", add_role_names, "name",                                  \
          "Name of a role to add to the attached ones; may be repeated."),                       \
        L(v, WRITE, "append-service-identity", add_services, "name[:dc,dc]",                     \
          "Service identity to add to the attached ones; may be repeated."),                     \
        L(v, WRITE, "append-node-identity", add_nodes, "name:dc",                                \
          "Node identity to add to the attached ones; may be repeated."),                        \
        B(v, UPDATE, "merge-policies", merge_policies,                                           \
          "Add the given policies instead of replacing the attached ones. Prefer "               \
          "-append-policy-id or -append-policy-name."),                                          \
        B(v, UPDATE, "merge-roles", merge_roles,                                                 \
          "Add the given roles instead of replacing the attached ones."),                        \
        B(v, UPDATE, "merge-service-identities", merge_services,                                 \
          "Add the given service identities instead of replacing the attached ones."),           \
        B(v, UPDATE, "merge-node-identities", merge_nodes,                                       \
          "Add the given node identities instead of replacing the attached ones."),              \
        B(v, CREATE, "local", local, "Create a token that is local to this datacenter."),        \
        B(v, SELECT, "self", self, "Select the token that authenticates this request."),         \
        B(v, READ, "expanded", expanded,                                                         \
          "Also show the contents of the token's policies and roles."),                          \
        LINK_FLAGS(v), MERGE_FLAG(v), OUTPUT_FLAGS(v)

/* A clone has the permissions and the expiry of its original, so it takes no flag for them. */
#define CLONE_FLAGS(v)                                                                \
    S(v, CREATE, "accessor-id", id, "id", "Accessor ID of the token to copy."),       \
        S(v, CREATE, "accessor", id, "id", "Alias of -accessor-id."),                 \
        S(v, CREATE, "id", id, "id", "Alias of -accessor-id."),                       \
        S(v, CREATE, "name", name, "text", "Name of the copy."),                      \
        S(v, CREATE, "description", description, "text", "Description of the copy."), \
        OUTPUT_FLAGS(v)

#define POLICY_FLAGS(v)                                                                 \
    MERGE_FLAG(v), S(v, SELECT, "id", id, "id", "ID of the policy."),                   \
        S(v, WRITE | SELECT, "name", name, "name", "Name of the policy."),              \
        S(v, WRITE, "description", description, "text", "Description of the policy."),  \
        S(v, WRITE, "rules", rules, "text|@file|-",                                     \
          "Policy rules in HCL or JSON: inline text, @file, or - for standard input."), \
        L(v, WRITE, "valid-datacenter", datacenters, "dc",                              \
          "Datacenter in which the policy applies; may be repeated."),                  \
        OUTPUT_FLAGS(v)

#define ROLE_FLAGS(v)                                                                \
    MERGE_FLAG(v), S(v, SELECT, "id", id, "id", "ID of the role."),                  \
        S(v, WRITE | SELECT, "name", name, "name", "Name of the role."),             \
        S(v, WRITE, "description", description, "text", "Description of the role."), \
        LINK_FLAGS(v), OUTPUT_FLAGS(v)

#define METHOD_FLAGS(v)                                                                          \
    MERGE_FLAG(v), S(v, WRITE | SELECT, "name", name, "name", "Name of the auth method."),       \
        S(v, WRITE, "type", type, "jwt|kubernetes", "Type of the auth method."),                 \
        S(v, WRITE, "display-name", display_name, "text", "Display name of the auth method."),   \
        S(v, WRITE, "description", description, "text", "Free-form description."),               \
        S(v, WRITE, "config", config, "json|@file|-",                                            \
          "Configuration in JSON (public keys, audiences, claim mappings): inline text, @file, " \
          "or - for standard input."),                                                           \
        S(v, WRITE, "kubernetes-host", kubernetes_host, "url",                                   \
          "Address of the Kubernetes API server."),                                              \
        S(v, WRITE, "kubernetes-ca-cert", kubernetes_ca, "pem|@file|-",                          \
          "CA certificate of the Kubernetes API server, in PEM format."),                        \
        S(v, WRITE, "kubernetes-service-account-jwt", kubernetes_jwt, "jwt|@file|-",             \
          "Service account token with which the servers call the TokenReview API."),             \
        S(v, WRITE, "max-token-ttl", max_ttl, "duration",                                        \
          "Lifetime of the tokens that the auth method issues. With 0, they never expire."),     \
        S(v, WRITE, "token-locality", locality, "local|global",                                  \
          "Locality of the tokens that the auth method issues."),                                \
        S(v, WRITE, "token-name-format", name_format, "text",                                    \
          "Template for the names of issued tokens. ${value.x} expands to a mapped claim, and "  \
          "${auth_method_name} to the name of the auth method."),                                \
        OUTPUT_FLAGS(v)

#define BINDING_FLAGS(v)                                                                       \
    MERGE_FLAG(v), S(v, SELECT, "id", id, "id", "ID of the binding rule."),                    \
        S(v, WRITE, "description", description, "text", "Free-form description."),             \
        S(v, WRITE | LIST, "method", method, "name",                                           \
          "Name of the auth method. With list: show only its binding rules."),                 \
        S(v, WRITE, "selector", selector, "expression",                                        \
          "Expression that the claims of a login must match. By default, the rule applies to " \
          "every login."),                                                                     \
        S(v, WRITE, "bind-type", bind_type, "type",                                            \
          "Type of object to bind: service, node, role, policy or templated-policy."),         \
        S(v, WRITE, "bind-name", bind_name, "name",                                            \
          "Name of the object to bind. ${value.x} expands to a mapped claim."),                \
        L(v, WRITE, "bind-vars", bind_vars, "name=value",                                      \
          "Variable for a templated policy; may be repeated."),                                \
        OUTPUT_FLAGS(v)

#define TEMPLATE_FLAGS(v) \
    S(v, READ, "name", name, "name", "Name of the templated policy."), OUTPUT_FLAGS(v)

#define BOOTSTRAP_FLAGS(v) S(v, CREATE, "name", name, "name", "Has no effect."), OUTPUT_FLAGS(v)

#define PREVIEW_FLAGS(v)                                                    \
    L(v, READ, "name", templates, "name", "Name of the templated policy."), \
        S(v, READ, "var", variable, "name:value",                           \
          "Variable for the templated policy, such as name:web."),          \
        S(v, READ, "file", template_file, "path",                           \
          "File that contains the templated policy and its variables."),    \
        FORMAT_FLAG(v)

#endif
