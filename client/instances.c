/* The response is read without a tree, because most of it is not needed. All strings of a list are
 * copied into one buffer. That buffer moves while it grows, so the pointers are set at the end. */
#include "client/instances.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/net/host.h"
#include "base/text/json_reader.h"
#include "base/vector.h"
#include "client/traffic_split.h"

enum { FULL_PERCENT = 100 };

struct instances {
    struct rollcall_instances public;
    atomic_uint refs;
    struct buf text;
    const char **strings; /* of each instance: ID, address, and tags, meta and ports with NULLs */
    struct instance_entry *items;
    const struct rollcall_instance **all;
    void *owner;
    void (*release_owner)(void *owner);
    uint64_t hash; /* of all that the user sees, and of the split */
};

/* ---- reading the response ---- */

static const size_t end_of_list = SIZE_MAX;

struct decoder {
    struct instances *list;
    VECTOR(size_t) offsets; /* in the text, for each element of `strings`; or end_of_list */
    VECTOR(struct instance_entry) items;
    bool failed;
};

static struct rj_value member_of(const struct rj_value *object, const char *name)
{
    struct rj_value value;
    rj_members(object, &name, 1, &value);
    return value;
}

/* Returns the elements of @v, or none if it has another type. */
static struct rj_iter elements_of(const struct rj_value *v, enum rj_type type)
{
    const struct rj_value empty = {RJ_ARRAY, SLICE_LIT("[]")};
    return rj_iter(v->type == type ? v : &empty);
}

static void add_offset(struct decoder *d, size_t offset)
{
    d->failed = !vector_push(&d->offsets, &offset) || d->failed;
}

/* Ends the previous string of the text, and starts one with @string. */
static void add_string(struct decoder *d, const struct rj_value *string)
{
    struct buf *text = &d->list->text;
    buf_add_char(text, '\0');
    const size_t start = text->len;
    add_offset(d, start);
    rj_string(string, text);
    if (buf_ok(text)) { /* a NUL would hide the "=" that can follow */
        text->len = start + slice_before_nul(slice_from(buf_slice(text), start)).len;
    }
}

static void add_host(struct decoder *d, const struct rj_value *address)
{
    struct buf *text = &d->list->text;
    const size_t start = text->len + 1;
    add_string(d, address);
    if (buf_ok(text) && text->len > start) {
        const struct slice host = host_of(slice_from(buf_slice(text), start));
        memmove(text->p + start, host.p, host.len);
        text->len = start + host.len;
    }
}

static uint16_t small(struct rj_value number, uint16_t least)
{
    const uint64_t value = slice_to_u64_or(number.raw, UINT64_MAX, 0);
    return (uint16_t)MIN(MAX(value, least), UINT16_MAX);
}

static void add_lists(struct decoder *d,
                      const struct rj_value *tags,
                      const struct rj_value *meta,
                      const struct rj_value *ports)
{
    struct buf *text = &d->list->text;
    struct slice key;
    struct rj_value value;
    for (struct rj_iter it = elements_of(tags, RJ_ARRAY); rj_next(&it, &key, &value);) {
        add_string(d, &value);
    }
    add_offset(d, end_of_list);
    for (struct rj_iter it = elements_of(meta, RJ_OBJECT); rj_next(&it, &key, &value);) {
        const struct rj_value quoted_key = {RJ_STRING, slice_of(key.p - 1, key.len + 2)};
        add_string(d, &quoted_key);
        buf_add_char(text, '=');
        rj_string(&value, text);
    }
    add_offset(d, end_of_list);
    for (struct rj_iter it = elements_of(ports, RJ_ARRAY); rj_next(&it, &key, &value);) {
        const struct rj_value name = member_of(&value, "Name");
        add_string(d, &name);
        buf_add_char(text, '=');
        buf_add_u64(text, small(member_of(&value, "Port"), 0));
    }
    add_offset(d, end_of_list);
}

static bool checks_pass(const struct rj_value *checks)
{
    struct slice key;
    struct rj_value check;
    for (struct rj_iter it = elements_of(checks, RJ_ARRAY); rj_next(&it, &key, &check);) {
        const struct rj_value status = member_of(&check, "Status");
        if (status.type == RJ_STRING && !slice_is(status.raw, "\"passing\"")) {
            return false;
        }
    }
    return true;
}

/* Adds the instance of @element if all its checks pass, or with @is_fallback in any case. */
static void add_item(struct decoder *d, const struct rj_value *element, bool is_fallback)
{
    enum { NODE, SERVICE, CHECKS, WARMUP, ENTRY_MEMBERS };
    enum { ID, ADDRESS, PORT, WEIGHTS, TAGS, META, PORTS, SERVICE_MEMBERS };
    static const char *const entry_names[] = {"Node", "Service", "Checks", "WarmupPercent"};
    static const char *const service_names[] = {"ID",   "Address", "Port", "Weights",
                                                "Tags", "Meta",    "Ports"};
    struct rj_value entry[ENTRY_MEMBERS];
    struct rj_value service[SERVICE_MEMBERS];
    rj_members(element, entry_names, ENTRY_MEMBERS, entry);
    rj_members(&entry[SERVICE], service_names, SERVICE_MEMBERS, service);
    d->failed = d->failed || service[ID].type != RJ_STRING;
    if (d->failed || !(is_fallback || checks_pass(&entry[CHECKS]))) {
        return;
    }
    if (service[ADDRESS].type != RJ_STRING || slice_is(service[ADDRESS].raw, "\"\"")) {
        service[ADDRESS] = member_of(&entry[NODE], "Address");
    }
    add_string(d, &service[ID]);
    add_host(d, &service[ADDRESS]);
    add_lists(d, &service[TAGS], &service[META], &service[PORTS]);
    struct instance_entry item = {.list = d->list};
    const uint32_t percent = small(entry[WARMUP], 0);
    item.public.port = small(service[PORT], 0);
    item.public.weight =
        small(member_of(&service[WEIGHTS], is_fallback ? "Warning" : "Passing"), 1);
    item.weight = item.public.weight * (percent > 0 ? MIN(percent, FULL_PERCENT) : FULL_PERCENT);
    d->failed = !vector_push(&d->items, &item) || d->failed;
}

static void add_items(struct decoder *d, const struct rj_value *root, bool is_fallback)
{
    struct slice key;
    struct rj_value element;
    for (struct rj_iter it = rj_iter(root); !d->failed && rj_next(&it, &key, &element);) {
        add_item(d, &element, is_fallback);
    }
}

/* Returns the list at *@next, and moves *@next past its NULL. */
static const char *const *next_list(const char ***next)
{
    const char **list = *next;
    while (**next != NULL) {
        ++*next;
    }
    ++*next;
    return list;
}

static uint64_t instance_key(const struct rollcall_instance *i)
{
    const uint64_t hash = hash64(i->port, slice_of(i->id, strlen(i->id) + 1));
    return hash64(hash, slice_str(i->address));
}

/* Sets the pointers and the hashes of the complete list. Returns false without memory. */
static bool link_items(const struct decoder *d)
{
    struct instances *s = d->list;
    s->strings = calloc(d->offsets.len + 1, sizeof s->strings[0]);
    s->all = calloc(d->items.len + 1, sizeof s->all[0]);
    if (s->strings == NULL || s->all == NULL) {
        return false;
    }
    for (size_t i = 0; i < d->offsets.len; i++) {
        const size_t offset = d->offsets.items[i];
        s->strings[i] = offset == end_of_list ? NULL : s->text.p + offset;
    }
    s->hash = hash64(0, buf_slice(&s->text));
    s->public.all = s->all;
    const char **next = s->strings;
    for (size_t i = 0; i < d->items.len; i++) {
        struct rollcall_instance *instance = &s->items[i].public;
        instance->id = *next++;
        instance->address = *next++;
        instance->tags = next_list(&next);
        instance->meta = next_list(&next);
        instance->ports = next_list(&next);
        s->items[i].key = instance_key(instance);
        s->all[s->public.count++] = instance;
        const uint16_t numbers[] = {instance->port, instance->weight};
        s->hash = hash64(s->hash, slice_of((const char *)numbers, sizeof numbers));
    }
    return true;
}

static struct instances *make(const struct rj_value *root)
{
    struct instances *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return NULL;
    }
    struct decoder d = {.list = s};
    atomic_init(&s->refs, 1);
    add_items(&d, root, false);
    if (d.items.len == 0) {
        add_items(&d, root, true);
    }
    buf_add_char(&s->text, '\0');
    s->items = d.items.items;
    if (d.failed || !buf_ok(&s->text) || !link_items(&d)) {
        instances_unref(s);
        s = NULL;
    }
    vector_fini(&d.offsets);
    return s;
}

/* Puts each instance in its group. As in route_split_shares(), a group with 0% has no share, and
 * the instances without a tag of the split have one only if all groups above 0% are empty. */
static void instances_apply_split(struct instances *s, const struct traffic_split *split)
{
    bool has_tagged_share = false;
    for (size_t i = 0; i < s->public.count; i++) {
        struct instance_entry *item = &s->items[i];
        item->group = (uint8_t)traffic_split_group(split, item->public.tags);
        item->percent = item->group < split->n_tags ? (uint8_t)split->percents[item->group] : 0;
        has_tagged_share = has_tagged_share || item->percent > 0;
    }
    for (size_t i = 0; i < s->public.count; i++) {
        struct instance_entry *item = &s->items[i];
        item->has_share = has_tagged_share ? item->percent > 0 : item->group == split->n_tags;
    }
    for (unsigned i = 0; i < split->n_tags; i++) {
        s->hash = hash64(s->hash, split->tags[i]);
        s->hash = hash64(s->hash, slice_of((const char *)&split->percents[i], sizeof(unsigned)));
    }
}

struct instances *instances_decode(struct slice body, struct slice split)
{
    struct rj_value root;
    const bool is_list = rj_parse_nested(body, RJ_DEPTH_MAX, &root) && root.type == RJ_ARRAY;
    struct instances *s = is_list ? make(&root) : NULL;
    if (s != NULL) {
        const struct traffic_split parsed = traffic_split_parse(split);
        instances_apply_split(s, &parsed);
    }
    return s;
}

/* ---- the set ---- */

struct instances *instances_ref(struct instances *s)
{
    atomic_fetch_add(&s->refs, 1);
    return s;
}

void instances_unref(struct instances *s)
{
    if (s != NULL && atomic_fetch_sub(&s->refs, 1) == 1) {
        if (s->owner != NULL) {
            s->release_owner(s->owner);
        }
        buf_fini(&s->text);
        free(s->strings);
        free(s->items);
        free(s->all);
        free(s);
    }
}

const struct rollcall_instances *instances_public(const struct instances *s)
{
    return &s->public;
}

/* The user gives back as const what never was: by the number, no cast takes that away. */
struct instances *instances_of(const struct rollcall_instances *p)
{
    return (struct instances *)((uintptr_t)p - offsetof(struct instances, public));
}

struct instance_entry *instances_entry_of(const struct rollcall_instance *i)
{
    return (struct instance_entry *)((uintptr_t)i - offsetof(struct instance_entry, public));
}

void instances_set_owner(struct instances *s, void *owner, void (*release)(void *owner))
{
    s->owner = owner;
    s->release_owner = release;
}

void *instances_owner(const struct instances *s)
{
    return s->owner;
}

bool instances_equal(const struct instances *a, const struct instances *b)
{
    return a->public.count == b->public.count && a->hash == b->hash;
}

uint16_t rollcall_port(const struct rollcall_instance *i, const char *name)
{
    const size_t n = strlen(name);
    for (const char *const *port = i->ports; *port != NULL; port++) {
        if (strncmp(*port, name, n) == 0 && (*port)[n] == '=') {
            return (uint16_t)strtoul(*port + n + 1, NULL, 10); /* our own writing */
        }
    }
    return 0;
}
