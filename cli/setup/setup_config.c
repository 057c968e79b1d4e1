/* Port 8300 uses the two encryption keys and no certificates, so no expiry can stop replication.
 * The certificate is therefore configured in tls.https, and not in tls.defaults. */
#include "cli/setup/setup_config.h"

#include <stdlib.h>
#include <string.h>

#include "cli/setup/setup_paths.h"

static const char server_settings[] =
    "{\"addresses\": {\"http\": \"127.0.0.1\"},"
    " \"ports\": {\"https\": 8501},"
    " \"tls\": {\"https\": {"
    "     \"ca_file\": \"" SETUP_TRUSTED_CA
    "\","
    "     \"cert_file\": \"" SETUP_SERVER_CERT
    "\","
    "     \"key_file\": \"" SETUP_SERVER_KEY
    "\"}},"
    " \"ui_config\": {\"enabled\": true},"
    " \"limits\": {"
    "     \"http_max_conns_per_client\": 200,"
    "     \"request_limits\":"
    "         {\"mode\": \"enforcing\", \"address_read_rate\": 500, \"address_write_rate\": 50}},"
    " \"dns_config\": {\"response_rate_limit\": 100},"
    " \"snapshot_agent\": {"
    "     \"local_storage\": {\"path\": \"" SETUP_BACKUP_DIR
    "\"},"
    "     \"snapshot\": {\"interval\": \"1h\", \"retain\": 48}}}";

static const char common_settings[] =
    "{\"acl\":"
    "     {\"enabled\": true, \"default_policy\": \"deny\", \"enable_token_persistence\": true},"
    " \"check_connection_watch\": true}";

/* Merges @settings into @root, and frees it. A missing setting would make the host insecure. */
static void setup_config_merge(json_t *root, json_t *settings)
{
    const int rc = json_object_update_recursive(root, settings);
    json_decref(settings);
    if (rc != 0) {
        exit(cli_error("Error: cannot generate the configuration"));
    }
}

static const char *setup_config_text(struct cli_call *call, const json_t *root)
{
    return cli_sprintf(call, "%s\n", cli_encode(call, root, JSON_INDENT(4)));
}

static void setup_config_add_server(struct cli_call *call,
                                    json_t *root,
                                    const struct setup_secrets *secrets,
                                    const struct setup_identity *identity)
{
    const int servers = (int)json_array_size(secrets->servers);
    if (identity->bootstraps) {
        setup_config_merge(root, json_pack("{s:i}", "bootstrap_expect", servers));
    }
    const char *clients = strcmp(identity->bind, "127.0.0.1") == 0
                              ? identity->bind
                              : cli_sprintf(call, "127.0.0.1 %s", identity->bind);
    setup_config_merge(root, json_pack("{s:s}", "client_addr", clients));
    setup_config_merge(root, json_loads(server_settings, 0, NULL));
    setup_config_merge(root, json_pack("{s:{s:{s:b}}}", "tls", "https", "verify_incoming",
                                       secrets->client_certificates));
}

const char *setup_config_public(struct cli_call *call,
                                const struct setup_secrets *secrets,
                                const struct setup_identity *identity)
{
    const bool is_server = secrets->kind != SETUP_AGENT;
    json_t *root = cli_own(call, json_object());
    setup_config_merge(
        root, json_pack("{s:b,s:s,s:s*,s:s*,s:s,s:s*,s:s*,s:O}", "server", is_server, "datacenter",
                        secrets->datacenter, "domain",
                        strcmp(secrets->domain, "consul") != 0 ? secrets->domain : NULL,
                        "node_name", identity->node, "data_dir",
                        is_server ? SETUP_SERVER_DATA_DIR : SETUP_AGENT_DATA_DIR, "bind_addr",
                        identity->bind, "advertise_addr", identity->advertise, "retry_join",
                        secrets->servers));
    if (is_server) {
        setup_config_add_server(call, root, secrets, identity);
    }
    setup_config_merge(root, json_loads(common_settings, 0, NULL));
    return setup_config_text(call, root);
}

const char *setup_config_secret(struct cli_call *call,
                                const struct setup_secrets *secrets,
                                const struct setup_identity *identity)
{
    const char *dns = secrets->kind == SETUP_AGENT ? secrets->agent_token : secrets->dns_token;
    const char *management = identity->bootstraps ? secrets->management_token : NULL;
    json_t *root = cli_own(call, json_object());
    setup_config_merge(
        root,
        json_pack("{s:s,s:s*,s:{s:{s:s*,s:s*,s:s}}}", "encrypt", secrets->encrypt,
                  "encrypt_servers", secrets->encrypt_servers, "acl", "tokens",
                  "initial_management", management, "agent", secrets->agent_token, "dns", dns));
    return setup_config_text(call, root);
}

/* Appends the dotted name of each setting that differs. The JSON parser limits the depth. */
static void setup_config_compare(struct cli_call *call,
                                 struct buf *out,
                                 const char *prefix,
                                 json_t *left,
                                 json_t *right)
{
    json_t *both = cli_own(call, json_object());
    (void)json_object_update(both, left); /* a missing object adds no keys */
    (void)json_object_update(both, right);
    const char *key;
    json_t *value;
    json_object_foreach(both, key, value)
    {
        json_t *a = json_object_get(left, key);
        json_t *b = json_object_get(right, key);
        if (json_is_object(a) && json_is_object(b)) {
            setup_config_compare(call, out, cli_sprintf(call, "%s%s.", prefix, key), a, b);
        } else if (!json_equal(a, b)) {
            buf_printf(out, "%s%s%s", out->len > 0 ? ", " : " in ", prefix, key);
        }
    }
}

const char *setup_config_differences(struct cli_call *call, const char *left, const char *right)
{
    struct buf *names = cli_buf(call);
    json_t *a = json_loads(left, 0, NULL);
    json_t *b = json_loads(right, 0, NULL);
    if (json_is_object(a) && json_is_object(b)) {
        setup_config_compare(call, names, "", a, b);
    }
    json_decref(a);
    json_decref(b);
    return cli_string(names);
}
