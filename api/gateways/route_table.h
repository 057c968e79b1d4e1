/* For api/ only: all routes in the order in which they match, as one serving loop keeps them.
 *
 * Made when somebody asks and the registry's table has moved since; so lists and renderings read
 * and sort nothing, and the route of a request is found by a few look-ups. Everything in it is
 * borrowed until the next call of route_table(). */
#ifndef API_GATEWAYS_ROUTE_TABLE_H_
#define API_GATEWAYS_ROUTE_TABLE_H_

#include "api/gateways/route_swap.h"
#include "api/gateways/rules/rules.h"

/* Of more a whole list, at some 100 bytes each, is more than a loop renders (ANSWER_LOOP_MAX). */
enum { ROUTES_LONG = 8192 };

struct route_table {
    const struct reg_route *routes; /* in matching order; those not enabled, too */
    unsigned n;
    const struct route_rule *rules; /* the first that matches serves */
    unsigned n_rules;
    const uint8_t *findings; /* enum route_finding, for each route */
    const unsigned *listed;  /* the positions of the routes, in the order for lists */
    bool has_peers;
    const unsigned *peers;   /* the position of each route's next peer (rules/peers.h), or 0 */
    const struct slice *names; /* their ids by route_name() */
    /* Routes with the same service, subset, port, scheme, tls_name, verify, partial pool and peers
     * lead to the same place. */
    const unsigned *places; /* the number of each route's */
    unsigned n_places;
    const uint64_t *place_variants; /* for each route, the part of its place that is a hash, or 0 */
    const struct slice *services; /* each once, by name */
    unsigned n_services;
};

/* Append @s as letters, digits, "-" and "_"; any other byte as "." and its two hexadecimal digits.
 */
void route_name(struct buf *b, struct slice s);

/* Return false if @route is an import and the setting `route_imports` is off. */
bool route_is_active(const struct api_req *r, const struct reg_route *route);

/* As of the reader's bracket, in which this is called. A read that is done on a thread begins with
 * the loop's table; if it has to make a newer one, the loop gets that when the request ends. NULL
 * without memory, or when there are more routes than a look on the loop may read
 * (registry/core/reader.h): then the read is done on a thread. */
const struct route_table *route_table(struct api_req *r);
/* The same with the routes of @swap in it, for this request alone, which frees it. */
const struct route_table *route_table_new(struct api_req *r, const struct route_swap *swap);
void route_table_free(const struct route_table *t); /* NULL is fine */
/* The rule of a request; NULL: none. @host is in lower case, without its port. All expressions
 * together take at most *@steps (api/gateways/route_regex.h); when none are left, what it says is
 * worth nothing. */
const struct route_rule *route_table_match(const struct route_table *t,
                                           uint16_t method,
                                           struct slice host,
                                           struct slice path,
                                           bool has_encoded_slash,
                                           uint32_t *steps);
/* route_conflict.c: set @marks, one for each route, of those that only their names put into an
 * order, as far as @acl lets see both. False: no memory. */
bool route_conflicts_mark(const struct route_table *t, const struct acl *acl, bool *marks);
/* The length of the longest part of the path that ends in "/" and holds nothing variable. */
size_t route_fixed_part(const struct reg_route *r);
/* Does it take this path, this host? */
bool route_takes_path(const struct reg_route *r, struct slice path, uint32_t *steps);
bool route_takes_host(const struct reg_route *r, struct slice host);

#endif
