/* For registry/routes/route_traefik.c: the rule of a router of Traefik.
 *
 * One is taken that joins a condition of each kind by "&&". Hosts and methods may be several, of
 * which one is enough: (Host(`a`) || Host(`b`)) && PathPrefix(`/p`). Pure. */
#ifndef REGISTRY_ROUTE_TRAEFIK_H_
#define REGISTRY_ROUTE_TRAEFIK_H_

#include "registry/routes/route_text.h"

/* Fill in @d what @rule says, which lives as long. E_INVAL with @e: a route cannot say it. */
int route_traefik_rule(struct route_draft *d, struct slice rule, struct errmsg *e);

#endif
