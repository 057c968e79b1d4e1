/* The syntax of resolv.conf is that of glibc's resolv/res_init.c, which is stricter than most
 * people expect: a keyword starts in the first column, a comment occupies a whole line, and only
 * spaces and tabs separate words. */
#include "healthcheck/probes/resolve_config.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <netdb.h>
#include <string.h>

enum {
    DNS_PORT = 53,
    NDOTS_DEFAULT = 1,
    NDOTS_MAX = 15,
    TIMEOUT_DEFAULT_S = 5,
    TIMEOUT_MAX_S = 30,
    ATTEMPTS_DEFAULT = 2,
    ATTEMPTS_MAX = 5,
};

static const char BLANKS[] = " \t";
static const char WHITESPACE[] = " \t\r\v\f";

/* Removes the text up to and including the first @delimiter from @rest, and returns it without the
 * delimiter. */
static struct slice split_at(struct slice *rest, char delimiter)
{
    const char *end = rest->len == 0 ? NULL : memchr(rest->p, delimiter, rest->len);
    const struct slice head = slice_of(rest->p, end == NULL ? rest->len : (size_t)(end - rest->p));
    *rest = end == NULL ? SLICE_LIT("") : slice_from(*rest, head.len + 1);
    return head;
}

static struct slice next_line_without_comment(struct slice *rest)
{
    struct slice line = split_at(rest, '\n');
    return split_at(&line, '#');
}

/* Removes the first word from @rest and returns it. The word is empty at the end of the text. */
static struct slice conf_next_word(struct slice *rest, const char *separators)
{
    size_t start = 0;
    while (start < rest->len && strchr(separators, rest->p[start]) != NULL) {
        start++;
    }
    size_t end = start;
    while (end < rest->len && strchr(separators, rest->p[end]) == NULL) {
        end++;
    }
    const struct slice word = slice_of(rest->p + start, end - start);
    *rest = slice_from(*rest, end);
    return word;
}

bool hc_addr_parse_numeric(struct slice text, union hc_addr *out)
{
    char host[INET6_ADDRSTRLEN + IF_NAMESIZE + 1];
    if (text.len == 0 || text.len >= sizeof host) {
        return false;
    }
    memcpy(host, text.p, text.len);
    host[text.len] = '\0';
    /* With this flag, getaddrinfo() only parses. */
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
    struct addrinfo *result = NULL;
    if (getaddrinfo(host, NULL, &hints, &result) != 0) {
        return false;
    }
    *out = (union hc_addr){.v6 = {0}};
    const bool fits = result->ai_addrlen <= sizeof *out;
    if (fits) {
        memcpy(out, result->ai_addr, result->ai_addrlen);
    }
    freeaddrinfo(result);
    return fits;
}

socklen_t hc_addr_size(const union hc_addr *addr)
{
    return addr->any.sa_family == AF_INET6 ? sizeof addr->v6 : sizeof addr->v4;
}

static void conf_add_server(struct hc_resolv_conf *conf, struct slice address)
{
    if (conf->n_servers < HC_NAME_SERVERS_MAX &&
        hc_addr_parse_numeric(address, &conf->servers[conf->n_servers])) {
        sockaddr_set_port(&conf->servers[conf->n_servers++], DNS_PORT);
    }
}

/* Replaces the search list with the first @max words of @words, unless there are none. */
static void set_search(struct hc_resolv_conf *conf, struct slice words, unsigned max)
{
    for (unsigned i = 0; i < max; i++) {
        const struct slice domain = conf_next_word(&words, BLANKS);
        if (domain.len == 0) {
            return;
        }
        conf->search[i] = domain;
        conf->n_search = i + 1;
    }
}

/* If @word starts with @prefix, stores the digits after it in @value, limited to @max. */
static void parse_number_option(struct slice word,
                                const char *prefix,
                                unsigned max,
                                unsigned *value)
{
    if (!slice_starts(word, slice_str(prefix))) {
        return;
    }
    const struct slice digits = slice_digits(slice_from(word, strlen(prefix)));
    *value = digits.len == 0 ? 0 : (unsigned)slice_to_u64_or(digits, max, max);
}

static void parse_options(struct hc_resolv_conf *conf, struct slice words)
{
    const struct {
        const char *prefix;
        bool *flag;
    } flags[] = {
        {"rotate", &conf->rotate},
        {"edns0", &conf->edns0},
        {"single-request", &conf->single_request}, /* also single-request-reopen */
        {"no-aaaa", &conf->no_aaaa},
        {"no-tld-query", &conf->no_tld_query},
        {"no_tld_query", &conf->no_tld_query},
        {"use-vc", &conf->use_vc},
    };
    while (words.len > 0) {
        const struct slice word = conf_next_word(&words, BLANKS);
        parse_number_option(word, "ndots:", NDOTS_MAX, &conf->ndots);
        parse_number_option(word, "timeout:", TIMEOUT_MAX_S, &conf->timeout_s);
        parse_number_option(word, "attempts:", ATTEMPTS_MAX, &conf->attempts);
        for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) {
            if (slice_starts(word, slice_str(flags[i].prefix))) {
                *flags[i].flag = true;
            }
        }
    }
}

static void parse_line(struct hc_resolv_conf *conf, struct slice line)
{
    const char *start = line.p;
    const struct slice keyword = conf_next_word(&line, BLANKS);
    if (keyword.p != start) {
        return;
    }
    if (slice_is(keyword, "nameserver")) {
        conf_add_server(conf, conf_next_word(&line, BLANKS));
    } else if (slice_is(keyword, "search")) {
        set_search(conf, line, HC_SEARCH_DOMAINS_MAX);
    } else if (slice_is(keyword, "domain")) {
        set_search(conf, line, 1);
    } else if (slice_is(keyword, "options")) {
        parse_options(conf, line);
    }
}

/* LOCALDOMAIN replaces the search list. An empty value or a leading blank stands for the root. */
static void apply_localdomain(struct hc_resolv_conf *conf, struct slice value)
{
    struct slice words = split_at(&value, '\n');
    conf->n_search = 0;
    if (words.len == 0 || strchr(BLANKS, words.p[0]) != NULL) {
        conf->search[conf->n_search++] = SLICE_LIT(".");
    }
    while (conf->n_search < HC_SEARCH_DOMAINS_MAX) {
        const struct slice domain = conf_next_word(&words, BLANKS);
        if (domain.len == 0) {
            return;
        }
        conf->search[conf->n_search++] = domain;
    }
}

void hc_resolv_conf_parse(struct hc_resolv_conf *conf,
                          struct slice text,
                          const struct hc_resolv_environment *environment)
{
    *conf = (struct hc_resolv_conf){
        .ndots = NDOTS_DEFAULT,
        .timeout_s = TIMEOUT_DEFAULT_S,
        .attempts = ATTEMPTS_DEFAULT,
    };
    while (text.len > 0) {
        parse_line(conf, split_at(&text, '\n'));
    }
    if (conf->n_servers == 0) {
        conf->servers[0].v4.sin_family = AF_INET;
        conf->servers[0].v4.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        sockaddr_set_port(&conf->servers[conf->n_servers++], DNS_PORT);
    }
    if (environment->localdomain != NULL) {
        apply_localdomain(conf, slice_str(environment->localdomain));
    }
    const char *dot = strchr(environment->hostname, '.');
    if (conf->n_search == 0 && dot != NULL) {
        conf->search[conf->n_search++] = slice_str(dot + 1);
    }
    if (environment->res_options != NULL) {
        parse_options(conf, slice_str(environment->res_options));
    }
}

unsigned hc_resolv_conf_timeout_ms(const struct hc_resolv_conf *conf, unsigned index)
{
    /* glibc doubles the timeout for each later server, and divides it by the number of servers. */
    const unsigned seconds =
        index == 0 ? conf->timeout_s : (conf->timeout_s << index) / conf->n_servers;
    return (seconds == 0 ? 1 : seconds) * 1000;
}

static enum hc_host_source source_named(struct slice name)
{
    if (slice_is(name, "files")) {
        return HC_SOURCE_FILES;
    }
    /* systemd-resolved also serves DNS, at the address that it writes to resolv.conf. */
    return slice_is(name, "dns") || slice_is(name, "resolve") ? HC_SOURCE_DNS : HC_SOURCE_NONE;
}

void hc_nsswitch_parse(struct slice text, enum hc_host_source sources[HC_HOST_SOURCES_MAX])
{
    struct slice words = SLICE_LIT("");
    while (text.len > 0) {
        struct slice line = next_line_without_comment(&text);
        struct slice database = split_at(&line, ':');
        if (slice_is(conf_next_word(&database, WHITESPACE), "hosts")) {
            words = line;
        }
    }
    unsigned count = 0;
    sources[0] = HC_SOURCE_NONE;
    sources[1] = HC_SOURCE_NONE;
    while (words.len > 0 && count < HC_HOST_SOURCES_MAX) {
        const struct slice name = conf_next_word(&words, " \t\r[");
        if (count == 0 && slice_is(name, "resolve")) {
            sources[count++] = HC_SOURCE_FILES; /* systemd-resolved reads /etc/hosts first */
        }
        const enum hc_host_source source = source_named(name);
        if (source != HC_SOURCE_NONE && source != sources[0]) {
            sources[count++] = source;
        }
    }
    if (count == 0) {
        sources[0] = HC_SOURCE_FILES;
        sources[1] = HC_SOURCE_DNS;
    }
}

static bool contains_word(struct slice words, struct slice wanted)
{
    while (words.len > 0) {
        if (slice_ieq(conf_next_word(&words, WHITESPACE), wanted)) {
            return true;
        }
    }
    return false;
}

void hc_hosts_find(struct slice text, struct slice name, struct hc_addrs *out)
{
    while (text.len > 0 && out->n < HC_ADDRS_MAX) {
        struct slice line = next_line_without_comment(&text);
        const struct slice address = conf_next_word(&line, WHITESPACE);
        struct hc_addrs parsed;
        if (address.len > 0 && contains_word(line, name) && hc_addr_literal(address, 0, &parsed)) {
            out->a[out->n++] = parsed.a[0];
        }
    }
}

struct slice hc_host_alias_find(struct slice text, struct slice alias)
{
    while (text.len > 0) {
        struct slice line = split_at(&text, '\n');
        if (slice_ieq(conf_next_word(&line, WHITESPACE), alias)) {
            return conf_next_word(&line, WHITESPACE);
        }
    }
    return SLICE_LIT("");
}
