/* The keys and sessions through which the processes of a sync find each other and report.
 *
 *     rollcall/kubernetes/CLUSTER/.lock          held by the active process
 *     rollcall/kubernetes/CLUSTER/status         JSON, written by the active process if it changes
 *     rollcall/kubernetes/CLUSTER/settings/KEY   the valid annotations of a Service, as JSON
 *
 * A process has a session while it follows the API server. The session's name has its host. */
#ifndef CLI_KUBERNETES_KUBE_STATUS_H_
#define CLI_KUBERNETES_KUBE_STATUS_H_

#include "cli/kubernetes/kube_catalog.h"
#include "registry/kv/reserved_keys.h"

enum { KUBE_SESSION_NAME_SIZE = 256 };

/* Writes the name of the session of a process on @host, or on this host if @host is NULL. */
void kube_status_session_name(const char *cluster,
                              const char *host,
                              char name[KUBE_SESSION_NAME_SIZE]);
bool kube_status_is_own_host(const char *host);

/* Sets *@hosts to an object with the host of each process of @cluster, by its session ID. The call
 * owns it. */
int kube_status_processes(struct cli_call *call,
                          const char *cluster,
                          json_t **hosts,
                          struct errmsg *e);

/* Sets *@clusters to an array with the status of @cluster, or of all clusters if it is NULL.
 * Each status has the stored members, and Cluster, Active and Standby. The servers add
 * LastHeartbeat, and OutdatedReason if they miss heartbeats. The call owns the array. */
int kube_status_read(struct cli_call *call,
                     const char *cluster,
                     json_t **clusters,
                     struct errmsg *e);

/* Returns the new status to store for @services selected Services. @expiry_error may be empty. */
json_t *kube_status_new(const struct kube_catalog *catalog,
                        size_t services,
                        const struct errmsg *expiry_error);
/* Adds to @status that the instances have been outdated since @since_ns, because of @reason. */
void kube_status_mark_outdated(json_t *status, int64_t since_ns, const char *reason);

/* Returns the transaction operation that stores @status. */
json_t *kube_status_operation(const struct kube_writer *writer, json_t *status);

#endif
