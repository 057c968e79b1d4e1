/* "Private" as in RFC 1918 and RFC 6598, on interfaces that are up. */
#include "agent/config/address.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <stdint.h>
#include <string.h>

#include "agent/config/address_template.h"
#include "base/net/ip.h"

bool address_is_any(const char *s)
{
    struct ip ip;
    return ip_parse(slice_str(s), &ip) && ip_is_unspecified(ip);
}

const char *address_from_here(const struct addresses *at)
{
    for (size_t i = 0; i < at->n; i++) {
        const char *host = at->text[i];
        if (host[0] != '/') {
            return !address_is_any(host) ? host : strchr(host, ':') != NULL ? "::1" : "127.0.0.1";
        }
    }
    return NULL;
}

static bool is_private(struct ip ip)
{
    const unsigned a = (unsigned)ip.bytes[0] << 8 | ip.bytes[1];
    return ip.len == IPV4_LEN &&
           (a >> 8 == 10 || a >> 4 == 0xac1 || a == 0xc0a8 || a >> 6 == 0x6440 >> 6);
}

/* Return true if @ip is an IPv6 address that programs on other links can reach. */
static bool is_beyond_link(struct ip ip)
{
    return ip.len == IPV6_LEN && !ip_is_loopback(ip) && !ip_is_link_local(ip) &&
           ip.bytes[0] != 0xff /* multicast */ && !ip_is_unspecified(ip);
}

bool address_is_candidate(const char *text)
{
    struct ip ip;
    return ip_parse(slice_str(text), &ip) && (is_private(ip) || is_beyond_link(ip));
}

/* What an interface list has of one family; @text is the first of @n. */
struct address_count {
    char text[ADDRESS_SIZE];
    unsigned n;
};

int address_private(char out[ADDRESS_SIZE], struct errmsg *e)
{
    struct ifaddrs *list;
    struct address_count v4 = {.n = 0};
    struct address_count v6 = {.n = 0};
    bool has_v4 = false;
    if (getifaddrs(&list) != 0) {
        return err_set(e, E_IO, "cannot list the network interfaces: %s", strerror(errno));
    }
    for (const struct ifaddrs *i = list; i != NULL; i = i->ifa_next) {
        if (i->ifa_addr == NULL || !(i->ifa_flags & IFF_UP)) {
            continue;
        }
        const struct ip ip = sockaddr_ip(i->ifa_addr);
        struct address_count *count = ip.len == IPV4_LEN ? &v4 : &v6;
        has_v4 = has_v4 || (ip.len == IPV4_LEN && !(i->ifa_flags & IFF_LOOPBACK));
        if ((is_private(ip) || is_beyond_link(ip)) && count->n++ == 0) {
            (void)ip_format(ip, count->text);
        }
    }
    freeifaddrs(list);
    const struct address_count *found = v4.n == 0 && !has_v4 && v6.n > 0 ? &v6 : &v4;
    if (found->n == 1) {
        memcpy(out, found->text, ADDRESS_SIZE);
        return 0;
    }
    return found->n == 0
               ? err_set(e, E_NOADDR,
                         "No private IPv4 address found. Please configure one with 'bind' "
                         "and/or 'advertise'.")
               : err_set(e, E_EXISTS,
                         "Multiple %s addresses found. Please configure one with "
                         "'bind' and/or 'advertise'.",
                         found == &v4 ? "private IPv4" : "IPv6");
}

/* One literal; brackets around IPv6 ones are taken off. */
static int address_add(struct addresses *out, const char *key, const char *word, struct errmsg *e)
{
    size_t n = strlen(word);
    bool in_brackets = n > 2 && word[0] == '[' && word[n - 1] == ']';
    char *to = out->text[out->n];
    if (out->n == ADDRESSES_MAX) {
        return err_set(e, E_INVAL, "%s: more than %d addresses", key, (int)ADDRESSES_MAX);
    }
    if (strncmp(word, "unix:///", 8) == 0 && n - 7 < ADDRESS_SIZE) {
        memcpy(to, word + 7, n - 6);
        out->n++;
        return 0;
    }
    if (n >= ADDRESS_SIZE) {
        return err_set(e, E_INVAL, "%s: \"%.64s\" is not an IP address", key, word);
    }
    memcpy(to, word + in_brackets, n + 1 - in_brackets);
    to[n - 2 * (size_t)in_brackets] = '\0';
    if (ip_version(slice_str(to)) == 0) {
        return err_set(
            e, E_INVAL,
            "%s: \"%.64s\" is not an IP address (use an address or a template such as %s)", key,
            word, "{{ GetInterfaceIP \"eth0\" }}");
    }
    out->n++;
    return 0;
}

int addresses_expand(struct addresses *out, const char *key, const char *value, struct errmsg *e)
{
    struct buf text = BUF_INIT;
    int rc = address_template(&text, key, value, e);
    out->n = 0;
    buf_add_char(&text, '\0');
    if (rc == 0 && !buf_ok(&text)) {
        rc = err_set(e, E_NOMEM, "%s: %s", key, err_text(E_NOMEM));
    }
    char *rest = rc == 0 ? text.p : NULL;
    for (char *word; rc == 0 && (word = strsep(&rest, " \t\r\n")) != NULL;) {
        rc = word[0] == '\0' ? 0 : address_add(out, key, word, e);
    }
    buf_fini(&text);
    return rc;
}
