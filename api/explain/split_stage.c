/* Describes the split stage. A split applies to the routes without a subset, and with the option
 * -lookups to DNS and health queries without a tag. */
#include "api/endpoints/common.h"
#include "api/explain/explain.h"

void explain_load_split(struct explain *x)
{
    struct reg_reader *reader = x->r->reader;
    struct route_split for_lookups;
    struct reg_kv key;
    if (!route_split_find(reader, x->service, &x->split) ||
        !route_split_entry(reader, x->service, &key)) {
        return;
    }
    x->split_index = key.modify_index;
    /* The stored option has no effect at an earlier feature version. */
    x->split.for_lookups = route_split_find_for_lookups(reader, x->service, &for_lookups);
    x->is_split = x->interface == EXPLAIN_GATEWAY || (x->split.for_lookups && x->tag.len == 0);
}

void explain_describe_split(const struct explain *x, struct explain_result *out)
{
    const unsigned group = route_split_group(&x->split, out->service->tags);
    if (group == x->split.n_groups) {
        struct buf *why = api_buf(x->r);
        buf_add_str(why, "the instance has no tag of the split ");
        route_split_describe(why, &x->split);
        out->why = buf_slice(why);
        out->fix = "Register the instance with a tag of the split, or change or delete the split.";
    } else {
        out->why = slice_str(
            handler_printf(x->r, "the split gives the tag %s 0%%", x->split.groups[group].tag));
        out->fix = "To send requests to the instance, give its tag a share.";
    }
    out->command = handler_printf(x->r, "rollcall routes split %s", remedy_quote(x->r, x->service));
}

/* Appends the shares in @state after @subject, and the reason if they are not the requested ones.
 */
static void explain_add_shares(const struct explain *x,
                               struct buf *note,
                               const char *subject,
                               const struct split_state *state)
{
    for (unsigned i = 0; i < x->split.n_groups; i++) {
        buf_printf(note, "%s %.3g%% to %s", i == 0 ? subject : ",", state->shares[i] * 100,
                   x->split.groups[i].tag);
    }
    buf_add_str(note, ". ");
    if (split_state_describe_problem(note, &x->split, state)) {
        buf_add_char(note, '.');
    } else if (buf_ok(note)) {
        note->len--; /* the last space */
    }
}

static void explain_add_gateway_shares(const struct explain *x, struct buf *note)
{
    struct split_state state;
    if (split_state_of_service(x->r->reader, &x->split, x->service,
                               x->r->server->settings.route_imports,
                               x->last_resort.group != HEALTH_PASSING, &state)) {
        explain_add_shares(x, note, "Gateways send", &state);
    } else {
        buf_printf(note, "It has no effect%s, because the service has no route without subset=.",
                   x->split.for_lookups ? " on gateways" : "");
    }
}

static void explain_add_lookup_shares(const struct explain *x, struct buf *note)
{
    struct split_state state = {.n_ambiguous = 0};
    for (unsigned i = 0; i <= x->split.n_groups; i++) {
        const struct selection_group *group = &x->selection.groups[i];
        state.counts[i] = group->serving.count + group->backup.count;
        state.shares[i] = group->share;
    }
    if (x->interface == EXPLAIN_DNS) {
        explain_add_shares(x, note, "DNS sends", &state);
    } else {
        explain_add_shares(x, note, "The C library sends", &state);
        buf_add_str(note, " Other HTTP clients obey only 0%.");
    }
}

void explain_add_split_note(const struct explain *x, struct buf *note)
{
    struct reg_kv key;
    if (!route_split_entry(x->r->reader, x->service, &key)) {
        return;
    }
    buf_add_str(note, note->len > 0 ? " " : "");
    if (split_describe_invalid(note, x->service, &key)) {
        buf_add_char(note, '.');
        return;
    }
    buf_add_str(note, "The traffic split is ");
    route_split_describe(note, &x->split);
    buf_add_str(note, ". ");
    if (x->interface == EXPLAIN_GATEWAY) {
        explain_add_gateway_shares(x, note);
    } else if (x->is_split) {
        explain_add_lookup_shares(x, note);
    } else if (x->split.for_lookups) {
        buf_add_str(note, "It does not apply to a lookup with a tag.");
    } else {
        buf_add_str(note, "It applies only to gateways, because it has -lookups=false.");
    }
}
