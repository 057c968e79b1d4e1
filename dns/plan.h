/* Plans: the records of an answer before they are written as bytes.
 *
 * A plan holds every record that may go into the answer, grouped into *units*, one for each
 * instance (or name server). Writing the answer (dns/answer.h) picks units at random until the
 * message is as long as the client accepts. So one plan serves every transport, size and spelling
 * of the same question, and it can be cached until the registry changes.
 *
 * A plan is built with a `struct dns_plan_builder`, whose buffers serve one plan after the other.
 * Most plans are then copied to one block of memory. The plan of a large service keeps its builder
 * instead, so that a change replaces only the units of the changed instances.
 *
 * Invariants: every reference lies inside the plan's text; every name fits into DNS_NAME_MAX. */
#ifndef DNS_PLAN_H_
#define DNS_PLAN_H_

#include "base/buf.h"
#include "base/hash_map.h"
#include "dns/name.h"
#include "registry/selection/selection.h"
#include "registry/zones/zone_decision.h"

enum {
    DNS_PLAN_UNITS_MAX = 65535,           /* instances in one answer; the rest is left out */
    DNS_PLAN_TEXT_SOFT_MAX = 1024 * 1024, /* above it no further node meta is taken in */
    DNS_TXT_MAX = 4096                    /* bytes of one TXT record, lengths included */
};

/* A name: @len bytes of labels at @at in the plan's text, then a suffix. */
struct dns_ref {
    uint32_t at;
    uint8_t len;
    uint8_t suffix; /* enum dns_suffix_id, or one of the two below */
};
enum {
    DNS_REF_QUESTION = 100, /* the question's name from byte @at on, as the client spelled it */
    DNS_REF_TARGET          /* the name to which the record before in the same unit points */
};

/* A record. The type tells which member of `u` counts; a SOA has none, its data is the zone's. */
struct dns_rr {
    uint16_t type;
    uint16_t rank; /* of the unit that it begins, in a ranked plan */
    uint32_t ttl;
    struct dns_ref owner;
    union {
        uint8_t ip[16]; /* A: the first 4 */
        struct {
            uint16_t weight;
            uint16_t port;
            struct dns_ref target;
        } srv;
        struct dns_ref target; /* CNAME, NS, PTR */
        struct {
            uint32_t at; /* the character strings, in the plan's text */
            uint32_t len;
        } txt;
    } u;
};

/* A unit is a run of records that belong together: first its answers (at least one), then the
 * addresses of their targets (glue), then texts about them. Addresses and texts go to the
 * additional section. */
enum dns_part { DNS_PART_ANSWER, DNS_PART_ADDRESS, DNS_PART_TEXT, DNS_PART_COUNT };
struct dns_unit {
    uint32_t first;
    uint16_t n[DNS_PART_COUNT];
    uint16_t members; /* instances that share it: dns_plan_member_add() */
    uint32_t weight;  /* of its first member */
};

/* Records outside of the units. */
enum dns_run_id {
    DNS_RUN_LEAD,      /* answers, before the units */
    DNS_RUN_AUTHORITY, /* authority */
    DNS_RUN_EXTRA,     /* additional, after the units' */
    DNS_RUN_COUNT
};
struct dns_run {
    uint32_t first;
    uint32_t n;
};

/* The groups of a traffic split. The rank of a unit is its group. */
struct dns_groups {
    bool is_split;
    bool
        offers_all; /* a response has all groups if they fit, because its weights divide requests */
    uint16_t share[SELECTION_GROUPS]; /* relative to the others; 0 for a group without units */
    uint16_t end[SELECTION_GROUPS];   /* the place in `order` after its last unit */
};

struct dns_plan {
    uint8_t rcode;
    bool denied;           /* the token for DNS may see nothing of the kind: REFUSED */
    struct dns_ref denial; /* if not empty, a query's token is denied instead, as this text says */
    bool shuffle;          /* the units may come in any order */
    bool ranked;           /* but those of a lower rank come first */
    bool fails_over;       /* a prepared query without instances, which has other datacenters */
    bool for_subnet;       /* the answer is for the client's subnet only (ECS scope) */
    bool units_in_authority; /* the units' answers belong there (name servers of a SOA) */
    bool alias_ttl;          /* what the alias leads to lives no longer than the alias */
    bool stops_minimization; /* Unbound's minimized query is refused: dns_answer_render() */
    bool editable;           /* it is the head of its own builder: dns_plan_editor() */
    uint64_t subject; /* the service that was asked for (registry/lookups/demand.h); 0: none */
    uint64_t cached_service; /* on a client agent, the key for reg_cache_port.used(); 0: none */
    uint32_t units_limit;    /* at most so many units in one answer; 0 = no limit */
    uint32_t n_units;
    struct dns_groups groups;
    struct dns_run run[DNS_RUN_COUNT];
    const struct dns_rr *rrs;
    const struct dns_unit *units;
    uint16_t *order; /* a permutation of the units, which each answer shuffles */
    const uint8_t *text;
    size_t text_len;
    size_t size; /* of all its memory */
};

void dns_plan_free(struct dns_plan *plan); /* accepts NULL */

/* The rank of unit @i, a place in `units`. */
static inline uint16_t dns_plan_rank(const struct dns_plan *plan, uint32_t i)
{
    return plan->rrs[plan->units[i].first].rank;
}

/* What the units of a service take from all of its instances together. */
struct dns_basis {
    struct zone_decision zone;
    uint16_t zone_key; /* of the question */
    int warm_factor;   /* of all SRV weights, because an instance is warming up; 0: none is */
    int weight_max;
    uint64_t warming, heaviest; /* the hashes of two instances that cause this factor */
    bool has_last_resort;
    uint64_t split_hash;             /* 0: no split applies */
    double shares[SELECTION_GROUPS]; /* of the split's groups */
};

struct dns_plan_builder {
    struct dns_plan head; /* rcode, shuffle, ... : set directly */
    /* The state that an editable plan shows, and the number of instances that may still be replaced
     * before their old units must be freed by a rebuild. */
    uint64_t position, index;
    size_t edits_left;
    struct dns_basis basis;
    bool inexact; /* replacing an instance could give another result than a rebuild */
    /* Private. */
    uint64_t seed;
    struct hash_map by_identity, by_member;
    struct selection_tier totals[SELECTION_GROUPS]; /* of the members, by their rank */
    struct buf rrs;
    struct buf units;
    struct buf order;
    struct buf text;
    bool in_unit;
};

void dns_plan_builder_init(struct dns_plan_builder *builder);
void dns_plan_builder_fini(struct dns_plan_builder *builder);

/* Begin a new plan, forgetting any other. */
void dns_plan_begin(struct dns_plan_builder *builder, enum dns_rcode rcode);

/* Copy @len bytes of labels, without the root's zero, into the plan. The caller sees to it that
 * they and the suffix fit into DNS_NAME_MAX. */
struct dns_ref dns_plan_ref(struct dns_plan_builder *builder,
                            const uint8_t *labels,
                            size_t len,
                            uint8_t suffix);
/* Copy the text @s of a TXT record, cut into strings of 255 bytes; beyond DNS_TXT_MAX it is cut
 * off. */
void dns_plan_txt(struct dns_plan_builder *builder, struct dns_rr *rr, struct slice s);

/* Add a record to a run. The records of one run are added without others in between. */
void dns_plan_run_add(struct dns_plan_builder *builder,
                      enum dns_run_id id,
                      const struct dns_rr *rr);

/* Add a unit with its first answer; further records go to the last unit, the parts in order. False
 * when there are DNS_PLAN_UNITS_MAX already. */
bool dns_plan_unit_add(struct dns_plan_builder *builder, const struct dns_rr *answer);
void dns_plan_unit_more(struct dns_plan_builder *builder,
                        enum dns_part part,
                        const struct dns_rr *rr);
/* Removes the unit that dns_plan_unit_add() has just added, with its further records. */
void dns_plan_unit_undo(struct dns_plan_builder *builder);

/* Gives each response the units of one group, which is drawn by the shares of the builder's basis.
 * With @offers_all, the units are SRV records, whose weights the plan derives from the members. */
void dns_plan_set_groups(struct dns_plan_builder *builder, bool offers_all);

uint32_t dns_plan_units(const struct dns_plan_builder *builder);
size_t dns_plan_text_len(const struct dns_plan_builder *builder);
/* A record that was added: the @i-th of all. Valid until the next is added. */
const struct dns_rr *dns_plan_rr_at(const struct dns_plan_builder *builder, uint32_t i);
uint32_t dns_plan_rrs(const struct dns_plan_builder *builder);

/* The unit of one instance, which is a member of the plan. The fields are hashes. */
struct dns_member {
    uint64_t instance;
    uint64_t identity; /* members with equal identities share a unit, with their lowest rank */
    uint32_t details;  /* of the other data in the unit; the first member's data is used */
    uint32_t weight;   /* relative to the other members of its group; not a hash */
};
enum dns_member_result { DNS_MEMBER_NEW_UNIT, DNS_MEMBER_SHARED, DNS_MEMBER_NO_ROOM };

/* Returns a hash of @bytes that continues from @hash, which is 0 at first. */
uint64_t dns_plan_hash(const struct dns_plan_builder *builder, uint64_t hash, struct slice bytes);
/* Adds a unit as dns_plan_unit_add() does, unless another member has the same identity. */
enum dns_member_result dns_plan_member_add(struct dns_plan_builder *builder,
                                           const struct dns_member *member,
                                           const struct dns_rr *answer);
bool dns_plan_has_member(const struct dns_plan_builder *builder, uint64_t instance);
/* Removes @instance if it is a member, and its unit if no other member shares it. */
void dns_plan_member_remove(struct dns_plan_builder *builder, uint64_t instance);

/* Finish: the plan in a block of its own, or NULL without memory. */
struct dns_plan *dns_plan_end(struct dns_plan_builder *builder);
/* Like dns_plan_end(), but moves the builder's content to an editable plan if that needs at most
 * @size_max bytes. All units must be those of members. */
struct dns_plan *dns_plan_end_editable(struct dns_plan_builder *builder, size_t size_max);
/* Returns the builder of @plan, or NULL if it cannot be edited. Call dns_plan_edited() before the
 * plan is used again. */
struct dns_plan_builder *dns_plan_editor(struct dns_plan *plan);
/* Makes the edits visible in the plan. Returns false if the plan must be rebuilt. It can still be
 * rendered meanwhile. */
bool dns_plan_edited(struct dns_plan_builder *editor);

#endif
