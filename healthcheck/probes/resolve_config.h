/* Parses the configuration files of the system resolver by the rules of glibc.
 *
 * Makes no I/O, except that it looks up the interface of a scoped IPv6 address. No input is an
 * error: invalid lines are ignored. Used by the resolver only. */
#ifndef HEALTHCHECK_RESOLVE_CONFIG_H_
#define HEALTHCHECK_RESOLVE_CONFIG_H_

#include <stdbool.h>

#include "base/slice.h"
#include "healthcheck/probes/resolve_uv.h"

enum {
    HC_NAME_SERVERS_MAX = 3,    /* as in glibc */
    HC_SEARCH_DOMAINS_MAX = 64, /* Kubernetes allows 32 */
};

/* The settings that apply to resolv.conf from outside the file. */
struct hc_resolv_environment {
    const char *localdomain; /* LOCALDOMAIN, or NULL */
    const char *res_options; /* RES_OPTIONS, or NULL */
    const char *hostname;
};

struct hc_resolv_conf {
    union hc_addr servers[HC_NAME_SERVERS_MAX];
    unsigned n_servers; /* at least 1 */
    struct slice search[HC_SEARCH_DOMAINS_MAX];
    unsigned n_search;
    unsigned ndots;
    unsigned timeout_s;
    unsigned attempts;
    bool rotate;
    bool edns0;
    bool single_request;
    bool no_aaaa;
    bool no_tld_query;
    bool use_vc;
};

enum hc_host_source { HC_SOURCE_NONE, HC_SOURCE_FILES, HC_SOURCE_DNS };

enum { HC_HOST_SOURCES_MAX = 2 };

/* Parses resolv.conf. The search list of @conf points into @text and the strings of @environment,
 * which must outlive it. */
void hc_resolv_conf_parse(struct hc_resolv_conf *conf,
                          struct slice text,
                          const struct hc_resolv_environment *environment);

/* Returns the time for which a query waits for the name server at @index. */
unsigned hc_resolv_conf_timeout_ms(const struct hc_resolv_conf *conf, unsigned index);

/* Stores the order of `files` and `dns` in the `hosts` line of nsswitch.conf. Unused entries of
 * @sources are HC_SOURCE_NONE. If the line names neither source, the order is `files dns`. */
void hc_nsswitch_parse(struct slice text, enum hc_host_source sources[HC_HOST_SOURCES_MAX]);

/* Appends the addresses that the hosts file @text has for @name to @out, while it has room. */
void hc_hosts_find(struct slice text, struct slice name, struct hc_addrs *out);

/* Returns the name for which the HOSTALIASES file @text defines @alias, or an empty slice. */
struct slice hc_host_alias_find(struct slice text, struct slice alias);

/* Parses an address in any notation of getaddrinfo(), such as `127.1` or `fe80::1%eth0`. Returns
 * false if @text is not a valid address. The port of @out is 0. */
bool hc_addr_parse_numeric(struct slice text, union hc_addr *out);

/* Returns the length of @addr for connect(). */
socklen_t hc_addr_size(const union hc_addr *addr);

#endif
