/* The error messages of the `acl` commands. They are Consul's, because scripts search for them. */
#include "cli/acl/acl.h"

enum { NOT_FOUND = 404 };

static bool is_verb(const struct cli_call *call, const char *verb)
{
    return strcmp(strrchr(call->command->name, ' ') + 1, verb) == 0;
}

/* Returns true if it has reported that the object does not exist. For tokens and policies, Consul
 * prints the server's response instead. */
static bool acl_report_missing(const struct cli_request *q, const char *id)
{
    const struct acl_values *v = q->call->values;
    const struct acl_kind *kind = acl_kind_of(q->call);
    if (q->response.status != NOT_FOUND || kind == &acl_token || kind == &acl_policy) {
        return false;
    }
    (void)cli_error("%s not found with %s \"%s\"", kind->title, v->id == NULL ? "name" : "ID", id);
    return true;
}

static int acl_read_error(const struct cli_request *q, const char *id)
{
    const char *noun = acl_kind_of(q->call)->noun;
    if (acl_report_missing(q, id)) {
        return 1;
    }
    return id[0] == '\0' ? cli_error("Error reading %s: %s", noun, q->error.text)
                         : cli_error("Error reading %s \"%s\": %s", noun, id, q->error.text);
}

int acl_lookup_error(const struct cli_request *q, const char *id)
{
    const struct acl_values *v = q->call->values;
    const struct acl_kind *kind = acl_kind_of(q->call);
    const char *noun = kind->noun;
    if (v->id == NULL && v->name != NULL && (kind == &acl_policy || is_verb(q->call, "delete"))) {
        return q->response.status == NOT_FOUND
                   ? cli_error("Error determining %s ID: No such %s with name %s", noun, noun, id)
                   : cli_error("Error determining %s ID: %s", noun, q->error.text);
    }
    if (kind == &acl_policy) {
        return acl_read_error(q, id);
    }
    return acl_report_missing(q, id)
               ? 1
               : cli_error("Error when retrieving current %s: %s", noun, q->error.text);
}

/* Returns a next step if the server has rejected the -rules of a policy, and otherwise "". */
static const char *acl_rules_advice(const struct cli_request *q)
{
    static const char *const unnamed_types[] = {"acl", "keyring", "operator", "mesh", "peering"};
    const char *rules = ((const struct acl_values *)q->call->values)->rules;
    if (rules == NULL) {
        return "";
    }
    const bool is_inline = rules[0] != '@' && strcmp(rules, "-") != 0;
    if (is_inline && strpbrk(rules, "={\"") == NULL &&
        strstr(q->error.text, "Failed to parse ACL rules") != NULL) {
        return "; to read a file, put @ before its name";
    }
    for (size_t i = 0; i < sizeof unnamed_types / sizeof unnamed_types[0]; i++) {
        const char *type = unnamed_types[i];
        if (strstr(q->error.text, cli_sprintf(q->call, "Invalid %s policy: \"\"", type)) != NULL) {
            return cli_sprintf(q->call, "; this rule has no name and no block, as in %s = \"read\"",
                               type);
        }
    }
    return "";
}

/* Returns a next step if a new object repeats the name or an ID of another, and otherwise "". */
static const char *acl_duplicate_advice(const struct cli_request *q)
{
    struct cli_call *call = q->call;
    const char *kind = acl_kind_of(call)->name;
    if (strstr(q->error.text, "SecretID is already in use") != NULL) {
        return "; a token with this secret exists already, so use that token or omit -secret";
    }
    if (strstr(q->error.text, "AccessorID is already in use") != NULL) {
        return cli_sprintf(call,
                           "; change the existing token with `%s acl token update`, or omit "
                           "-accessor-id",
                           call->program);
    }
    if (strstr(q->error.text, "\" already exists") != NULL) {
        return cli_sprintf(call,
                           "; change the existing %s with `%s acl %s update`, or choose another "
                           "-name",
                           kind, call->program, kind);
    }
    return "";
}

int acl_error(const struct cli_request *q, const char *id)
{
    const struct cli_call *call = q->call;
    const struct acl_values *v = call->values;
    const struct acl_kind *kind = acl_kind_of(call);
    const char *reason = cli_sprintf(q->call, "%s%s", q->error.text, acl_rules_advice(q));
    if (is_verb(call, "read")) {
        return kind == &acl_policy && v->id == NULL ? acl_lookup_error(q, id)
                                                    : acl_read_error(q, id);
    }
    if (is_verb(call, "create")) {
        return cli_error("Failed to create new %s: %s%s", kind->noun, reason,
                         acl_duplicate_advice(q));
    }
    if (is_verb(call, "list")) {
        return cli_error("Failed to retrieve the %s list: %s",
                         kind == &acl_templated_policy ? "templated policies" : kind->noun, reason);
    }
    if (is_verb(call, "update")) {
        return kind == &acl_token
                   ? cli_error("Failed to update token %s: %s", id, reason)
                   : cli_error("Error updating %s \"%s\": %s", kind->noun, id, reason);
    }
    if (is_verb(call, "delete")) {
        return cli_error("Error deleting %s \"%s\": %s", kind->noun, id, reason);
    }
    if (is_verb(call, "clone")) {
        return cli_error("Error cloning token: %s", reason);
    }
    return is_verb(call, "preview")
               ? cli_error("Failed to generate the templated policy preview: %s", reason)
               : cli_error("Failed ACL bootstrapping: %s", reason);
}

int acl_missing_id_error(const struct cli_call *call)
{
    return cli_usage_error(call, "Specify -id or -name (for a token: -accessor-id or -self)");
}
