/* The state of each Kubernetes sync, from its lock, its status key and its heartbeats.
 *
 * Any writer can store any value in those keys, so an invalid status counts as missing. The state
 * depends on the time and on this server, and no watch key announces its changes.
 *
 * All functions need an open read transaction at the present. They omit a cluster unless the
 * view's permissions include both of its keys. */
#ifndef API_KUBERNETES_SYNC_REPORT_H_
#define API_KUBERNETES_SYNC_REPORT_H_

#include "api/http/endpoint.h"
#include "registry/kv/kube_heartbeat.h"

enum { SYNC_REASON_SIZE = 512 };

struct sync_report {
    char cluster[KUBE_CLUSTER_NAME_MAX + 1];
    bool is_outdated;
    char reason[SYNC_REASON_SIZE]; /* empty unless it is outdated; may be any text */
    struct slice session;          /* the lock's holder; valid in the read transaction */
    struct kube_heartbeat heartbeat;
    uint64_t services, instances, errors; /* from the status */
};

/* The inputs that all reports of one read share. */
struct sync_view {
    struct reg_reader *reader;
    const struct acl *acl;   /* NULL: everything is visible */
    uint64_t now_ms;         /* clock_mono_ms() */
    uint64_t interrupted_ms; /* when this server was last unable to receive heartbeats */
    uint64_t timeout_index;  /* the registry index one heartbeat timeout ago; 0: unknown */
};

/* Returns the view for the reader and the permissions of @r. */
struct sync_view sync_view_of(const struct api_req *r);

/* Returns the view of everything for a thread without a request. */
struct sync_view sync_view_of_reader(struct reg_reader *reader, struct reg_proposer *proposer);

/* Returns true if @acl may read both keys of @cluster. */
bool sync_is_visible(const struct acl *acl, struct slice cluster);

/* Returns false if there is no such sync. */
bool sync_report_find(const struct sync_view *view, struct slice cluster, struct sync_report *out);

/* Calls @each for up to KUBE_CLUSTERS_MAX clusters, in the order of their keys. Returns true if
 * the permissions have hidden a cluster. */
bool sync_reports_each(const struct sync_view *view,
                       void (*each)(void *arg, const struct sync_report *report),
                       void *arg);

/* Writes @report as an element of /v1/kubernetes/syncs. */
void sync_report_write(struct json *j, const struct sync_report *report);

#endif
