/* routes sync apisix and routes sync kong: flags and help. */
#include "cli/gateway/gateway_flags.h"
#include "cli/sync/sync_loop.h"

enum { SCAN_INTERVAL_DEFAULT_S = 10, OWNER_LENGTH_MAX = 64 };

struct sync_values {
    struct admin_options admin;
    const char *gateway, *endpoints, *auth_by, *unprotected, *zone;
    const char *merge, *share, *after, *scan_interval;
    bool dry_run, once;
};

#define ROW(flag, kind, member, value, help) \
    {flag, FLAG_##kind, offsetof(struct sync_values, member), value, help}

static const struct flag sync_flags[] = {
    ROW("admin-url",
        STRING,
        admin.url,
        "url",
        "URL of the gateway's Admin API. The default is http://127.0.0.1:9180 for APISIX, and "
        "http://127.0.0.1:8001 for Kong."),
    ROW("admin-key-file",
        STRING,
        admin.key_file,
        "file",
        "File that contains the key for the Admin API. The key itself can also be set with "
        "ROLLCALL_ADMIN_KEY."),
    ROW("admin-ca-file",
        STRING,
        admin.ca_file,
        "file",
        "CA certificates that verify the Admin API. The default is the system's CAs."),
    ROW("admin-client-cert",
        STRING,
        admin.cert_file,
        "file",
        "Client certificate to present to the Admin API (mTLS)."),
    ROW("admin-client-key",
        STRING,
        admin.cert_key_file,
        "file",
        "Private key of the certificate in -admin-client-cert."),
    ROW("gateway",
        STRING,
        gateway,
        "name",
        "Name of the gateway in object labels, status reports and the gateway policy. Routes whose "
        "\"gateway\" label has another name are omitted. The default is apisix or kong."),
    ROW("endpoints",
        STRING,
        endpoints,
        "{inline|discovery}",
        "With inline (default), the command writes the healthy instances to the gateway. With "
        "discovery, the gateway looks up instances itself."),
    ROW("auth-by",
        STRING,
        auth_by,
        "plugin",
        "Plugin that authenticates requests for routes with auth=required, such as jwt-auth."),
    ROW("unprotected",
        STRING,
        unprotected,
        "{deny|serve}",
        "Handling of routes with auth=required if -auth-by is not set. deny (default) returns 403. "
        "Use serve if a proxy in front of the gateway authenticates requests."),
    ROW("zone",
        STRING,
        zone,
        "name",
        "Zone of the gateway, for zone-aware services. An empty value turns the preference off. "
        "The default is the zone that the server assigns to this host."),
    ROW("merge",
        STRING,
        merge,
        "file",
        "JSON file with your own routes, in the gateway's declarative format. The command "
        "maintains them together with the generated ones."),
    ROW("dry-run", BOOL, dry_run, NULL, "Print the changes without making them, and exit."),
    ROW("once", BOOL, once, NULL, "Make the changes and exit, instead of watching."),
    ROW("scan-interval",
        STRING,
        scan_interval,
        "duration",
        "Time between scans of the gateway for changes that others made. The default is 10s."),
    ROW("share",
        STRING,
        share,
        "percent",
        "Delay a change that removes more than this share of a service's routes, until another "
        "gateway has run it or `routes release` is used."),
    ROW("after",
        STRING,
        after,
        "duration",
        "With -share: how long another gateway must have run the change. The default is 5m."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* The name becomes a label or a tag, and part of a URL. */
static bool is_valid_owner(const char *name)
{
    const size_t length = strlen(name);
    return length > 0 && length <= OWNER_LENGTH_MAX &&
           strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.") ==
               length;
}

static int sync_run(struct cli_call *call, const struct sync_driver *driver)
{
    struct sync_values *v = call->values;
    struct admin_api api;
    struct errmsg e;
    struct sync_options options = {.driver = driver,
                                   .api = &api,
                                   .call = call,
                                   .endpoints = v->endpoints != NULL ? v->endpoints : "inline",
                                   .auth_by = v->auth_by,
                                   .unprotected = v->unprotected,
                                   .zone = v->zone,
                                   .own_file = v->merge,
                                   .dry_run = v->dry_run};
    const char *owner = v->gateway != NULL ? v->gateway : driver->name;
    if (!gateway_flag_share(v->share, v->after, &options.hold)) {
        return 1;
    }
    options.scan_interval_s =
        gateway_flag_seconds("scan-interval", v->scan_interval, SCAN_INTERVAL_DEFAULT_S);
    if (options.scan_interval_s == 0) {
        return 1;
    }
    if (!is_valid_owner(owner)) {
        return cli_error("-gateway must have 1 to %d letters, digits and -_., not \"%s\"",
                         OWNER_LENGTH_MAX, owner);
    }
    v->admin.url = v->admin.url != NULL ? v->admin.url : driver->default_url;
    v->admin.key_header = driver->key_header;
    int status = 0;
    if (admin_api_init(&api, &v->admin, &e) != 0) {
        status = cli_error("Error preparing the Admin API client: %s", e.text);
    } else {
        api.owner = owner;
        status = v->dry_run || v->once ? sync_once(&options) : sync_forever(&options);
    }
    admin_api_fini(&api);
    return status;
}

#define SYNC_HELP                                                                                \
    "The command watches the routes, instances and gateway policy, and writes only the objects " \
    "that differ. It labels its objects, changes no others, and repairs changes that others "    \
    "make to its objects. Several copies with the same flags can run at once."

static int sync_apisix_run(struct cli_call *call)
{
    return sync_run(call, &sync_apisix);
}

const struct cli_command cli_routes_sync_apisix = {
    .name = "routes sync apisix",
    .synopsis = "Keep APISIX in etcd mode up to date",
    .help = "Writes routes and upstreams to the Admin API of APISIX 3 in etcd mode. " SYNC_HELP,
    .example = "rollcall routes sync apisix -admin-key-file=admin.key -auth-by=jwt-auth",
    .flags = sync_flags,
    .values_size = sizeof(struct sync_values),
    .api = CLI_AGENT_API,
    .long_running = true,
    .run = sync_apisix_run,
};

static int sync_kong_run(struct cli_call *call)
{
    return sync_run(call, &sync_kong);
}

const struct cli_command cli_routes_sync_kong = {
    .name = "routes sync kong",
    .synopsis = "Keep Kong with a database up to date",
    .help =
        "Writes services, routes, plugins and upstreams to the Admin API of Kong 3 with a "
        "database. " SYNC_HELP,
    .example = "rollcall routes sync kong -admin-url=http://127.0.0.1:8001 -auth-by=key-auth",
    .flags = sync_flags,
    .values_size = sizeof(struct sync_values),
    .api = CLI_AGENT_API,
    .long_running = true,
    .run = sync_kong_run,
};
