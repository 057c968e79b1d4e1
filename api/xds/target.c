/* Node's client is the only one that sends the query of a target's URL. */
#include "api/xds/target.h"

/* It is a query, so an agent that does not know it serves the whole target under that name. */
#define CLUSTER_SUFFIX "?split="

/* Returns the part of @text before its last @separator, and stores the rest in @after. Without a
 * separator, it returns @text. */
static struct slice target_split_last(struct slice text, char separator, struct slice *after)
{
    const char *at = text.len > 0 ? memrchr(text.p, separator, text.len) : NULL;
    if (at == NULL) {
        return text;
    }
    const size_t length = (size_t)(at - text.p);
    *after = slice_from(text, length + 1);
    return slice_of(text.p, length);
}

/* Returns @name without the suffix of a service's DNS name. */
static struct slice target_strip_domain(struct slice name, struct slice datacenter)
{
    struct slice rest = name;
    struct slice label = {NULL, 0};
    rest.len -= name.len > 0 && name.p[name.len - 1] == '.' ? 1 : 0;
    rest = target_split_last(rest, '.', &label);
    if (!slice_ieq(label, SLICE_LIT("consul"))) {
        return name;
    }
    rest = target_split_last(rest, '.', &label);
    if (slice_ieq(label, datacenter) && !slice_ieq(label, SLICE_LIT("service"))) {
        rest = target_split_last(rest, '.', &label);
    }
    return slice_ieq(label, SLICE_LIT("service")) && rest.len > 0 ? rest : name;
}

static unsigned target_cluster(struct slice name)
{
    const struct slice suffix = SLICE_LIT(CLUSTER_SUFFIX);
    if (name.len <= suffix.len ||
        !slice_starts(slice_from(name, name.len - suffix.len - 1), suffix)) {
        return 0;
    }
    return (unsigned)slice_to_u64_or(slice_from(name, name.len - 1), UINT8_MAX, 0);
}

void xds_target_add_cluster_name(struct buf *out, struct slice name, unsigned cluster)
{
    buf_add_slice(out, name);
    if (cluster > 0) {
        buf_printf(out, CLUSTER_SUFFIX "%u", cluster);
    }
}

struct xds_target xds_target_parse(struct slice name, struct slice datacenter)
{
    struct xds_target target = {.cluster = target_cluster(name)};
    const char *query = name.len > 0 ? memchr(name.p, '?', name.len) : NULL;
    if (query != NULL) {
        name.len = (size_t)(query - name.p);
    }
    const bool has_colon = name.len > 0 && memchr(name.p, ':', name.len) != NULL;
    name = target_split_last(name, has_colon ? ':' : '+', &target.port);
    if (slice_digits(target.port).len == target.port.len) {
        target.port.len = 0;
    }
    if (slice_starts(name, SLICE_LIT("."))) {
        target.service = slice_from(name, 1);
    } else if (slice_starts(name, SLICE_LIT("_."))) {
        target.service = slice_from(name, 2);
    } else {
        name = target_strip_domain(name, datacenter);
        target.service = name;
        const struct slice before = target_split_last(name, '.', &target.service);
        target.tag = slice_of(before.p, before.len < name.len ? before.len : 0);
    }
    return target;
}
