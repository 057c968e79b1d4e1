/* The kinds of ACL objects, and the selection of an object by its name or a prefix of its ID. */
#include <strings.h>

#include "cli/acl/acl.h"
#include "registry/acl/acl_builtin.h"

enum { UUID_LENGTH = 36 };

const struct acl_kind acl_token = {"token", "tokens", "token", "Token", "AccessorID", true};
const struct acl_kind acl_policy = {"policy", "policies", "policy", "Policy", "ID", true};
const struct acl_kind acl_role = {"role", "roles", "role", "Role", "ID", true};
const struct acl_kind acl_auth_method = {"auth-method", "auth-methods", "auth method",
                                         "Auth method", "Name",         false};
const struct acl_kind acl_binding_rule = {
    "binding-rule", "binding-rules", "binding rule", "Binding rule", "ID", true};
const struct acl_kind acl_templated_policy = {
    "templated-policy", "templated-policies", "templated policy", "Templated policy", NULL, false};

const struct acl_kind *acl_kind_of(const struct cli_call *call)
{
    static const struct acl_kind *const kinds[] = {&acl_policy, &acl_role, &acl_auth_method,
                                                   &acl_binding_rule, &acl_templated_policy};
    const struct slice words = slice_str(call->command->name + strlen("acl "));
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        if (slice_starts(words, slice_str(kinds[i]->name))) {
            return kinds[i];
        }
    }
    return &acl_token;
}

const char *acl_find_id(struct cli_call *call, const struct acl_kind *kind, const char *given)
{
    const struct acl_builtin_policy *builtin = acl_builtin_policy(slice_str(given));
    if (kind == &acl_policy && builtin != NULL) {
        return builtin->id;
    }
    if (kind == &acl_token && strcmp(given, "anonymous") == 0) {
        return ACL_ANONYMOUS_ID;
    }
    if (!kind->has_uuid || strlen(given) >= UUID_LENGTH) {
        return given;
    }
    struct cli_request *q = cli_get(call, "/v1/acl/%s", kind->plural);
    if (!cli_send(q, "Error determining %s ID", kind->noun)) {
        return NULL;
    }
    const char *match = NULL;
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        const char *id = object_str(json_array_get(q->json, i), kind->id_field);
        if (strncasecmp(id, given, strlen(given)) != 0) {
            continue;
        }
        if (match != NULL) {
            (void)cli_error("Error determining %s ID: Partial %s ID is not unique", kind->noun,
                            kind->noun);
            return NULL;
        }
        match = id;
    }
    if (match == NULL) {
        (void)cli_error("Error determining %s ID: No such %s ID with prefix: %s", kind->noun,
                        kind->noun, given);
    }
    return match;
}

struct cli_request *acl_select(struct cli_call *call, const char *method, const char **id)
{
    const struct acl_values *v = call->values;
    const struct acl_kind *kind = acl_kind_of(call);
    const char *given = kind == &acl_auth_method ? v->name : kind->has_uuid ? v->id : NULL;
    if (v->self) {
        *id = "";
        return cli_request(call, method, "/v1/acl/%s/self", kind->name);
    }
    if (given != NULL) {
        *id = acl_find_id(call, kind, given);
        return *id != NULL ? cli_request(call, method, "/v1/acl/%s/%s", kind->name, *id) : NULL;
    }
    if (v->name != NULL && kind != &acl_token) { /* the names of tokens need not be unique */
        *id = v->name;
        return cli_request(call, method, "/v1/acl/%s/name/%s", kind->name, *id);
    }
    (void)acl_missing_id_error(call);
    return NULL;
}

json_t *acl_read(struct cli_call *call, const char **id)
{
    struct cli_request *q = acl_select(call, "GET", id);
    if (q == NULL) {
        return NULL;
    }
    if (!cli_try(q)) {
        (void)acl_lookup_error(q, *id);
    } else if (cli_json(q) == NULL) {
        (void)cli_error("the agent's response is not valid JSON");
    }
    *id = object_str(q->json, acl_kind_of(call)->id_field);
    return q->json;
}
