/* Everything is returned by value: a log line is one call, and only made when debug lines are
 * on. */
#include "dns/text.h"

#include <stdio.h>

#include "base/net/ip.h"
#include "dns/recursors.h"

/* Append @c to the text of @len bytes at @out; dots within a label are escaped, too. Returns the
 * new length. */
static size_t text_add_byte(char *out, size_t len, uint8_t c)
{
    if (c > ' ' && c < 0x7f && c != '.' && c != '\\') {
        out[len] = (char)c;
        return len + 1;
    }
    return len + (size_t)snprintf(out + len, 5, "\\%03u", (unsigned)c);
}

static const struct {
    enum dns_type type;
    const char *text;
} text_types[] = {
    {DNS_TYPE_A, "A"},       {DNS_TYPE_NS, "NS"},   {DNS_TYPE_CNAME, "CNAME"},
    {DNS_TYPE_SOA, "SOA"},   {DNS_TYPE_PTR, "PTR"}, {DNS_TYPE_TXT, "TXT"},
    {DNS_TYPE_AAAA, "AAAA"}, {DNS_TYPE_SRV, "SRV"}, {DNS_TYPE_IXFR, "IXFR"},
    {DNS_TYPE_AXFR, "AXFR"}, {DNS_TYPE_ANY, "ANY"},
};
enum { TEXT_TYPES = sizeof text_types / sizeof text_types[0] };

static void text_type(char out[DNS_TEXT_TYPE], uint16_t type)
{
    for (size_t i = 0; i < TEXT_TYPES; i++) {
        if (text_types[i].type == type) {
            (void)snprintf(out, DNS_TEXT_TYPE, "%s", text_types[i].text);
            return;
        }
    }
    (void)snprintf(out, DNS_TEXT_TYPE, "TYPE%u", (unsigned)type);
}

uint16_t dns_text_type_of(struct slice text)
{
    for (size_t i = 0; i < TEXT_TYPES; i++) {
        if (slice_ieq(text, slice_str(text_types[i].text))) {
            return (uint16_t)text_types[i].type;
        }
    }
    return 0;
}

struct dns_text_question dns_text_question(const uint8_t *name, size_t len, uint16_t type)
{
    struct dns_text_question question = {.name = ""};
    size_t n = 0;
    for (size_t at = 0; at + 1 < len; at += 1u + name[at]) {
        for (size_t i = 1; i <= name[at]; i++) {
            n = text_add_byte(question.name, n, name[at + i]);
        }
        question.name[n++] = '.';
    }
    if (len == 1) {
        question.name[n++] = '.'; /* the root */
    }
    question.name[n] = '\0';
    text_type(question.type, type);
    return question;
}

struct dns_text_question dns_text_of_query(const uint8_t *msg, size_t n)
{
    size_t len = n < DNS_HEADER_SIZE ? 0 : dns_name_len(msg + DNS_HEADER_SIZE, n - DNS_HEADER_SIZE);
    const uint8_t *type = msg + DNS_HEADER_SIZE + len;
    bool whole = len != 0 && n >= DNS_HEADER_SIZE + len + 2;
    return dns_text_question(msg + DNS_HEADER_SIZE, whole ? len : 0,
                             (uint16_t)(whole ? type[0] << 8 | type[1] : 0));
}

const char *dns_text_rcode(enum dns_rcode rcode)
{
    switch (rcode) {
        case DNS_RCODE_NOERROR:
            return "NOERROR";
        case DNS_RCODE_FORMERR:
            return "FORMERR";
        case DNS_RCODE_SERVFAIL:
            return "SERVFAIL";
        case DNS_RCODE_NXDOMAIN:
            return "NXDOMAIN";
        case DNS_RCODE_NOTIMP:
            return "NOTIMP";
        case DNS_RCODE_REFUSED:
            return "REFUSED";
    }
    return "other"; /* a recursor may answer with any */
}

struct dns_text_address dns_text_address(const struct sockaddr_storage *address)
{
    struct dns_text_address out = {.text = ""};
    if (address != NULL) {
        struct sockaddr_in6 unmapped;
        sockaddr_set(&unmapped, ip_unmap(sockaddr_ip(address)), sockaddr_port(address));
        sockaddr_format(&unmapped, out.text);
    }
    return out;
}
