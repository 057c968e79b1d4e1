/* The traffic split that a response names in the header X-Rollcall-Split: "v2=95 v3=5".
 *
 * The library cannot use registry/routes/route_split.h, so this module repeats its limits and its
 * rule for groups. Pure. */
#ifndef CLIENT_TRAFFIC_SPLIT_H_
#define CLIENT_TRAFFIC_SPLIT_H_

#include "base/slice.h"

enum {
    TRAFFIC_SPLIT_TAGS_MAX = 8,
    TRAFFIC_SPLIT_TAG_SIZE_MAX = 128,
    TRAFFIC_SPLIT_TEXT_MAX =
        TRAFFIC_SPLIT_TAGS_MAX * (TRAFFIC_SPLIT_TAG_SIZE_MAX + sizeof "=100 " - 1),
    TRAFFIC_SPLIT_GROUPS = TRAFFIC_SPLIT_TAGS_MAX + 1,
};

/* The instances without any of the tags form one more group, at the position @n_tags. */
struct traffic_split {
    unsigned n_tags;
    struct slice tags[TRAFFIC_SPLIT_TAGS_MAX];
    unsigned percents[TRAFFIC_SPLIT_TAGS_MAX];
};

/* Returns the split in @text, which it borrows. Empty or malformed text gives a split without tags,
 * so that all instances are in one group. */
struct traffic_split traffic_split_parse(struct slice text);

/* Returns the position of the first tag of @split that is in @tags, or `n_tags`. The comparison is
 * case-sensitive. @tags ends with NULL. */
unsigned traffic_split_group(const struct traffic_split *split, const char *const *tags);

#endif
