/* The steps of config_finish(). They contain the rules that involve several settings, or that a row
 * of agent/settings/table.c cannot express. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "agent/config/config_cluster.h"
#include "agent/config/config_precedence.h"
#include "agent/config/config_recursors.h"
#include "agent/config/config_tls.h"
#include "agent/config/config_unused.h"
#include "agent/config/config_zones.h"
#include "agent/config/http_access.h"
#include "agent/config/loader.h"
#include "agent/settings/validate.h"
#include "base/duration.h"
#include "base/log/log_copy.h"
#include "base/rand.h"
#include "base/version.h"
#include "registry/cluster.h"

enum { AUDIT_RETRY_MS = 1000 };

/* Templates write "" for an unset variable. */
static const char *finish_null_if_empty(const char *text)
{
    return text != NULL && text[0] == '\0' ? NULL : text;
}

static int finish_data_dir(struct config *c, struct errmsg *e)
{
    c->data_dir = finish_null_if_empty(c->data_dir);
    if (c->data_dir == NULL && !c->dev) {
        return err_set(e, E_INVAL,
                       "data_dir cannot be empty: specify -data-dir=<directory>, or use -dev for a "
                       "temporary server");
    }
    return 0;
}

static bool finish_switch(enum config_switch given, bool fallback)
{
    return given == CONFIG_UNSET ? fallback : given == CONFIG_ON;
}

/* As in Consul, only client agents leave on a signal by default. */
static int finish_role(struct config *c, struct errmsg *e)
{
    (void)e;
    c->server = finish_switch(c->server_given, c->server);
    c->leave_on_terminate = finish_switch(c->leave_on_terminate_given, !c->server);
    c->api.use_client_address = finish_switch(c->use_client_address_given, true);
    c->api.replaces_all_nodes = finish_switch(c->use_client_address_given, false);
    c->skip_leave_on_interrupt = finish_switch(c->skip_leave_on_interrupt_given, c->server);
    return 0;
}

/* The host timeout applies only to watched connections. */
static int finish_checks(struct config *c, struct errmsg *e)
{
    (void)e;
    c->checks.connection_watch =
        finish_switch(c->connection_watch_given, c->checks.host_timeout_ns > 0);
    return 0;
}

static int finish_logging(struct config *c, struct errmsg *e)
{
    enum log_level level;
    const int rc = config_log_level(c, &level, e);
    if (rc == 0 && c->syslog && log_facility(c->syslog_facility) < 0) {
        return err_set(
            e, E_INVAL,
            "syslog_facility: \"%.32s\" is not a valid facility (for example, use LOCAL0)",
            c->syslog_facility);
    }
    return rc;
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
            c->api.acl_down_deny = strcmp(policies[i], "deny") == 0;
            return 0;
        }
    }
    return err_set(e, E_INVAL,
                   "acl.down_policy: must be \"extend-cache\", \"async-cache\", \"allow\" or "
                   "\"deny\", not \"%.32s\"",
                   c->acl_down_policy);
}

static int finish_acl(struct config *c, struct errmsg *e)
{
    if (finish_null_if_empty(c->acl_datacenter) != NULL) {
        c->acl_enabled = CONFIG_ON;
    }
    c->acl_default_policy = finish_null_if_empty(c->acl_default_policy);
    return finish_down_policy(c, e);
}

static int finish_audit(struct config *c, struct errmsg *e)
{
    char *end;
    const unsigned long mode = strtoul(c->audit_mode, &end, 8);
    if (*end != '\0' || mode > 0775 || (mode & 0202) != 0200) {
        return err_set(e, E_INVAL,
                       "audit.mode: must be an octal mode such as \"600\" that is writable only by "
                       "the owner, not \"%s\"",
                       c->audit_mode);
    }
    c->audit_log.mode = (unsigned)mode;
    c->audit_log.path = finish_null_if_empty(c->audit_log.path);
    c->audit_log.retry_ms = AUDIT_RETRY_MS;
    return 0;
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
        ns > DELAY_MAX_H * CONFIG_HOUR) {
        return err_set(e, E_INVAL,
                       "upgrade.auto_finalize: must be \"never\" or a duration from \"0s\" to "
                       "\"%dh\", not \"%.64s\"",
                       DELAY_MAX_H, c->auto_finalize);
    }
    c->auto_finalize_s = ns < CONFIG_SECOND ? 1 : (uint32_t)(ns / CONFIG_SECOND);
    return 0;
}

/* As in Consul, the name is trimmed. */
static int finish_node_name(struct config *c, struct errmsg *e)
{
    char host[256] = "";
    const char *name = finish_null_if_empty(c->node_name);
    if (name == NULL && gethostname(host, sizeof host - 1) != 0) {
        return err_set(e, E_IO, "node_name: cannot read the host name; set node_name");
    }
    name = name != NULL ? name : host;
    name += strspn(name, " \t\r\n");
    size_t len = strlen(name);
    while (len > 0 && isspace((unsigned char)name[len - 1])) {
        len--;
    }
    if (len == 0 || len > 128) {
        return err_set(e, E_INVAL, "node_name: %zu bytes; the length must be between 1 and 128",
                       len);
    }
    c->node_name = memcpy(config_alloc(c, len + 1), name, len);
    return 0;
}

static int finish_datacenter(struct config *c, struct errmsg *e)
{
    const size_t len = strlen(c->datacenter);
    char *lower = config_alloc(c, len + 1);
    for (size_t i = 0; i < len; i++) {
        lower[i] = slice_lower(c->datacenter[i]);
    }
    c->datacenter = lower;
    if (len == 0) {
        return err_set(e, E_INVAL, "datacenter cannot be empty");
    }
    if (strspn(lower, "abcdefghijklmnopqrstuvwxyz0123456789_-") != len) {
        return err_set(e, E_INVAL,
                       "datacenter can only contain lowercase alphanumeric, - or _ characters.");
    }
    return 0;
}

static int finish_node_id(struct config *c, struct errmsg *e)
{
    c->node_id = finish_null_if_empty(c->node_id);
    if (c->node_id != NULL && !uuid_valid(slice_str(c->node_id))) {
        return err_set(e, E_INVAL, "node_id: \"%s\" is not a UUID", c->node_id);
    }
    return 0;
}

/* Clients compare the version, so it must consist of three numbers. */
static int finish_version(struct config *c, struct errmsg *e)
{
    const char *part = c->consul_version;
    for (int i = 0; i < 3; i++) {
        const size_t digits = strspn(part, "0123456789");
        if (digits == 0 || digits > 5 || part[digits] != (i < 2 ? '.' : '\0')) {
            return err_set(
                e, E_INVAL,
                "consul_version: \"%.32s\" is not a version number such as " CONSUL_VERSION,
                c->consul_version);
        }
        part += digits + 1;
    }
    return 0;
}

/* Returns @name with exactly one final dot, so that equal names are equal strings. */
static const char *finish_qualified_name(struct config *c, const char *name)
{
    size_t len = strlen(name);
    while (len > 0 && name[len - 1] == '.') {
        len--;
    }
    char *qualified = memcpy(config_alloc(c, len + 2), name, len);
    qualified[len] = '.';
    return qualified;
}

static int finish_domains(struct config *c, struct errmsg *e)
{
    (void)e;
    c->domain = finish_qualified_name(c, c->domain);
    c->alt_domain = finish_null_if_empty(c->alt_domain);
    if (c->alt_domain == NULL) {
        return 0;
    }
    c->alt_domain = finish_qualified_name(c, c->alt_domain);
    if (strcasecmp(c->domain, c->alt_domain) == 0) {
        c->alt_domain = NULL; /* some templates write the same name into both settings */
    }
    return 0;
}

static int finish_ui(struct config *c, struct errmsg *e)
{
    if (c->ui && !c->dev && finish_null_if_empty(c->ui_dir) != NULL) {
        return err_set(e, E_INVAL,
                       "ui and ui_dir (ui_config.enabled and ui_config.dir) are mutually "
                       "exclusive: remove ui_dir to use the built-in web console");
    }
    const char *inner = c->ui_path + strspn(c->ui_path, "/");
    size_t len = strlen(inner);
    while (len > 0 && inner[len - 1] == '/') {
        len--;
    }
    if (len == 0) {
        c->ui_path = "/ui/";
        return 0;
    }
    char *path = config_alloc(c, len + 3);
    (void)snprintf(path, len + 3, "/%.*s/", (int)len, inner); /* it fits */
    for (const char *p = path; *p != '\0'; p++) {
        const bool is_allowed = isalnum((unsigned char)*p) || strchr("-_/", *p) != NULL;
        if (!is_allowed || (p[0] == '/' && p[1] == 'v' && isdigit((unsigned char)p[2]))) {
            return err_set(e, E_INVAL,
                           "ui_config.content_path may contain only letters, digits, \"-\", \"_\" "
                           "and \"/\", and must not be an API version such as \"v1\": \"%.64s\"",
                           c->ui_path);
        }
    }
    c->ui_path = path;
    return 0;
}

static int finish_compare_keys(const void *a, const void *b)
{
    const struct config_pair *first = a;
    const struct config_pair *second = b;
    return strcmp(first->key, second->key);
}

static void finish_sort_map(struct config_map *map)
{
    if (map->n > 0) {
        qsort(map->items, map->n, sizeof map->items[0], finish_compare_keys);
    }
}

/* Returns Consul's error for a metadata pair (api/consul.md 2.9), or NULL. */
static const char *finish_meta_error(const struct config_pair *pair)
{
    if (pair->key[0] == '\0') {
        return "Key cannot be blank";
    }
    for (const char *p = pair->key; *p != '\0'; p++) {
        if (!isalnum((unsigned char)*p) && *p != '-' && *p != '_') {
            return "Key contains invalid characters";
        }
    }
    if (strlen(pair->key) > 128) {
        return "Key is too long (limit: 128 characters)";
    }
    if (strncmp(pair->key, "consul-", 7) == 0) {
        return "Key prefix 'consul-' is reserved for internal use";
    }
    return strlen(pair->value) > 512 ? "Value is too long (limit: 512 characters)" : NULL;
}

static int finish_meta(struct config *c, struct errmsg *e)
{
    if (c->node_meta.n > 64) {
        return err_set(e, E_INVAL,
                       "node_meta invalid: Node metadata cannot contain more than 64 key/value "
                       "pairs");
    }
    for (size_t i = 0; i < c->node_meta.n; i++) {
        const struct config_pair *pair = &c->node_meta.items[i];
        const char *error = finish_meta_error(pair);
        if (error != NULL) {
            return err_set(e, E_INVAL,
                           "node_meta invalid: Couldn't load metadata pair ('%s', '%s'): %s",
                           pair->key, pair->value, error);
        }
    }
    finish_sort_map(&c->node_meta);
    finish_sort_map(&c->tagged_addresses);
    return 0;
}

static bool finish_is_port(const struct setting *setting)
{
    return setting->wording == AS_PORT;
}

/* Validates one port, and compares it with the ports of the earlier rows. */
static int finish_port(const struct setting *port, struct config *c, struct errmsg *e)
{
    const int rc = setting_validate(port, c, e);
    const int64_t number = *(const int64_t *)setting_value(port, c);
    for (const struct setting *other = setting_table; rc == 0 && number > 0 && other < port;
         other++) {
        if (finish_is_port(other) && *(const int64_t *)setting_value(other, c) == number) {
            return err_set(e, E_INVAL, "%s: port %lld is already used for %s", port->name,
                           (long long)number, other->name);
        }
    }
    return rc;
}

static int finish_ports(struct config *c, struct errmsg *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < setting_table_count; i++) {
        rc = finish_is_port(&setting_table[i]) ? finish_port(&setting_table[i], c, e) : 0;
    }
    if (rc == 0 && c->port_server < 0 && c->server && !c->dev) {
        return err_set(e, E_INVAL, "ports.server: this port cannot be disabled on a server");
    }
    return rc;
}

/* A transaction can contain a value of the maximum size. Both values may still be negative. */
static int finish_transaction_size(struct config *c, struct errmsg *e)
{
    (void)e;
    if ((int64_t)c->api.txn_body_max < (int64_t)c->api.kv_value_max) {
        c->api.txn_body_max = c->api.kv_value_max;
    }
    return 0;
}

static int finish_rows(struct config *c, struct errmsg *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < setting_table_count; i++) {
        rc = setting_validate(&setting_table[i], c, e);
    }
    return rc;
}

/* The default of agent_failure_timeout is the time after which Consul fails a silent member of a
 * small cluster: one probe and the shortest suspicion timeout. It is 0 unless gossip_lan extends
 * that time. */
static int finish_failure_timeout(struct config *c, struct errmsg *e)
{
    (void)e;
    if (c->failure_timeout_ns != CONFIG_DURATION_UNSET) {
        return 0;
    }
    const struct setting *range = setting_find("agent_failure_timeout").setting;
    const int64_t multiplier = c->gossip_suspicion_mult;
    const int64_t interval = c->gossip_probe_interval_ns;
    const int64_t timeout = c->gossip_probe_timeout_ns;
    const int64_t probe = timeout > interval ? timeout : interval;
    const bool exceeds_max = probe >= range->max || multiplier > (range->max - probe) / interval;
    const int64_t total = exceeds_max ? range->max : probe + multiplier * interval;
    c->failure_timeout_ns = total > range->min ? total : 0;
    return 0;
}

/* An explicit 0 differs from the default only on a disconnected client agent. */
static int finish_max_stale(struct config *c, struct errmsg *e)
{
    (void)e;
    c->api.never_stale = c->api.discovery_max_stale_ns == 0;
    if (c->api.discovery_max_stale_ns == CONFIG_DURATION_UNSET) {
        c->api.discovery_max_stale_ns = 0;
    }
    return 0;
}

static int finish_watches(struct config *c, struct errmsg *e)
{
    if (c->watches.n > 0 && c->port_http <= 0 && c->port_https <= 0) {
        return err_set(e, E_INVAL,
                       "watches: the HTTP API is required but disabled (set ports.http or "
                       "ports.https)");
    }
    return 0;
}

/* A step may use the results of the steps before it. */
static int (*const finish_steps[])(struct config *c, struct errmsg *e) = {
    finish_data_dir,
    finish_role,
    finish_checks,
    finish_logging,
    finish_acl,
    finish_audit,
    config_finish_cluster,
    finish_auto_finalize,
    finish_node_name,
    finish_datacenter,
    finish_node_id,
    finish_version,
    finish_domains,
    finish_ui,
    finish_meta,
    config_finish_zones,
    finish_ports,
    config_finish_tls,
    finish_transaction_size,
    finish_max_stale,
    finish_rows, /* the ranges and choices of all settings */
    finish_failure_timeout,
    config_finish_recursors,
    http_access_finish,
    finish_watches,
    definitions_finish,
};

int config_finish(struct config *c, struct errmsg *e)
{
    config_warn_of_conflicts(c);
    for (size_t i = 0; i < sizeof finish_steps / sizeof finish_steps[0]; i++) {
        const int rc = finish_steps[i](c, e);
        if (rc != 0) {
            return rc;
        }
    }
    config_find_unused(c);
    return 0;
}
