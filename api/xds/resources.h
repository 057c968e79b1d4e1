/* The encoder of a DiscoveryResponse and its four kinds of resources. Pure.
 *
 * All resources of a target have the target's name, apart from the further clusters of a split
 * (target.h). The *body* of an assignment is the part after the name, which all targets with the
 * same instances share. */
#ifndef API_XDS_RESOURCES_H_
#define API_XDS_RESOURCES_H_

#include "base/buf.h"
#include "base/net/ip.h"
#include "registry/catalog/call_policy.h"
#include "registry/routes/route_split.h"

/* The only route of a target. It has no padding, and a setting without effect is 0. */
struct xds_route {
    struct call_policy policy;
    uint32_t weights[SPLIT_GROUPS_MAX]; /* of two or more clusters, in falling order */
};

enum xds_type { XDS_LISTENER, XDS_ROUTES, XDS_CLUSTER, XDS_ASSIGNMENT, XDS_TYPES };

/* Returns false if @url names none of these types. */
bool xds_type_find(struct slice url, enum xds_type *out);
/* Returns the short name of the message, such as "Listener". */
const char *xds_type_name(enum xds_type type);

/* Begins a response, whose resources follow. @nonce is also its version. */
void xds_response_begin(struct buf *out, enum xds_type type, uint64_t nonce);
/* Adds the listener, the routes or the cluster of the target @name. The first two name at least
 * @n_retained clusters, so that the client keeps updating those without a weight. */
void xds_response_add(struct buf *out,
                      enum xds_type type,
                      struct slice name,
                      const struct xds_route *route,
                      unsigned n_retained);
/* Adds the assignment of @name without its body. The caller adds the @body_size bytes. */
void xds_response_add_assignment(struct buf *out, struct slice name, size_t body_size);

/* Begins a locality of a body, whose endpoints follow. @weight must be positive, and priorities
 * must have no gap. Pass the result to xds_body_end_locality(). */
size_t xds_body_begin_locality(struct buf *out,
                               unsigned priority,
                               unsigned number,
                               uint32_t weight);
void xds_body_add_endpoint(struct buf *out, struct ip ip, uint16_t port);
void xds_body_end_locality(struct buf *out, size_t start);
/* Adds a locality with only a placeholder, which accepts no connection. */
void xds_body_add_vacancy(struct buf *out, unsigned priority, unsigned number);
/* Writes a whole body that makes every call fail at once. Most clients show @reason. */
void xds_body_add_failure(struct buf *out, struct slice reason);

#endif
