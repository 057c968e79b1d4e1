/* The split stage: an instance needs a share of its service's traffic split, unless a route with a
 * subset reaches it. */
#include "api/endpoints/common.h"
#include "api/explain/explain.h"

void explain_load_split(struct explain *x)
{
    struct reg_reader *reader = x->r->reader;
    struct reg_kv key;
    if (!route_split_find(reader, x->service, &x->split) ||
        !route_split_entry(reader, x->service, &key)) {
        return;
    }
    x->split_index = key.modify_index;
    for (unsigned i = 0; i < x->n_routes; i++) {
        struct explain_route *entry = &x->routes[i];
        const struct explain_route *same = explain_first_alike(x, entry);
        entry->split =
            same == entry ? split_state_of_route(reader, &x->split, &entry->route) : same->split;
    }
}

unsigned explain_group(const struct explain *x,
                       const struct explain_route *entry,
                       struct reg_list tags)
{
    return split_applies_to(&entry->route) ? route_split_group(&x->split, tags) : 0;
}

bool explain_split_omits(const struct explain *x,
                         const struct explain_route *entry,
                         struct reg_list tags)
{
    return x->split.n_groups > 0 && split_applies_to(&entry->route) &&
           entry->split.shares[explain_group(x, entry, tags)] == 0;
}

void explain_describe_split(const struct explain *x, struct explain_result *out)
{
    const unsigned group = route_split_group(&x->split, out->service->tags);
    if (group == x->split.n_groups) {
        out->why = SLICE_LIT("the instance has no tag of the split");
        out->fix = "Register the instance with a tag of the split, or change or delete the split.";
    } else {
        out->why = slice_str(
            handler_printf(x->r, "the split gives the tag %s 0%%", x->split.groups[group].tag));
        out->fix = "To send requests to the instance, give its tag a share.";
    }
    out->command = handler_printf(x->r, "rollcall routes split %s", remedy_quote(x->r, x->service));
}

void explain_add_split_note(const struct explain *x, struct buf *note)
{
    struct reg_reader *reader = x->r->reader;
    struct split_state state;
    struct reg_kv key;
    if (!route_split_entry(reader, x->service, &key)) {
        return;
    }
    buf_add_str(note, note->len > 0 ? " " : "");
    if (split_describe_invalid(note, x->service, &key)) {
        buf_add_char(note, '.');
        return;
    }
    buf_add_str(note, "The traffic split is ");
    route_split_describe(note, &x->split);
    if (x->interface != EXPLAIN_GATEWAY) {
        buf_add_str(note, ". It applies only to gateways, and not to this query.");
        return;
    }
    if (!split_state_of_service(reader, &x->split, x->service, x->r->server->settings.route_imports,
                                &state)) {
        buf_add_str(note, ". It has no effect, because the service has no route without subset=.");
        return;
    }
    for (unsigned i = 0; i < x->split.n_groups; i++) {
        buf_printf(note, "%s%.3g%% to %s", i == 0 ? ". Gateways send " : ", ",
                   state.shares[i] * 100, x->split.groups[i].tag);
    }
    buf_add_str(note, ". ");
    if (split_state_describe_problem(note, &x->split, &state)) {
        buf_add_char(note, '.');
    } else if (buf_ok(note)) {
        note->len--; /* the last space */
    }
}
