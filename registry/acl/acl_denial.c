/* A denial names the token by its accessor ID, never by its secret. */
#include "registry/acl/acl_denial.h"

enum { NAME_SHOWN_MAX = 256 };

void acl_denial_quote(struct buf *out, struct slice name)
{
    buf_add_char(out, '"');
    for (size_t i = 0; i < name.len && i < NAME_SHOWN_MAX; i++) {
        if (name.p[i] == '"' || name.p[i] == '\\') {
            buf_add_char(out, '\\');
        }
        buf_add_char(out, (char)((unsigned char)name.p[i] < ' ' ? ' ' : name.p[i]));
    }
    buf_add_str(out, name.len > NAME_SHOWN_MAX ? "...\"" : "\"");
}

void acl_denial_format(struct buf *out,
                       const struct acl_who *token,
                       enum acl_resource resource,
                       const struct slice *name,
                       enum acl_access need)
{
    const bool anonymous = token == NULL || token->anonymous;
    buf_add_str(out, "Permission denied: ");
    if (anonymous) {
        buf_add_str(out, "anonymous token");
    } else {
        buf_printf(out, "token with AccessorID '%s'", token->accessor);
    }
    buf_printf(out, " lacks permission '%s:%s'", acl_resource_name(resource),
               acl_access_name(need));
    if (name != NULL && resource >= ACL_NAMED) {
        buf_add_str(out, " on ");
        acl_denial_quote(out, *name);
    }
    if (anonymous) {
        buf_add_str(out,
                    ". The anonymous token is used implicitly when a request does not specify a "
                    "token.");
    }
}
