/* The stored status has the members Node, Services, Instances, ErrorCount and Errors, and either
 * Heartbeat or Once. ExpireAfter and Warnings are optional, and so is WarningCount, which shows
 * that Warnings is incomplete. While the active process cannot read Kubernetes or write the
 * instances, the status also has OutdatedSince and OutdatedReason. */
#include "cli/kubernetes/kube_status.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/utsname.h>

#include "base/date.h"
#include "cli/request.h"

enum { MESSAGES_MAX = 100 }; /* errors, and warnings */

void kube_status_session_name(const char *cluster,
                              const char *host,
                              char name[KUBE_SESSION_NAME_SIZE])
{
    struct utsname own = {.nodename = ""};
    (void)uname(&own); /* it fails only for an invalid pointer */
    (void)snprintf(name, KUBE_SESSION_NAME_SIZE, "kubernetes sync %.64s on %s", cluster,
                   host != NULL ? host : own.nodename);
}

bool kube_status_is_own_host(const char *host)
{
    struct utsname own;
    return uname(&own) == 0 && strcmp(own.nodename, host) == 0;
}

struct process_search {
    char prefix[KUBE_SESSION_NAME_SIZE];
    json_t *hosts;
};

static void on_session(void *arg, json_t *session)
{
    struct process_search *search = arg;
    const char *name = object_str(session, "Name");
    if (slice_starts(slice_str(name), slice_str(search->prefix))) {
        kube_set(search->hosts, object_str(session, "ID"),
                 json_string(name + strlen(search->prefix)));
    }
}

int kube_status_processes(struct cli_call *call,
                          const char *cluster,
                          json_t **hosts,
                          struct errmsg *e)
{
    struct process_search search = {.hosts = cli_own(call, kube_new(json_object()))};
    kube_status_session_name(cluster, "", search.prefix);
    *hosts = search.hosts;
    struct cli_request *q = cli_request(call, "GET", "/v1/session/list");
    const int rc = cli_perform(q, e);
    return rc != 0 ? rc
                   : kube_each(buf_slice(&q->response.body), NULL, NULL, on_session, &search, e);
}

/* Adds a cluster's key @name to its @status. Sets *@found if the key exists. */
static int status_add_key(struct cli_call *call,
                          json_t *status,
                          const char *name,
                          bool *found,
                          struct errmsg *e)
{
    struct cli_request *q =
        cli_get(call, "/v1/kv/" KUBE_KEY_PREFIX "%s/%s", object_str(status, "Cluster"), name);
    const int rc = cli_perform(q, e);
    if (rc != 0) {
        return q->response.status == 404 || q->response.status == 403 ? 0 : rc;
    }
    const json_t *entry = json_array_get(q->json, 0);
    *found = true;
    if (strcmp(name, ".lock") == 0) {
        kube_set(status, "Active", json_string(object_str(entry, "Session")));
    } else {
        json_t *stored = cli_own(call, kube_parse_value(entry));
        (void)json_object_update_missing(status, stored); /* another value adds nothing */
    }
    return 0;
}

/* Adds what the servers know about the heartbeats. */
static int status_add_heartbeat(struct cli_call *call, json_t *status, struct errmsg *e)
{
    struct cli_request *q = cli_get(call, "/v1/kubernetes/syncs");
    cli_param(q, "cluster", object_str(status, "Cluster"));
    const int rc = cli_perform(q, e);
    const json_t *sync = json_array_get(q->json, 0);
    if (json_is_string(json_object_get(sync, "LastHeartbeat"))) {
        kube_set(status, "LastHeartbeat", json_string(object_str(sync, "LastHeartbeat")));
    }
    if (strcmp(object_str(sync, "State"), "outdated") == 0 &&
        json_object_get(status, "OutdatedReason") == NULL) {
        kube_set(status, "OutdatedReason", json_string(object_str(sync, "Reason")));
    }
    return rc;
}

/* Replaces the session ID in Active by its host, and adds the other hosts. */
static int status_add_processes(struct cli_call *call, json_t *status, struct errmsg *e)
{
    const size_t mark = cli_mark(call);
    json_t *hosts = NULL;
    const int rc = kube_status_processes(call, object_str(status, "Cluster"), &hosts, e);
    const char *holder = object_str(status, "Active");
    json_t *standby = kube_new(json_array());
    const char *session;
    json_t *host;
    json_object_foreach(hosts, session, host)
    {
        if (strcmp(session, holder) != 0) {
            kube_append(standby, json_incref(host));
        }
    }
    kube_set(status, "Standby", standby);
    if (json_object_get(hosts, holder) != NULL || holder[0] == '\0') { /* ACLs can hide a session */
        kube_set(status, "Active", json_string(object_str(hosts, holder)));
    }
    cli_release(call, mark);
    return rc;
}

/* Appends the status of the cluster @name to @clusters, unless it has no keys. */
static int status_append(struct cli_call *call,
                         struct slice name,
                         json_t *clusters,
                         struct errmsg *e)
{
    const size_t mark = cli_mark(call);
    json_t *status = cli_own(call, kube_new(json_pack("{s:o}", "Cluster", kube_text(name))));
    bool found = false;
    int rc = status_add_key(call, status, ".lock", &found, e);
    rc = rc != 0 ? rc : status_add_key(call, status, "status", &found, e);
    if (rc == 0 && found) {
        rc = status_add_processes(call, status, e);
        rc = rc != 0 ? rc : status_add_heartbeat(call, status, e);
        kube_append(clusters, json_incref(status));
    }
    cli_release(call, mark);
    return rc;
}

int kube_status_read(struct cli_call *call,
                     const char *cluster,
                     json_t **clusters,
                     struct errmsg *e)
{
    *clusters = cli_own(call, kube_new(json_array()));
    if (cluster != NULL) {
        return status_append(call, slice_str(cluster), *clusters, e);
    }
    struct cli_request *q = cli_get(call, "/v1/kv/" KUBE_KEY_PREFIX);
    cli_param_if(q, true, "keys");
    cli_param(q, "separator", "/");
    int rc = cli_perform(q, e);
    for (size_t i = 0; rc == 0 && i < json_array_size(q->json); i++) {
        const char *key = array_str(q->json, i);
        const char *name = key + strnlen(key, strlen(KUBE_KEY_PREFIX));
        const size_t length = strcspn(name, "/");
        rc = name[length] == '/' ? status_append(call, slice_of(name, length), *clusters, e) : 0;
    }
    return q->response.status == 404 ? 0 : rc;
}

/* Adds the first of the @messages to the @member of @status, by NAMESPACE/NAME. */
static void status_add_messages(json_t *status, const char *member, json_t *messages)
{
    size_t count = 0;
    const char **keys = sorted_names(messages, &count);
    for (size_t i = 0; keys != NULL && i < count && i < MESSAGES_MAX; i++) {
        const char *dot = strchr(keys[i], '.');
        json_t *name =
            kube_new(dot != NULL ? json_sprintf("%.*s/%s", (int)(dot - keys[i]), keys[i], dot + 1)
                                 : json_string(keys[i]));
        kube_set(kube_child(status, member), kube_str(name),
                 json_incref(json_object_get(messages, keys[i])));
        json_decref(name);
    }
    free(keys);
}

json_t *kube_status_new(const struct kube_catalog *catalog,
                        size_t services,
                        const struct errmsg *expiry_error)
{
    json_t *errors = kube_new(json_copy(catalog->errors));
    kube_cache_add_errors(catalog->cache, errors);
    if (catalog->has_hidden) {
        kube_set(errors, "-token",
                 json_string("the node has instances that the token cannot read, so they are never "
                             "updated or removed; give it service:read for all services"));
    }
    if (expiry_error->text[0] != '\0') {
        kube_set(errors, "-expire-after", kube_text(slice_str(expiry_error->text)));
    }
    json_t *status =
        kube_new(json_pack("{s:s, s:I, s:I, s:I, s:{}}", "Node", catalog->writer->node, "Services",
                           (json_int_t)services, "Instances", (json_int_t)catalog->instances,
                           "ErrorCount", (json_int_t)json_object_size(errors), "Errors"));
    status_add_messages(status, "Errors", errors);
    status_add_messages(status, "Warnings", catalog->warnings);
    const size_t warnings = json_object_size(catalog->warnings);
    if (warnings > MESSAGES_MAX) {
        kube_set(status, "WarningCount", json_integer((json_int_t)warnings));
    }
    json_decref(errors);
    return status;
}

void kube_status_mark_outdated(json_t *status, int64_t since_ns, const char *reason)
{
    struct buf date = BUF_INIT;
    date_format(&date, since_ns / 1000000000 * 1000000000);
    kube_set(status, "OutdatedSince", kube_text(buf_slice(&date)));
    kube_set(status, "OutdatedReason", kube_text(slice_str(reason)));
    buf_fini(&date);
}

json_t *kube_status_operation(const struct kube_writer *writer, json_t *status)
{
    char key[KUBE_NAME_SIZE + sizeof "/status"];
    (void)snprintf(key, sizeof key, "%s/status", writer->prefix);
    return kube_key_operation(key, status);
}
