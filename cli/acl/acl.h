/* The parts that the `acl` commands share. Unless a comment says otherwise, a function prints its
 * errors, and the call owns its result. */
#ifndef CLI_ACL_H_
#define CLI_ACL_H_

#include "cli/request.h"

struct acl_values {
    const char *id, *name, *description, *rules, *format, *secret, *ttl, *type, *config, *max_ttl,
        *locality, *name_format, *display_name, *method, *selector, *bind_type, *bind_name, *file,
        *variable, *template_file, *new_template_file, *add_template_file, *kubernetes_host,
        *kubernetes_ca, *kubernetes_jwt;
    struct flag_list datacenters, policy_ids, policy_names, role_ids, role_names, services, nodes,
        templates, new_templates, bind_vars;
    struct flag_list add_policy_ids, add_policy_names, add_role_ids, add_role_names, add_services,
        add_nodes, add_templates;
    bool merge_policies, merge_roles, merge_services, merge_nodes;
    bool local, no_merge, self, expanded, meta;
};

/* A kind of ACL object. */
struct acl_kind {
    const char *name;     /* in commands and paths: "auth-method" */
    const char *plural;   /* in the path of the list */
    const char *noun;     /* in messages: "auth method" */
    const char *title;    /* at the start of a message */
    const char *id_field; /* NULL if the kind is read-only */
    bool has_uuid;
};
extern const struct acl_kind acl_token, acl_policy, acl_role, acl_auth_method, acl_binding_rule,
    acl_templated_policy;

/* ---- acl_find.c ---- */

/* Returns the kind that the command's name contains. It is a token for `acl bootstrap`. */
const struct acl_kind *acl_kind_of(const struct cli_call *call);
/* Expands the prefix of a UUID, or the name of a built-in object. Returns NULL after an error. */
const char *acl_find_id(struct cli_call *call, const struct acl_kind *kind, const char *given);
/* Creates a request for the object that -id, -name or -self selects, and sets *@id to its ID or
 * name. Returns NULL after an error. */
struct cli_request *acl_select(struct cli_call *call, const char *method, const char **id);
/* Reads that object, and sets *@id to its ID. Returns NULL after an error. */
json_t *acl_read(struct cli_call *call, const char **id);

/* ---- acl_error.c: each function returns 1 ---- */

/* Prints the failure of @q in Consul's words. @id is "" if the object has none yet. */
int acl_error(const struct cli_request *q, const char *id);
/* Like acl_error(), for the read that precedes a change. */
int acl_lookup_error(const struct cli_request *q, const char *id);
int acl_missing_id_error(const struct cli_call *call);

/* ---- acl_unused.c ---- */

/* Prints a warning for each flag that does not apply to the command, and for arguments after the
 * flags. It is the `prepare` of a command, and returns true. */
bool acl_warn_of_unused_input(struct cli_call *call, struct http_flag_values *http);

/* ---- acl_members.c ---- */

/* Returns @value, or the content of "@path" or "-". Returns NULL after an error. */
char *acl_text(struct cli_call *call, const char *value);
/* Sets the fields of @o from the flags. A list is replaced, except with a flag that appends or
 * merges, and for a role. Returns the exit status. */
int acl_set_members(struct cli_call *call, json_t *o);
/* Adds each "name=value" of @l to the object in the field @key. */
void acl_set_pairs(json_t *o, const char *key, const struct flag_list *l);

/* ---- acl_show.c ---- */

/* Prints an object or a list of objects. Returns the exit status. */
int acl_print(struct cli_call *call, json_t *root);

#endif
