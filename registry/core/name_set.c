/* Adding a name only appends it. Duplicates are removed when the set is drained. */
#include "registry/core/name_set.h"

#include <stdlib.h>

#include "registry/storage/stored.h"

void name_set_add(struct name_set *n, struct slice name)
{
    if (n->last < n->text.len) {
        struct rd last = rd_of(slice_of(n->text.p + n->last, n->text.len - n->last));
        if (slice_ieq(rd_bytes(&last), name)) {
            return; /* most duplicates are adjacent */
        }
    }
    n->last = n->text.len;
    buf_put_u32(&n->text, (uint32_t)name.len);
    for (size_t i = 0; i < name.len; i++) {
        buf_add_char(&n->text, slice_lower(name.p[i]));
    }
    stored_must(buf_ok(&n->text) ? 0 : E_NOMEM, "list of names");
}

void name_set_truncate(struct name_set *n, size_t len)
{
    n->text.len = n->last = len;
}

void name_set_drain(struct name_set *n, void (*each)(void *arg, struct slice name), void *arg)
{
    if (n->text.len == 0) {
        return;
    }
    struct buf list = BUF_INIT;
    struct rd it = rd_of(buf_slice(&n->text));
    do {
        struct slice name = rd_bytes(&it);
        buf_add(&list, &name, sizeof name);
    } while (rd_left(&it) > 0);
    stored_must(buf_ok(&list) ? 0 : E_NOMEM, "list of names");
    struct slice *s = (struct slice *)(void *)list.p;
    size_t count = list.len / sizeof *s;
    qsort(s, count, sizeof *s, slice_order);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || !slice_eq(s[i], s[i - 1])) {
            each(arg, s[i]);
        }
    }
    buf_fini(&list);
    name_set_truncate(n, 0);
}
