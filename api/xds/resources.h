/* The encoder of a DiscoveryResponse and its four kinds of resources. Pure.
 *
 * All resources of a target have the target's name. Only the assignment depends on the catalog. Its
 * *body* is the part after the name, which all targets with the same instances share. */
#ifndef API_XDS_RESOURCES_H_
#define API_XDS_RESOURCES_H_

#include "api/xds/departures.h"
#include "base/buf.h"
#include "base/net/ip.h"

/* Departed and unselected addresses, each in two priorities. */
enum { XDS_VACANCIES_MAX = 4 * XDS_DEPARTURES_MAX };

enum xds_type { XDS_LISTENER, XDS_ROUTES, XDS_CLUSTER, XDS_ASSIGNMENT, XDS_TYPES };

/* Returns false if @url names none of these types. */
bool xds_type_find(struct slice url, enum xds_type *out);
/* Returns the short name of the message, such as "Listener". */
const char *xds_type_name(enum xds_type type);

/* Begins a response, whose resources follow. @nonce is also its version. */
void xds_response_begin(struct buf *out, enum xds_type type, uint64_t nonce);
/* Adds the listener, the routes or the cluster of the target @name. */
void xds_response_add(struct buf *out, enum xds_type type, struct slice name);
/* Adds the assignment of @name without its body. The caller adds the @body_size bytes. */
void xds_response_add_assignment(struct buf *out, struct slice name, size_t body_size);

/* Adds an endpoint to a body. @weight must be positive, and priorities must have no gap. */
void xds_body_add_endpoint(struct buf *out,
                           struct ip ip,
                           uint16_t port,
                           uint32_t weight,
                           unsigned priority);
/* Adds the locality of such an endpoint with a placeholder instead, which accepts no connection.
 * @number is below XDS_VACANCIES_MAX, and differs for each placeholder of an assignment. */
void xds_body_add_vacancy(struct buf *out,
                          const struct xds_address *address,
                          unsigned priority,
                          unsigned number);
/* Writes a whole body that makes every call fail at once. Most clients show @reason. */
void xds_body_add_failure(struct buf *out, struct slice reason);

#endif
