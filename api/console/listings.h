/* For api/console/ only: the kinds of lists. To add one, add it here and to the table in
 * listings.c; to docs/openapi.json (the kinds of x/list). */
#ifndef API_CONSOLE_LISTINGS_H_
#define API_CONSOLE_LISTINGS_H_

#include "api/console/listing.h"

extern const struct listing_kind listing_services;  /* service.c */
extern const struct listing_kind listing_instances; /* instances.c */
extern const struct listing_kind listing_nodes;     /* nodes.c */
extern const struct listing_kind listing_routes;    /* routes.c */
extern const struct listing_kind listing_tokens;    /* tokens.c */
extern const struct listing_kind listing_policies;  /* tokens.c */
extern const struct listing_kind listing_sessions;  /* sessions.c */
extern const struct listing_kind listing_consumers; /* consumers_list.c */
extern const struct listing_kind listing_dependencies; /* likewise */

#endif
