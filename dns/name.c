/* Negative answers name the zone that denies, by the owner of their SOA (RFC 2308 3). A resolver
 * that forwards only "service.consul" to us believes no word of "consul", which is above that. So
 * each form of names is a zone of its own by these answers: "service.consul", "node.dc1.consul".
 * Resolvers that forward the whole domain take them for zones below it. Clients that judge nothing
 * (dns_ask.plain) get the SOA of the domain, as from Consul.
 *
 * A name in wire form becomes dotted text when each length byte is replaced by a dot. All offsets
 * stay the same, so several labels in a row are one slice of that text: names of nodes and tags may
 * hold dots. */
#include "dns/name.h"

#include <assert.h>

#include "base/encoding.h"
#include "registry/dns_ttl.h"

/* ---- the zone ---- */

static int domain_compile(const char *text, struct dns_suffix *suffix, struct errmsg *e)
{
    suffix->len = labels_encode(slice_str(text), suffix->labels, DNS_DOMAIN_MAX - 1);
    if (suffix->len == 0) {
        return err_set(e, E_INVAL, "dns: \"%s\" is not a domain name of at most %d bytes", text,
                       DNS_DOMAIN_MAX);
    }
    for (size_t i = 0; i < suffix->len; i++) { /* the labels' lengths are below 'A' */
        suffix->labels[i] = (uint8_t)slice_lower((char)suffix->labels[i]);
    }
    suffix->full_len = suffix->len + 1;
    suffix->parent = DNS_SUFFIX_ROOT;
    return 0;
}

static void suffix_set(struct dns_zone *zone,
                       enum dns_suffix_id id,
                       const char *word,
                       struct slice dc_labels)
{
    struct dns_suffix *suffix = &zone->suffix[id];
    size_t n = labels_encode(slice_str(word), suffix->labels, sizeof(suffix->labels));
    assert(n != 0);
    memcpy(suffix->labels + n, dc_labels.p, dc_labels.len);
    suffix->len = n + dc_labels.len;
    suffix->full_len = suffix->len + zone->suffix[DNS_SUFFIX_ZONE].full_len;
    suffix->parent = DNS_SUFFIX_ZONE;
}

static void options_default(struct dns_options *options)
{
    options->address = options->address == NULL ? "127.0.0.1" : options->address;
    options->domain = options->domain == NULL ? "consul." : options->domain;
    options->datacenter = options->datacenter == NULL ? "dc1" : options->datacenter;
    options->node = options->node == NULL ? "" : options->node;
    options->server_service = options->server_service == NULL ? "consul" : options->server_service;
}

enum { NSID_MAX = 64 }; /* it must fit beside a question in 512 bytes */

int dns_zone_init(struct dns_zone *zone, const struct dns_options *options, struct errmsg *e)
{
    *zone = (struct dns_zone){.options = *options};
    options_default(&zone->options);
    zone->nsid_len = strnlen(zone->options.node, NSID_MAX);
    struct dns_suffix *own = &zone->suffix[DNS_SUFFIX_OWN];
    struct dns_suffix *alt = &zone->suffix[DNS_SUFFIX_ALT];
    int rc = domain_compile(zone->options.domain, own, e);
    if (rc == 0 && zone->options.alt_domain != NULL && zone->options.alt_domain[0] != '\0') {
        rc = domain_compile(zone->options.alt_domain, alt, e);
    }
    if (rc != 0) {
        return rc;
    }
    if (alt->len == own->len && memcmp(alt->labels, own->labels, own->len) == 0) {
        return err_set(e, E_INVAL, "dns: alt_domain \"%s\" must differ from domain",
                       zone->options.alt_domain);
    }
    uint8_t dc[DNS_LABEL_MAX + 1];
    size_t dc_len = labels_encode(slice_str(zone->options.datacenter), dc, sizeof(dc));
    if (dc_len == 0 || dc[0] != dc_len - 1) {
        return err_set(e, E_INVAL, "dns: datacenter \"%s\" is not a valid DNS label",
                       zone->options.datacenter);
    }
    zone->suffix[DNS_SUFFIX_ROOT] = (struct dns_suffix){.full_len = 1};
    /* Names must fit below either domain. */
    zone->suffix[DNS_SUFFIX_ZONE].full_len =
        own->full_len > alt->full_len ? own->full_len : alt->full_len;
    struct slice dc_labels = slice_of((const char *)dc, dc_len);
    suffix_set(zone, DNS_SUFFIX_NODE, "node", dc_labels);
    suffix_set(zone, DNS_SUFFIX_ADDR, "addr", dc_labels);
    suffix_set(zone, DNS_SUFFIX_SERVICE, "service", dc_labels);
    return 0;
}

void dns_zone_change(struct dns_zone *zone, const struct dns_options *options)
{
    zone->options.settings = options->settings;
    zone->options.caller_zones = options->caller_zones;
}

enum dns_suffix_id dns_zone_domain(const struct dns_zone *zone,
                                   const uint8_t *name,
                                   size_t len,
                                   size_t *at)
{
    const struct dns_suffix *own = &zone->suffix[DNS_SUFFIX_OWN];
    const struct dns_suffix *alt = &zone->suffix[DNS_SUFFIX_ALT];
    size_t own_at = dns_name_ends(name, len, own->labels, own->len);
    size_t alt_at = alt->len == 0 ? len : dns_name_ends(name, len, alt->labels, alt->len);
    *at = alt_at < own_at ? alt_at : own_at;
    return *at == len ? DNS_SUFFIX_ROOT : alt_at < own_at ? DNS_SUFFIX_ALT : DNS_SUFFIX_OWN;
}

uint32_t dns_zone_service_ttl(const struct dns_zone *zone, struct slice service)
{
    return dns_ttl_seconds(dns_service_ttl_ns(&zone->options.settings.service_ttl, service));
}

/* ---- questions ---- */

void dns_ask_init(struct dns_ask *ask, const uint8_t *name, size_t len, uint16_t type)
{
    assert(len >= 1 && len <= DNS_NAME_MAX);
    assert(name[len - 1] == 0); /* the root */
    ask->type = type;
    ask->plain = false;
    ask->caller_zone = slice_of(NULL, 0);
    ask->agent = NULL;
    ask->datacenter = slice_of(NULL, 0);
    ask->definition = NULL;
    ask->translates = false;
    ask->zone_key = 0;
    ask->scope = slice_of(NULL, 0);
    ask->wire_len = len;
    for (size_t i = 0; i < len; i++) {
        ask->wire[i] = (uint8_t)slice_lower((char)name[i]); /* lengths are below 'A' */
    }
}

/* The labels of the name without the zone's: where each starts in @text, and one past its end. */
struct labels {
    const struct dns_ask *ask;
    unsigned n;
    uint8_t start[DNS_LABELS_MAX];
    uint8_t end[DNS_LABELS_MAX];
};

/* Labels @from up to, not including, @to as one dotted slice. */
static struct slice labels_join(const struct labels *labels, unsigned from, unsigned to)
{
    if (from >= to) {
        return slice_of(NULL, 0);
    }
    return slice_of(labels->ask->text + labels->start[from],
                    (size_t)(labels->end[to - 1] - labels->start[from]));
}

static struct slice labels_at(const struct labels *labels, unsigned i)
{
    return labels_join(labels, i, i + 1);
}

/* Write the whole name's text, and note the labels in the first @len bytes of its wire form. */
static void labels_split(struct labels *labels, struct dns_ask *ask, size_t len)
{
    labels->ask = ask;
    labels->n = 0;
    memcpy(ask->text, ask->wire, ask->wire_len);
    for (size_t at = 0; at + 1 < ask->wire_len;) {
        size_t n = ask->wire[at];
        ask->text[at] = '.';
        if (at < len) {
            assert(labels->n < DNS_LABELS_MAX); /* a label takes two of 254 bytes or more */
            labels->start[labels->n] = (uint8_t)(at + 1);
            labels->end[labels->n] = (uint8_t)(at + 1 + n);
            labels->n++;
        }
        at += 1 + n;
    }
    ask->full = slice_of(ask->text + 1, ask->wire_len < 2 ? 0 : ask->wire_len - 2);
}

/* <hex>.addr: 8 or 32 digits. Another length is a name without records, as in Consul. */
static enum dns_ask_kind ask_addr(struct dns_ask *ask, struct slice hex)
{
    if (hex.len != 8 && hex.len != 32) {
        return DNS_ASK_BLANK;
    }
    ask->addr_len = (uint8_t)(hex.len / 2);
    for (size_t i = 0; i < ask->addr_len; i++) {
        int high = hex_value_lower(hex.p[2 * i]);
        int low = hex_value_lower(hex.p[2 * i + 1]);
        if (high < 0 || low < 0) {
            return DNS_ASK_NONE;
        }
        ask->addr[i] = (uint8_t)(high * 16 + low);
    }
    return DNS_ASK_ADDR;
}

/* Where label @i begins in the wire form; the zone's own domain is behind the last. */
static uint8_t labels_offset(const struct labels *labels, unsigned i)
{
    return (uint8_t)(i < labels->n    ? labels->start[i] - 1
                     : labels->n == 0 ? 0
                                      : labels->end[i - 1]);
}

/* d.c.b.a.in-addr.arpa and 32 nibbles below ip6.arpa; all else below arpa asks for no address. The
 * zone is that of the last byte or nibble, as nobody knows which is forwarded to us. */
static void ask_reverse(struct dns_ask *ask, const struct labels *labels)
{
    ask->apex = 0;
    if (labels->n == 6 || labels->n == 34) {
        ask->apex = labels_offset(labels, 1);
    }
    if (labels->n == 6 && slice_is(labels_at(labels, 4), "in-addr")) {
        for (unsigned i = 0; i < 4; i++) {
            const struct slice octet = labels_at(labels, 3 - i);
            uint64_t v;
            if (octet.len > 3 || !slice_to_u64(octet, UINT8_MAX, &v)) {
                return;
            }
            ask->addr[i] = (uint8_t)v;
        }
        ask->addr_len = 4;
    } else if (labels->n == 34 && slice_is(labels_at(labels, 32), "ip6")) {
        for (unsigned i = 0; i < 16; i++) {
            struct slice high = labels_at(labels, 31 - 2 * i);
            struct slice low = labels_at(labels, 30 - 2 * i);
            int h = high.len == 1 ? hex_value_lower(high.p[0]) : -1;
            int v = low.len == 1 ? hex_value_lower(low.p[0]) : -1;
            if (h < 0 || v < 0) {
                return;
            }
            ask->addr[i] = (uint8_t)(h * 16 + v);
        }
        ask->addr_len = 16;
    }
}

static bool ask_is_our_datacenter(struct dns_ask *ask, struct slice name, struct slice ours)
{
    ask->datacenter = slice_ieq(name, ours) ? slice_of(NULL, 0) : name;
    return ask->datacenter.len == 0;
}

/* What may follow the word of a form ("service", "node", ...): nothing, `<dc>`, or pairs in any
 * order:
 * `<dc>.dc`, `<port>.port` and `open.routes`. It must be this datacenter. */
static bool ask_qualifiers(struct dns_ask *ask,
                           const struct dns_zone *zone,
                           const struct labels *labels,
                           unsigned from)
{
    const struct slice our_dc = slice_str(zone->options.datacenter);
    bool dc = false;
    if (labels->n - from == 1) {
        return ask_is_our_datacenter(ask, labels_at(labels, from), our_dc);
    }
    if ((labels->n - from) % 2 != 0) {
        return false;
    }
    for (unsigned i = from; i < labels->n; i += 2) {
        struct slice value = labels_at(labels, i);
        struct slice what = labels_at(labels, i + 1);
        if (slice_is(what, "dc") && !dc && ask_is_our_datacenter(ask, value, our_dc)) {
            dc = true;
        } else if (slice_is(what, "port") && ask->port.len == 0) {
            ask->port = value;
        } else if (slice_is(what, "routes") && slice_is(value, "open") && !ask->only_open) {
            ask->only_open = true;
        } else {
            return false;
        }
    }
    return true;
}

/* The labels before "service": [tag.]name, or RFC 2782's _name._tag, where _tcp is no tag. */
static enum dns_ask_kind ask_service(struct dns_ask *ask, const struct labels *labels, unsigned n)
{
    if (n == 0) {
        ask->has_aliases = true;
        return DNS_ASK_EMPTY;
    }
    struct slice first = labels_at(labels, 0);
    struct slice second = n == 2 ? labels_at(labels, 1) : slice_of(NULL, 0);
    if (n == 2 && first.p[0] == '_' && second.p[0] == '_') {
        ask->is_rfc2782 = true;
        ask->name = slice_of(first.p + 1, first.len - 1);
        ask->tag = slice_of(second.p + 1, second.len - 1);
        if (slice_is(ask->tag, "tcp")) {
            ask->tag = slice_of(NULL, 0);
        }
    } else {
        ask->name = labels_at(labels, n - 1);
        ask->tag = labels_join(labels, 0, n - 1);
    }
    return ask->name.len == 0 ? DNS_ASK_NONE : DNS_ASK_SERVICE;
}

/* The labels before "query": a name that may hold dots, or the same as in RFC 2782, _name._tcp. */
static enum dns_ask_kind ask_query(struct dns_ask *ask, const struct labels *labels, unsigned n)
{
    bool rfc2782 =
        n >= 2 && labels_at(labels, 0).p[0] == '_' && labels_at(labels, n - 1).p[0] == '_';
    if (n == 0) {
        ask->has_aliases = true;
        return DNS_ASK_EMPTY;
    }
    ask->is_rfc2782 = rfc2782;
    ask->name = labels_join(labels, 0, rfc2782 ? n - 1 : n);
    if (rfc2782) {
        ask->name = slice_of(ask->name.p + 1, ask->name.len - 1);
    }
    return ask->name.len == 0 ? DNS_ASK_NONE : DNS_ASK_QUERY;
}

/* Classifies a name without the keyword of a form. It exists if it has only qualifiers, of which
 * the first may lack its value: "dc1.consul", "admin.port.consul" and "port.dc1.dc.consul". */
static enum dns_ask_kind ask_above_forms(struct dns_ask *ask,
                                         const struct dns_zone *zone,
                                         const struct labels *labels)
{
    const bool lacks_value = labels->n % 2 == 1 && (slice_is(labels_at(labels, 0), "dc") ||
                                                    slice_is(labels_at(labels, 0), "port") ||
                                                    slice_is(labels_at(labels, 0), "routes"));
    const bool above = ask_qualifiers(ask, zone, labels, lacks_value ? 1 : 0);
    ask->apex = above ? 0 : labels_offset(labels, labels->n);
    return above ? DNS_ASK_EMPTY : DNS_ASK_NONE;
}

/* Find the word that tells the form of the name ("service", "node", ...). From the right, so that a
 * service may be called "node". */
static enum dns_ask_kind ask_below(struct dns_ask *ask,
                                   const struct dns_zone *zone,
                                   const struct labels *labels)
{
    for (unsigned i = labels->n; i-- > 0;) {
        struct slice word = labels_at(labels, i);
        ask->apex = labels_offset(labels, i);
        if (slice_is(word, "service")) {
            return ask_qualifiers(ask, zone, labels, i + 1) ? ask_service(ask, labels, i)
                                                            : DNS_ASK_NONE;
        }
        if (slice_is(word, "node")) {
            ask->name = labels_join(labels, 0, i);
            ask->has_aliases = i == 0;
            return !ask_qualifiers(ask, zone, labels, i + 1) ? DNS_ASK_NONE
                   : i == 0                                  ? DNS_ASK_EMPTY
                                                             : DNS_ASK_NODE;
        }
        if (slice_is(word, "addr")) {
            /* Any datacenter will do: the name itself holds the address. */
            return i > 1 || labels->n - i > 3 ? DNS_ASK_NONE
                   : i == 0                   ? DNS_ASK_EMPTY
                                              : ask_addr(ask, labels_at(labels, 0));
        }
        if (slice_is(word, "query")) {
            return ask_qualifiers(ask, zone, labels, i + 1) && ask->port.len == 0 && !ask->only_open
                       ? ask_query(ask, labels, i)
                       : DNS_ASK_NONE;
        }
        if (slice_is(word, "connect") || slice_is(word, "ingress")) {
            return DNS_ASK_NONE;
        }
        if (slice_is(word, "virtual")) { /* no service has a virtual address */
            return i > 0 && ask_qualifiers(ask, zone, labels, i + 1) ? DNS_ASK_BLANK : DNS_ASK_NONE;
        }
        if (word.p[0] == '_') {
            /* The underscore shows a name of RFC 2782, in which "service" may be left out. Such a
             * name has SRV records only. */
            ask->apex = labels_offset(labels, i + 1);
            return !ask_qualifiers(ask, zone, labels, i + 1) ? DNS_ASK_NONE
                   : ask->type == DNS_TYPE_SRV               ? ask_service(ask, labels, i + 1)
                                                             : DNS_ASK_EMPTY;
        }
    }
    return ask_above_forms(ask, zone, labels);
}

/* Only what is a zone has a SOA record, and only the domain has name servers. Plain clients get
 * those of the domain, whatever name they say. */
static enum dns_ask_kind ask_authority(const struct dns_ask *ask,
                                       const struct labels *labels,
                                       enum dns_ask_kind kind)
{
    if (ask->type == DNS_TYPE_NS && (ask->plain || labels->n == 0)) {
        return DNS_ASK_NS;
    }
    bool zone = ask->plain || (kind == DNS_ASK_EMPTY && ask->apex == 0);
    return ask->type == DNS_TYPE_SOA && zone ? DNS_ASK_SOA : kind;
}

void dns_ask_parse(struct dns_ask *ask, const struct dns_zone *zone)
{
    ask->kind = DNS_ASK_FOREIGN;
    ask->name = slice_of(NULL, 0);
    ask->tag = slice_of(NULL, 0);
    ask->port = slice_of(NULL, 0);
    ask->full = slice_of(NULL, 0);
    ask->only_open = false;
    ask->is_rfc2782 = false;
    ask->has_aliases = false;
    ask->addr_len = 0;
    struct labels labels;
    size_t left;
    static const uint8_t arpa[] = {4, 'a', 'r', 'p', 'a'};
    if (dns_zone_domain(zone, ask->wire, ask->wire_len, &left) != DNS_SUFFIX_ROOT) {
        labels_split(&labels, ask, left);
        ask->kind = ask_authority(ask, &labels, ask_below(ask, zone, &labels));
    } else if (dns_name_ends(ask->wire, ask->wire_len, arpa, sizeof(arpa)) != ask->wire_len) {
        labels_split(&labels, ask, ask->wire_len - 1);
        ask->kind = DNS_ASK_REVERSE;
        ask_reverse(ask, &labels);
    }
}
