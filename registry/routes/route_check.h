/* What the texts of a route may hold.
 *
 * These texts end up in the configuration of gateways, where a quote, a blank or a brace of one
 * service could break or redirect all others. So what passes here means the same, unquoted, in all
 * of them: letters, digits and - . _ ~ + , = : @ / in paths; regular expressions are of a subset
 * that PCRE and RE2 read alike, without repeated groups, so that no request can make them take
 * exponential time. Pure. */
#ifndef REGISTRY_ROUTE_CHECK_H_
#define REGISTRY_ROUTE_CHECK_H_

#include "base/err.h"
#include "registry/routes/route.h"

/* Letters, digits and these: of ids, labels, tags and the like. */
#define ROUTE_NAME_CHARS "-._~+,=:@/"

/* Each: 0, or E_INVAL with @e saying what is wrong, @what first. */
int route_check_name(struct slice s, const char *what, size_t max, struct errmsg *e);
int route_check_path(struct slice path, enum route_match match, struct errmsg *e);
int route_check_host(struct slice host, struct errmsg *e);
/* strip and rewrite: begins with "/", does not end with it. */
int route_check_part(struct slice path, const char *what, struct errmsg *e);

#endif
