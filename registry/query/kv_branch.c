/* Consul keeps keys in a radix tree, and who waits for a key that is missing waits at the last node
 * on the way to it. Clients rely on that: they watch a folder that does not exist yet, and use any
 * news from its neighbourhood as a sign that the store is alive. That node is the longest beginning
 * of the missing key at which keys part, or which is a key itself.
 *
 * The keys that share a beginning stand side by side. So a beginning is the node if its keys are
 * more than those that share one byte more; both sets are told by their first key and the one
 * behind them. */
#include "registry/core/reader_state.h"
#include "registry/gc/live.h"
#include "registry/query/query.h"

/* The keys that begin as the first @len bytes of the missing one do. */
struct group {
    struct slice first; /* none: empty */
    struct slice after; /* none: the table ends with them */
};

static struct slice seek(const struct live *keys, struct slice key)
{
    struct slice found = {NULL, 0};
    struct slice value;
    return live_seek(keys, key, &found, &value) ? found : slice_of(NULL, 0);
}

static struct group group_of(const struct live *keys, struct slice beginning)
{
    struct group g = {.first = seek(keys, beginning)};
    char next[KV_PLAIN_MAX + 1];
    size_t n = beginning.len;
    if (!slice_starts(g.first, beginning) || g.first.p == NULL) {
        g.first = slice_of(NULL, 0);
        return g;
    }
    while (n > 0 && (unsigned char)beginning.p[n - 1] == 0xff) {
        n--;
    }
    if (n > 0) {
        memcpy(next, beginning.p, n);
        next[n - 1]++;
        g.after = seek(keys, slice_of(next, n));
    }
    return g;
}

static bool branch_is_same(const struct group *a, const struct group *b)
{
    return a->first.p == b->first.p && a->after.p == b->after.p; /* both point into the map */
}

size_t reg_kv_branch(struct reg_reader *rd, struct slice missing)
{
    struct live keys = live_begin(rd->tx, T_KV, slice_of(NULL, 0));
    size_t low = 0;
    size_t high = missing.len < KV_PLAIN_MAX ? missing.len : KV_PLAIN_MAX;
    while (low < high) { /* the longest beginning that any key has */
        size_t mid = (low + high + 1) / 2;
        if (group_of(&keys, slice_of(missing.p, mid)).first.p != NULL) {
            low = mid;
        } else {
            high = mid - 1;
        }
    }
    const size_t longest = low;
    const struct group last = group_of(&keys, slice_of(missing.p, longest));
    const bool is_key = last.first.len == longest;
    struct group more = {.first = {NULL, 0}};
    if (!is_key && last.first.p != NULL) { /* do its keys part here, or further down? */
        more = group_of(&keys, slice_of(last.first.p, longest + 1));
    }
    if (is_key || !branch_is_same(&last, &more)) {
        live_end(&keys);
        return longest;
    }
    low = 0;
    high = longest;
    while (low < high) { /* the shortest beginning with the same keys; its node is one byte up */
        size_t mid = (low + high) / 2;
        const struct group g = group_of(&keys, slice_of(missing.p, mid));
        if (branch_is_same(&g, &last)) {
            high = mid;
        } else {
            low = mid + 1;
        }
    }
    live_end(&keys);
    return low > 0 ? low - 1 : 0;
}
