/* Traffic splits: the share of a service's requests that the instances of each tag receive.
 *
 * A split is the value of the key "routes/<service in lower case>/_split":
 *
 *     {"Splits":[{"Tag":"stable","Weight":95},{"Tag":"canary","Weight":5}]}
 *
 * With the member `"Lookups": true`, the split also applies to DNS and to health queries.
 *
 * "_split" is also a valid ID of a pinned route, so only a value with the member "Splits" is a
 * split. The state machine does not refuse an invalid one. The merge serves the routes of the
 * instances with a share (route_release.c), so the parser's results are replicated state.
 * registry/selection/ applies a split to the instances.
 *
 * Functions that take a reader run inside a read transaction. They ignore the caller's permissions
 * for keys. */
#ifndef REGISTRY_ROUTES_ROUTE_SPLIT_H_
#define REGISTRY_ROUTES_ROUTE_SPLIT_H_

#include "base/err.h"
#include "registry/routes/route.h"

#define ROUTE_SPLIT_ID "_split"

enum { SPLIT_GROUPS_MAX = 8, SPLIT_TOTAL = 100 };

/* The instances without any of the tags form one more group, at the position @n_groups. */
struct route_split {
    bool for_lookups;
    unsigned n_groups;
    struct split_group {
        char tag[ROUTE_ID_MAX + 1];
        unsigned percent;
    } groups[SPLIT_GROUPS_MAX];
};

/* Returns 0, or E_INVAL with the reason in @e. Any value of Lookups except `true` means false,
 * because a stored split can have such a value. */
int route_split_parse(struct slice text, struct route_split *out, struct errmsg *e);
/* The member Lookups as a client has written it, for the checks of a write. */
enum split_option {
    SPLIT_OPTION_ABSENT,
    SPLIT_OPTION_FALSE,
    SPLIT_OPTION_TRUE,
    SPLIT_OPTION_INVALID /* not a Boolean */
};
enum split_option route_split_option(struct slice text);
/* Appends the stored form of @split. */
void route_split_encode(struct buf *out, const struct route_split *split);
/* Appends the tags of @split as the command line accepts them: "stable=95 canary=5". */
void route_split_describe(struct buf *out, const struct route_split *split);
/* Like route_split_describe(), with the scope, for history: "v2=100 (gateways only)". */
void route_split_describe_stored(struct buf *out, const struct route_split *split);
/* Returns true if @a and @b have the same stored form. */
bool route_split_is_same(const struct route_split *a, const struct route_split *b);
/* Returns the position of the first group whose tag is in @tags, or `n_groups`. */
unsigned route_split_group(const struct route_split *split, struct reg_list tags);
/* Returns true if an instance with @tags is in a group with 0%. */
bool route_split_bars(const struct route_split *split, struct reg_list tags);
/* Sets @shares to the fraction of the requests that each group receives, given the numbers of its
 * passing instances in @counts. Both arrays have `n_groups` + 1 entries.
 *
 * The other groups divide the share of an empty one. If all groups above 0% are empty, the
 * instances without a group receive the requests. A group with 0% never does. */
void route_split_shares(const struct route_split *split, const unsigned *counts, double *shares);

/* ---- keys ---- */

void route_split_key(struct buf *out, struct slice service);
/* Returns true if @key is the key of a split, whatever its value. Sets @service to a part of it. */
bool route_split_is_key(struct slice key, struct slice *service);
/* Returns true if @value is meant as a split. It can still be invalid. */
bool route_split_is_value(struct slice value);

/* Returns true if @service has a stored split, which can be invalid. */
bool route_split_entry(struct reg_reader *reader, struct slice service, struct reg_kv *out);
/* Returns true if @service has a valid split. Otherwise @out has no groups. */
bool route_split_find(struct reg_reader *reader, struct slice service, struct route_split *out);
/* Like route_split_find(), but only for a split that applies to lookups. */
bool route_split_find_for_lookups(struct reg_reader *reader,
                                  struct slice service,
                                  struct route_split *out);
/* Calls @visit for each stored split. The reader has the caller's filter during these calls. */
void route_splits_each(struct reg_reader *reader,
                       void (*visit)(void *arg, struct slice service, const struct reg_kv *entry),
                       void *arg);

#endif
