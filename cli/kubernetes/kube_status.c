/* The stored status has the members Node, Services, Instances, ErrorCount and Errors. While the API
 * server cannot be read, it also has OutdatedSince and OutdatedReason. */
#include "cli/kubernetes/kube_status.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/utsname.h>

#include "base/date.h"
#include "base/encoding.h"
#include "cli/request.h"

enum { ERRORS_MAX = 100 };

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

/* Adds a key to the status of its cluster in the object @arg. */
static void on_key(void *arg, json_t *entry)
{
    const char *key = object_str(entry, "Key");
    const char *cluster = key + strnlen(key, strlen(KUBE_KEY_PREFIX));
    const size_t length = strcspn(cluster, "/");
    const bool is_lock = strcmp(cluster + length, "/.lock") == 0;
    if (!is_lock && strcmp(cluster + length, "/status") != 0) {
        return;
    }
    json_t *name = kube_text(slice_of(cluster, length));
    json_t *status = kube_child(arg, kube_str(name));
    kube_set(status, "Cluster", name);
    const struct slice encoded = slice_str(object_str(entry, "Value"));
    char *text = malloc(encoded.len + 1);
    size_t size = 0;
    if (is_lock) {
        kube_set(status, "Active", json_string(object_str(entry, "Session")));
    } else if (text != NULL && base64_decode(encoded, text, &size)) {
        json_t *stored = kube_parse(slice_of(text, size));
        (void)json_object_update_missing(status, stored); /* another value adds nothing */
        json_decref(stored);
    }
    free(text);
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

int kube_status_read(struct cli_call *call,
                     const char *cluster,
                     json_t **clusters,
                     struct errmsg *e)
{
    json_t *found = cli_own(call, kube_new(json_object()));
    struct cli_request *q = cluster != NULL
                                ? cli_request(call, "GET", "/v1/kv/" KUBE_KEY_PREFIX "%s/", cluster)
                                : cli_request(call, "GET", "/v1/kv/" KUBE_KEY_PREFIX);
    cli_param_if(q, true, "recurse");
    int rc = cli_perform(q, e);
    if (q->response.status == 404) {
        rc = 0;
    } else if (rc == 0) {
        rc = kube_each(buf_slice(&q->response.body), NULL, NULL, on_key, found, e);
    }
    *clusters = cli_own(call, kube_new(json_array()));
    const char *name;
    json_t *status;
    json_object_foreach(found, name, status)
    {
        rc = rc != 0 ? rc : status_add_processes(call, status, e);
        kube_append(*clusters, json_incref(status));
    }
    return rc;
}

json_t *kube_status_new(const struct kube_catalog *catalog,
                        const struct kube_cache_state *state,
                        int64_t outdated_since_ns)
{
    json_t *status =
        kube_new(json_pack("{s:s, s:I, s:I, s:I, s:{}}", "Node", catalog->node, "Services",
                           (json_int_t)state->services, "Instances", (json_int_t)catalog->instances,
                           "ErrorCount", (json_int_t)json_object_size(catalog->errors), "Errors"));
    size_t count = 0;
    const char **keys = sorted_names(catalog->errors, &count);
    for (size_t i = 0; keys != NULL && i < count && i < ERRORS_MAX; i++) {
        const int namespace = (int)strcspn(keys[i], ".");
        json_t *name = kube_new(json_sprintf("%.*s/%s", namespace, keys[i],
                                             keys[i] + namespace + (keys[i][namespace] != '\0')));
        kube_set(kube_child(status, "Errors"), kube_str(name),
                 json_incref(json_object_get(catalog->errors, keys[i])));
        json_decref(name);
    }
    free(keys);
    if (!state->current) {
        struct buf date = BUF_INIT;
        date_format(&date, outdated_since_ns / 1000000000 * 1000000000);
        kube_set(status, "OutdatedSince", kube_text(buf_slice(&date)));
        kube_set(status, "OutdatedReason", kube_text(slice_str(state->error.text)));
        buf_fini(&date);
    }
    return status;
}

int kube_status_write(struct kube_catalog *catalog,
                      const char *cluster,
                      json_t *status,
                      struct errmsg *e)
{
    struct buf text = BUF_INIT;
    struct buf encoded = BUF_INIT;
    kube_dump(&text, json_incref(status));
    base64_add(&encoded, buf_slice(&text));
    const int rc = kube_catalog_write(
        catalog,
        json_pack("{s:{s:s, s:s++, s:o}}", "KV", "Verb", "set", "Key", KUBE_KEY_PREFIX, cluster,
                  "/status", "Value", kube_text(buf_slice(&encoded))),
        e);
    buf_fini(&encoded);
    buf_fini(&text);
    return rc;
}
