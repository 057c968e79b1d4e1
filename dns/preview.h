/* The additional inputs and results of a lookup that is shown to an HTTP caller (once.h). Header
 * for dns/ only.
 *
 * The stored token of a prepared query applies as in a real lookup. Records that the caller cannot
 * read are then omitted as well. */
#ifndef DNS_PREVIEW_H_
#define DNS_PREVIEW_H_

#include "dns/plan.h"
#include "registry/prepared/prepared_access.h"

struct dns_preview {
    const struct acl *caller; /* NULL: no records are omitted */
    int64_t now_ns;           /* decides whether a stored token has expired */
    /* The results: */
    bool uses_query_token;
    struct dns_groups groups;     /* of the plan */
    struct prepared_text refusal; /* empty unless a query's token causes REFUSED */
};

#endif
