/* An instance is registered with all of its checks: those that it had before, and that are not
 * among them, go.
 *
 * Others may stay among them, so there is no range of rows to mark (range_tombstone.h). Of very
 * many one command deletes some, and says that there are more: then it is sent again. The new
 * checks come with the first, so the instance is never without any. */
#include "registry/catalog/commands.h"
#include "registry/catalog/owner.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"

static bool is_among(struct slice id, const struct reg_check *checks, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        if (slice_eq(checks[i].check_id, id)) {
            return true;
        }
    }
    return false;
}

/* Pack the ids of those that go, at most @max. Returns how many there are, or one more than @max.
 */
static unsigned replace_find(struct reg *r,
                             const struct reg_register *c,
                             unsigned max,
                             struct buf *ids)
{
    struct key within;
    struct slice k;
    struct slice at;
    struct slice record;
    struct reg_check was;
    unsigned n = 0;
    key_reset(&within);
    key_name(&within, c->node.name);
    key_id(&within, c->service.id);
    key_separator(&within);
    struct live l = live_begin(r->tx, T_BY_INSTANCE, key_slice(&within));
    void *checks = tx_cursor(r->tx, T_CHECKS);
    for (bool more = live_seek(&l, l.within, &k, &at); more && n <= max;
         more = live_next(&l, &k, &at)) {
        stored_must(tx_find(checks, at, &record) ? 0 : E_CORRUPT, "index of checks");
        stored_must(reg_check_decode(record, &was), "check");
        if (owner_keeps_replaced(&was) || is_among(was.check_id, c->checks, c->n_checks)) {
            continue;
        }
        if (n++ < max) {
            buf_put_bytes(ids, was.check_id);
        }
    }
    tx_cursor_free(checks);
    live_end(&l);
    stored_must(buf_ok(ids) ? 0 : E_NOMEM, "list of checks");
    return n;
}

bool replace_checks(struct reg *r, const struct reg_register *c)
{
    struct buf ids = BUF_INIT;
    struct reg_result unused = {.ok = true};
    unsigned max = gc_inline_count_max(r, COST_CHECK_US) - 1;
    max = max > 0 ? max : 1;
    const unsigned n = replace_find(r, c, max, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        apply_deregister(
            r, &(struct reg_deregister){.node = c->node.name, .check_id = rd_bytes(&it)}, &unused);
    }
    (void)gc_allows_inline(r, n < max ? n : max, COST_CHECK_US); /* it counts them */
    buf_fini(&ids);
    return n <= max;
}
