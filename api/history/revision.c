/* Compares the fields of two registrations, in the order of their use during an incident. */
#include "api/history/revision.h"

enum { VALUE_SHOWN_MAX = 200 /* bytes */ };

static void add_value(struct buf *out, struct slice s)
{
    buf_add(out, s.p, s.len < VALUE_SHOWN_MAX ? s.len : VALUE_SHOWN_MAX);
    buf_add_str(out, s.len > VALUE_SHOWN_MAX ? "..." : "");
}

/* Appends "@field changed from @old_value to @new_value". Returns false if both are equal. */
static bool describe_field(struct buf *out,
                           const char *field,
                           struct slice new_value,
                           struct slice old_value)
{
    if (slice_eq(new_value, old_value)) {
        return false;
    }
    buf_printf(out, "%s changed from ", field);
    add_value(out, old_value.len > 0 ? old_value : SLICE_LIT("(none)"));
    buf_add_str(out, " to ");
    add_value(out, new_value.len > 0 ? new_value : SLICE_LIT("(none)"));
    return true;
}

static bool describe_number(struct buf *out, const char *field, int new_value, int old_value)
{
    if (new_value != old_value) {
        buf_printf(out, "%s changed from %d to %d", field, old_value, new_value);
    }
    return new_value != old_value;
}

static void join_list(struct buf *out, struct reg_list list)
{
    struct rd it = reg_list_iter(list);
    struct slice s;
    for (bool first = true; reg_list_next(&it, &s); first = false) {
        buf_add_str(out, first ? "" : ", ");
        buf_add_slice(out, s);
    }
}

static bool revision_describe_tags(struct buf *out,
                                   const struct reg_service *a,
                                   const struct reg_service *b)
{
    struct buf old_value = BUF_INIT;
    struct buf new_value = BUF_INIT;
    join_list(&old_value, a->tags);
    join_list(&new_value, b->tags);
    const bool differs = buf_ok(&old_value) && buf_ok(&new_value) &&
                         describe_field(out, "tags", buf_slice(&new_value), buf_slice(&old_value));
    buf_fini(&old_value);
    buf_fini(&new_value);
    return differs;
}

/* Describes the first entry of @meta that is absent from @other or differs there. @is_new says that
 * @meta belongs to the newer registration. */
static bool describe_metadata(struct buf *out,
                              struct reg_list meta,
                              struct reg_list other,
                              bool is_new)
{
    struct rd it = reg_list_iter(meta);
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
        add_value(out, key);
        if (!describe_field(out, "", is_new ? value : old, is_new ? old : value)) {
            buf_add_str(out, is_new ? " added" : " removed"); /* with an empty value */
        }
        return true;
    }
    return false;
}

void revision_describe(struct buf *out,
                       const struct reg_service *before,
                       const struct reg_service *after)
{
    const struct slice version = reg_map_value(after->meta, "version");
    if (before == NULL) {
        buf_add_str(out, version.len > 0 ? "registered with version " : "registered");
        add_value(out, version);
        return;
    }
    (void)(describe_field(out, "version", version, reg_map_value(before->meta, "version")) ||
           describe_field(out, "address", after->address, before->address) ||
           describe_number(out, "port", after->port, before->port) ||
           revision_describe_tags(out, before, after) ||
           describe_metadata(out, after->meta, before->meta, true) ||
           describe_metadata(out, before->meta, after->meta, false) ||
           describe_number(out, "weight", after->weight_passing, before->weight_passing) ||
           describe_number(out, "warning weight", after->weight_warning, before->weight_warning));
}
