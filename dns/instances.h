/* Instances that may be handed out, and the aliases among them. Header for dns/ only. */
#ifndef DNS_INSTANCES_H_
#define DNS_INSTANCES_H_

#include "dns/lookup_parts.h"
#include "registry/routes/route_admission.h"
#include "registry/selection/last_resort.h"

struct instance {
    struct reg_service service; /* views into the map, until the bracket ends */
    struct reg_node node;
    struct selection_member member;
    unsigned group; /* of the split; 0 without one */
    int weight;     /* of its SRV record; with a split, relative to its group */
};

/* Iterates over the healthy instances of a service that have a tag, if one is given. Close with
 * reg_iter_end(&is.it). */
struct instances {
    struct lookup *lookup;
    struct reg_iter it;
    struct slice tag;
    struct slice
        port;   /* not empty: only instances that have one of this name, which becomes theirs */
    bool below; /* one without the tag makes names below that one: its tag is "x.<tag>" */
    const struct reg_prepared
        *prepared; /* not NULL: this query chooses instead of health and tag */
    struct slice service;
    bool only_keys; /* only the instances in `keys`, a list of reg_changed_instances() */
    struct rd keys;
    bool has_basis;
    struct dns_basis basis;
    struct route_split split; /* without groups unless the caller sets one */
    /* These are set by the first call of instances_next(). */
    struct selection selection;
    bool has_share; /* an instance would serve a question for another address family */
    /* Private. */
    struct candidate_reader candidates;
    struct restriction_memo restrictions;
    struct slice ranked_node;
    uint16_t node_rank;
};
void instances_begin(struct lookup *lookup,
                     struct instances *is,
                     struct slice name,
                     struct slice tag);
bool instances_next(struct instances *is, struct instance *out);
/* Returns the type of the addresses that answer @ask. */
uint16_t instances_address_type(const struct dns_ask *ask);
/* Like instances_next(), but before the split and the zone rule. It sets no group and no weight. */
bool instances_next_candidate(struct instances *is, struct instance *out);
/* Sets the selection of @is for a caller in @zone, which can be empty. */
void instances_select(struct instances *is, struct slice zone);
/* Returns the hash that identifies @instance in the plan of the lookup. */
uint64_t instances_hash(const struct lookup *lookup, const struct reg_service *instance);
/* Limits the iteration to the instances in @keys, which is borrowed. Call it before
 * instances_next(). Returns false if their changes may affect the other instances, which were read
 * with @basis. */
bool instances_limit_to(struct instances *is, struct slice keys, const struct dns_basis *basis);

/* Is @name, of a service, a tag or a query, one label as "_tcp"? By RFC 2782 others stand before
 * it. */
bool name_is_open(struct slice name);
/* Is @name "x.<parent>", so that the DNS name of @parent is above it? */
bool name_is_below(struct slice name, struct slice parent);
/* Is there a node whose name ends in "." and @name, as "host.example" does below "example"? Reads
 * all nodes, which counts as if they were instances. */
bool instances_node_below(struct lookup *lookup, struct slice name);

enum { ALIAS_DEPTH_MAX = 3 }; /* aliases behind aliases, as in Consul */

/* If @host is a name in our own domain, add the records that it leads to to the last unit. */
void alias_chase(struct lookup *lookup, enum dns_part part, struct slice host, unsigned depth);
/* Add a unit with a CNAME to @host and, unless the question is for the CNAME, the records that it
 * leads to. Adds nothing for a resolver's query for an RFC 2782 name. */
void alias_unit_add(struct lookup *lookup, struct slice host);

#endif
