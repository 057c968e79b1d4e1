/* For the commands of `acl`: what their flags say, and how its objects are changed and shown. */
#ifndef CLI_ACL_H_
#define CLI_ACL_H_

#include <jansson.h>

#include "cli/command.h"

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

/* "acl auth-method list": "auth-method". */
void acl_kind(const struct cli_call *call, char kind[32]);

/* The same as people write it: "auth method", or with @title "Auth method". */
void acl_noun(const struct cli_call *call, bool title, char noun[32]);

/* Complain in Consul's words: the request of the command failed of @e. @id is that of the object,
 * "" where there is none yet; @status that of the answer, 0 if none came. Returns 1. */
int acl_fail(const struct cli_call *call, const char *id, int status, const struct errmsg *e);
/* The same when the object was to be read before it is changed. */
int acl_fail_first(const struct cli_call *call, const char *id, int status, const struct errmsg *e);

/* The text itself, of "@path", or of "-". The caller frees it; NULL: it cannot be read, and that
 * was told. */
char *acl_text(const char *value);

/* The whole id of the token, policy, role or binding rule that @given is the beginning of, or the
 * name of a built-in one; other kinds keep what is given. Returns 0, or 1 after a complaint. */
int acl_find_id(const struct cli_call *call, const char *kind, const char *given, struct buf *out);
/* The path of the object that -id, -name or -self tells, and in @id which one that is; both end in
 * a zero. Returns 0, or 1 after a complaint. */
int acl_path(const struct cli_call *call, struct buf *path, struct buf *id);
/* That object; @path and @id are then by its id, also if it was named. The caller releases it with
 * json_decref(). NULL: that was told. */
json_t *acl_read(struct cli_call *call, struct buf *path, struct buf *id);
/* The complaint that nothing tells which one. */
int acl_no_id(const struct cli_call *call);

/* What the flags say, into @o: an object as the API takes it. Lists that are named anew take the
 * place of what was, unless the flags or the kind (roles) want them added. Returns 0, or 1 after a
 * complaint. */
int acl_set_members(const struct cli_call *call, json_t *o);
/* "name=value" as members of the object at @key. */
void acl_set_pairs(json_t *o, const char *key, const struct flag_list *l);

/* Print an object, or a list of them. Returns the exit status. */
int acl_print(const struct cli_call *call, const json_t *root);

#endif
