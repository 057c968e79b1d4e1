/* Encodes A and AAAA queries and decodes their responses (RFC 1035, section 4).
 *
 * Makes no I/O and allocates nothing. Used by the resolver only. */
#ifndef HEALTHCHECK_RESOLVE_MESSAGE_H_
#define HEALTHCHECK_RESOLVE_MESSAGE_H_

#include <arpa/nameser.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"
#include "healthcheck/probes/resolve_uv.h"

/* The size of a header, a name, its type and class, and an OPT record. */
enum { HC_DNS_QUERY_MAX = NS_HFIXEDSZ + NS_MAXCDNAME + NS_QFIXEDSZ + 1 + NS_RRFIXEDSZ };

struct hc_dns_query {
    uint16_t id;
    uint16_t type; /* ns_t_a or ns_t_aaaa */
    size_t size;
    uint8_t wire[HC_DNS_QUERY_MAX];
};

struct hc_dns_response {
    unsigned rcode;
    bool truncated;
    bool has_answers; /* the answer section has records, which need not be addresses */
    bool lame;        /* empty, and from a server that is neither recursive nor authoritative */
    struct hc_addrs addrs;
};

/* Encodes a query for the absolute @name, whose final dot is optional. Returns false if @name is
 * not a valid domain name. */
bool hc_dns_query_encode(struct hc_dns_query *query,
                         const char *name,
                         uint16_t type,
                         uint16_t id,
                         bool edns0);

/* Decodes @message into @response and returns true if the message responds to @query. Follows
 * CNAME records. A malformed record and all records after it are ignored. */
bool hc_dns_response_decode(struct hc_dns_response *response,
                            const struct hc_dns_query *query,
                            struct slice message);

#endif
