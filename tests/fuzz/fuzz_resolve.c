/* The resolver of health checks decodes any bytes as a DNS response and as each of its
 * configuration files, and its results stay within their limits. */
#include <assert.h>
#include <stddef.h>
#include <stdint.h>

#include "healthcheck/probes/resolve_config.h"
#include "healthcheck/probes/resolve_message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void decode_response(struct slice input)
{
    struct hc_dns_query query;
    const bool encoded = hc_dns_query_encode(&query, "a.test", ns_t_a, 1, true);
    assert(encoded);
    struct hc_dns_response response;
    if (hc_dns_response_decode(&response, &query, input)) {
        assert(response.addrs.n <= HC_ADDRS_MAX);
        assert(response.addrs.n == 0 || response.has_answers);
    }
}

static void parse_files(struct slice input)
{
    const struct hc_resolv_environment environment = {.hostname = "machine.test"};
    struct hc_resolv_conf conf;
    hc_resolv_conf_parse(&conf, input, &environment);
    assert(conf.n_servers >= 1 && conf.n_servers <= HC_NAME_SERVERS_MAX);
    assert(conf.n_search >= 1 && conf.n_search <= HC_SEARCH_DOMAINS_MAX);
    assert(hc_resolv_conf_timeout_ms(&conf, conf.n_servers - 1) > 0);

    enum hc_host_source sources[HC_HOST_SOURCES_MAX];
    hc_nsswitch_parse(input, sources);
    assert(sources[0] != HC_SOURCE_NONE && sources[0] != sources[1]);

    struct hc_addrs addrs = {0};
    hc_hosts_find(input, SLICE_LIT("a.test"), &addrs);
    assert(addrs.n <= HC_ADDRS_MAX);
    assert(hc_host_alias_find(input, SLICE_LIT("a")).len <= input.len);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = slice_of((const char *)data, size);
    decode_response(input);
    parse_files(input);
    return 0;
}
