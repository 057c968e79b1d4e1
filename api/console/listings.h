/* The kinds of x/list. A new kind also needs an entry in listing.c and in docs/openapi.json. */
#ifndef API_CONSOLE_LISTINGS_H_
#define API_CONSOLE_LISTINGS_H_

#include "api/console/listing.h"

extern const struct listing_kind listing_services;     /* service.c */
extern const struct listing_kind listing_instances;    /* instances.c */
extern const struct listing_kind listing_nodes;        /* nodes.c */
extern const struct listing_kind listing_routes;       /* routes.c */
extern const struct listing_kind listing_tokens;       /* tokens.c */
extern const struct listing_kind listing_policies;     /* tokens.c */
extern const struct listing_kind listing_sessions;     /* sessions.c */
extern const struct listing_kind listing_consumers;    /* consumers_list.c */
extern const struct listing_kind listing_dependencies; /* consumers_list.c */

/* This term finds the services that have an instance without a check. */
#define SEARCH_TERM_UNCHECKED "unchecked"

#endif
