/* The name of a gRPC target, "[TAG.]SERVICE[.service.consul][:PORTNAME]". Pure. */
#ifndef API_XDS_TARGET_H_
#define API_XDS_TARGET_H_

#include "base/buf.h"

enum { XDS_NAME_MAX = 512 }; /* bytes */

/* Each part can be empty. */
struct xds_target {
    struct slice tag, service, port;
    unsigned cluster; /* the rank of a split's group by its share, from 0 to 9 */
};

/* Returns the parts of @name, which point into it. As in DNS, the last dot ends the tag. The prefix
 * "_." means that there is no tag, so that a service's name can have dots. So does a leading dot,
 * which Java's client rejects. In a name without a colon, "+" precedes the port's name, because
 * Node's client allows only digits after a colon. A port number and a query are ignored. So is the
 * suffix ".service.consul" or ".service.@datacenter.consul", in any case and with an optional final
 * dot, unless the name has one of the two prefixes. */
struct xds_target xds_target_parse(struct slice name, struct slice datacenter);
/* Appends the name of a cluster of the target @name. The first cluster has the target's name. */
void xds_target_add_cluster_name(struct buf *out, struct slice name, unsigned cluster);

#endif
