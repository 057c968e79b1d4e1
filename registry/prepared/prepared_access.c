/* The caller chooses the service of a template, so its token may be meant for only some services.
 * It is denied only if it can read none. A failover does not say whether it comes from a template.
 */
#include "registry/prepared/prepared_access.h"

#include <stdio.h>
#include <sys/param.h>

#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_mode.h"
#include "registry/prepared/prepared_token.h"

enum { NAME_SHOWN_MAX = 64, ID_SHOWN = 8, DATACENTER_SHOWN_MAX = 32 };

struct prepared_access prepared_access_check(struct reg_reader *reader,
                                             const struct acl_config *config,
                                             const struct reg_prepared *query,
                                             struct slice datacenter,
                                             bool is_from_failover,
                                             int64_t now_ns)
{
    const struct slice accessor = prepared_token_accessor(reader, config, query);
    const bool allow = acl_mode(reader, config).allow;
    struct prepared_access access = {.fault = PREPARED_TOKEN_MISSING};
    access.acl = acl_of_accessor(reader, accessor, datacenter, allow, now_ns);
    struct reg_acl token;
    if (!reg_acl_find(reader, REG_ACL_TOKEN, accessor, &token)) {
        return access;
    }
    access.expires = token.expires_ns != 0;
    access.is_local = token.local;
    const bool is_template = is_from_failover || query->template_type.len > 0;
    if (acl_is_expired(&token, now_ns)) {
        access.fault = PREPARED_TOKEN_EXPIRED;
    } else if (access.acl == NULL || !acl_check_any(access.acl, ACL_NODE, ACL_READ) ||
               !acl_check_any(access.acl, ACL_SERVICE, ACL_READ) ||
               (!is_template && !acl_check(access.acl, ACL_SERVICE, query->service, ACL_READ))) {
        access.fault = PREPARED_TOKEN_DENIED;
    } else {
        access.fault = PREPARED_TOKEN_WORKS;
    }
    return access;
}

struct prepared_text prepared_access_name(const struct reg_prepared *query, struct slice requested)
{
    const bool shows_name = query->name.len > 0 && !slice_ieq(requested, query->id);
    const struct slice whole = shows_name ? query->name : query->id;
    size_t n = MIN(whole.len, (size_t)(shows_name ? NAME_SHOWN_MAX : ID_SHOWN));
    while (n > 0 && n < whole.len && ((unsigned char)whole.p[n] & 0xc0) == 0x80) {
        n--; /* do not cut a UTF-8 character */
    }
    struct prepared_text name;
    (void)snprintf(name.text, sizeof name.text, "%.*s%s", (int)n, n > 0 ? whole.p : "",
                   n < whole.len ? "..." : ""); /* it fits */
    return name;
}

struct prepared_text prepared_access_describe(const struct reg_prepared *query,
                                              struct slice requested,
                                              enum prepared_fault fault,
                                              struct slice datacenter)
{
    /* The leader deletes expired tokens, so a missing token may have expired. */
    const char *reason = fault == PREPARED_TOKEN_MISSING   ? "does not exist or has expired"
                         : fault == PREPARED_TOKEN_EXPIRED ? "has expired"
                                                           : "lacks service:read or node:read";
    struct prepared_text clause;
    (void)snprintf(clause.text, sizeof clause.text, PREPARED_FAULT_PREFIX "\"%.70s\" %s in %.*s",
                   prepared_access_name(query, requested).text, reason,
                   (int)MIN(datacenter.len, (size_t)DATACENTER_SHOWN_MAX),
                   datacenter.p); /* it fits */
    return clause;
}
