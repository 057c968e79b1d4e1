/* The path of an object: what is given may be the beginning of its id, or its name. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "cli/acl/acl.h"
#include "cli/request.h"
#include "cli/input.h"
#include "registry/acl/acl_builtin.h"

int acl_no_id(const struct cli_call *call)
{
    return cli_usage_error(call, "Specify -id or -name (for a token: -accessor-id or -self)");
}

int acl_find_id(const struct cli_call *call, const char *kind, const char *given, struct buf *out)
{
    enum { UUID_LEN = 36 };
    bool token = strcmp(kind, "token") == 0;
    bool policy = strcmp(kind, "policy") == 0;
    bool short_ = token || policy || strcmp(kind, "role") == 0 || strcmp(kind, "binding-rule") == 0;
    const struct acl_builtin_policy *builtin = policy ? acl_builtin_policy(slice_str(given)) : NULL;
    const char *id = builtin != NULL                                ? builtin->id
                     : token && strcmp(given, "anonymous") == 0     ? ACL_ANONYMOUS_ID
                     : !short_ || strlen(given) >= (size_t)UUID_LEN ? given
                                                                    : NULL;
    const char *noun = strcmp(kind, "binding-rule") == 0 ? "binding rule" : kind;
    json_t *list = NULL;
    struct errmsg e;
    char path[64];
    (void)snprintf(path, sizeof path, "/v1/acl/%s%s", policy ? "policie" : kind, "s"); /* fits */
    if (id == NULL && answer_get(&call->client, path, &list, &e) != 0) {
        return cli_error("Error determining %s ID: %s", noun, e.text);
    }
    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *one = object_str(json_array_get(list, i), token ? "AccessorID" : "ID");
        if (strncasecmp(one, given, strlen(given)) == 0 && id != NULL) {
            json_decref(list);
            return cli_error("Error determining %s ID: Partial %s ID is not unique", noun, noun);
        }
        id = strncasecmp(one, given, strlen(given)) == 0 ? one : id;
    }
    if (id != NULL) {
        buf_add_str(out, id);
        buf_add_char(out, '\0');
    }
    int rc = id == NULL ? cli_error("Error determining %s ID: No such %s ID with prefix: %s", noun,
                                    noun, given)
             : buf_ok(out) ? 0
                           : cli_error("%s", err_text(E_NOMEM));
    json_decref(list);
    return rc;
}

int acl_path(const struct cli_call *call, struct buf *path, struct buf *id)
{
    const struct acl_values *v = call->values;
    char kind[32];
    acl_kind(call, kind);
    buf_printf(path, "/v1/acl/%s/", kind);
    bool named = strcmp(kind, "auth-method") == 0;
    bool templated = strcmp(kind, "templated-policy") == 0;
    const char *given = named || templated ? v->name : v->id;
    if (v->self) {
        buf_add_str(path, "self");
        buf_add_char(id, '\0');
    } else if (given != NULL) {
        if (acl_find_id(call, kind, given, id) != 0) {
            return 1;
        }
        buf_add_str(path, templated ? "name/" : "");
        http_escape_path(path, slice_str(id->p));
    } else if (v->name != NULL && strcmp(kind, "token") != 0) { /* theirs need not be unique */
        buf_add_str(path, "name/");
        http_escape_path(path, slice_str(v->name));
        buf_add_str(id, v->name);
        buf_add_char(id, '\0');
    } else {
        return acl_no_id(call);
    }
    buf_add_char(path, '\0');
    return buf_ok(path) && buf_ok(id) ? 0 : cli_error("%s", err_text(E_NOMEM));
}

json_t *acl_read(struct cli_call *call, struct buf *path, struct buf *id)
{
    struct errmsg e;
    struct http_answer a;
    char kind[32];
    if (acl_path(call, path, id) != 0) {
        return NULL;
    }
    if (http_call_ok(&call->client, "GET", path->p, slice_str(""), &a, &e) != 0) {
        (void)acl_fail_first(call, id->p, a.status, &e);
        return NULL;
    }
    json_t *o = input_json(buf_slice(&a.body), NULL);
    buf_fini(&a.body);
    acl_kind(call, kind);
    buf_reset(path);
    buf_reset(id);
    buf_add_str(id, object_str(o, strcmp(kind, "token") == 0         ? "AccessorID"
                                  : strcmp(kind, "auth-method") == 0 ? "Name"
                                                                     : "ID"));
    buf_add_char(id, '\0');
    buf_printf(path, "/v1/acl/%s/", kind);
    http_escape_path(path, slice_str(buf_ok(id) ? id->p : ""));
    buf_add_char(path, '\0');
    if (o == NULL || !buf_ok(path) || !buf_ok(id)) {
        (void)cli_error("%s",
                        o == NULL ? "the agent's response is not valid JSON" : err_text(E_NOMEM));
        json_decref(o);
        return NULL;
    }
    return o;
}
