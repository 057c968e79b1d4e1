/* Lists are short: filters go through them once for each condition, sorting is by insertion, which
 * keeps the order of equals. */
#include "agent/config/interfaces.h"

#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/net/ip.h"
#include "base/text/regex.h"

/* ---- numbers ---- */

static ip_number interface_number(struct ip ip)
{
    ip_number out = 0;
    for (unsigned i = 0; i < ip.len; i++) {
        out = out << 8 | ip.bytes[i];
    }
    return out;
}

/* The bits of hosts in the network of @a. */
static ip_number host_bits(const struct interface_address *a)
{
    unsigned n = (unsigned)a->width - a->bits;
    return n >= 128 ? ~(ip_number)0 : ((ip_number)1 << n) - 1;
}

static ip_number all_bits(const struct interface_address *a)
{
    return a->width == 128 ? ~(ip_number)0 : 0xffffffff;
}

bool interface_contains(const struct interface_address *net, const struct interface_address *a)
{
    return net->width == a->width && ((net->ip ^ a->ip) & ~host_bits(net) & all_bits(net)) == 0;
}

bool interface_parse(struct interface_address *out, const char *text)
{
    struct ip ip;
    const char *slash = strchr(text, '/');
    if (!ip_parse(slice_of(text, strcspn(text, "/")), &ip)) {
        return false;
    }
    const unsigned width = ip.len * 8U;
    char *end = NULL;
    long bits = slash == NULL ? (long)width : strtol(slash + 1, &end, 10);
    if (bits < 0 || bits > (long)width || (end != NULL && (*end != '\0' || end == slash + 1))) {
        return false;
    }
    out->ip = interface_number(ip);
    out->width = (uint8_t)width;
    out->bits = (uint8_t)bits;
    return true;
}

/* ---- what there is ---- */

/* The interface of the IPv4 default route; "" when there is none. */
static void find_way_out(char name[IF_NAMESIZE])
{
    char line[256];
    char one[IF_NAMESIZE];
    unsigned long to;
    unsigned long mask;
    name[0] = '\0';
    FILE *f = fopen("/proc/net/route", "re");
    while (f != NULL && name[0] == '\0' && fgets(line, sizeof line, f) != NULL) {
        if (sscanf(line, "%15s %lx %*x %*x %*d %*d %*d %lx", one, &to, &mask) == 3 && to == 0 &&
            mask == 0) {
            memcpy(name, one, sizeof one);
        }
    }
    if (f != NULL) {
        (void)fclose(f); /* only read from */
    }
}

static unsigned mask_bits(const struct sockaddr *mask, bool v6)
{
    unsigned n = 0;
    if (mask == NULL) {
        return v6 ? 128 : 32;
    }
    const unsigned char *b =
        v6 ? (const unsigned char *)mask + offsetof(struct sockaddr_in6, sin6_addr)
           : (const unsigned char *)mask + offsetof(struct sockaddr_in, sin_addr);
    for (unsigned i = 0; i < (v6 ? 16U : 4U); i++) {
        n += (unsigned)__builtin_popcount(b[i]);
    }
    return n;
}

int interfaces_read(struct interface_list *out, struct errmsg *e)
{
    struct ifaddrs *list;
    char way_out[IF_NAMESIZE];
    out->n = 0;
    if (getifaddrs(&list) != 0) {
        return err_set(e, E_IO, "cannot list the network interfaces: %s", strerror(errno));
    }
    find_way_out(way_out);
    for (const struct ifaddrs *i = list; i != NULL && out->n < INTERFACE_ADDRESSES_MAX;
         i = i->ifa_next) {
        int family = i->ifa_addr == NULL ? AF_UNSPEC : i->ifa_addr->sa_family;
        bool v6 = family == AF_INET6;
        if (!v6 && family != AF_INET) {
            continue;
        }
        struct interface_address *a = &out->items[out->n++];
        *a = (struct interface_address){.ip = interface_number(sockaddr_ip(i->ifa_addr)),
                                        .width = v6 ? 128 : 32,
                                        .bits = (uint8_t)mask_bits(i->ifa_netmask, v6),
                                        .leads_out = strcmp(i->ifa_name, way_out) == 0,
                                        .if_flags = i->ifa_flags};
        (void)snprintf(a->name, sizeof a->name, "%s", i->ifa_name); /* such names fit */
    }
    freeifaddrs(list);
    return 0;
}

/* ---- filters ---- */

/* What RFCs say of networks, as go-sockaddr has it. */
static const struct {
    const char *rfc;
    const char *networks;
} rfcs[] = {
    {"1112", "224.0.0.0/4"},
    {"1122", "0.0.0.0/8 127.0.0.0/8"},
    {"1918", "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16"},
    {"3927", "169.254.0.0/16"},
    {"4193", "fc00::/7"},
    {"4291", "::/128 ::1/128 ::/96 ::ffff:0:0/96 fe80::/10 fec0::/10 ff00::/8"},
    {"5735", "192.0.2.0/24 198.51.100.0/24 203.0.113.0/24 198.18.0.0/15"},
    {"6598", "100.64.0.0/10"},
    {"6890",
     "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.0.0.0/24 "
     "192.0.2.0/24 192.88.99.0/24 192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 "
     "240.0.0.0/4 ::1/128 ::/128 64:ff9b::/96 ::ffff:0:0/96 100::/64 2001::/16 2002::/16 fc00::/7 "
     "fe80::/10"},
};

static const char not_forwarded[] =
    "0.0.0.0/8 127.0.0.0/8 169.254.0.0/16 192.0.0.0/24 192.0.2.0/24 198.51.100.0/24 203.0.113.0/24 "
    "240.0.0.0/4 ::1/128 ::/128 ::ffff:0:0/96 2001:db8::/32 2001:10::/28 fe80::/10";

/* The next of the words that @sep separates; false at the end. A word that is too long is cut, and
 * then matches nothing. */
static bool interface_word(const char **p, char sep, char out[64])
{
    if (*p == NULL) {
        return false;
    }
    const char *end = strchr(*p, sep);
    size_t n = end == NULL ? strlen(*p) : (size_t)(end - *p);
    (void)snprintf(out, 64, "%.*s", n > 63 ? 63 : (int)n, *p);
    *p = end == NULL ? NULL : end + 1;
    return true;
}

static int in_networks(const struct interface_address *a, const char *list, char sep)
{
    char one[64];
    struct interface_address net = {.width = 0};
    bool in = false;
    while (interface_word(&list, sep, one)) {
        if (!interface_parse(&net, one)) {
            return E_INVAL;
        }
        in = in || interface_contains(&net, a);
    }
    return in;
}

static int has_flag(const struct interface_address *a, const char *flag)
{
    const struct {
        const char *name;
        unsigned bit;
    } rows[] = {{"broadcast", IFF_BROADCAST},
                {"loopback", IFF_LOOPBACK},
                {"multicast", IFF_MULTICAST},
                {"point-to-point", IFF_POINTOPOINT},
                {"up", IFF_UP}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strcasecmp(flag, rows[i].name) == 0) {
            return (a->if_flags & rows[i].bit) != 0;
        }
    }
    return strcasecmp(flag, "down") == 0          ? (a->if_flags & IFF_UP) == 0
           : strcasecmp(flag, "forwardable") == 0 ? !in_networks(a, not_forwarded, ' ')
           : strcasecmp(flag, "link-local unicast") == 0
               ? in_networks(a, "169.254.0.0/16 fe80::/10", ' ')
           : strcasecmp(flag, "global unicast") == 0
               ? !in_networks(
                     a,
                     "0.0.0.0/32 127.0.0.0/8 169.254.0.0/16 224.0.0.0/4 ::/127 fe80::/10 ff00::/8",
                     ' ')
               : E_INVAL;
}

static int has_type(const struct interface_address *a, const char *type)
{
    return strcasecmp(type, "ip") == 0     ? 1
           : strcasecmp(type, "ipv4") == 0 ? a->width == 32
           : strcasecmp(type, "ipv6") == 0 ? a->width == 128
           : strcasecmp(type, "unix") == 0 ? 0
                                           : E_INVAL;
}

static int in_rfc(const struct interface_address *a, const char *rfc)
{
    for (size_t i = 0; i < sizeof rfcs / sizeof rfcs[0]; i++) {
        if (strcmp(rfcs[i].rfc, rfc) == 0) {
            return in_networks(a, rfcs[i].networks, ' ');
        }
    }
    return E_INVAL;
}

static int has_size(const struct interface_address *a, const char *bits)
{
    return bits[0] != '\0' && bits[strspn(bits, "0123456789")] == '\0' ? a->bits == atoi(bits)
                                                                       : E_INVAL;
}

static int interface_in_network(const struct interface_address *a, const char *network)
{
    return in_networks(a, network, ' ');
}

static int filter_by_pattern(struct interface_list *l,
                             bool keep,
                             const char *by,
                             const char *pattern,
                             struct errmsg *e)
{
    struct regex_heap memory = {0};
    const struct regex_memory m = {regex_heap_alloc, &memory};
    struct regex *re = regex_new(&m, slice_str(pattern), e);
    size_t n = 0;
    for (size_t i = 0; re != NULL && i < l->n; i++) {
        struct buf text = BUF_INIT;
        uint32_t steps = REGEX_STEPS_MAX;
        int rc = interface_attribute(&text, &l->items[i], by, e);
        if (rc == 0 && regex_search_within(re, buf_slice(&text), &steps) == keep) {
            l->items[n++] = l->items[i];
        }
        buf_fini(&text);
    }
    l->n = re == NULL ? l->n : n;
    regex_heap_fini(&memory);
    return re == NULL ? E_INVAL : 0;
}

int interfaces_filter(struct interface_list *l,
                      bool keep,
                      const char *by,
                      const char *what,
                      struct errmsg *e)
{
    static const struct {
        const char *name;
        int (*holds)(const struct interface_address *a, const char *word);
    } rows[] = {{"flag", has_flag}, {"flags", has_flag}, {"network", interface_in_network},
                {"rfc", in_rfc},    {"rfcs", in_rfc},    {"size", has_size},
                {"type", has_type}};
    if (strcasecmp(by, "address") == 0 || strcasecmp(by, "name") == 0) {
        return filter_by_pattern(l, keep, strcasecmp(by, "name") == 0 ? "name" : "string", what, e);
    }
    for (size_t r = 0; r < sizeof rows / sizeof rows[0]; r++) {
        size_t n = 0;
        if (strcasecmp(by, rows[r].name) != 0) {
            continue;
        }
        for (size_t i = 0; i < l->n; i++) {
            char word[64];
            bool any = false;
            for (const char *rest = what; interface_word(&rest, '|', word);) {
                int held = rows[r].holds(&l->items[i], word);
                if (held < 0) {
                    return err_set(e, E_INVAL, "\"%s\" is not a valid %s", word, by);
                }
                any = any || held > 0;
            }
            if (any == keep) {
                l->items[n++] = l->items[i];
            }
        }
        l->n = n;
        return 0;
    }
    return err_set(e, E_INVAL, "cannot filter by \"%.32s\"", by);
}

/* ---- order ---- */

static int interface_compare(const struct interface_address *a,
                             const struct interface_address *b,
                             const char *clause)
{
    bool same = a->width == b->width;
    return strcasecmp(clause, "address") == 0   ? same ? (a->ip > b->ip) - (a->ip < b->ip) : 0
           : strcasecmp(clause, "default") == 0 ? b->leads_out - a->leads_out
           : strcasecmp(clause, "name") == 0    ? strcmp(a->name, b->name)
           : strcasecmp(clause, "private") == 0 ? in_rfc(b, "6890") - in_rfc(a, "6890")
           : strcasecmp(clause, "size") == 0    ? same ? a->bits - b->bits : 0
           : strcasecmp(clause, "type") == 0    ? a->width - b->width
                                                : 0;
}

static bool is_clause(const char *word)
{
    static const char *const names[] = {"address", "default", "name", "port",
                                        "private", "size",    "type"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (strcasecmp(word, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

static bool interface_is_before(const struct interface_address *a,
                                const struct interface_address *b,
                                const char *clauses)
{
    char word[64];
    while (interface_word(&clauses, ',', word)) {
        const char *name = word + strspn(word, " ");
        bool down = *name == '-';
        int order = interface_compare(a, b, name + (down || *name == '+'));
        if (order != 0) {
            return (order < 0) != down;
        }
    }
    return false;
}

int interfaces_sort(struct interface_list *l, const char *clauses, struct errmsg *e)
{
    char word[64];
    for (const char *rest = clauses; interface_word(&rest, ',', word);) {
        const char *name = word + strspn(word, " ");
        if (!is_clause(name + (*name == '-' || *name == '+'))) {
            return err_set(e, E_INVAL, "cannot sort by \"%s\"", word);
        }
    }
    for (size_t i = 1; i < l->n; i++) {
        const struct interface_address a = l->items[i];
        size_t at = i;
        while (at > 0 && interface_is_before(&a, &l->items[at - 1], clauses)) {
            l->items[at] = l->items[at - 1];
            at--;
        }
        l->items[at] = a;
    }
    return 0;
}

int interfaces_unique(struct interface_list *l, const char *by, struct errmsg *e)
{
    bool name = strcasecmp(by, "name") == 0;
    size_t n = 0;
    if (!name && strcasecmp(by, "address") != 0) {
        return err_set(e, E_INVAL, "unique does not support \"%.32s\"", by);
    }
    for (size_t i = 0; i < l->n; i++) {
        const struct interface_address *a = &l->items[i];
        const struct interface_address *last = n == 0 ? NULL : &l->items[n - 1];
        bool same = last != NULL &&
                    (name ? strcmp(a->name, last->name) == 0
                          : a->width == last->width && a->ip == last->ip && a->bits == last->bits);
        if (!same) {
            l->items[n++] = *a;
        }
    }
    l->n = n;
    return 0;
}

/* ---- values ---- */

int interfaces_math(struct interface_list *l, const char *what, const char *by, struct errmsg *e)
{
    char *end;
    errno = 0;
    long long n = strtoll(by, &end, 10);
    bool mask = strcasecmp(what, "mask") == 0;
    bool network = strcasecmp(what, "network") == 0;
    bool is_signed = by[0] == '+' || by[0] == '-';
    if (*end != '\0' || errno != 0 || (!mask && !network && strcasecmp(what, "address") != 0) ||
        is_signed == mask || (mask && (n < 0 || n > 128))) {
        return err_set(
            e, E_INVAL,
            "invalid arguments: math \"%.32s\" \"%.32s\" (for example, use \"address\" \"+1\")",
            what, by);
    }
    const ip_number step = (ip_number)(uint64_t)n | (n < 0 ? ~(ip_number)0 << 64 : 0);
    for (size_t i = 0; i < l->n; i++) {
        struct interface_address *a = &l->items[i];
        if (mask) {
            struct interface_address to = *a;
            to.bits = n < a->width ? (uint8_t)n : a->width;
            a->ip &= ~host_bits(&to);
            a->bits = to.bits < a->bits ? to.bits : a->bits;
        } else if (network) { /* from its end when negative; wraps within it */
            a->ip = (a->ip & ~host_bits(a)) | (step & host_bits(a));
        } else {
            a->ip = (a->ip + step) & all_bits(a);
        }
    }
    return 0;
}

static void put_ip(struct buf *out, const struct interface_address *a, ip_number ip)
{
    unsigned char raw[16];
    char text[INET6_ADDRSTRLEN];
    for (unsigned i = a->width / 8; i-- > 0; ip >>= 8) {
        raw[i] = (unsigned char)ip;
    }
    buf_add_str(out, ip_format(ip_from_bytes(raw, a->width / 8), text));
}

int interface_attribute(struct buf *out,
                        const struct interface_address *a,
                        const char *name,
                        struct errmsg *e)
{
    const ip_number hosts = host_bits(a);
    const ip_number net = a->ip & ~hosts & all_bits(a);
    const bool wide = a->width - a->bits > 1; /* its first and last address are no host's */
    const struct {
        const char *name;
        ip_number ip;
    } rows[] = {{"address", a->ip},
                {"host", a->ip},
                {"network", net},
                {"netmask", ~hosts & all_bits(a)},
                {"broadcast", net | hosts},
                {"first_usable", net + wide},
                {"last_usable", (net | hosts) - wide}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strcasecmp(name, rows[i].name) == 0) {
            put_ip(out, a, rows[i].ip);
            return 0;
        }
    }
    if (strcasecmp(name, "name") == 0) {
        buf_add_str(out, a->name);
    } else if (strcasecmp(name, "type") == 0) {
        buf_add_str(out, a->width == 32 ? "IPv4" : "IPv6");
    } else if (strcasecmp(name, "mask_bits") == 0) {
        buf_add_u64(out, a->bits);
    } else if (strcasecmp(name, "string") == 0) { /* with its network, unless that is one address */
        put_ip(out, a, a->ip);
        if (a->bits != a->width) {
            buf_printf(out, "/%u", a->bits);
        }
    } else {
        return err_set(e, E_INVAL, "unknown address attribute \"%.32s\"", name);
    }
    return 0;
}
