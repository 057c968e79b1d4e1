/* The settings of the DNS interface: `dns_config` and `recursors`. A reload changes all of them.
 * dns/ applies them, and api/explain/ describes their effect. */
#ifndef REGISTRY_DNS_SETTINGS_H_
#define REGISTRY_DNS_SETTINGS_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/text/config_value.h"

struct dns_settings {
    bool allow_stale;
    int64_t max_stale_ns;
    bool only_passing;
    bool use_cache; /* on a client agent: dns/forward/last_responses.h */
    int64_t node_ttl_ns;
    struct config_ttls service_ttl; /* by exact name, "prefix*" or "*" */
    /* Whether omitted answer records set the TC bit. CONFIG_UNSET: only in SRV responses over UDP
     * to a query with the DO bit. */
    enum config_switch enable_truncate;
    int64_t udp_answer_limit; /* 0: as many records as fit */
    int64_t a_record_limit;   /* 0: no limit */
    int64_t response_rate;    /* full UDP responses per second for each network; 0: no limit */
    bool disable_compression;
    bool node_meta_txt;
    int64_t soa_refresh, soa_retry, soa_expire, soa_min_ttl; /* seconds */
    /* At most DNS_RECURSORS_MAX of "ip", "ip:port" or "[ip]:port". Without any, queries for names
     * outside the domain are refused. */
    struct config_list recursors;
    int64_t recursor_timeout_ns;   /* 0: DNS_RECURSOR_TIMEOUT_MS */
    const char *recursor_strategy; /* "random"; any other value and NULL mean sequential */
};

#endif
