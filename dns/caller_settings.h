/* The DNS settings of the agent that has received a query, for the server that builds the response.
 *
 *     settings  u16 length of the first part | the inputs of the plan | the inputs of the rendering
 *
 * Callers whose first parts are equal share the server's plans. The functions are pure. */
#ifndef DNS_CALLER_SETTINGS_H_
#define DNS_CALLER_SETTINGS_H_

#include "base/buf.h"
#include "dns/name.h"

enum {
    DNS_CALLER_TTL_BYTES = 1536, /* of service_ttl; an entry needs its name and 5 bytes */
    DNS_CALLER_TTLS_MAX = DNS_CALLER_TTL_BYTES / 5,
    DNS_CALLER_SETTINGS_MAX = 2048 /* bytes */
};

struct dns_caller_settings {
    struct dns_zone zone;
    struct slice plan_inputs;
    struct config_ttl ttls[DNS_CALLER_TTLS_MAX];
};

/* Appends the settings of @zone that @query can need to @out. */
void dns_caller_settings_encode(struct buf *out,
                                const struct dns_zone *zone,
                                const struct dns_query *query);

/* Builds a copy of the server's @own zone with the @encoded settings. It keeps the server's
 * recursors only if the caller has none. @out borrows from both arguments. Returns false if
 * @encoded is malformed. */
bool dns_caller_settings_decode(struct dns_caller_settings *out,
                                const struct dns_zone *own,
                                struct slice encoded);

#endif
