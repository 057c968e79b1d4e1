/* A *source* watches the instances of one target, for the streams of one listener that have the
 * same permissions.
 *
 * It reads them once after each change, and keeps one encoded assignment for each zone of its
 * watchers. On a client agent, it also fetches the service into the cache, and keeps it there. A
 * service that is not cached has no assignment, so it is never reported as empty. */
#ifndef API_XDS_SOURCE_H_
#define API_XDS_SOURCE_H_

#include "api/http/grpc.h"
#include "api/xds/context.h"
#include "api/xds/resources.h"
#include "api/xds/target.h"

enum {
    XDS_SOURCE_ZONES_MAX = 64, /* callers in further zones get no preference */
    /* A thread whose assignments have more bytes starts no further source. */
    XDS_ASSIGNMENT_BYTES_MAX = 256 * 1024 * 1024
};

struct xds_assignment {
    struct answer *shared; /* its body is that of the assignment (resources.h) */
    uint64_t hash;         /* of that body */
    struct buf vacancies;  /* further localities, for clients that retain omitted ones */
    struct xds_route route;
    unsigned n_endpoints;
    bool is_hidden;    /* it is empty, because the token can see none of the service's instances */
    bool is_filtered;  /* it is empty, and the token cannot see some of the service's instances */
    uint64_t zone_key; /* private */
};

struct xds_watcher {
    /* The owner sets these three fields. The function reports that the assignment or the error may
     * have changed. It must not add or remove watchers. */
    void (*changed)(struct xds_watcher *watcher);
    struct slice zone;    /* of the caller; borrowed */
    const void *listener; /* grpc_call_listener() */
    /* Private. */
    struct xds_source *source; /* NULL: it watches nothing */
    struct list link;
    uint64_t zone_key;
    uint64_t first_reading; /* earlier readings may lack changes that its client has seen */
};

/* Adds @watcher to the source of @target. @who is NULL without ACLs. Returns 0, E_FULL or E_NOMEM.
 */
int xds_watcher_start(struct xds_watcher *watcher,
                      struct xds_context *context,
                      struct xds_target target,
                      struct acl_who *who);
/* Removes @watcher from its source, if it has one. */
void xds_watcher_stop(struct xds_watcher *watcher);
/* Returns the current assignment, which lives until the next reading, or NULL. */
const struct xds_assignment *xds_watcher_assignment(const struct xds_watcher *watcher);
/* Returns false if there is or soon will be an assignment. */
bool xds_watcher_has_failed(const struct xds_watcher *watcher);
/* Returns the status of a watcher that has failed, and appends the cause. */
enum grpc_status xds_watcher_error(const struct xds_watcher *watcher, struct buf *cause);

/* Reads one changed source. The services take turns. Returns false if there is none. */
bool xds_sources_read_next(struct xds_context *context);
/* Retries failed sources, and renews their conditions. Call it once a second. */
void xds_sources_tick(struct xds_context *context);

#endif
