/* kubernetes sync and kubernetes status: flags, help and output. */
#include "base/clock.h"
#include "base/date.h"
#include "base/duration.h"
#include "base/escape.h"
#include "cli/gateway/gateway_flags.h"
#include "cli/kubernetes/kube_expiry.h"
#include "cli/kubernetes/kube_status.h"
#include "cli/kubernetes/kube_sync.h"
#include "cli/object.h"
#include "cli/show.h"
#include "registry/kv/kube_heartbeat.h"

enum {
    NAMESPACE_LENGTH_MAX = 63,
    SCAN_INTERVAL_DEFAULT_S = 60,
    EXPIRY_MAX_S = 24 * 3600,
    TAG_LENGTH_MAX = 255,
    NS_PER_S = 1000000000,
    EXIT_UNHEALTHY = 2,
};

struct kubernetes_values {
    struct kube_sync_options sync;
    const char *scan_interval, *expire_after, *format;
    bool once, purge, ready;
};

#define ROW(flag, kind, member, value, help) \
    {flag, FLAG_##kind, offsetof(struct kubernetes_values, member), value, help}

/* Returns true if @value is a DNS label. Otherwise prints an error. */
static bool kubernetes_is_label(const char *flag, const char *value, size_t length_max)
{
    const size_t length = strspn(value, "abcdefghijklmnopqrstuvwxyz0123456789-");
    if (length == 0 || length > length_max || value[length] != '\0') {
        (void)cli_error(
            "-%s must be one name of 1 to %zu lowercase letters, digits and dashes, not \"%s\"",
            flag, length_max, value);
        return false;
    }
    return true;
}

/* ---- sync ---- */

static const struct flag kubernetes_sync_flags[] = {
    ROW("cluster",
        STRING,
        sync.cluster,
        "name",
        "Name of the Kubernetes cluster. The instances belong to the node k8s-NAME. Required."),
    ROW("all",
        BOOL,
        sync.selection.all,
        NULL,
        "Also select Services without the annotation service-sync, except for those of Rollcall "
        "and in the namespaces kube-*."),
    ROW("namespace",
        LIST,
        sync.selection.namespaces,
        "name",
        "Read only this namespace, for which a Role suffices. Can be repeated. The default is all "
        "namespaces."),
    ROW("omit-namespace",
        BOOL,
        sync.selection.omit_namespace,
        NULL,
        "Name a service NAME instead of NAME-NAMESPACE."),
    ROW("tag", STRING, sync.selection.tag, "name", "Tag of every instance. The default is k8s."),
    ROW("expire-after",
        STRING,
        expire_after,
        "duration",
        "Make the instances critical when no sync has worked for this time, from 20s to 24h. By "
        "default, they stay as they are."),
    ROW("kubernetes-url",
        STRING,
        sync.api.url,
        "url",
        "URL of the API server. In a pod, the default is the pod's own cluster, with its service "
        "account."),
    ROW("kubernetes-ca-file",
        STRING,
        sync.api.ca_file,
        "file",
        "CA certificates that verify the API server. With -kubernetes-url, the default is the "
        "system's CAs."),
    ROW("kubernetes-token-file",
        STRING,
        sync.api.token_file,
        "file",
        "File with a service account token. It is read again for each request."),
    ROW("scan-interval",
        STRING,
        scan_interval,
        "duration",
        "Time between complete scans of the cluster's node. A change by another client also causes "
        "a scan. The default is 60s."),
    ROW("dry-run", BOOL, sync.dry_run, NULL, "Print the changes without making them, and exit."),
    ROW("once", BOOL, once, NULL, "Make the changes and exit, instead of watching."),
    ROW("purge",
        BOOL,
        purge,
        NULL,
        "Delete the cluster's node with all its instances, and exit. Stop the sync first."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Validates the namespaces, and removes repetitions. Returns false after it has printed an error.
 */
static bool kubernetes_check_namespaces(struct flag_list *namespaces)
{
    size_t count = 0;
    for (size_t i = 0; i < namespaces->n; i++) {
        const char *name = namespaces->items[i];
        if (!kubernetes_is_label("namespace", name, NAMESPACE_LENGTH_MAX)) {
            return false;
        }
        size_t first = 0;
        while (first < count && strcmp(namespaces->items[first], name) != 0) {
            first++;
        }
        namespaces->items[first] = name;
        count += first == count;
    }
    namespaces->n = count;
    return true;
}

/* Returns false after it has printed an error. */
static bool kubernetes_check_expiry(struct kubernetes_values *v)
{
    int64_t ns = 0;
    if (v->expire_after != NULL &&
        (duration_parse(slice_str(v->expire_after), &ns) != 0 ||
         (ns != 0 && (ns / NS_PER_S < KUBE_EXPIRY_MIN_S || ns / NS_PER_S > EXPIRY_MAX_S)))) {
        (void)cli_error("-expire-after must be a duration from 20s to 24h, or 0, not \"%s\"",
                        v->expire_after);
        return false;
    }
    v->sync.expire_after_s = (unsigned)(ns / NS_PER_S);
    if (v->once && ns != 0) {
        (void)cli_error("-expire-after needs a running sync; remove it or -once");
        return false;
    }
    return true;
}

static bool kubernetes_check_tag(const char *tag)
{
    json_t *text = json_string(tag);
    const bool valid = text != NULL && tag[0] != '\0' && strlen(tag) <= TAG_LENGTH_MAX;
    json_decref(text);
    if (!valid) {
        (void)cli_error("-tag must be a text of 1 to %d bytes", TAG_LENGTH_MAX);
    }
    return valid;
}

static int kubernetes_sync_run(struct cli_call *call)
{
    struct kubernetes_values *v = call->values;
    if (v->sync.cluster == NULL) {
        return cli_usage_error(call, "-cluster is required");
    }
    v->sync.scan_interval_s =
        gateway_flag_seconds("scan-interval", v->scan_interval, SCAN_INTERVAL_DEFAULT_S);
    struct kube_selection *selection = &v->sync.selection;
    selection->tag = selection->tag != NULL ? selection->tag : "k8s";
    if (v->sync.scan_interval_s == 0 ||
        !kubernetes_is_label("cluster", v->sync.cluster, KUBE_CLUSTER_NAME_MAX) ||
        !kubernetes_check_namespaces(&selection->namespaces) ||
        !kubernetes_check_tag(selection->tag) || !kubernetes_check_expiry(v)) {
        return 1;
    }
    if (v->purge) {
        return kube_sync_purge(call, &v->sync);
    }
    return v->once || v->sync.dry_run ? kube_sync_once(call, &v->sync)
                                      : kube_sync_forever(call, &v->sync);
}

const struct cli_command cli_kubernetes_sync = {
    .name = "kubernetes sync",
    .args = "-cluster=NAME [options]",
    .synopsis = "Register the Services of a Kubernetes cluster",
    .help =
        "Watches Services and EndpointSlices, and keeps their instances, health, ports, zones and "
        "routes in the catalog. It selects the Services that have the consul-k8s-compatible "
        "annotation "
        "consul.hashicorp.com/service-sync: \"true\". While the API server cannot be read, the "
        "catalog "
        "is left unchanged.\n\n"
        "Several processes with the same flags can run on different hosts. One is active, and the "
        "others are standbys. A process that starts replaces one with the same host name.",
    .example = "rollcall kubernetes sync -cluster=prod -namespace=shop -all",
    .flags = kubernetes_sync_flags,
    .values_size = sizeof(struct kubernetes_values),
    .api = CLI_AGENT_API,
    .long_running = true,
    .run = kubernetes_sync_run,
};

/* ---- status ---- */

static const struct flag kubernetes_status_flags[] = {
    ROW("cluster", STRING, sync.cluster, "name", "Show only this cluster."),
    ROW("format", STRING, format, "{pretty|json}", "Output format. The default is pretty."),
    ROW("ready",
        BOOL,
        ready,
        NULL,
        "With -cluster: only check that a sync on this host reaches both Kubernetes and Rollcall, "
        "as the "
        "active process or as a standby. For the startup probe of its pod."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Sets @age to the whole seconds since @date. Returns false if @date is not a date. */
static bool kubernetes_format_age(struct buf *age, const char *date)
{
    int64_t then_ns = 0;
    if (date_parse(slice_str(date), &then_ns) != 0) {
        return false;
    }
    buf_reset(age);
    duration_format(age, MAX(clock_wall_ns() / NS_PER_S - then_ns / NS_PER_S, 0) * NS_PER_S);
    return true;
}

static void kubernetes_print_cluster(struct buf *out, const json_t *status)
{
    const char *active = object_str(status, "Active");
    escape_line(out, "Cluster:    %s", object_str(status, "Cluster"));
    escape_line(out, "Active:     %s",
                active[0] != '\0' ? active : "none, so the instances are not updated");
    size_t i;
    json_t *value;
    json_array_foreach(json_object_get(status, "Standby"), i, value)
    {
        escape_line(out, "Standby:    %s", kube_str(value));
    }
    escape_line(out, "Services:   %lld", object_int(status, "Services"));
    escape_line(out, "Instances:  %lld", object_int(status, "Instances"));
    struct buf age = BUF_INIT;
    if (kubernetes_format_age(&age, object_str(status, "LastHeartbeat"))) {
        escape_line(out, "Heartbeat:  %.*s ago", SLICE_ARGS(age));
    }
    if (json_object_get(status, "ExpireAfter") != NULL) {
        escape_line(out, "Expiry:     after %s without a working sync",
                    object_str(status, "ExpireAfter"));
    }
    if (kubernetes_format_age(&age, object_str(status, "OutdatedSince"))) {
        escape_line(out, "Outdated:   for %.*s: %s", SLICE_ARGS(age),
                    object_str(status, "OutdatedReason"));
    } else if (json_object_get(status, "OutdatedReason") != NULL) {
        escape_line(out, "Outdated:   %s", object_str(status, "OutdatedReason"));
    }
    buf_fini(&age);
    json_t *errors = json_object_get(status, "Errors");
    const char *name;
    json_object_foreach(errors, name, value)
    {
        escape_line(out, "Error:      %s: %s", name, kube_str(value));
    }
    if (object_int(status, "ErrorCount") > (long long)json_object_size(errors)) {
        escape_line(out, "Error:      %lld Services have errors in total",
                    object_int(status, "ErrorCount"));
    }
    json_object_foreach(json_object_get(status, "Warnings"), name, value)
    {
        escape_line(out, "Warning:    %s: %s", name, kube_str(value));
    }
    if (object_int(status, "WarningCount") > 0) {
        escape_line(out, "Warning:    %lld Services have warnings in total",
                    object_int(status, "WarningCount"));
    }
}

static void kubernetes_print_clusters(struct buf *out, const json_t *clusters)
{
    for (size_t i = 0; i < json_array_size(clusters); i++) {
        buf_add_str(out, i > 0 ? "\n" : "");
        kubernetes_print_cluster(out, json_array_get(clusters, i));
    }
}

static int kubernetes_check_ready(struct cli_call *call, const char *cluster)
{
    struct errmsg e = {"no sync of this host has a session; see its log"};
    json_t *hosts = NULL;
    bool ready = false;
    const char *session;
    json_t *host;
    (void)kube_status_processes(call, cluster, &hosts, &e); /* an error finds no host */
    json_object_foreach(hosts, session, host)
    {
        ready = ready || kube_status_is_own_host(kube_str(host));
    }
    return ready ? 0 : cli_error("Not ready: %s", e.text);
}

static int kubernetes_status_run(struct cli_call *call)
{
    const struct kubernetes_values *v = call->values;
    const char *cluster = v->sync.cluster;
    if (cluster != NULL && !kubernetes_is_label("cluster", cluster, KUBE_CLUSTER_NAME_MAX)) {
        return 1;
    }
    if (!cli_format_is_valid(v->format)) {
        return cli_error("-format must be pretty or json, not \"%s\"", v->format);
    }
    if (v->ready) {
        return cluster != NULL ? kubernetes_check_ready(call, cluster)
                               : cli_usage_error(call, "-ready needs -cluster");
    }
    struct errmsg e;
    json_t *clusters = NULL;
    if (kube_status_read(call, cluster, &clusters, &e) != 0) {
        return cli_error("Error reading the status: %s", e.text);
    }
    int status = cli_show_json(call, v->format, clusters, kubernetes_print_clusters);
    if (status == 0 && json_array_size(clusters) == 0) {
        (void)cli_error(
            "No sync has reported, or the token cannot read the keys below " KUBE_KEY_PREFIX);
        status = EXIT_UNHEALTHY;
    }
    for (size_t i = 0; status == 0 && i < json_array_size(clusters); i++) {
        const json_t *report = json_array_get(clusters, i);
        const bool healthy = object_str(report, "Active")[0] != '\0' &&
                             object_int(report, "ErrorCount") == 0 &&
                             json_object_get(report, "OutdatedReason") == NULL;
        status = healthy ? 0 : EXIT_UNHEALTHY;
    }
    return status;
}

const struct cli_command cli_kubernetes_status = {
    .name = "kubernetes status",
    .synopsis = "Show the state of each Kubernetes sync",
    .help =
        "Shows the active process and the standbys of each cluster, and the Services that have "
        "errors or warnings. "
        "Exits with 2 if no process is active, the instances are outdated or a Service has an "
        "error, and "
        "with 1 if the status cannot be read.",
    .example = "rollcall kubernetes status -cluster=prod",
    .flags = kubernetes_status_flags,
    .values_size = sizeof(struct kubernetes_values),
    .api = CLI_AGENT_API,
    .run = kubernetes_status_run,
};
