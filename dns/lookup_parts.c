/* Names are cut where a shared suffix begins, so that rendering can point to it. */
#include "dns/lookup_parts.h"

#include <assert.h>

#include "base/clock.h"
#include "base/encoding.h"
#include "registry/acl/acl_mode.h"
#include "registry/wan_address.h"

void lookup_dep_add(struct lookup *lookup, enum reg_watch_kind kind, struct slice name)
{
    struct dns_deps *deps = lookup->deps;
    for (unsigned i = 0; i < deps->n; i++) {
        if (deps->dep[i].kind == kind &&
            slice_ieq(slice_of(deps->dep[i].name, deps->dep[i].len), name)) {
            return;
        }
    }
    if (deps->n == DNS_DEPS_MAX || name.len > sizeof(deps->dep[0].name)) {
        deps->any_change = true;
        return;
    }
    deps->dep[deps->n].kind = kind;
    deps->dep[deps->n].len = (uint8_t)name.len;
    if (name.len > 0) {
        memcpy(deps->dep[deps->n].name, name.p, name.len);
    }
    deps->n++;
}

bool lookup_may_search(struct lookup *lookup)
{
    if (lookup->instances_left == 0) {
        lookup->deps->asker = true;
        return false;
    }
    lookup->instances_left--;
    return true;
}

enum prepared_fault lookup_read_as_query(struct lookup *lookup, const struct reg_prepared *prepared)
{
    const struct dns_options *options = &lookup->zone->options;
    lookup->authorizing_query = prepared;
    (void)reg_read_as(lookup->rd, lookup->as);
    if (prepared == NULL || prepared->token.len == 0 || options->acl == NULL ||
        !acl_mode(lookup->rd, options->acl).on) {
        return PREPARED_TOKEN_WORKS;
    }
    lookup_dep_add(lookup, REG_W_ACL_TOKENS, slice_of(NULL, 0));
    lookup_dep_add(lookup, REG_W_ACL_POLICIES, slice_of(NULL, 0));
    lookup_dep_add(lookup, REG_W_ACL_ROLES, slice_of(NULL, 0));
    if (lookup->preview != NULL) {
        lookup->preview->uses_query_token = true;
    }
    const int64_t now_ns = lookup->preview != NULL ? lookup->preview->now_ns : clock_wall_ns();
    const struct prepared_access access =
        prepared_access_check(lookup->rd, options->acl, prepared, slice_str(options->datacenter),
                              lookup->ask->definition != NULL, now_ns);
    if (access.expires) {
        lookup->deps->asker = true; /* nothing tells when it expires */
    }
    if (access.acl != NULL) {
        (void)reg_read_as(lookup->rd, access.acl);
    }
    return access.fault;
}

struct prepared_text lookup_describe_fault(const struct lookup *lookup,
                                           const struct reg_prepared *prepared,
                                           struct slice requested,
                                           enum prepared_fault fault)
{
    return prepared_access_describe(prepared, requested, fault,
                                    slice_str(lookup->zone->options.datacenter));
}

void lookup_refuse_query(struct lookup *lookup, const struct prepared_text *reason)
{
    enum { REASON_MAX = 128 }; /* it must fit in 512 bytes with any question and options */
    struct dns_plan_builder *builder = lookup->builder;
    dns_plan_begin(builder, DNS_RCODE_REFUSED);
    builder->head.denied = true;
    builder->head.denial = dns_plan_ref(builder, (const uint8_t *)reason->text,
                                        strnlen(reason->text, REASON_MAX), DNS_SUFFIX_ROOT);
    if (lookup->preview != NULL) {
        lookup->preview->refusal = *reason;
    }
}

/* ---- names ---- */

bool lookup_name_ref(struct lookup *lookup,
                     struct slice text,
                     enum dns_suffix_id suffix,
                     struct dns_ref *out)
{
    uint8_t labels[DNS_NAME_MAX];
    size_t n = labels_encode(text, labels, DNS_NAME_MAX - lookup->zone->suffix[suffix].full_len);
    if (n != 0) {
        *out = dns_plan_ref(lookup->builder, labels, n, (uint8_t)suffix);
    }
    return n != 0;
}

bool lookup_host_ref(struct lookup *lookup, struct slice host, struct dns_ref *out)
{
    uint8_t labels[DNS_NAME_MAX];
    size_t n = labels_encode(host, labels, DNS_NAME_MAX - 1);
    if (n == 0) {
        return false;
    }
    const struct dns_suffix *own = &lookup->zone->suffix[DNS_SUFFIX_OWN];
    labels[n] = 0;
    size_t at = dns_name_ends(labels, n + 1, own->labels, own->len);
    bool ours = at <= n && memcmp(labels + at, own->labels, own->len) == 0; /* spelled alike */
    *out = ours ? dns_plan_ref(lookup->builder, labels, at, DNS_SUFFIX_OWN)
                : dns_plan_ref(lookup->builder, labels, n, DNS_SUFFIX_ROOT);
    return true;
}

struct dns_ref lookup_addr_ref(struct lookup *lookup, const struct dns_place *place)
{
    size_t n = place->kind == DNS_PLACE_V4 ? 4 : 16;
    uint8_t label[1 + 32];
    label[0] = (uint8_t)(2 * n);
    hex_encode((char *)label + 1, place->ip, n);
    return dns_plan_ref(lookup->builder, label, 1 + 2 * n, DNS_SUFFIX_ADDR);
}

/* ---- records ---- */

struct dns_rr lookup_rr(const struct lookup *lookup, enum dns_type type, uint8_t owner)
{
    return (struct dns_rr){.type = (uint16_t)type,
                           .rank = lookup->rank,
                           .ttl = lookup->ttl,
                           .owner = {.suffix = owner}};
}

struct dns_rr lookup_rr_address(const struct lookup *lookup,
                                const struct dns_place *place,
                                uint8_t owner)
{
    assert(place->kind == DNS_PLACE_V4 || place->kind == DNS_PLACE_V6);
    bool v4 = place->kind == DNS_PLACE_V4;
    struct dns_rr rr = lookup_rr(lookup, v4 ? DNS_TYPE_A : DNS_TYPE_AAAA, owner);
    memcpy(rr.u.ip, place->ip, v4 ? 4 : 16);
    return rr;
}

struct dns_rr lookup_rr_soa(const struct lookup *lookup)
{
    struct dns_rr rr = lookup_rr(lookup, DNS_TYPE_SOA, DNS_REF_QUESTION);
    const struct dns_ask *ask = lookup->ask;
    size_t at;
    rr.owner.at = ask->apex;
    rr.ttl = (uint32_t)lookup->zone->options.settings.soa_min_ttl;
    if (ask->plain) {
        /* As in Consul, alt_domain itself is told to belong to `domain`. */
        bool alt = dns_zone_domain(lookup->zone, ask->wire, ask->wire_len, &at) == DNS_SUFFIX_ALT &&
                   at > 0;
        rr.owner = (struct dns_ref){.suffix = alt ? DNS_SUFFIX_ALT : DNS_SUFFIX_OWN};
    }
    return rr;
}

void lookup_negative(struct lookup *lookup, enum dns_rcode rcode)
{
    dns_plan_begin(lookup->builder, rcode);
    struct dns_rr soa = lookup_rr_soa(lookup);
    dns_plan_run_add(lookup->builder, DNS_RUN_AUTHORITY, &soa);
}

void lookup_absent(struct lookup *lookup, bool below)
{
    lookup_negative(lookup, below && !lookup->ask->plain ? DNS_RCODE_NOERROR : DNS_RCODE_NXDOMAIN);
}

void lookup_no_data(struct lookup *lookup)
{
    lookup_negative(lookup, DNS_RCODE_NOERROR);
    if (lookup->ask->plain) {
        dns_plan_begin(lookup->builder, DNS_RCODE_NOERROR);
    }
}

/* ---- texts ---- */

static void quote(struct buf *b, struct slice s, const char *special)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] != '\0' && strchr(special, s.p[i]) != NULL) {
            buf_add_char(b, '`');
        }
        buf_add_char(b, s.p[i]);
    }
}

/* RFC 1464: "key=value", with ` before what would be misread; and blanks at the key's ends. */
static void text_encode(struct buf *b, struct slice key, struct slice value)
{
    const struct slice bare = SLICE_LIT("rfc1035-");
    if (key.len >= bare.len && slice_ieq(slice_of(key.p, bare.len), bare)) {
        buf_add_slice(b, value);
        return;
    }
    size_t from = 0;
    while (from < key.len && (key.p[from] == ' ' || key.p[from] == '\t')) {
        from++;
    }
    size_t to = key.len;
    while (to > from && (key.p[to - 1] == ' ' || key.p[to - 1] == '\t')) {
        to--;
    }
    quote(b, slice_of(key.p, from), " \t");
    quote(b, slice_of(key.p + from, to - from), "`=");
    quote(b, slice_of(key.p + to, key.len - to), " \t");
    buf_add_char(b, '=');
    quote(b, value, "`");
}

void lookup_texts_add(struct lookup *lookup,
                      const struct reg_node *node,
                      const struct dns_ref *owner,
                      void (*add)(struct dns_plan_builder *, const struct dns_rr *))
{
    struct rd it = reg_list_iter(node->meta);
    struct slice key;
    struct slice value;
    struct buf text = BUF_INIT;
    text.max = DNS_TXT_MAX;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value) &&
           dns_plan_text_len(lookup->builder) < DNS_PLAN_TEXT_SOFT_MAX) {
        buf_reset(&text);
        text_encode(&text, key, value);
        if (buf_ok(&text)) {
            struct dns_rr rr = lookup_rr(lookup, DNS_TYPE_TXT, 0);
            rr.owner = *owner;
            dns_plan_txt(lookup->builder, &rr, buf_slice(&text));
            add(lookup->builder, &rr);
        }
    }
    buf_fini(&text);
}

void lookup_translate(struct lookup *lookup, struct reg_node *node, struct reg_service *instance)
{
    if (!lookup->ask->translates) {
        return;
    }
    wan_address_of_node(node);
    node->tagged = wan_address_families(node->tagged, &lookup->node_addresses);
    if (instance != NULL) {
        wan_address_of_instance(instance);
        instance->tagged = wan_address_families(instance->tagged, &lookup->instance_addresses);
    }
}
