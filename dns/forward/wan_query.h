/* The message in which a server sends a DNS query to another datacenter:
 *
 *     the query | u8 translates | token | definition | settings | u16 length of these fields
 *
 * The settings are optional. The response is a plain DNS message. Both functions are pure. */
#ifndef DNS_FORWARD_WAN_QUERY_H_
#define DNS_FORWARD_WAN_QUERY_H_

#include "base/buf.h"

enum { WAN_QUERY_MAX = 4096 }; /* bytes of a message */

struct wan_query {
    struct slice query;
    bool translates;         /* the response has the WAN addresses */
    struct slice token;      /* empty: anonymous */
    struct slice definition; /* a prepared query to run in place of the name; may be empty */
    struct slice settings;   /* dns/caller_settings.h; may be empty */
};

/* @out fails if the message would be too long without the settings. */
void wan_query_encode(struct buf *out, const struct wan_query *message);
/* Returns false if @bytes is malformed. The slices of @out point into it. */
bool wan_query_decode(struct slice bytes, struct wan_query *out);

#endif
