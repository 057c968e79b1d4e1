/* Keeps the responses of different zones apart in the response cache and in blocking queries.
 *
 * A request's target does not show a zone that comes from zone_subnets. The key of such a read
 * therefore ends in a zone suffix, and blocking queries are shared only within a zone. A response
 * that did not use api_caller_zone() is cached without the suffix, so all zones share it and
 * read_cached() finds it from the target alone. A server without zone_subnets adds no suffix.
 * Forwarded requests have the suffix of api/http/request/tunnel_origin.h instead. */
#ifndef API_HTTP_READ_READ_ZONE_H_
#define API_HTTP_READ_READ_ZONE_H_

#include "api/http/request/request.h"

/* Appends the zone suffix to @key, if @r needs one. */
void read_zone_add_suffix(struct request *r, struct buf *key);
/* Gives @r the zone in the suffix of @key, and returns @key without the suffix. */
struct slice read_zone_restore(struct request *r, struct slice key);
/* Returns the key under which the response that was evaluated for @r is cached. */
struct slice read_zone_cache_key(const struct request *r, struct slice key);
/* Returns the cached response for all zones or for the zone of @key, borrowed, or NULL. */
struct answer *read_zone_find_cached(struct api_loop *a, struct slice key);

#endif
