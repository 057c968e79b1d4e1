#include "client/traffic_split.h"

#include <string.h>

enum { TOTAL_PERCENT = 100 };

/* Appends the entry "TAG=PERCENT" to @split. Returns false if it is malformed or does not fit. */
static bool traffic_split_add(struct traffic_split *split, struct slice entry)
{
    const char *equals = memrchr(entry.p, '=', entry.len);
    if (equals == NULL || split->n_tags == TRAFFIC_SPLIT_TAGS_MAX) {
        return false;
    }
    const struct slice tag = slice_of(entry.p, (size_t)(equals - entry.p));
    uint64_t percent;
    if (tag.len == 0 || tag.len > TRAFFIC_SPLIT_TAG_SIZE_MAX ||
        !slice_to_u64(slice_from(entry, tag.len + 1), TOTAL_PERCENT, &percent)) {
        return false;
    }
    for (unsigned i = 0; i < split->n_tags; i++) {
        if (slice_eq(split->tags[i], tag)) {
            return false;
        }
    }
    split->tags[split->n_tags] = tag;
    split->percents[split->n_tags++] = (unsigned)percent;
    return true;
}

struct traffic_split traffic_split_parse(struct slice text)
{
    static const struct traffic_split none = {.n_tags = 0};
    struct traffic_split split = none;
    unsigned total = 0;
    for (text = slice_trim(text, " \t"); text.len > 0;) {
        const char *space = memchr(text.p, ' ', text.len);
        const size_t size = space != NULL ? (size_t)(space - text.p) : text.len;
        if (!traffic_split_add(&split, slice_of(text.p, size))) {
            return none;
        }
        total += split.percents[split.n_tags - 1];
        text = slice_trim(slice_from(text, size), " ");
    }
    return total == TOTAL_PERCENT ? split : none;
}

unsigned traffic_split_group(const struct traffic_split *split, const char *const *tags)
{
    for (unsigned group = 0; group < split->n_tags; group++) {
        for (const char *const *tag = tags; *tag != NULL; tag++) {
            if (slice_is(split->tags[group], *tag)) {
                return group;
            }
        }
    }
    return split->n_tags;
}
