/* The least and the most that numbers and times may be. */
#include "agent/config/config_limits.h"

#include <stdio.h>
#include <string.h>

#include "agent/config/config_load.h"
#include "registry/command.h"
#include "registry/snapshot/snapshot_file.h"

#define SECOND INT64_C(1000000000)

/* Where the key @name is stored, if Consul starts with the @value that it has; else NULL. */
static int64_t *find_lenient(struct config *c, const char *name, int64_t value)
{
    const struct {
        const char *name;
        int64_t *value;
        int64_t least; /* that Consul takes */
    } rows[] = {
        {"check_output_max_size", &c->check_output_max, 1},
        {"limits.kv_max_value_size", &c->kv_value_max, 0},
        {"limits.txn_max_req_len", &c->txn_body_max, 0},
        {"limits.http_max_conns_per_client", &c->http_max_conns, INT64_MIN},
        {"limits.https_handshake_timeout", &c->https_handshake_ns, INT64_MIN},
        {"http_config.max_header_bytes", &c->http_header_max, INT64_MIN},
        {"log_rotate_bytes", &c->log_rotate_bytes, INT64_MIN},
        {"log_rotate_duration", &c->log_rotate_ns, INT64_MIN},
        {"log_rotate_max_files", &c->log_rotate_files, INT64_MIN},
        {"raft_snapshot_threshold", &c->raft_snapshot_threshold, INT64_MIN},
        {"dns_config.udp_answer_limit", &c->dns_udp_answer_limit, 0},
        {"dns_config.a_record_limit", &c->dns_a_record_limit, 0},
        {"dns_config.recursor_timeout", &c->dns_recursor_timeout_ns, INT64_MIN},
        {"dns_config.node_ttl", &c->dns_node_ttl_ns, INT64_MIN},
        {"performance.rpc_hold_timeout", &c->rpc_hold_ns, INT64_MIN},
        {"autopilot.last_contact_threshold", &c->autopilot.last_contact_threshold_ns, INT64_MIN},
        {"autopilot.server_stabilization_time", &c->autopilot.server_stabilization_ns, INT64_MIN},
        {"default_query_time", &c->default_query_time_ns, INT64_MIN},
        {"max_query_time", &c->max_query_time_ns, INT64_MIN},
        {"discovery_max_stale", &c->discovery_max_stale_ns, INT64_MIN},
        {"session_ttl_min", &c->session_ttl_min_ns, INT64_MIN},
        {"check_update_interval", &c->check_update_interval_ns, INT64_MIN},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strcmp(rows[i].name, name) == 0 && value >= rows[i].least) {
            return rows[i].value;
        }
    }
    return NULL;
}

/* Bring @at, which is out of bounds, to what can be, and warn: nothing or less is the default,
 * where it cannot be nothing; the rest becomes the nearest bound. */
static void mend(struct config *c, const char *name, int64_t *at, int64_t min, int64_t max)
{
    struct config fresh;
    char text[160];
    int64_t best = *at > max ? max : min;
    if (*at <= 0 && min > 0) {
        config_init(&fresh, c->dev);
        memcpy(&best, (const char *)&fresh + ((const char *)at - (const char *)c), sizeof best);
        config_fini(&fresh);
    }
    (void)snprintf(text, sizeof text, "%s: %lld is out of range; using %lld", name, (long long)*at,
                   (long long)best);
    (void)config_list_add(c, &c->warnings, text); /* past the bound it is left out */
    *at = best;
}

static int check_bounds(struct config *c, struct errmsg *e)
{
    const int64_t held_min = 8 * 1024 * 1024;
    const struct {
        const char *name;
        int64_t value, min, max;
    } rows[] = {
        {"check_output_max_size", c->check_output_max, 1, 1024 * 1024},
        {"limits.kv_max_value_size", c->kv_value_max, 1, REG_COMMAND_SIZE_MAX - 65536},
        {"limits.txn_max_req_len", c->txn_body_max, 1, REG_COMMAND_SIZE_MAX - 65536},
        {"limits.http_max_conns_per_client", c->http_max_conns, 0, 1024 * 1024},
        {"limits.https_handshake_timeout", c->https_handshake_ns, SECOND / 10, 600 * SECOND},
        {"telemetry.certificate.critical_threshold_days", c->certificates.critical_days, 0, 36500},
        {"telemetry.certificate.warning_threshold_days", c->certificates.warning_days, 0, 36500},
        {"telemetry.certificate.info_threshold_days", c->certificates.info_days, 0, 36500},
        {"limits.snapshot_max_size", c->snapshot_max, 1, (int64_t)64 << 30},
        {"snapshot_agent.snapshot.interval", c->backup_interval_ns, SECOND, INT64_MAX / 4},
        {"snapshot_agent.snapshot.retain", c->backup_retain, 0, SNAPSHOT_RETAIN_MAX},
        {"limits.http_max_held_size", c->http_held_max == 0 ? held_min : c->http_held_max, held_min,
         INT64_C(1) << 40},
        {"limits.state_max_size", c->state_max, 16 * 1024 * 1024, INT64_C(12) << 30},
        {"limits.state_max_live", c->live_max, 1000, INT32_MAX},
        {"history.max_size", c->history_max, 0, INT64_C(64) << 30},
        {"history.max_age", c->history_ns, 60 * SECOND, INT64_MAX / 4},
        {"dns_config.response_rate_limit", c->dns_response_rate, 0, 1000 * 1000},
        {"http_config.max_header_bytes", c->http_header_max, 1024, 16 * 1024 * 1024},
        {"http_config.read_header_timeout", c->http_read_header_ns, 0, 24 * 3600 * SECOND},
        {"http_config.read_timeout", c->http_read_ns, 0, 24 * 3600 * SECOND},
        {"http_config.write_timeout", c->http_write_ns, 0, 24 * 3600 * SECOND},
        {"http_config.idle_timeout", c->http_idle_ns, 0, 24 * 3600 * SECOND},
        {"serving_threads", c->serving_threads, 0, 64},
        {"log_rotate_bytes", c->log_rotate_bytes, 0, INT64_MAX / 4},
        {"log_rotate_duration", c->log_rotate_ns, 0, INT64_MAX / 4},
        {"log_rotate_max_files", c->log_rotate_files, -1, 10000},
        {"audit.rotate_bytes", c->audit_rotate_bytes, 0, INT64_MAX / 4},
        {"audit.rotate_duration", c->audit_rotate_ns, 0, INT64_MAX / 4},
        {"audit.rotate_max_files", c->audit_files_max, 0, 10000},
        {"raft_snapshot_threshold", c->raft_snapshot_threshold, 0, INT32_MAX},
        {"dns_config.udp_answer_limit", c->dns_udp_answer_limit, 1, 65535},
        {"dns_config.a_record_limit", c->dns_a_record_limit, 0, 65535},
        {"dns_config.soa.refresh", c->dns_soa_refresh, 0, INT32_MAX},
        {"dns_config.soa.retry", c->dns_soa_retry, 0, INT32_MAX},
        {"dns_config.soa.expire", c->dns_soa_expire, 0, INT32_MAX},
        {"dns_config.soa.min_ttl", c->dns_soa_min_ttl, 0, INT32_MAX},
        {"dns_config.recursor_timeout", c->dns_recursor_timeout_ns, SECOND / 1000, 600 * SECOND},
        {"dns_config.node_ttl", c->dns_node_ttl_ns, 0, INT32_MAX * SECOND},
        {"performance.rpc_hold_timeout", c->rpc_hold_ns, SECOND / 1000, 600 * SECOND},
        {"dead_server_timeout", c->dead_server_ns, SECOND, 720 * 3600 * SECOND},
        {"performance.leave_drain_time", c->leave_drain_ns, 0, 3600 * SECOND},
        {"autopilot.last_contact_threshold", c->autopilot.last_contact_threshold_ns, 1,
         3600 * SECOND},
        {"autopilot.server_stabilization_time", c->autopilot.server_stabilization_ns, 0,
         24 * 3600 * SECOND},
        {"autopilot.max_trailing_logs", c->autopilot.max_trailing_logs, 0, UINT32_MAX},
        {"autopilot.min_quorum", c->autopilot.min_quorum, 0, CONFIG_SERVERS_MAX},
        {"default_query_time", c->default_query_time_ns, 1, 24 * 3600 * SECOND},
        {"max_query_time", c->max_query_time_ns, 1, 24 * 3600 * SECOND},
        {"discovery_max_stale", c->discovery_max_stale_ns, 0, INT64_MAX / 4},
        {"session_ttl_min", c->session_ttl_min_ns, 1, 24 * 3600 * SECOND},
        {"check_update_interval", c->check_update_interval_ns, 0, INT64_MAX / 4},
        {"check_deregister_interval_min", c->check_deregister_min_ns, 1, INT64_MAX / 4},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (rows[i].value < rows[i].min || rows[i].value > rows[i].max) {
            int64_t *at = find_lenient(c, rows[i].name, rows[i].value);
            if (at != NULL) {
                mend(c, rows[i].name, at, rows[i].min, rows[i].max);
                continue;
            }
            bool time = strstr(rows[i].name, "time") != NULL ||
                        (rows[i].max > UINT32_MAX && strstr(rows[i].name, "size") == NULL &&
                         strstr(rows[i].name, "bytes") == NULL);
            return err_set(e, E_INVAL, "%s: must be between %lld and %lld%s, not %lld",
                           rows[i].name, (long long)rows[i].min, (long long)rows[i].max,
                           time ? " ns" : "", (long long)rows[i].value);
        }
    }
    if (c->raft_multiplier < 0 || c->raft_multiplier > 10) {
        return err_set(e, E_INVAL,
                       "performance.raft_multiplier cannot be %lld. Must be between 1 and 10",
                       (long long)c->raft_multiplier);
    }
    c->raft_multiplier = c->raft_multiplier == 0 ? 1 : c->raft_multiplier;
    return 0;
}

static int check_rates(struct config *c, struct errmsg *e)
{
    const struct {
        const char *name;
        double rate;
    } rows[] = {
        {"read_rate", c->limits_all.read},
        {"write_rate", c->limits_all.write},
        {"address_read_rate", c->limits_address.read},
        {"address_write_rate", c->limits_address.write},
        {"token_read_rate", c->limits_token.read},
        {"token_write_rate", c->limits_token.write},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (rows[i].rate != -1 && !(rows[i].rate >= 0.001 && rows[i].rate <= 1e9)) {
            return err_set(e, E_INVAL,
                           "limits.request_limits.%s: must be -1 (no limit) or between 0.001 and "
                           "1e9 per second, not %g",
                           rows[i].name, rows[i].rate);
        }
    }
    static const char *const modes[] = {"disabled", "permissive", "enforcing"};
    for (size_t i = 0; i < sizeof modes / sizeof modes[0]; i++) {
        if (strcmp(c->limits_mode, modes[i]) == 0) {
            return 0;
        }
    }
    return err_set(e, E_INVAL,
                   "limits.request_limits.mode: must be \"disabled\", \"permissive\" or "
                   "\"enforcing\", not \"%s\"",
                   c->limits_mode);
}

/* What Consul takes for "no limit", or for "as if I had said nothing": 0 in some keys, less than
 * that in others. Files with such values come from there. */
static void take_none(struct config *c)
{
    const struct {
        int64_t *value, most, meant;
    } rows[] = {
        {&c->http_max_conns, -1, 0},
        {&c->https_handshake_ns, 0, 600 * SECOND},
        {&c->http_header_max, 0, 1024 * 1024},
        {&c->dns_recursor_timeout_ns, 0, 2 * SECOND},
        {&c->rpc_hold_ns, 0, SECOND / 1000},
        {&c->session_ttl_min_ns, -1, 1},
        {&c->session_ttl_min_ns, 0, 10 * SECOND},
        {&c->check_deregister_min_ns, 0, 1},
        {&c->log_rotate_bytes, -1, 0},
        /* The greater of the two limits counts for a transaction, of which a value is a part. */
        {&c->txn_body_max, c->kv_value_max - 1, c->kv_value_max},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (*rows[i].value <= rows[i].most) {
            *rows[i].value = rows[i].meant;
        }
    }
}

#define FAILURE_TIMEOUT_MIN_NS (5 * SECOND)
#define FAILURE_TIMEOUT_MAX_NS (3600 * SECOND)

/* Returns the time after which Consul fails a silent member of a small cluster: one probe and the
 * shortest suspicion timeout. Returns 0 unless gossip_lan extends that time. */
static int64_t limits_gossip_failure_ns(const struct config *c)
{
    const int64_t mult = c->gossip_suspicion_mult > 0 ? c->gossip_suspicion_mult : 4;
    const int64_t interval = c->gossip_probe_interval_ns > 0 ? c->gossip_probe_interval_ns : SECOND;
    const int64_t timeout = c->gossip_probe_timeout_ns > 0 ? c->gossip_probe_timeout_ns : SECOND / 2;
    const int64_t probe = timeout > interval ? timeout : interval;
    if (probe >= FAILURE_TIMEOUT_MAX_NS || mult > (FAILURE_TIMEOUT_MAX_NS - probe) / interval) {
        return FAILURE_TIMEOUT_MAX_NS;
    }
    const int64_t total = probe + mult * interval;
    return total > FAILURE_TIMEOUT_MIN_NS ? total : 0;
}

static int limits_finish_failure_timeout(struct config *c, struct errmsg *e)
{
    if (c->failure_timeout_ns == CONFIG_DURATION_UNSET) {
        c->failure_timeout_ns = limits_gossip_failure_ns(c);
    }
    const int64_t ns = c->failure_timeout_ns;
    if (ns != 0 && (ns < FAILURE_TIMEOUT_MIN_NS || ns > FAILURE_TIMEOUT_MAX_NS)) {
        return err_set(e, E_INVAL,
                       "agent_failure_timeout: must be between 5s and 1h, or 0s for the fastest "
                       "detection, not %gs",
                       (double)ns / (double)SECOND);
    }
    return 0;
}

int config_finish_limits(struct config *c, struct errmsg *e)
{
    take_none(c);
    int rc = check_bounds(c, e);
    rc = rc == 0 ? limits_finish_failure_timeout(c, e) : rc;
    return rc == 0 ? check_rates(c, e) : rc;
}
