/* The strings stay in jansson's objects. An array that lives as long as the list has a reference to
 * each string that is needed, and the rest of the response is freed. */
#include "client/instances.h"

#include <jansson.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/net/host.h"
#include "client/traffic_split.h"

enum { FULL_PERCENT = 100 };

struct instances {
    struct rollcall_instances public;
    atomic_uint refs;
    json_t *strings;
    const char **lists; /* the tags and meta of all, each list ended by NULL */
    size_t n_lists;
    struct instance_entry *items;
    const struct rollcall_instance **all;
    void *owner;
    void (*release_owner)(void *owner);
    uint64_t hash; /* of all that the user sees, and of the split */
    bool failed;   /* while it is made: memory has run out */
};

/* ---- reading the answer ---- */

/* A string that outlives the answer; "" for what is none. */
static const char *keep(struct instances *s, json_t *string)
{
    const char *text = json_string_value(string);
    if (text == NULL) {
        return "";
    }
    s->failed = json_array_append(s->strings, string) != 0 || s->failed;
    s->hash = hash64(s->hash, slice_of(text, strlen(text) + 1));
    return text;
}

static const char *keep_host(struct instances *s, const json_t *address)
{
    const char *text = json_string_value(address);
    const struct slice host = host_of(slice_str(text != NULL ? text : ""));
    json_t *copy = json_stringn(host.p, host.len);
    s->failed = s->failed || copy == NULL;
    text = keep(s, copy);
    json_decref(copy);
    return s->failed ? "" : text;
}

static const char *const *keep_tags(struct instances *s, const json_t *tags)
{
    const char **begin = &s->lists[s->n_lists];
    size_t i;
    json_t *tag;
    json_array_foreach(tags, i, tag)
    {
        s->lists[s->n_lists++] = keep(s, tag);
    }
    s->lists[s->n_lists++] = NULL;
    return begin;
}

static const char *const *keep_meta(struct instances *s, json_t *meta)
{
    const char **begin = &s->lists[s->n_lists];
    const char *key;
    json_t *value;
    json_object_foreach(meta, key, value)
    {
        const char *text = json_string_value(value);
        json_t *pair = json_sprintf("%s=%s", key, text != NULL ? text : "");
        s->failed = pair == NULL || s->failed;
        s->lists[s->n_lists++] = keep(s, pair);
        json_decref(pair);
    }
    s->lists[s->n_lists++] = NULL;
    return begin;
}

static uint16_t small(const json_t *number, uint16_t least)
{
    json_int_t v = json_integer_value(number);
    return v < least ? least : v > UINT16_MAX ? UINT16_MAX : (uint16_t)v;
}

static const char *const *keep_ports(struct instances *s, const json_t *ports)
{
    const char **begin = &s->lists[s->n_lists];
    size_t i;
    const json_t *port;
    json_array_foreach(ports, i, port)
    {
        const char *name = json_string_value(json_object_get(port, "Name"));
        json_t *pair = json_sprintf("%s=%u", name != NULL ? name : "",
                                    (unsigned)small(json_object_get(port, "Port"), 0));
        s->failed = pair == NULL || s->failed;
        s->lists[s->n_lists++] = keep(s, pair);
        json_decref(pair);
    }
    s->lists[s->n_lists++] = NULL;
    return begin;
}

static bool entry_passes(const json_t *entry)
{
    const json_t *checks = json_object_get(entry, "Checks");
    for (size_t i = 0; i < json_array_size(checks); i++) {
        const char *status =
            json_string_value(json_object_get(json_array_get(checks, i), "Status"));
        if (status != NULL && strcmp(status, "passing") != 0) {
            return false;
        }
    }
    return true;
}

static uint32_t entry_warmup_percent(const json_t *entry)
{
    const json_int_t percent = json_integer_value(json_object_get(entry, "WarmupPercent"));
    return percent > 0 && percent < FULL_PERCENT ? (uint32_t)percent : FULL_PERCENT;
}

static uint64_t instance_key(const struct rollcall_instance *i)
{
    const uint64_t hash = hash64(i->port, slice_of(i->id, strlen(i->id) + 1));
    return hash64(hash, slice_str(i->address));
}

static void add_item(struct instances *s, const json_t *entry, const char *weight_name)
{
    const json_t *service = json_object_get(entry, "Service");
    json_t *address = json_object_get(service, "Address");
    const char *own = json_string_value(address);
    if (own == NULL || own[0] == '\0') {
        address = json_object_get(json_object_get(entry, "Node"), "Address");
    }
    struct instance_entry *item = &s->items[s->public.count];
    item->list = s;
    item->public = (struct rollcall_instance){
        .id = keep(s, json_object_get(service, "ID")),
        .address = keep_host(s, address),
        .port = small(json_object_get(service, "Port"), 0),
        .weight = small(json_object_get(json_object_get(service, "Weights"), weight_name), 1),
        .tags = keep_tags(s, json_object_get(service, "Tags")),
        .meta = keep_meta(s, json_object_get(service, "Meta")),
        .ports = keep_ports(s, json_object_get(service, "Ports")),
    };
    item->key = instance_key(&item->public);
    item->weight = item->public.weight * entry_warmup_percent(entry);
    s->all[s->public.count++] = &item->public;
    const uint16_t numbers[] = {item->public.port, item->public.weight};
    s->hash = hash64(s->hash, slice_of((const char *)numbers, sizeof numbers));
}

static void add_items(struct instances *s, const json_t *root, bool passing)
{
    for (size_t i = 0; i < json_array_size(root); i++) {
        const json_t *entry = json_array_get(root, i);
        if (entry_passes(entry) == passing) {
            add_item(s, entry, passing ? "Passing" : "Warning");
        }
    }
}

/* How many pointers the lists of all take, their ends among them. */
static size_t count_lists(const json_t *root)
{
    size_t n = 0;
    size_t i;
    const json_t *entry;
    json_array_foreach(root, i, entry)
    {
        const json_t *service = json_object_get(entry, "Service");
        n += json_array_size(json_object_get(service, "Tags")) + 1;
        n += json_object_size(json_object_get(service, "Meta")) + 1;
        n += json_array_size(json_object_get(service, "Ports")) + 1;
    }
    return n;
}

static struct instances *make(const json_t *root)
{
    struct instances *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return NULL;
    }
    size_t n = json_array_size(root);
    atomic_init(&s->refs, 1);
    s->strings = json_array();
    s->lists = calloc(count_lists(root) + 1, sizeof s->lists[0]);
    s->items = calloc(n + 1, sizeof s->items[0]);
    s->all = calloc(n + 1, sizeof s->all[0]);
    if (s->strings == NULL || s->lists == NULL || s->items == NULL || s->all == NULL) {
        instances_unref(s);
        return NULL;
    }
    s->public.all = s->all;
    add_items(s, root, true);
    if (s->public.count == 0) {
        add_items(s, root, false);
    }
    if (s->failed) {
        instances_unref(s);
        return NULL;
    }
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

static bool looks_right(const json_t *root)
{
    size_t i;
    const json_t *entry;
    json_array_foreach(root, i, entry)
    {
        if (!json_is_string(json_object_get(json_object_get(entry, "Service"), "ID"))) {
            return false;
        }
    }
    return json_is_array(root);
}

struct instances *instances_decode(struct slice body, struct slice split)
{
    json_t *root = json_loadb(body.p, body.len, JSON_ALLOW_NUL, NULL);
    struct instances *s = looks_right(root) ? make(root) : NULL;
    json_decref(root);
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
        json_decref(s->strings);
        free(s->lists);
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
