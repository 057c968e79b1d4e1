/* The last responses to the queries that a client agent has forwarded. With dns_config.use_cache,
 * the agent returns them while no server responds. The functions are pure. */
#ifndef DNS_FORWARD_LAST_RESPONSES_H_
#define DNS_FORWARD_LAST_RESPONSES_H_

#include "base/buf.h"
#include "base/hash_map.h"

/* The owner zeroes it. */
struct dns_last_responses {
    struct dns_response_generation {
        struct hash_map offsets;
        struct buf entries;
    } newer, older;
};

/* @key is a seeded hash of all that the response depends on. @now_s is a steady time. */
void dns_last_responses_put(struct dns_last_responses *last,
                            uint64_t key,
                            struct slice response,
                            uint64_t now_s);
/* Returns a response that is valid until the next call, or an empty slice. */
struct slice dns_last_responses_find(const struct dns_last_responses *last,
                                     uint64_t key,
                                     uint64_t now_s);
void dns_last_responses_fini(struct dns_last_responses *last);

#endif
