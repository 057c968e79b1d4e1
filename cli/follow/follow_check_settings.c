/* follow -check-only: the settings of both clusters that must change before a move. A response that
 * the token may not read causes no warning. */
#include <stdlib.h>
#include <string.h>

#include "api/migration/consul_report.h"
#include "cli/follow/follow.h"

enum { FENCE_MINOR_VERSION = 15 }; /* of Consul 1 */

struct cluster_settings {
    const json_t *self;
    const json_t *datacenters;
    const json_t *config; /* DebugConfig */
    const char *datacenter;
    const char *primary;
    const json_t *acls_enabled;
};

/* Sends a GET request to @client. Its `json` is NULL after an error. */
static const struct cli_request *settings_get(struct cli_request *q,
                                              const struct http_client *client)
{
    q->client = *client;
    (void)cli_try(q);
    return q;
}

/* Returns the error of the list of datacenters. */
static int settings_read(struct cli_call *call,
                         const struct http_client *client,
                         struct cluster_settings *out,
                         struct errmsg *e)
{
    out->self = settings_get(cli_get(call, "/v1/agent/self"), client)->json;
    out->config = json_object_get(out->self, "DebugConfig");
    out->datacenter = object_str(json_object_get(out->self, "Config"), "Datacenter");
    out->primary = object_str(out->config, "PrimaryDatacenter");
    out->primary = out->primary[0] != '\0' ? out->primary : out->datacenter;
    out->acls_enabled = json_object_get(out->config, "ACLsEnabled");
    const struct cli_request *q = settings_get(cli_get(call, "/v1/catalog/datacenters"), client);
    out->datacenters = q->json;
    return q->rc == 0 ? 0 : err_set(e, q->rc, "%s", q->error.text);
}

static void settings_check_version(const struct cluster_settings *consul,
                                   struct consul_report *report)
{
    const char *version = object_str(json_object_get(consul->self, "Config"), "Version");
    if (strncmp(version, "1.", 2) == 0 && strtol(version + 2, NULL, 10) < FENCE_MINOR_VERSION) {
        consul_report_warn(report,
                           "Consul %s has no write fence. Upgrade it to 1.15 or later before a "
                           "take-over, or move with a snapshot while no program writes",
                           version);
    }
}

static void settings_check_replication(struct cli_call *call,
                                       const struct http_client *client,
                                       struct consul_report *report)
{
    const json_t *state = settings_get(cli_get(call, "/v1/acl/replication"), client)->json;
    const char *type = object_str(state, "ReplicationType");
    if (type[0] != '\0' && strcmp(type, "tokens") != 0) {
        consul_report_warn(report,
                           "This secondary datacenter does not replicate tokens, so it stores "
                           "none. Set acl.enable_token_replication and acl.tokens.replication on "
                           "its Consul servers, and restart them");
    } else if (strcmp(object_str(state, "LastError"), object_str(state, "LastSuccess")) > 0) {
        consul_report_warn(report,
                           "Consul's ACL replication fails, so this datacenter may have outdated "
                           "tokens. See /v1/acl/replication, and check acl.tokens.replication");
    }
}

static bool settings_has_datacenter(const struct cluster_settings *cluster, const char *name)
{
    for (size_t i = 0; i < json_array_size(cluster->datacenters); i++) {
        const char *known = json_string_value(json_array_get(cluster->datacenters, i));
        if (known != NULL && strcasecmp(known, name) == 0) {
            return true;
        }
    }
    return false;
}

static void settings_check_federation(const struct cluster_settings *consul,
                                      const struct cluster_settings *rollcall,
                                      struct consul_report *report)
{
    const size_t count = json_array_size(consul->datacenters);
    struct buf missing = BUF_INIT;
    for (size_t i = 0; count > 1 && i < count; i++) {
        const char *name = json_string_value(json_array_get(consul->datacenters, i));
        if (name != NULL && !settings_has_datacenter(rollcall, name)) {
            buf_printf(&missing, "%s%s", missing.len > 0 ? ", " : "", name);
        }
    }
    if (missing.len > 0) {
        consul_report_warn(report,
                           "This datacenter is one of %zu federated datacenters. Rollcall cannot "
                           "federate with Consul, so start a Rollcall cluster in each, and connect "
                           "them with retry_join_wan and one encryption key. Not connected: %.*s",
                           count, SLICE_ARGS(buf_slice(&missing)));
    }
    buf_fini(&missing);
}

static void settings_compare_acls(const struct cluster_settings *consul,
                                  const struct cluster_settings *rollcall,
                                  struct consul_report *report)
{
    const bool has_acls = json_is_true(consul->acls_enabled);
    if (!json_is_boolean(consul->acls_enabled) || !json_is_boolean(rollcall->acls_enabled)) {
        return;
    }
    if (has_acls != json_is_true(rollcall->acls_enabled)) {
        consul_report_warn(report,
                           "ACLs are enabled only in %s. Give both clusters the same acl settings",
                           has_acls ? "Consul" : "Rollcall");
    } else if (has_acls && strcasecmp(consul->primary, rollcall->primary) != 0 &&
               strcasecmp(consul->datacenter, rollcall->datacenter) == 0) {
        consul_report_warn(report,
                           "Consul's primary datacenter is %s, but Rollcall's is %s. Set "
                           "primary_datacenter and Consul's acl.tokens.replication on Rollcall's "
                           "servers, so that changes of global tokens arrive",
                           consul->primary, rollcall->primary);
    }
}

int follow_check_settings(struct cli_call *call,
                          const struct http_client *consul_client,
                          const struct http_client *rollcall_client,
                          struct consul_report *report,
                          struct errmsg *e)
{
    struct cluster_settings consul = {.self = NULL};
    struct cluster_settings rollcall = {.self = NULL};
    const int rc = settings_read(call, consul_client, &consul, e);
    if (rollcall_client != NULL) {
        (void)settings_read(call, rollcall_client, &rollcall, NULL); /* it is then not connected */
    }
    settings_check_version(&consul, report);
    settings_check_federation(&consul, &rollcall, report);
    if (json_array_size(consul.datacenters) > 1) {
        settings_check_replication(call, consul_client, report);
    }
    settings_compare_acls(&consul, &rollcall, report);
    return rc;
}
