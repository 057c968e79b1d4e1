/* Names: the zone that we serve, and what a question's name asks for.
 *
 * `struct dns_zone` is the configuration in a form for quick use, and does not change after
 * dns_zone_init(). dns_ask_parse() parses a name (api/consul.md 5.1), from the right and without
 * regard to case, into a `struct dns_ask`. Reads no registry. Pure. */
#ifndef DNS_NAME_H_
#define DNS_NAME_H_

#include "dns/dns.h"
#include "dns/wire.h"

/* Suffixes that names in answers share. Each is written once in a message; later names hold a
 * compression pointer to it. <domain> is the domain of the question, as in Consul: a client that
 * asks below alt_domain may not know the other. */
enum dns_suffix_id {
    DNS_SUFFIX_ROOT,    /* nothing but the root */
    DNS_SUFFIX_OWN,     /* `domain`, whatever the question says */
    DNS_SUFFIX_ALT,     /* `alt_domain` */
    DNS_SUFFIX_ZONE,    /* <domain>: rendered as one of the two above */
    DNS_SUFFIX_NODE,    /* node.<dc>.<domain> */
    DNS_SUFFIX_ADDR,    /* addr.<dc>.<domain> */
    DNS_SUFFIX_SERVICE, /* service.<dc>.<domain> */
    DNS_SUFFIX_COUNT
};

struct dns_suffix {
    uint8_t labels[DNS_NAME_MAX]; /* without those of the parent */
    size_t len;
    size_t full_len; /* with the parents and the root's zero */
    uint8_t parent;  /* enum dns_suffix_id; the root's is itself */
};

struct dns_zone {
    struct dns_options options; /* with the defaults filled in */
    size_t nsid_len;            /* of the node's name, as far as it fits into an NSID option */
    struct dns_suffix suffix[DNS_SUFFIX_COUNT];
};

/* Compile @o, whose strings are borrowed for the zone's life. Returns 0; E_INVAL: a domain or the
 * datacenter is no DNS name, the domain is longer than DNS_DOMAIN_MAX, or it equals alt_domain. */
enum { DNS_DOMAIN_MAX = 128 };
int dns_zone_init(struct dns_zone *zone, const struct dns_options *options, struct errmsg *e);
/* Applies the settings and the callers' zones. The other options stay as they are. */
void dns_zone_change(struct dns_zone *zone, const struct dns_options *options);

/* Converts a configured TTL to the seconds of a record. */
static inline uint32_t dns_ttl_seconds(int64_t ns)
{
    const int64_t seconds = ns < 0 ? 0 : ns / 1000000000;
    return seconds > INT32_MAX ? INT32_MAX : (uint32_t)seconds;
}

/* Returns the age of the store from which each response needs the leader's confirmation. */
static inline uint64_t dns_max_stale_ms(const struct dns_settings *settings)
{
    const bool may_be_stale = settings->allow_stale && settings->max_stale_ns > 0;
    return may_be_stale ? (uint64_t)settings->max_stale_ns / 1000000 : 0;
}

static inline bool dns_limits_stale(const struct dns_settings *settings)
{
    return dns_max_stale_ms(settings) < REG_AGE_UNKNOWN_MS;
}

/* Which domain is the wire name @name of @len bytes in: DNS_SUFFIX_OWN, DNS_SUFFIX_ALT, or
 * DNS_SUFFIX_ROOT for none of ours? *@at is where the domain begins in it. Where one domain is
 * below the other, the longer counts. */
enum dns_suffix_id dns_zone_domain(const struct dns_zone *zone,
                                   const uint8_t *name,
                                   size_t len,
                                   size_t *at);

/* The TTL of answers for @service (any case): exact name, then the longest "prefix*", then "*". */
uint32_t dns_zone_service_ttl(const struct dns_zone *zone, struct slice service);

enum dns_ask_kind {
    DNS_ASK_FOREIGN, /* not in our domains */
    DNS_ASK_NONE,    /* below our domain, but of no form that we serve */
    DNS_ASK_EMPTY,   /* exists, has no records: others are below it */
    DNS_ASK_BLANK,   /* exists, has no records */
    DNS_ASK_SERVICE, /* @name, and @tag unless empty */
    DNS_ASK_NODE,    /* @name */
    DNS_ASK_ADDR,    /* @addr, from the name itself */
    DNS_ASK_REVERSE, /* @addr; addr_len 0: below arpa, but no full address */
    DNS_ASK_SOA,     /* of the domain, or of a name that is a zone by @apex */
    DNS_ASK_NS,      /* of the domain */
    DNS_ASK_QUERY    /* @name: a prepared query's name or id */
};

struct reg_prepared;

struct dns_ask {
    enum dns_ask_kind kind;
    uint16_t type;
    bool plain;        /* of a client that judges no answers: it gets Consul's, word for word */
    struct slice name; /* lower case, dotted; points into @text */
    struct slice tag;
    struct slice port; /* the name of one of several: <service>.service.<port>.port */
    bool only_open;    /* <service>.service.open.routes omits instances with a protected route */
    struct slice full; /* the whole name, lower case, dotted, without a dot at the end */
    bool is_rfc2782;   /* the name of an SRV record, such as _web._tcp.service.consul */
    bool has_aliases;  /* the parent of a form whose names can be CNAMEs, such as service.consul */
    struct slice datacenter; /* another one that the name may belong to; the kind is NONE then */
    const struct reg_prepared *definition; /* of a failover: it is run in place of @name */
    bool translates;                       /* the records have the WAN addresses */
    uint8_t addr[16];
    uint8_t addr_len;           /* 4, 16 or 0 */
    uint8_t apex;               /* where the zone begins in @wire that negative answers name */
    uint8_t from[16];           /* the client's address, if the answer may depend on it */
    uint8_t from_len;           /* 4, 16 or 0 */
    struct slice caller_zone;   /* the client's availability zone; may be empty */
    const char *agent;          /* the client agent that forwarded the query, or NULL */
    uint16_t zone_key;          /* in the cache key: its zone ID + 1, or 0 for all clients */
    struct slice scope;         /* in the cache key: the other inputs of a forwarded query */
    uint8_t wire[DNS_NAME_MAX]; /* the name in lower case */
    size_t wire_len;
    char text[DNS_NAME_MAX];
};

/* Put the wire name @name of @len bytes (as dns_name_len() measured) into @ask, in lower case, with
 * @type. These two, @ask->plain, @ask->zone_key and @ask->scope, which are 0 then, are the key of
 * the cache. The other fields are set by dns_ask_parse(). */
void dns_ask_init(struct dns_ask *ask, const uint8_t *name, size_t len, uint16_t type);

/* Parse the name in @ask, which dns_ask_init() has set. */
void dns_ask_parse(struct dns_ask *ask, const struct dns_zone *zone);

#endif
