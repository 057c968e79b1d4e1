/* Matches requests against one route, or against all rules of a table through an index. Pure. */
#ifndef API_GATEWAYS_ROUTE_MATCH_H_
#define API_GATEWAYS_ROUTE_MATCH_H_

#include "api/gateways/rules/rules.h"

/* Returns the length of the longest start of the path that ends in "/" and has nothing variable. */
size_t route_fixed_part(const struct reg_route *route);
/* A regular expression subtracts its work from *@steps (route_regex.h). If that reaches 0, the
 * result is not reliable. */
bool route_takes_path(const struct reg_route *route, struct slice path, uint32_t *steps);
/* @host is in lower case, and has no port. */
bool route_takes_host(const struct reg_route *route, struct slice host);

struct route_request {
    uint16_t method;
    struct slice host;
    struct slice path; /* normalized: route_path.h */
    bool has_encoded_slash;
    uint32_t *steps; /* for all regular expressions together */
};

/* The members are private. */
struct route_index {
    const struct route_rule *rules;
    unsigned n_rules;
    struct route_index_entry *entries; /* one for each rule */
    unsigned *buckets;                 /* 1 + the first entry, or 0 */
    size_t n_buckets;                  /* a power of two */
};

/* Indexes the @n @rules, which must outlive @index. Returns false if memory is exhausted;
 * route_index_fini() is needed in either case. */
bool route_index_build(struct route_index *index, const struct route_rule *rules, unsigned n);
void route_index_fini(struct route_index *index);
/* Returns the first rule that matches @request, or NULL. */
const struct route_rule *route_index_find(const struct route_index *index,
                                          const struct route_request *request);

#endif
