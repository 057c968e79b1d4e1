/* An answer in progress, and how its records are written. Header for dns/ only. */
#ifndef DNS_ANSWER_PARTS_H_
#define DNS_ANSWER_PARTS_H_

#include "dns/answer.h"

struct answer {
    struct dns_renderer *renderer;
    const struct dns_query *query;
    struct dns_plan *plan;
    struct dns_out out;
    uint32_t now;
    bool compress;
    bool cut;                             /* answers were left out for want of room */
    bool needs_tcp;                       /* no address of a CNAME's target did fit */
    uint8_t domain;                       /* what DNS_SUFFIX_ZONE stands for ... */
    uint16_t domain_at;                   /* ... and where the question has it; 0: nowhere */
    uint16_t suffix_at[DNS_SUFFIX_COUNT]; /* offset of the first occurrence, 0: none yet */
    unsigned answers_max;
    unsigned n_answers;
    unsigned n_authority;
    unsigned n_additional;
    uint32_t first;  /* the place in the plan's order of the first unit in the message */
    uint32_t chosen; /* units in the message, from there on; the order wraps around */
};

/* The target of the record before: where it stands in the message (0: too far for a compression
 * pointer), and its name. */
struct target {
    uint16_t at;
    struct dns_ref ref;
};

/* Write one record as a whole, or nothing; false: it does not fit. @target is that of the record
 * before, then that of this one. */
bool rr_put(struct answer *answer, const struct dns_rr *rr, struct target *target);
/* The same for a record that a recursor sent @age seconds ago, which may live for @ttl_max. Its
 * names are not compressed. */
bool rr_put_host(struct answer *answer,
                 const struct dns_host_record *rr,
                 uint32_t age,
                 uint32_t ttl_max);

#endif
