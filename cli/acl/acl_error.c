/* What a command of `acl` says when a request failed: Consul's sentences, which scripts look for.
 *
 * Four kinds have a sentence of their own for an object that is not there. Of policies and tokens
 * Consul tells the server's answer. */
#include <stdio.h>
#include <string.h>

#include "cli/acl/acl.h"

enum { NOT_FOUND = 404 };

void acl_noun(const struct cli_call *call, bool title, char noun[32])
{
    acl_kind(call, noun);
    char *hyphen = strchr(noun, '-');
    if (hyphen != NULL) {
        *hyphen = ' ';
    }
    if (title) {
        noun[0] = (char)(noun[0] - 'a' + 'A');
    }
}

static bool is_verb(const struct cli_call *call, const char *verb)
{
    return strcmp(strrchr(call->command->name, ' ') + 1, verb) == 0; /* "acl" is before it */
}

/* True: it is not there, and that was said. */
static bool tell_missing(const struct cli_call *call, const char *id, int status)
{
    const struct acl_values *v = call->values;
    char noun[32];
    acl_noun(call, true, noun);
    if (status != NOT_FOUND || strcmp(noun, "Token") == 0 || strcmp(noun, "Policy") == 0) {
        return false;
    }
    (void)cli_error("%s not found with %s \"%s\"", noun, v->id == NULL ? "name" : "ID", id);
    return true;
}

static int fail_read(const struct cli_call *call, const char *id, int status, const char *why)
{
    char noun[32];
    acl_noun(call, false, noun);
    if (tell_missing(call, id, status)) {
        return 1;
    }
    return id[0] == '\0' ? cli_error("Error reading %s: %s", noun, why)
                         : cli_error("Error reading %s \"%s\": %s", noun, id, why);
}

int acl_fail_first(const struct cli_call *call, const char *id, int status, const struct errmsg *e)
{
    const struct acl_values *v = call->values;
    char noun[32];
    acl_noun(call, false, noun);
    const bool policy = strcmp(noun, "policy") == 0;
    if (v->id == NULL && v->name != NULL && (policy || is_verb(call, "delete"))) {
        return status == NOT_FOUND
                   ? cli_error("Error determining %s ID: No such %s with name %s", noun, noun, id)
                   : cli_error("Error determining %s ID: %s", noun, e->text);
    }
    if (policy) {
        return fail_read(call, id, status, e->text);
    }
    return tell_missing(call, id, status)
               ? 1
               : cli_error("Error when retrieving current %s: %s", noun, e->text);
}

int acl_fail(const struct cli_call *call, const char *id, int status, const struct errmsg *e)
{
    const struct acl_values *v = call->values;
    char noun[32];
    acl_noun(call, false, noun);
    if (is_verb(call, "read")) {
        const bool policy = strcmp(noun, "policy") == 0;
        return policy && v->id == NULL ? acl_fail_first(call, id, status, e)
                                       : fail_read(call, id, status, e->text);
    }
    if (is_verb(call, "create")) {
        return cli_error("Failed to create new %s: %s", noun, e->text);
    }
    if (is_verb(call, "list")) {
        return cli_error("Failed to retrieve the %s list: %s",
                         strcmp(noun, "templated policy") == 0 ? "templated policies" : noun,
                         e->text);
    }
    if (is_verb(call, "update")) {
        return strcmp(noun, "token") == 0
                   ? cli_error("Failed to update token %s: %s", id, e->text)
                   : cli_error("Error updating %s \"%s\": %s", noun, id, e->text);
    }
    if (is_verb(call, "delete")) {
        return cli_error("Error deleting %s \"%s\": %s", noun, id, e->text);
    }
    if (is_verb(call, "clone")) {
        return cli_error("Error cloning token: %s", e->text);
    }
    return is_verb(call, "preview")
               ? cli_error("Failed to generate the templated policy preview: %s", e->text)
               : cli_error("Failed ACL bootstrapping: %s", e->text);
}
