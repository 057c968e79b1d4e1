#include "registry/routes/route_split.h"

#include "base/text/json_emit.h"
#include "base/text/json_reader.h"
#include "registry/core/reader.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_publish.h"

#define SPLIT_EXAMPLE "{\"Splits\": [{\"Tag\": \"stable\", \"Weight\": 100}]}"

/* ---- the document ---- */

/* Finds a member of @object by its name in any case, as the other endpoints do. */
static bool split_member(const struct rj_value *object, const char *name, struct rj_value *out)
{
    struct slice key;
    if (object->type != RJ_OBJECT) {
        return false;
    }
    for (struct rj_iter members = rj_iter(object); rj_next(&members, &key, out);) {
        if (slice_ieq(key, slice_str(name))) {
            return true;
        }
    }
    return false;
}

static int split_parse_tag(const struct rj_value *entry, char *tag, struct errmsg *e)
{
    struct rj_value value;
    if (!split_member(entry, "Tag", &value) || value.type != RJ_STRING) {
        return err_set(e, E_INVAL, "each entry of Splits needs a string in Tag");
    }
    struct buf text = BUF_INIT;
    rj_text(&value, &text);
    const int rc = route_check_name(buf_slice(&text), "a tag", ROUTE_ID_MAX, e);
    if (rc == 0) {
        memcpy(tag, text.p, text.len);
        tag[text.len] = '\0';
    }
    buf_fini(&text);
    return rc;
}

static int split_add_group(struct route_split *split,
                           const struct rj_value *entry,
                           struct errmsg *e)
{
    if (split->n_groups == SPLIT_GROUPS_MAX) {
        return err_set(e, E_INVAL, "a split has at most %d tags", SPLIT_GROUPS_MAX);
    }
    struct split_group *group = &split->groups[split->n_groups];
    const int rc = split_parse_tag(entry, group->tag, e);
    if (rc != 0) {
        return rc;
    }
    struct rj_value weight;
    uint64_t percent;
    if (!split_member(entry, "Weight", &weight) ||
        !slice_to_u64(weight.raw, SPLIT_TOTAL, &percent)) {
        return err_set(e, E_INVAL, "the Weight of %s must be a whole number from 0 to 100",
                       group->tag);
    }
    for (unsigned i = 0; i < split->n_groups; i++) {
        if (strcmp(split->groups[i].tag, group->tag) == 0) {
            return err_set(e, E_INVAL, "the tag %s is listed twice", group->tag);
        }
    }
    group->percent = (unsigned)percent;
    split->n_groups++;
    return 0;
}

int route_split_parse(struct slice text, struct route_split *out, struct errmsg *e)
{
    struct rj_value root;
    struct rj_value list;
    struct rj_value entry;
    unsigned total = 0;
    out->n_groups = 0;
    out->for_lookups = false;
    if (!rj_parse(text, &root) || !split_member(&root, "Splits", &list) || list.type != RJ_ARRAY) {
        return err_set(e, E_INVAL, "expected JSON such as " SPLIT_EXAMPLE);
    }
    out->for_lookups = split_member(&root, "Lookups", &entry) && slice_is(entry.raw, "true");
    for (struct rj_iter entries = rj_iter(&list); rj_next(&entries, NULL, &entry);) {
        const int rc = split_add_group(out, &entry, e);
        if (rc != 0) {
            return rc;
        }
        total += out->groups[out->n_groups - 1].percent;
    }
    return total == SPLIT_TOTAL
               ? 0
               : err_set(e, E_INVAL, "the percentages must add up to 100, not to %u", total);
}

enum split_option route_split_option(struct slice text)
{
    struct rj_value root;
    struct rj_value value;
    if (!rj_parse(text, &root) || !split_member(&root, "Lookups", &value)) {
        return SPLIT_OPTION_ABSENT;
    }
    if (value.type != RJ_BOOL) {
        return SPLIT_OPTION_INVALID;
    }
    return slice_is(value.raw, "true") ? SPLIT_OPTION_TRUE : SPLIT_OPTION_FALSE;
}

void route_split_encode(struct buf *out, const struct route_split *split)
{
    struct json j = json_to(out);
    json_emit(&j, "{Splits:[");
    for (unsigned i = 0; i < split->n_groups; i++) {
        json_emit(&j, "{Tag:?,Weight:?}", J(slice_str(split->groups[i].tag)),
                  J(split->groups[i].percent));
    }
    json_emit(&j, "]");
    if (split->for_lookups) {
        json_emit(&j, "Lookups:true");
    }
    json_emit(&j, "}");
}

void route_split_describe(struct buf *out, const struct route_split *split)
{
    for (unsigned i = 0; i < split->n_groups; i++) {
        buf_printf(out, "%s%s=%u", i > 0 ? " " : "", split->groups[i].tag,
                   split->groups[i].percent);
    }
}

void route_split_describe_stored(struct buf *out, const struct route_split *split)
{
    route_split_describe(out, split);
    buf_add_str(out, split->for_lookups || split->n_groups == 0 ? "" : " (gateways only)");
}

bool route_split_is_same(const struct route_split *a, const struct route_split *b)
{
    bool is_same = a->n_groups == b->n_groups && a->for_lookups == b->for_lookups;
    for (unsigned i = 0; is_same && i < a->n_groups; i++) {
        is_same = a->groups[i].percent == b->groups[i].percent &&
                  strcmp(a->groups[i].tag, b->groups[i].tag) == 0;
    }
    return is_same;
}

/* ---- groups ---- */

unsigned route_split_group(const struct route_split *split, struct reg_list tags)
{
    unsigned i = 0;
    while (i < split->n_groups && !reg_list_has(tags, slice_str(split->groups[i].tag), false)) {
        i++;
    }
    return i;
}

bool route_split_bars(const struct route_split *split, struct reg_list tags)
{
    const unsigned group = route_split_group(split, tags);
    return group < split->n_groups && split->groups[group].percent == 0;
}

void route_split_shares(const struct route_split *split, const unsigned *counts, double *shares)
{
    unsigned total = 0;
    for (unsigned i = 0; i < split->n_groups; i++) {
        total += counts[i] > 0 ? split->groups[i].percent : 0;
    }
    for (unsigned i = 0; i < split->n_groups; i++) {
        shares[i] = counts[i] > 0 && total > 0 ? (double)split->groups[i].percent / total : 0;
    }
    shares[split->n_groups] = total == 0 && counts[split->n_groups] > 0 ? 1 : 0;
}

/* ---- keys ---- */

void route_split_key(struct buf *out, struct slice service)
{
    buf_add_str(out, "routes/");
    for (size_t i = 0; i < service.len; i++) {
        buf_add_char(out, slice_lower(service.p[i]));
    }
    buf_add_str(out, "/" ROUTE_SPLIT_ID);
}

bool route_split_is_key(struct slice key, struct slice *service)
{
    struct slice id;
    return route_key_split(key, service, &id) && service->len > 0 && slice_is(id, ROUTE_SPLIT_ID);
}

bool route_split_is_value(struct slice value)
{
    struct rj_value root;
    struct rj_value list;
    return rj_parse(value, &root) && split_member(&root, "Splits", &list);
}

bool route_split_entry(struct reg_reader *reader, struct slice service, struct reg_kv *out)
{
    struct buf key = BUF_INIT;
    struct slice named;
    route_split_key(&key, service);
    const bool found = buf_ok(&key) && route_split_is_key(buf_slice(&key), &named) &&
                       reg_kv_find(reader, buf_slice(&key), out) &&
                       route_split_is_value(out->value);
    buf_fini(&key);
    return found;
}

bool route_split_find(struct reg_reader *reader, struct slice service, struct route_split *out)
{
    struct reg_kv entry;
    if (route_split_entry(reader, service, &entry) &&
        route_split_parse(entry.value, out, NULL) == 0) {
        return true;
    }
    out->n_groups = 0;
    out->for_lookups = false;
    return false;
}

bool route_split_find_for_lookups(struct reg_reader *reader,
                                  struct slice service,
                                  struct route_split *out)
{
    if (!route_split_find(reader, service, out) || !out->for_lookups) {
        out->n_groups = 0;
    }
    return out->for_lookups;
}

void route_splits_each(struct reg_reader *reader,
                       void (*visit)(void *arg, struct slice service, const struct reg_kv *entry),
                       void *arg)
{
    struct reg_iter keys;
    struct reg_kv entry;
    struct slice service;
    const struct acl *caller = reg_read_as(reader, NULL);
    reg_kvs(reader, &keys, SLICE_LIT("routes/"), slice_of(NULL, 0));
    while (reg_kvs_next(&keys, &entry)) {
        if (route_split_is_key(entry.key, &service) && route_split_is_value(entry.value)) {
            (void)reg_read_as(reader, caller);
            visit(arg, service, &entry);
            (void)reg_read_as(reader, NULL);
        }
    }
    reg_iter_end(&keys);
    (void)reg_read_as(reader, caller);
}
