/* A look-up in progress, and the parts that answers are made of. Header for dns/ only.
 *
 * Names and records go into the builder's plan; all that is kept is copied out of the reader's
 * map. */
#ifndef DNS_LOOKUP_PARTS_H_
#define DNS_LOOKUP_PARTS_H_

#include "dns/lookup.h"
#include "dns/place.h"
#include "dns/preview.h"
#include "registry/catalog/coord.h"
#include "registry/prepared/prepared_access.h"
#include "registry/prepared/prepared_run.h"

struct lookup {
    const struct dns_zone *zone;
    struct reg_reader *rd;
    const struct acl *as;                         /* the permissions of the DNS token */
    const struct reg_prepared *authorizing_query; /* set by lookup_read_as_query() */
    struct dns_preview *preview;                  /* NULL for the query of a DNS client */
    struct dns_plan_builder *builder;
    struct dns_plan_builder *editor; /* of the outdated plan; NULL if there is none to update */
    const struct dns_ask *ask;
    struct dns_deps *deps;
    uint32_t ttl;                        /* of the records to come */
    const struct reg_prepared *prepared; /* the query that is run; NULL: the ask is for a service */
    unsigned chased;                     /* records that aliases led to */
    unsigned instances_left;             /* that may be looked at */
    bool cut;                            /* there were more */
    const struct reg_coord_set *near;    /* instances are ranked by their distance; NULL: not */
    uint16_t rank;                       /* of the instance read last */
    uint64_t subject;                 /* for the plan: the service that was asked for */
    struct buf node_addresses;        /* lookup_translate() */
    struct buf instance_addresses;
    /* The omitted CNAME answers, whose queries have no working token, and the last reason. */
    unsigned n_broken_aliases;
    struct prepared_text broken_alias;
};

/* Returns false if the caller of a preview cannot read @name. The reader does not check this while
 * it applies the token of a prepared query. */
static inline bool lookup_may_show(const struct lookup *lookup,
                                   enum acl_resource resource,
                                   struct slice name)
{
    return lookup->preview == NULL || acl_may(lookup->preview->caller, resource, name, ACL_READ);
}

/* Gives @node and @instance, which may be NULL, their WAN addresses if the question asks for them.
 * They are valid until the next call. */
void lookup_translate(struct lookup *lookup, struct reg_node *node, struct reg_service *instance);

/* The plan depends on this key. Beyond DNS_DEPS_MAX it depends on everything. */
void lookup_dep_add(struct lookup *lookup, enum reg_watch_kind kind, struct slice name);

/* May one more record be looked at, in search of names below the one that is missing? It counts as
 * an instance. False: there is no time for that now; the name is taken for one without others below
 * it, for this one answer. */
bool lookup_may_search(struct lookup *lookup);

/* Applies the token that is stored in @prepared to the following reads. If @prepared is NULL or has
 * no token, applies the DNS token. @prepared is borrowed until the next call. Returns why the
 * stored token does not work, if so. */
enum prepared_fault lookup_read_as_query(struct lookup *lookup, const struct reg_prepared *prepared);
/* Begins the plan anew as REFUSED, with the @reason from prepared_access_describe(). */
void lookup_refuse_query(struct lookup *lookup, const struct prepared_text *reason);
/* Returns the reason for the @fault of @prepared, which was @requested by that name or ID. */
struct prepared_text lookup_describe_fault(const struct lookup *lookup,
                                           const struct reg_prepared *prepared,
                                           struct slice requested,
                                           enum prepared_fault fault);

/* Dotted @text in front of @suffix. False if that is no DNS name. */
bool lookup_name_ref(struct lookup *lookup,
                     struct slice text,
                     enum dns_suffix_id suffix,
                     struct dns_ref *out);
/* A registered host name; the part that is our own domain, if any, becomes a suffix. False if it is
 * no DNS name. */
bool lookup_host_ref(struct lookup *lookup, struct slice host, struct dns_ref *out);
/* <hex>.addr.<dc>.<domain>, the name that is its own address. */
struct dns_ref lookup_addr_ref(struct lookup *lookup, const struct dns_place *place);

/* A record with the look-up's TTL and @owner as the suffix of its owner, without data. */
struct dns_rr lookup_rr(const struct lookup *lookup, enum dns_type type, uint8_t owner);
/* The A or AAAA record of @place, which is an address. */
struct dns_rr lookup_rr_address(const struct lookup *lookup,
                                const struct dns_place *place,
                                uint8_t owner);
/* The SOA record of the zone that the name is in, by dns_ask.apex; for plain clients that of the
 * domain. */
struct dns_rr lookup_rr_soa(const struct lookup *lookup);

/* Begin the plan anew: there is nothing to hand out. The SOA tells resolvers how long to remember
 * that (RFC 2308 3). */
void lookup_negative(struct lookup *lookup, enum dns_rcode rcode);
/* The same for a name without records of its own. @below: others are below it. Resolvers that ask
 * for one label more at a time (RFC 9156) would take NXDOMAIN for the end of them all (RFC 8020);
 * plain clients get it, as from Consul. */
void lookup_absent(struct lookup *lookup, bool below);
/* The same for a name that exists and has no record of the type asked for. As from Consul, plain
 * clients get no SOA. */
void lookup_no_data(struct lookup *lookup);

/* Make one TXT record for each pair of the node's meta, and @add it. */
void lookup_texts_add(struct lookup *lookup,
                      const struct reg_node *node,
                      const struct dns_ref *owner,
                      void (*add)(struct dns_plan_builder *, const struct dns_rr *));

#endif
