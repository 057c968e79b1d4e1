/* A sync is outdated if it says so, or if its heartbeats have stopped. The timeout starts again
 * whenever this server could not receive heartbeats, so that a fault of the registry is not counted
 * against a sync. A lock that has been free for the whole timeout needs no such allowance. A dead
 * sync therefore stays outdated through elections and restarts. */
#include "api/kubernetes/sync_report.h"

#include <jansson.h>
#include <stdio.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/text/json_emit.h"
#include "registry/core/age.h"
#include "registry/kv/reserved_keys.h"
#include "registry/query/query.h"

enum {
    TIMEOUT_MS = KUBE_HEARTBEAT_TIMEOUT_S * 1000,
    STATUS_SIZE_MAX = 256 * 1024, /* bytes; a sync writes less */
    KEY_LENGTH_MAX = sizeof KUBE_KEY_PREFIX + KUBE_CLUSTER_NAME_MAX + sizeof KUBE_STATUS_SUFFIX,
    SCANNED_KEYS_MAX = 4 * KUBE_CLUSTERS_MAX
};

struct sync_view sync_view_of_reader(struct reg_reader *reader, struct reg_proposer *proposer)
{
    const struct reg_proposer_status status = reg_proposer_status(proposer);
    return (struct sync_view){
        .reader = reader,
        .now_ms = clock_mono_ms(),
        .interrupted_ms = MAX(status.contact.interrupted_ms, status.stalls.ended_ms),
        .timeout_index = reg_index_before(reader, TIMEOUT_MS, clock_wall_ns()),
    };
}

struct sync_view sync_view_of(const struct api_req *r)
{
    struct sync_view view = sync_view_of_reader(r->reader, r->server->proposer);
    view.acl = r->acl;
    return view;
}

static uint64_t sync_status_count(const json_t *status, const char *name)
{
    const json_int_t count = json_integer_value(json_object_get(status, name));
    return count > 0 ? (uint64_t)count : 0;
}

static void sync_report_set_outdated(struct sync_report *report, const char *reason)
{
    size_t length = strnlen(reason, sizeof report->reason - 1);
    while (length > 0 && (reason[length] & 0xc0) == 0x80) {
        length--; /* a long text ends between two UTF-8 characters */
    }
    memcpy(report->reason, reason, length);
    report->reason[length] = '\0';
    report->is_outdated = true;
}

/* Returns why the cluster has no working process, or NULL if it has one or may have one. @status is
 * NULL if it is missing. */
static const char *sync_failure(const struct sync_view *view,
                                const struct kube_heartbeat *heartbeat,
                                const struct reg_kv *lock,
                                const json_t *status)
{
    static const char no_process[] = "No sync process is running.";
    const bool is_held = lock->session.len > 0;
    const bool has_history = view->timeout_index != 0;
    const bool lock_is_recent = has_history && lock->modify_index > view->timeout_index;

    /* A run with -once sends no heartbeats. */
    const bool sends_heartbeats =
        status == NULL || json_is_true(json_object_get(status, "Heartbeat"));
    if (!sends_heartbeats && (is_held || lock_is_recent)) {
        return NULL;
    }
    if (is_held && lock_is_recent && lock->lock_index == 1 && heartbeat->index == 0) {
        return NULL; /* the first process is starting */
    }
    if (!is_held && has_history && !lock_is_recent) {
        return no_process;
    }
    if (view->now_ms < MAX(heartbeat->applied_ms, view->interrupted_ms) + TIMEOUT_MS) {
        return NULL;
    }
    return is_held ? "The active sync process has stopped sending heartbeats." : no_process;
}

static struct slice sync_key(char key[KEY_LENGTH_MAX], struct slice cluster, const char *suffix)
{
    (void)snprintf(key, KEY_LENGTH_MAX, KUBE_KEY_PREFIX "%.*s%s", SLICE_ARGS(cluster), suffix);
    return slice_str(key);
}

/* Returns the new object in @value, or NULL if the value is anything else. */
static json_t *sync_status_parse(struct slice value)
{
    json_t *status = value.len > 0 && value.len <= STATUS_SIZE_MAX
                         ? json_loadb(value.p, value.len, 0, NULL)
                         : NULL;
    if (!json_is_object(status)) {
        json_decref(status);
        return NULL;
    }
    return status;
}

/* Returns true if the check of -expire-after is critical. */
static bool sync_has_expired(const struct sync_view *view, struct slice cluster)
{
    char node[sizeof KUBE_NODE_PREFIX + KUBE_CLUSTER_NAME_MAX];
    (void)snprintf(node, sizeof node, KUBE_NODE_PREFIX "%.*s", SLICE_ARGS(cluster));
    struct reg_check check;
    return reg_check_find(view->reader, slice_str(node), SLICE_LIT(KUBE_EXPIRY_CHECK), &check) &&
           slice_is(check.status, "critical");
}

bool sync_is_visible(const struct acl *acl, struct slice cluster)
{
    char key[KEY_LENGTH_MAX];
    return acl_may(acl, ACL_KEY, sync_key(key, cluster, KUBE_LOCK_SUFFIX), ACL_READ) &&
           acl_may(acl, ACL_KEY, sync_key(key, cluster, KUBE_STATUS_SUFFIX), ACL_READ);
}

bool sync_report_find(const struct sync_view *view, struct slice cluster, struct sync_report *out)
{
    if (!kube_cluster_name_is_valid(cluster) || !sync_is_visible(view->acl, cluster)) {
        return false;
    }
    char lock_text[KEY_LENGTH_MAX];
    char status_text[KEY_LENGTH_MAX];
    const struct slice lock_key = sync_key(lock_text, cluster, KUBE_LOCK_SUFFIX);
    const struct slice status_key = sync_key(status_text, cluster, KUBE_STATUS_SUFFIX);

    struct reg_kv lock;
    struct reg_kv stored;
    const bool has_lock = reg_kv_find(view->reader, lock_key, &lock);
    const bool has_status = reg_kv_find(view->reader, status_key, &stored);
    if (!has_lock && !has_status) {
        return false;
    }
    if (!has_lock) {
        lock = (struct reg_kv){.modify_index =
                                   MAX(stored.modify_index, reg_kv_gone(view->reader, lock_key))};
    }
    json_t *status = has_status ? sync_status_parse(stored.value) : NULL;
    *out = (struct sync_report){
        .session = lock.session,
        .heartbeat = kube_heartbeat_get(view->reader, cluster),
        .services = sync_status_count(status, "Services"),
        .instances = sync_status_count(status, "Instances"),
        .errors = sync_status_count(status, "ErrorCount"),
    };
    memcpy(out->cluster, cluster.p, cluster.len);

    const char *reason = json_is_true(json_object_get(status, "Once"))
                             ? NULL
                             : sync_failure(view, &out->heartbeat, &lock, status);
    /* A process that reports a failure also gives up its lock and its heartbeats. */
    if (json_is_string(json_object_get(status, "OutdatedSince"))) {
        const json_t *given = json_object_get(status, "OutdatedReason");
        reason = json_string_length(given) > 0 ? json_string_value(given)
                                               : "The sync cannot read the Kubernetes API.";
    }
    if (reason == NULL && sync_has_expired(view, cluster)) {
        reason =
            "The instances have expired, because no sync renews the check " KUBE_EXPIRY_CHECK ".";
    }
    if (reason != NULL) {
        sync_report_set_outdated(out, reason);
    }
    json_decref(status);
    return true;
}

bool sync_reports_each(const struct sync_view *view,
                       void (*each)(void *arg, const struct sync_report *report),
                       void *arg)
{
    struct sync_report report = {.cluster = ""};
    struct reg_iter keys;
    struct reg_kv entry;
    unsigned count = 0;
    bool has_hidden = false;
    const struct acl *filter = reg_read_as(view->reader, NULL); /* view->acl applies instead */
    reg_kvs(view->reader, &keys, SLICE_LIT(KUBE_KEY_PREFIX), slice_of(NULL, 0));
    for (unsigned i = 0;
         i < SCANNED_KEYS_MAX && count < KUBE_CLUSTERS_MAX && reg_kvs_next(&keys, &entry); i++) {
        struct slice cluster = kube_cluster_of_key(entry.key, KUBE_LOCK_SUFFIX);
        if (cluster.len == 0) {
            cluster = kube_cluster_of_key(entry.key, KUBE_STATUS_SUFFIX);
        }
        const struct slice rest = slice_from(entry.key, strlen(KUBE_KEY_PREFIX));
        const char *slash = memchr(rest.p, '/', rest.len);
        if (slash != NULL && slice_starts(slice_from(rest, (size_t)(slash - rest.p)),
                                          SLICE_LIT(KUBE_SETTINGS_FOLDER))) {
            const size_t length = (size_t)(slash - entry.key.p) + strlen(KUBE_SETTINGS_FOLDER);
            reg_kvs_skip(&keys, slice_of(entry.key.p, length)); /* one key for each Service */
        }
        /* The keys of one cluster are adjacent, so the previous report detects its second key. */
        if (cluster.len == 0 || slice_is(cluster, report.cluster)) {
            continue;
        }
        if (sync_report_find(view, cluster, &report)) {
            each(arg, &report);
            count++;
        } else {
            has_hidden = true;
        }
    }
    reg_iter_end(&keys);
    (void)reg_read_as(view->reader, filter); /* the previous filter is NULL */
    return has_hidden;
}

void sync_report_write(struct json *j, const struct sync_report *report)
{
    const struct kube_heartbeat *heartbeat = &report->heartbeat;
    char node[sizeof KUBE_NODE_PREFIX + KUBE_CLUSTER_NAME_MAX];
    (void)snprintf(node, sizeof node, KUBE_NODE_PREFIX "%s", report->cluster);
    json_emit(j, "{Cluster:?,Node:?,State:?,Reason:?,Session:?", J(report->cluster), J(node),
              J(report->is_outdated ? "outdated" : "current"), J(report->reason),
              J(report->session));
    json_emit(
        j, "HeartbeatIndex:?,LastHeartbeat:?,ForeignChangeIndex:?", J(heartbeat->index),
        heartbeat->index != 0 ? J_TIME_MS(heartbeat->wall_ns / 1000000) : J_RAW(SLICE_LIT("null")),
        J(heartbeat->foreign_change_index));
    json_emit(j, "Services:?,Instances:?,ErrorCount:?}", J(report->services), J(report->instances),
              J(report->errors));
}
