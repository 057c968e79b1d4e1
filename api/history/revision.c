/* In the order of what people look for first when something broke. */
#include "api/history/revision.h"

enum { REVISION_TEXT = 200 /* bytes of a value that are shown */ };

static void revision_add(struct buf *out, struct slice s)
{
    buf_add(out, s.p, s.len < REVISION_TEXT ? s.len : REVISION_TEXT);
    buf_add_str(out, s.len > REVISION_TEXT ? "..." : "");
}

/* Appends "@what changed from @then to @now". Returns false if both are equal. */
static bool revision_differs(struct buf *out, const char *what, struct slice now, struct slice then)
{
    if (slice_eq(now, then)) {
        return false;
    }
    buf_printf(out, "%s changed from ", what);
    revision_add(out, then.len > 0 ? then : SLICE_LIT("(none)"));
    buf_add_str(out, " to ");
    revision_add(out, now.len > 0 ? now : SLICE_LIT("(none)"));
    return true;
}

static struct slice revision_version(const struct reg_service *s)
{
    struct slice v = slice_of(NULL, 0);
    (void)reg_map_get(s->meta, "version", &v); /* it may have none */
    return v;
}

static bool revision_of_port(struct buf *out,
                             const struct reg_service *a,
                             const struct reg_service *b)
{
    if (a->port == b->port) {
        return false;
    }
    buf_printf(out, "port changed from %d to %d", (int)a->port, (int)b->port);
    return true;
}

static void revision_join(struct buf *out, struct reg_list list)
{
    struct rd it = reg_list_iter(list);
    struct slice s;
    for (bool first = true; reg_list_next(&it, &s); first = false) {
        buf_add_str(out, first ? "" : ", ");
        buf_add_slice(out, s);
    }
}

static bool revision_of_tags(struct buf *out,
                             const struct reg_service *a,
                             const struct reg_service *b)
{
    struct buf then = BUF_INIT;
    struct buf now = BUF_INIT;
    revision_join(&then, a->tags);
    revision_join(&now, b->tags);
    const bool differs = buf_ok(&then) && buf_ok(&now) &&
                         revision_differs(out, "tags", buf_slice(&now), buf_slice(&then));
    buf_fini(&then);
    buf_fini(&now);
    return differs;
}

/* The first member of @of that @other has not, or has otherwise. */
static bool revision_of_meta(struct buf *out,
                             struct reg_list of,
                             struct reg_list other,
                             bool is_new)
{
    struct rd it = reg_list_iter(of);
    struct slice key;
    struct slice value;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        struct rd others = reg_list_iter(other);
        struct slice k;
        struct slice v = {NULL, 0};
        bool found = false;
        while (!found && reg_list_next(&others, &k) && reg_list_next(&others, &v)) {
            found = slice_eq(k, key);
        }
        if (found && slice_eq(v, value)) {
            continue;
        }
        const struct slice old = found ? v : slice_of(NULL, 0);
        buf_add_str(out, "metadata ");
        revision_add(out, key);
        if (!revision_differs(out, "", is_new ? value : old, is_new ? old : value)) {
            buf_add_str(out, is_new ? " added" : " removed"); /* with an empty value */
        }
        return true;
    }
    return false;
}

void revision_tell(struct buf *out,
                   const struct reg_service *before,
                   const struct reg_service *after)
{
    const struct slice version = revision_version(after);
    if (before == NULL) {
        buf_add_str(out, version.len > 0 ? "registered with version " : "registered");
        revision_add(out, version);
        return;
    }
    if (revision_differs(out, "version", version, revision_version(before)) ||
        revision_differs(out, "address", after->address, before->address) ||
        revision_of_port(out, before, after) || revision_of_tags(out, before, after) ||
        revision_of_meta(out, after->meta, before->meta, true) ||
        revision_of_meta(out, before->meta, after->meta, false)) {
        return;
    }
    if (after->weight_passing != before->weight_passing) {
        buf_printf(out, "weight changed from %d to %d", (int)before->weight_passing,
                   (int)after->weight_passing);
    } else if (after->weight_warning != before->weight_warning) {
        buf_printf(out, "warning weight changed from %d to %d", (int)before->weight_warning,
                   (int)after->weight_warning);
    }
}
