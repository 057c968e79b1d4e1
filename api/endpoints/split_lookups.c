#include "api/endpoints/split_lookups.h"

#include "base/hash.h"
#include "base/hash_map.h"
#include "base/net/host.h"
#include "base/net/ip.h"
#include "registry/selection/candidate.h"

bool split_has_later_tag(const struct route_split *split, unsigned group, struct reg_list tags)
{
    for (unsigned i = group + 1; i < split->n_groups; i++) {
        if (reg_list_has(tags, slice_str(split->groups[i].tag), false)) {
            return true;
        }
    }
    return false;
}

struct split_lookups split_lookups_count(struct reg_reader *reader,
                                         const struct route_split *split,
                                         struct slice service)
{
    struct split_lookups counts = {.n_ambiguous = 0};
    struct candidates all;
    candidates_begin(&all, reader, service, false);
    while (candidates_next(&all)) {
        const unsigned group = route_split_group(split, all.instance.tags);
        const bool passes = all.candidate.status == REG_PASSING;
        counts.not_critical[group]++;
        counts.passing[group] += passes;
        counts.n_ambiguous += passes && split_has_later_tag(split, group, all.instance.tags);
    }
    candidates_end(&all);
    return counts;
}

bool split_lookups_serve(const struct route_split *split, const unsigned *counts)
{
    double shares[SELECTION_GROUPS];
    route_split_shares(split, counts, shares);
    for (unsigned i = 0; i <= split->n_groups; i++) {
        if (shares[i] > 0) {
            return true;
        }
    }
    return false;
}

bool split_lookups_would_stop(struct reg_reader *reader,
                              struct slice service,
                              const struct route_split *proposed)
{
    struct route_split current;
    if (!proposed->for_lookups) {
        return false;
    }
    const struct acl *caller = reg_read_as(reader, NULL);
    (void)route_split_find_for_lookups(reader, service, &current); /* else it excludes nothing */
    const struct split_lookups before = split_lookups_count(reader, &current, service);
    const struct split_lookups after = split_lookups_count(reader, proposed, service);
    (void)reg_read_as(reader, caller);
    return (split_lookups_serve(&current, before.passing) &&
            !split_lookups_serve(proposed, after.passing)) ||
           (split_lookups_serve(&current, before.not_critical) &&
            !split_lookups_serve(proposed, after.not_critical));
}

struct split_overlap split_lookups_find_overlap(struct reg_reader *reader,
                                                const struct route_split *split,
                                                struct slice service,
                                                const double *shares)
{
    struct split_overlap overlap = {.address = {NULL, 0}};
    struct hash_map first_groups = {.len = 0}; /* by address */
    struct candidates all;
    candidates_begin(&all, reader, service, false);
    while (overlap.address.len == 0 && candidates_next(&all)) {
        const struct slice address = candidate_address(&all.candidate, &all.instance);
        const unsigned group = route_split_group(split, all.instance.tags);
        const uint64_t hash = hash64(HASH64_INIT, address);
        const uint64_t *first = hash_map_find(&first_groups, hash);
        if (first == NULL) {
            (void)hash_map_put(&first_groups, hash, group); /* a failure only loses the warning */
        } else if (*first != group && (shares[*first] > 0 || shares[group] > 0)) {
            overlap = (struct split_overlap){address, {(unsigned)*first, group}};
        }
    }
    candidates_end(&all);
    hash_map_fini(&first_groups);
    return overlap;
}

/* Returns the tagged address @name without its port, or else @plain. */
static struct slice split_tagged_or(struct reg_list tagged, const char *name, struct slice plain)
{
    struct slice value;
    if (!reg_map_get(tagged, name, &value) || value.len == 0 || value.p[0] == '\0') {
        return plain;
    }
    return slice_of(value.p, strnlen(value.p, value.len));
}

/* Returns true if @instance answers an A or AAAA question, with the address that dns/place.c
 * chooses. A host name answers both. */
static bool split_instance_answers(const struct reg_service *instance,
                                   const struct reg_node *node,
                                   bool is_ipv6)
{
    const char *name = is_ipv6 ? "lan_ipv6" : "lan_ipv4";
    struct slice address = split_tagged_or(instance->tagged, name, instance->address);
    if (address.len == 0) {
        address = split_tagged_or(node->tagged, name, node->address);
    }
    struct ip ip;
    return ip_parse(host_of(address), &ip) ? (ip_unmap(ip).len == IPV6_LEN) == is_ipv6
                                           : address.len > 0;
}

struct split_family_gap split_lookups_find_family_gap(struct reg_reader *reader,
                                                      const struct route_split *split,
                                                      struct slice service,
                                                      const double *shares)
{
    bool answers[2][SELECTION_GROUPS] = {{false}}; /* for IPv4 and for IPv6 */
    struct candidates all;
    candidates_begin(&all, reader, service, false);
    while (candidates_next(&all)) {
        const unsigned group = route_split_group(split, all.instance.tags);
        answers[0][group] |= split_instance_answers(&all.instance, all.candidate.node, false);
        answers[1][group] |= split_instance_answers(&all.instance, all.candidate.node, true);
    }
    candidates_end(&all);
    for (unsigned is_ipv6 = 2; is_ipv6-- > 0;) {
        struct split_family_gap gap = {.is_ipv6 = is_ipv6 != 0};
        for (unsigned i = split->n_groups; i-- > 0;) {
            if (shares[i] > 0) {
                *(answers[is_ipv6][i] ? &gap.with : &gap.without) = split->groups[i].tag;
            }
        }
        if (gap.with != NULL && gap.without != NULL) {
            return gap;
        }
    }
    return (struct split_family_gap){.with = NULL};
}
