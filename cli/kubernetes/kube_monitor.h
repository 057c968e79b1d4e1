/* The thread that sends the heartbeats of the active process, or monitors them for a standby.
 *
 * It has its own connections and short timeouts, so neither a long scan nor a lost server delays
 * it. A standby that sees no heartbeat for 3 s destroys the holder's session, and the main thread
 * then acquires the lock. A wrong takeover is harmless, because the former holder cannot write. */
#ifndef CLI_KUBERNETES_KUBE_MONITOR_H_
#define CLI_KUBERNETES_KUBE_MONITOR_H_

#include "base/net/http_failover.h"
#include "cli/kubernetes/kube_writer.h"

enum kube_role { KUBE_IDLE, KUBE_STANDBY, KUBE_ACTIVE };

/* The results of the heartbeats. */
struct kube_monitor_report {
    uint64_t foreign_index; /* grows after a foreign change; servers can report different ones */
    bool has_failed;        /* the last heartbeat */
    bool is_rejected;       /* a heartbeat failed because of the lock or the token */
    bool has_server;        /* `server` has responded since the last report */
    struct http_server server;
};

/* The fields are private. */
struct kube_monitor {
    struct cli_call call; /* the thread's */
    pthread_t thread;
    bool has_thread;
    pthread_mutex_t mutex; /* protects the fields below */
    pthread_cond_t changed;
    bool stopping;
    enum kube_role role;
    uint64_t role_until_ms;
    struct kube_writer writer;
    struct kube_monitor_report report;
};

/* Starts the thread in the role KUBE_IDLE, with a copy of @client. */
int kube_monitor_start(struct kube_monitor *monitor,
                       const struct http_client *client,
                       struct errmsg *e);
/* @monitor may be zeroed. */
void kube_monitor_stop(struct kube_monitor *monitor);

/* Sets the thread's role, and copies @writer. The role lapses if the main thread does not call this
 * again for 20 s. Returns the results, in which `is_rejected` and `has_server` appear once. */
struct kube_monitor_report kube_monitor_assign(struct kube_monitor *monitor,
                                               enum kube_role role,
                                               const struct kube_writer *writer);

#endif
