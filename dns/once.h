/* One question without a socket: what DNS answers to it, now or at a moment of the past.
 *
 * It is answered as any other, but by the caller's rights instead of those of the token for DNS, in
 * full, and without recursors or other datacenters. preview.h describes how the token of a prepared
 * query applies. Any thread. */
#ifndef DNS_ONCE_H_
#define DNS_ONCE_H_

#include "dns/dns.h"
#include "dns/wire.h"
#include "registry/acl.h"
#include "registry/prepared/prepared_access.h"

struct dns_once {
    struct slice name; /* as people write it: "web.service.consul" */
    struct slice type; /* "SRV", in any case; empty: "A" */
    const struct acl *as;
    bool is_dns_token; /* @as does not limit the result of a query that has its own token */
    uint64_t index;    /* as of this change; 0: now */
    int64_t time_ns;   /* the wall time of that state */
    struct slice zone; /* the client's availability zone; may be empty */
    uint64_t seed;     /* equal seeds give equal random choices */
    unsigned split_group; /* the group of an earlier result, to use it if possible; 0: draw one */
};

struct dns_once_result {
    const char *rcode;            /* "NOERROR" */
    struct prepared_text refusal; /* empty unless a query's token causes REFUSED */
    unsigned split_group;         /* the group that was drawn, from 1; 0 without a split */
    bool has_other_groups;        /* several groups of the split have a share */
    bool offers_all_groups;       /* the response has all of them if they fit */
    bool by_zone;                 /* the response depends on the client's zone */
    bool uses_query_token;
    bool fails_over; /* a DNS client's query would continue in another datacenter */
};

enum dns_section { DNS_SECTION_ANSWER, DNS_SECTION_OTHER };
/* All as text: "web.service.consul.", "SRV", "1 1 80 node1.node.dc1.consul.". */
struct dns_once_record {
    enum dns_section section;
    const char *name, *type, *data;
    uint32_t ttl;
};

/* Call @each for each record of the answer, and fill in @result. Returns 0;
 * E_INVAL: @e says what is wrong with the question; E_FULL, E_NOMEM. */
int dns_answer_once(struct reg *store,
                    const struct dns_options *options,
                    const struct dns_once *question,
                    struct dns_once_result *result,
                    void (*each)(void *arg, const struct dns_once_record *record),
                    void *arg,
                    struct errmsg *e);

#endif
