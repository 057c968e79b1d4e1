/* Defaults, memory, and the checks that need more than one key. Loading is in config_load.c.
 *
 * Memory comes in blocks that are freed together; a list that grows leaves its shorter copy behind,
 * which is little, since configurations are small (CONFIG_ITEMS_MAX). */
#include "agent/config/config.h"

#include <ctype.h>
#include <openssl/crypto.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "agent/config/address_template.h"
#include "agent/config/config_cluster.h"
#include "agent/config/config_limits.h"
#include "agent/config/config_load.h"
#include "agent/config/config_precedence.h"
#include "agent/config/config_recursors.h"
#include "agent/config/config_tls.h"
#include "agent/config/config_unused.h"
#include "agent/config/config_zones.h"
#include "agent/config/http_access.h"
#include "base/duration.h"
#include "base/log/log_copy.h"
#include "base/rand.h"
#include "base/version.h"
#include "dns/dns.h"
#include "registry/cluster.h"
#include "registry/command.h"

#define SECOND INT64_C(1000000000)
#define STALE_UNSET INT64_MIN /* discovery_max_stale was not given */

struct config_block {
    struct config_block *next;
    max_align_t data[];
};

static void *add_block(struct config *c, struct config_block *b)
{
    if (b == NULL) {
        log_fatal("agent", "Out of memory while reading the configuration");
    }
    b->next = c->blocks;
    c->blocks = b;
    return b->data;
}

void *config_alloc(struct config *c, size_t n)
{
    return add_block(c, OPENSSL_zalloc(sizeof(struct config_block) + n));
}

const char *config_secret(struct config *c, const char *s)
{
    size_t n = strlen(s) + 1;
    struct config_block *b = OPENSSL_secure_zalloc(sizeof *b + n);
    return b == NULL ? config_strdup(c, s) : memcpy(add_block(c, b), s, n);
}

const char *config_strdup(struct config *c, const char *s)
{
    size_t n = strlen(s) + 1;
    return memcpy(config_alloc(c, n), s, n);
}

void *config_grown(struct config *c, void *items, size_t n, size_t size)
{
    if ((n & (n - 1)) != 0) {
        return items;
    }
    void *more = config_alloc(c, (n == 0 ? 4 : 2 * n) * size);
    return n == 0 ? more : memcpy(more, items, n * size);
}

int config_list_add(struct config *c, struct config_list *l, const char *value)
{
    if (l->n >= CONFIG_ITEMS_MAX) {
        return E_TOOBIG;
    }
    l->items = config_grown(c, l->items, l->n, sizeof l->items[0]);
    l->items[l->n++] = config_strdup(c, value);
    return 0;
}

void config_warn(struct config *c, const char *fmt, ...)
{
    char text[1024];
    va_list ap;
    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof text, fmt, ap); /* a longer message is truncated */
    va_end(ap);
    (void)config_list_add(c, &c->warnings, text); /* a full list has enough warnings */
}

int config_map_set(struct config *c, struct config_map *m, const char *key, const char *value)
{
    for (size_t i = 0; i < m->n; i++) {
        if (strcmp(m->items[i].key, key) == 0) {
            m->items[i].value = config_strdup(c, value);
            return 0;
        }
    }
    if (m->n >= CONFIG_ITEMS_MAX) {
        return E_TOOBIG;
    }
    m->items = config_grown(c, m->items, m->n, sizeof m->items[0]);
    m->items[m->n++] = (struct config_pair){config_strdup(c, key), config_strdup(c, value)};
    return 0;
}

int config_ttl_set(struct config *c, struct config_ttls *t, const char *name, int64_t ns)
{
    for (size_t i = 0; i < t->n; i++) {
        if (strcmp(t->items[i].name, name) == 0) {
            t->items[i].ns = ns;
            return 0;
        }
    }
    if (t->n >= CONFIG_ITEMS_MAX) {
        return E_TOOBIG;
    }
    t->items = config_grown(c, t->items, t->n, sizeof t->items[0]);
    t->items[t->n++] = (struct config_ttl){config_strdup(c, name), ns};
    return 0;
}

void config_init(struct config *c, bool dev)
{
    *c = (struct config){
        .dev = dev,
        .server = dev,
        .bootstrap = dev,
        .consul_version = CONSUL_VERSION,
        .datacenter = "dc1",
        .domain = "consul.",
        .ui = dev,
        .ui_path = "",
        .bind_addr = dev ? "127.0.0.1" : "0.0.0.0",
        .client_addr = "127.0.0.1",
        .discovery_max_stale_ns = STALE_UNSET,
        .http2 = true,
        .encrypt_verify_incoming = true,
        .encrypt_verify_outgoing = true,
        .acl_readable = true,
        .rpc_hold_ns = 7 * SECOND,
        .audit_rotate_bytes = 24 * 1024 * 1024,
        .audit_rotate_ns = 24 * 3600 * SECOND,
        .audit_files_max = 15,
        .audit_mode = "600",
        .audit_type = "file",
        .audit_format = "json",
        .audit_guarantee = "best-effort",
        .dead_server_ns = 60 * SECOND,
        .failure_timeout_ns = CONFIG_DURATION_UNSET,
        .auto_finalize = "72h",
        .autopilot =
            {
                .cleanup_dead_servers = true,
                .last_contact_threshold_ns = SECOND / 5,
                .server_stabilization_ns = 10 * SECOND,
                .max_trailing_logs = 250,
                .redundancy_zone_tag = "",
                .upgrade_version_tag = "",
            },
        .port_http = 8500,
        .port_dns = 8600,
        .port_server = 8300,
        .port_serf_lan = CONFIG_SERF_LAN,
        .port_serf_wan = 8302,
        .port_https = -1,
        .port_grpc = -1,
        .port_grpc_tls = -1,
        .port_dns_tls = -1,
        .https_handshake_ns = 5 * SECOND,
        .certificates = {.enabled = true, .critical_days = 7, .warning_days = 30, .info_days = 90},
        .log_level = dev ? "DEBUG" : "INFO",
        .syslog_facility = "LOCAL0",
        .default_query_time_ns = 300 * SECOND,
        .max_query_time_ns = 600 * SECOND,
        .kv_value_max = 512 * 1024,
        .txn_body_max = 512 * 1024,
        .snapshot_max = INT64_C(16) << 30,
        .backup_interval_ns = 3600 * SECOND,
        .backup_retain = 30,
        .http_header_max = 1024 * 1024,
        .state_max = INT64_C(8) << 30,
        .live_max = 1000 * 1000,
        .history_max = INT64_C(1) << 30,
        .history_ns = 90 * 86400 * SECOND,
        .limits_mode = "disabled",
        .limits_all = {-1, -1},
        .limits_address = {-1, -1},
        .limits_token = {-1, -1},
        .session_ttl_min_ns = 10 * SECOND,
        .external_probe = true,
        .registration_scope = "cluster",
        .check_update_interval_ns = 300 * SECOND,
        .check_output_max = 4096,
        .check_deregister_min_ns = 60 * SECOND,
        .dns_allow_stale = true,
        .dns_max_stale_ns = INT64_C(87600) * 3600 * SECOND,
        .dns_udp_answer_limit = 3,
        .dns_recursor_timeout_ns = 2 * SECOND,
        .dns_node_meta_txt = true,
        .dns_soa_refresh = 3600,
        .dns_soa_retry = 600,
        .dns_soa_expire = 86400,
    };
}

void config_fini(struct config *c)
{
    while (c->blocks != NULL) {
        struct config_block *b = c->blocks;
        c->blocks = b->next;
        OPENSSL_secure_free(b); /* knows which are secrets */
    }
}

int config_log_level(const struct config *c, enum log_level *out, struct errmsg *e)
{
    struct slice text = slice_str(c->log_level + strspn(c->log_level, " "));
    while (text.len > 0 && text.p[text.len - 1] == ' ') {
        text.len--;
    }
    if (slice_ieq(text, SLICE_LIT("warning"))) {
        text = SLICE_LIT("warn");
    }
    if (log_level_parse(text, out) != 0) {
        return err_set(e, E_INVAL,
                       "Invalid log level: %s. Valid log levels are: [TRACE DEBUG INFO WARN ERR]",
                       c->log_level);
    }
    return 0;
}

/* Returns a copy of @text without leading and trailing white space. */
static const char *config_trimmed(struct config *c, const char *text)
{
    text += strspn(text, " \t\r\n");
    size_t n = strlen(text);
    while (n > 0 && isspace((unsigned char)text[n - 1])) {
        n--;
    }
    return memcpy(config_alloc(c, n + 1), text, n);
}

static int finish_names(struct config *c, struct errmsg *e)
{
    if (c->node_name == NULL || c->node_name[0] == '\0') {
        char host[256];
        if (gethostname(host, sizeof host) != 0) {
            return err_set(e, E_IO, "node_name: cannot read the host name; set node_name");
        }
        host[sizeof host - 1] = '\0';
        c->node_name = config_strdup(c, host);
    }
    c->node_name = config_trimmed(c, c->node_name); /* as in Consul */
    size_t n = strlen(c->node_name);
    if (n == 0 || n > 128) {
        return err_set(e, E_INVAL,
                       "node_name: %zu characters; the length must be between 1 and 128", n);
    }
    char *dc = strdup(c->datacenter);
    if (dc == NULL) {
        return err_set(e, E_NOMEM, "datacenter: %s", err_text(E_NOMEM));
    }
    for (char *p = dc; *p != '\0'; p++) {
        *p = slice_lower(*p);
    }
    c->datacenter = config_strdup(c, dc);
    free(dc);
    if (c->datacenter[0] == '\0') {
        return err_set(e, E_INVAL, "datacenter cannot be empty");
    }
    if (strspn(c->datacenter, "abcdefghijklmnopqrstuvwxyz0123456789_-") != strlen(c->datacenter)) {
        return err_set(e, E_INVAL,
                       "datacenter can only contain lowercase alphanumeric, - or _ characters.");
    }
    if (c->node_id != NULL && c->node_id[0] == '\0') {
        c->node_id = NULL;
    }
    if (c->node_id != NULL && !uuid_valid(slice_str(c->node_id))) {
        return err_set(e, E_INVAL, "node_id: \"%s\" is not a UUID", c->node_id);
    }
    return 0;
}

/* Three numbers with dots between, as clients compare them. */
static int finish_version(struct config *c, struct errmsg *e)
{
    const char *p = c->consul_version;
    for (int i = 0; p != NULL && i < 3; i++) {
        size_t digits = strspn(p, "0123456789");
        bool good = digits > 0 && digits < 6 && p[digits] == (i < 2 ? '.' : '\0');
        p = good ? p + digits + 1 : NULL;
    }
    return p != NULL
               ? 0
               : err_set(
                     e, E_INVAL,
                     "consul_version: \"%.32s\" is not a version number such as " CONSUL_VERSION,
                     c->consul_version);
}

/* With exactly one dot at its end, so that equal names are equal strings. */
static const char *fqdn(struct config *c, const char *name)
{
    size_t n = strlen(name);
    while (n > 0 && name[n - 1] == '.') {
        n--;
    }
    char *out = config_alloc(c, n + 2);
    memcpy(out, name, n);
    out[n] = '.';
    return out;
}

static int finish_domains(struct config *c, struct errmsg *e)
{
    (void)e; /* whatever they are, a server can go by them */
    c->domain = fqdn(c, c->domain);
    if (c->alt_domain == NULL || c->alt_domain[0] == '\0') {
        c->alt_domain = NULL;
        return 0;
    }
    c->alt_domain = fqdn(c, c->alt_domain);
    if (strcasecmp(c->domain, c->alt_domain) == 0) {
        c->alt_domain = NULL; /* templates write the same name into both */
    }
    return 0;
}

/* As in Consul: letters, digits, "-", "_" and "/", and nothing that looks like "/v1/". */
static int finish_ui(struct config *c, struct errmsg *e)
{
    if (c->ui && !c->dev && c->ui_dir != NULL && c->ui_dir[0] != '\0') {
        return err_set(e, E_INVAL,
                       "ui and ui_dir (ui_config.enabled and ui_config.dir) are mutually "
                       "exclusive: remove ui_dir to use the built-in web console");
    }
    const char *from = c->ui_path + strspn(c->ui_path, "/");
    size_t n = strlen(from);
    while (n > 0 && from[n - 1] == '/') {
        n--;
    }
    if (n == 0) {
        c->ui_path = "/ui/";
        return 0;
    }
    char *path = config_alloc(c, n + 3);
    (void)snprintf(path, n + 3, "/%.*s/", (int)n, from);
    for (const char *p = path; *p != '\0'; p++) {
        bool plain = isalnum((unsigned char)*p) || strchr("-_/", *p) != NULL;
        if (!plain || (p[0] == '/' && p[1] == 'v' && isdigit((unsigned char)p[2]))) {
            return err_set(e, E_INVAL,
                           "ui_config.content_path may contain only letters, digits, \"-\", \"_\" "
                           "and \"/\", and must not be an API version such as \"v1\": \"%.64s\"",
                           c->ui_path);
        }
    }
    c->ui_path = path;
    return 0;
}

static int by_key(const void *a, const void *b)
{
    const struct config_pair *x = a;
    const struct config_pair *y = b;
    return strcmp(x->key, y->key);
}

/* Consul's rules for metadata of nodes and services (docs/internals/consul.md 2.9). */
static const char *bad_pair(const struct config_pair *m)
{
    if (m->key[0] == '\0') {
        return "Key cannot be blank";
    }
    for (const char *p = m->key; *p != '\0'; p++) {
        if (!isalnum((unsigned char)*p) && *p != '-' && *p != '_') {
            return "Key contains invalid characters";
        }
    }
    if (strlen(m->key) > 128) {
        return "Key is too long (limit: 128 characters)";
    }
    if (strncmp(m->key, "consul-", 7) == 0) {
        return "Key prefix 'consul-' is reserved for internal use";
    }
    return strlen(m->value) > 512 ? "Value is too long (limit: 512 characters)" : NULL;
}

static int finish_meta(struct config *c, struct errmsg *e)
{
    if (c->node_meta.n > 64) {
        return err_set(e, E_INVAL,
                       "node_meta invalid: Node metadata cannot contain more than 64 key/value "
                       "pairs");
    }
    for (size_t i = 0; i < c->node_meta.n; i++) {
        const struct config_pair *m = &c->node_meta.items[i];
        const char *why = bad_pair(m);
        if (why != NULL) {
            return err_set(e, E_INVAL,
                           "node_meta invalid: Couldn't load metadata pair ('%s', '%s'): %s",
                           m->key, m->value, why);
        }
    }
    if (c->node_meta.n > 0) {
        qsort(c->node_meta.items, c->node_meta.n, sizeof c->node_meta.items[0], by_key);
    }
    if (c->tagged_addresses.n > 0) {
        qsort(c->tagged_addresses.items, c->tagged_addresses.n, sizeof c->tagged_addresses.items[0],
              by_key);
    }
    return 0;
}

static int finish_ports(struct config *c, struct errmsg *e)
{
    const struct {
        const char *name;
        int64_t *port;
    } rows[] = {
        {"ports.http", &c->port_http},         {"ports.dns", &c->port_dns},
        {"ports.server", &c->port_server},     {"ports.serf_lan", &c->port_serf_lan},
        {"ports.serf_wan", &c->port_serf_wan}, {"ports.https", &c->port_https},
        {"ports.grpc", &c->port_grpc},         {"ports.grpc_tls", &c->port_grpc_tls},
        {"ports.dns_tls", &c->port_dns_tls},
    };
    enum { ROWS = sizeof rows / sizeof rows[0] };
    for (size_t i = 0; i < ROWS; i++) {
        if (*rows[i].port > 65535) {
            return err_set(e, E_INVAL, "%s: invalid port: %lld (use 1 to 65535, or -1 for none)",
                           rows[i].name, (long long)*rows[i].port);
        }
        *rows[i].port = *rows[i].port <= 0 ? -1 : *rows[i].port;
        for (size_t j = 0; j < i; j++) {
            if (*rows[i].port > 0 && *rows[i].port == *rows[j].port) {
                return err_set(e, E_INVAL, "%s: port %lld is already used for %s", rows[i].name,
                               (long long)*rows[i].port, rows[j].name);
            }
        }
    }
    if (c->port_server < 0 && c->server && !c->dev) {
        return err_set(e, E_INVAL, "ports.server: this port cannot be disabled on a server");
    }
    return 0;
}

static int finish_scope(struct config *c, struct errmsg *e)
{
    static const char *const scopes[] = {"cluster", "host", "node"};
    bool known = false;
    for (size_t i = 0; i < sizeof scopes / sizeof scopes[0]; i++) {
        known = known || strcmp(c->registration_scope, scopes[i]) == 0;
    }
    if (!known) {
        return err_set(e, E_INVAL,
                       "registration_scope: must be \"cluster\", \"host\" or \"node\", not \"%s\"",
                       c->registration_scope);
    }
    return 0;
}

static int finish_acl(struct config *c, struct errmsg *e)
{
    if (c->acl_datacenter != NULL && c->acl_datacenter[0] != '\0') {
        c->acl_enabled = CONFIG_ON;
    }
    if (c->acl_default_policy == NULL || c->acl_default_policy[0] == '\0') {
        c->acl_default_policy = NULL;
        return 0;
    }
    static const char *const policies[] = {"allow", "deny"};
    for (size_t i = 0; i < 2; i++) { /* "Deny" is meant as it stands */
        if (strcasecmp(c->acl_default_policy, policies[i]) == 0) {
            c->acl_default_policy = policies[i];
        }
    }
    if (strcmp(c->acl_default_policy, "allow") != 0 && strcmp(c->acl_default_policy, "deny") != 0) {
        return err_set(e, E_INVAL, "acl.default_policy: must be \"allow\" or \"deny\", not \"%s\"",
                       c->acl_default_policy);
    }
    return 0;
}

/* What Consul's sinks may say, and the mode of the file. */
static int finish_audit(struct config *c, struct errmsg *e)
{
    const struct {
        const char *name, *value, *only;
    } rows[] = {{"type", c->audit_type, "file"},
                {"format", c->audit_format, "json"},
                {"delivery_guarantee", c->audit_guarantee, "best-effort"}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (rows[i].value[0] != '\0' && strcmp(rows[i].value, rows[i].only) != 0) {
            return err_set(e, E_INVAL, "audit.%s: must be \"%s\", not \"%s\"", rows[i].name,
                           rows[i].only, rows[i].value);
        }
    }
    char *end;
    unsigned long mode = strtoul(c->audit_mode, &end, 8);
    if (*end != '\0' || mode > 0775 || (mode & 0202) != 0200) {
        return err_set(e, E_INVAL,
                       "audit.mode: must be an octal mode such as \"600\" that is writable only by "
                       "the owner, not \"%s\"",
                       c->audit_mode);
    }
    c->audit_mode_bits = (unsigned)mode;
    return 0;
}

static int finish_syslog(struct config *c, struct errmsg *e)
{
    return !c->syslog || log_facility(c->syslog_facility) >= 0
               ? 0
               : err_set(
                     e, E_INVAL,
                     "syslog_facility: \"%.32s\" is not a valid facility (for example, use LOCAL0)",
                     c->syslog_facility);
}

static int finish_watches(struct config *c, struct errmsg *e)
{
    return c->watches.n > 0 && c->port_http <= 0 && c->port_https <= 0
               ? err_set(e, E_INVAL,
                         "watches: the HTTP API is required but disabled (set ports.http or "
                         "ports.https)")
               : 0;
}

/* Sets the defaults that depend on the role. As in Consul, only client agents leave on a signal. */
static int finish_role_defaults(struct config *c, struct errmsg *e)
{
    (void)e;
    c->leave_on_terminate = c->leave_on_terminate_given == CONFIG_UNSET
                                ? !c->server
                                : c->leave_on_terminate_given == CONFIG_ON;
    c->skip_leave_on_interrupt = c->skip_leave_on_interrupt_given == CONFIG_UNSET
                                     ? c->server
                                     : c->skip_leave_on_interrupt_given == CONFIG_ON;
    c->never_stale = c->discovery_max_stale_ns == 0;
    if (c->discovery_max_stale_ns == STALE_UNSET) {
        c->discovery_max_stale_ns = 0;
    }
    if (c->reconnect_ns <= 0) {
        c->reconnect_ns = 72 * (3600 * SECOND);
    }
    return 0;
}

/* Only client agents use acl.down_policy, and released servers accept any value. */
static int finish_down_policy(struct config *c, struct errmsg *e)
{
    static const char *const policies[] = {"", "allow", "deny", "extend-cache", "async-cache"};
    if (c->server || c->acl_down_policy == NULL) {
        return 0;
    }
    for (size_t i = 0; i < sizeof policies / sizeof policies[0]; i++) {
        if (strcasecmp(c->acl_down_policy, policies[i]) == 0) {
            c->acl_down_deny = strcmp(policies[i], "deny") == 0;
            return 0;
        }
    }
    return err_set(e, E_INVAL,
                   "acl.down_policy: must be \"extend-cache\", \"async-cache\", \"allow\" or "
                   "\"deny\", not \"%.32s\"",
                   c->acl_down_policy);
}

/* The delay is at least 1 s, within which the leader learns the other servers' delays. */
static int finish_auto_finalize(struct config *c, struct errmsg *e)
{
    enum { DELAY_MAX_H = 365 * 24 };
    int64_t ns;
    if (slice_ieq(slice_str(c->auto_finalize), SLICE_LIT("never"))) {
        c->auto_finalize_s = REG_FINALIZE_NEVER;
        return 0;
    }
    if (duration_parse(slice_str(c->auto_finalize), &ns) != 0 || ns < 0 ||
        ns > SECOND * 3600 * DELAY_MAX_H) {
        return err_set(e, E_INVAL,
                       "upgrade.auto_finalize: must be \"never\" or a duration from \"0s\" to "
                       "\"%dh\", not \"%.64s\"",
                       DELAY_MAX_H, c->auto_finalize);
    }
    c->auto_finalize_s = ns < SECOND ? 1 : (uint32_t)(ns / SECOND);
    return 0;
}

/* In this order: a configuration with several mistakes is told the first. */
static int (*const finishers[])(struct config *c, struct errmsg *e) = {
    finish_role_defaults,
    finish_acl,
    finish_down_policy,
    finish_scope,
    finish_audit,
    finish_syslog,
    config_finish_cluster,
    finish_auto_finalize,
    finish_names,
    finish_version,
    finish_domains,
    finish_ui,
    finish_meta,
    config_finish_zones,
    finish_ports,
    config_finish_tls,
    config_finish_limits,
    config_finish_recursors,
    http_access_finish,
    finish_watches,
    definitions_finish,
};

int config_finish(struct config *c, struct errmsg *e)
{
    enum log_level level;
    if (!c->dev && (c->data_dir == NULL || c->data_dir[0] == '\0')) {
        return err_set(e, E_INVAL,
                       "data_dir cannot be empty: specify -data-dir=<directory>, or use -dev for a "
                       "temporary server");
    }
    if (c->data_dir != NULL && c->data_dir[0] == '\0') {
        c->data_dir = NULL;
    }
    c->server = c->server_said == CONFIG_UNSET ? c->server : c->server_said == CONFIG_ON;
    config_warn_of_conflicts(c);
    int rc = config_log_level(c, &level, e);
    for (size_t i = 0; rc == 0 && i < sizeof finishers / sizeof finishers[0]; i++) {
        rc = finishers[i](c, e);
    }
    if (rc == 0) {
        config_find_unused(c);
    }
    return rc;
}
