/* The effect of a traffic split on the lookups of its service, for the checks of a write, for
 * warnings and for conditions. Unlike a gateway, a lookup needs neither a route nor a port.
 *
 * Call these functions inside a read transaction. They count the instances that the reader can see.
 */
#ifndef API_ENDPOINTS_SPLIT_LOOKUPS_H_
#define API_ENDPOINTS_SPLIT_LOOKUPS_H_

#include "registry/selection/selection.h"

/* The numbers of instances in each group of a split, and then of those without a group. */
struct split_lookups {
    unsigned passing[SELECTION_GROUPS];
    unsigned not_critical[SELECTION_GROUPS]; /* DNS returns these, unless only_passing is set */
    unsigned n_ambiguous;                    /* passing instances with several tags of the split */
};

/* Returns true if @tags has a tag of @split that is listed after @group. */
bool split_has_later_tag(const struct route_split *split, unsigned group, struct reg_list tags);

struct split_lookups split_lookups_count(struct reg_reader *reader,
                                         const struct route_split *split,
                                         struct slice service);
/* Returns true if a lookup returns one of the instances in @counts. */
bool split_lookups_serve(const struct route_split *split, const unsigned *counts);
/* Returns true if a lookup of @service that returns instances now would be empty under @proposed.
 * It counts all instances, whatever the reader's permissions. */
bool split_lookups_would_stop(struct reg_reader *reader,
                              struct slice service,
                              const struct route_split *proposed);

/* Two groups whose instances have one address, which DNS therefore cannot separate. */
struct split_overlap {
    struct slice address; /* empty: there are no such groups */
    unsigned groups[2];
};
/* Ignores critical instances, and pairs of groups that both have no @shares. */
struct split_overlap split_lookups_find_overlap(struct reg_reader *reader,
                                                const struct route_split *split,
                                                struct slice service,
                                                const double *shares);

/* Two tags with a share, of which only one can answer the questions for an address family. */
struct split_family_gap {
    const char *with, *without; /* borrowed from the split; NULL: there are no such tags */
    bool is_ipv6;
};
/* Ignores critical instances, and tags that have no @shares. */
struct split_family_gap split_lookups_find_family_gap(struct reg_reader *reader,
                                                      const struct route_split *split,
                                                      struct slice service,
                                                      const double *shares);

#endif
