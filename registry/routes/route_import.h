/* Tags that were made for other gateways, as routes of ours.
 *
 * What such a tag says and a route cannot say is told as an error, and decides about the route:
 * what may have kept clients out makes it ask for authentication; what would lead requests
 * elsewhere than to the service leaves it out; without the rest it stays. Pure. */
#ifndef REGISTRY_ROUTE_IMPORT_H_
#define REGISTRY_ROUTE_IMPORT_H_

#include "registry/routes/route_text.h"

/* Where errors of such tags are, so that who wants no imports need not see them. */
#define ROUTE_WHERE_FABIO "a tag for Fabio"
#define ROUTE_WHERE_TRAEFIK "a tag for Traefik"
/* Is the error at @where one of these? */
bool route_where_is_import(struct slice where);

/* "HOST/PATH [option]...", which stands behind "urlprefix-". */
void route_fabio(struct slice tag, const struct route_about *about, const struct route_sink *to);

/* All routers that the tags of @s define. */
void route_traefik(const struct reg_service *s,
                   const struct route_about *about,
                   const struct route_sink *to);

#endif
