/* The state of one process that all modes of the sync share: its cache, its lock and its status. */
#ifndef CLI_KUBERNETES_KUBE_PROCESS_H_
#define CLI_KUBERNETES_KUBE_PROCESS_H_

#include "cli/kubernetes/kube_expiry.h"
#include "cli/kubernetes/kube_status.h"
#include "cli/kubernetes/kube_sync.h"
#include "cli/kubernetes/kube_watch.h"
#include "cli/kv/lock_client.h"

struct kube_process {
    const struct kube_sync_options *options;
    struct kube_cache cache;
    struct kube_cache_state state; /* the mode updates it */
    struct kube_watches watches;
    struct kube_writer writer;
    struct kube_catalog catalog;
    struct kube_expiry expiry;

    struct lock_client lock;
    struct lock_client_lease lease;
    bool has_session;
    bool is_holder;      /* it has acquired the lock, and has not learned of its loss */
    uint64_t lock_at_ms; /* of the holder's next renewal */

    json_t *status;   /* the one that was written last; may be NULL */
    bool is_reported; /* the key still has that status */
};

/* Borrows @call and @options. */
void kube_process_init(struct kube_process *process,
                       struct cli_call *call,
                       const struct kube_sync_options *options);
/* Also ends the session, and stops the watches. */
void kube_process_fini(struct kube_process *process);

/* Creates the clients for the API server. */
int kube_process_connect(struct kube_process *process, struct errmsg *e);

/* Acquires the lock, or renews it if that is due. E_TIMEOUT: another process holds it. */
int kube_process_lock(struct kube_process *process, struct errmsg *e);
/* The session has no lock delay, so its end lets a standby continue immediately. */
void kube_process_end_session(struct kube_process *process);

/* Scans the node. With @is_first, it refuses flags that would remove all instances. */
int kube_process_scan(struct kube_process *process, bool is_first, struct errmsg *e);

/* Returns the new status of the catalog. @mode is the member Heartbeat or Once. */
json_t *kube_process_status(const struct kube_process *process, const char *mode);
/* Stores @status unless the key has it, and prints its new errors and warnings. Takes @status. */
int kube_process_report(struct kube_process *process, json_t *status, struct errmsg *e);

#endif
