/* For api/gateways/ only: the path of a request as routes are looked for by it, and as a service
 * sees it.
 *
 * Gateways compare it decoded, without "//", "." and "..", as RFC 3986 (6.2) puts equal paths in
 * one form. An encoded slash counts as one, since many services decode it before they look;
 * otherwise /admin%2Fx would pass by what protects /admin/x. On its way to the service the path
 * stays as the client wrote it. Pure. */
#ifndef API_GATEWAYS_ROUTE_PATH_H_
#define API_GATEWAYS_ROUTE_PATH_H_

#include "base/buf.h"
#include "registry/routes/route.h"

/* Append the path of @target, which may have a query, in that form. Nothing: it leads above "/". */
void route_path_normal(struct buf *b, struct slice target);
/* Append what the service behind @route sees of @target, whose normal form @normal @route takes. */
void route_path_seen(struct buf *b,
                     const struct reg_route *route,
                     struct slice target,
                     struct slice normal);

#endif
