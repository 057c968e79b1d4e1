/* One question without a socket: what DNS answers to it, now or at a moment of the past.
 *
 * It is answered as any other, but by the caller's rights instead of those of the token for DNS, in
 * full, and without recursors. Any thread. */
#ifndef DNS_ONCE_H_
#define DNS_ONCE_H_

#include "dns/dns.h"
#include "dns/wire.h"
#include "registry/acl.h"

struct dns_once {
    struct slice name; /* as people write it: "web.service.consul" */
    struct slice type; /* "SRV", in any case; empty: "A" */
    const struct acl *as;
    uint64_t index;    /* as of this change; 0: now */
    struct slice zone; /* the client's availability zone; may be empty */
    bool *by_zone;     /* if not NULL: set to whether the response depends on @zone */
};

enum dns_section { DNS_SECTION_ANSWER, DNS_SECTION_OTHER };
/* All as text: "web.service.consul.", "SRV", "1 1 80 node1.node.dc1.consul.". */
struct dns_once_record {
    enum dns_section section;
    const char *name, *type, *data;
    uint32_t ttl;
};

/* Call @each for each record of the answer, and say in *@rcode what came of it ("NOERROR"). 0;
 * E_INVAL: @e says what is wrong with the question; E_FULL, E_NOMEM. */
int dns_answer_once(struct reg *store,
                    const struct dns_options *options,
                    const struct dns_once *question,
                    const char **rcode,
                    void (*each)(void *arg, const struct dns_once_record *record),
                    void *arg,
                    struct errmsg *e);

#endif
