/* What the record of a service instance publishes: in Meta under "routes" and "route-<id>", in tags
 * that begin with "route:", in the Routes of its registration, and in tags made for Fabio and
 * Traefik, and in the keys of route_metadata.h. Meta "routes-rev" is the revision of all of it.
 *
 * A Meta key that is another one with "-2", "-3" and so on behind it continues that one's value. */
#ifndef REGISTRY_ROUTE_PUBLISH_H_
#define REGISTRY_ROUTE_PUBLISH_H_

#include "registry/routes/route_text.h"

/* A hash of all that it publishes; 0: nothing. Cheap where there is nothing. */
uint64_t route_published(const struct reg_service *s);
/* Hand over its routes and errors. */
void route_publish(const struct reg_service *s, const struct route_sink *to);
/* Does the same, but ignores the errors. */
void route_publish_each(const struct reg_service *s,
                        void (*visit)(void *arg, const struct reg_route *route),
                        void *arg);
/* Writes "Meta KEY" to the empty @where, for the first key of @s that has plain paths, if any. */
void route_locate_path_list(const struct reg_service *s, struct buf *where);

/* The keys of operators: "routes/<service>/<id>". False: @key is none of them. With a name in
 * capitals, or without an id, @id is empty. */
bool route_key_split(struct slice key, struct slice *service, struct slice *id);

#endif
