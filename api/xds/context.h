/* The state that the xDS streams of one thread share. Only that thread uses it. */
#ifndef API_XDS_CONTEXT_H_
#define API_XDS_CONTEXT_H_

#include <uv.h>

#include "api/http/endpoint.h"
#include "registry/client_agent.h"
#include "registry/shared_barrier.h"

/* Conditions that last are reported again at this interval, in seconds. */
enum { XDS_REPORT_INTERVAL_S = 10 };

enum { XDS_CHANGE_QUEUES = 1024 };

struct xds_change_queue {
    struct list link;
    struct list sources; /* that must be read again */
};

struct xds_context {
    uv_loop_t *loop;
    const struct api_server *server;
    struct reg_reader *reader;
    struct queue *replies;
    struct acl_book *book; /* NULL: ACLs are off, whatever the cluster has */
    struct shared_barrier barrier;
    unsigned n_fetches; /* whose reply is outstanding */
    uint64_t seed;      /* for the hashes of names, which clients choose */
    uint64_t n_ticks;   /* about one a second */

    struct hash_table sources;
    struct xds_change_queue queues[XDS_CHANGE_QUEUES];
    struct list changed_queues; /* those that have sources */
    size_t assignment_bytes;    /* of all sources */

    struct list streams;
    struct list ready_streams; /* that may have something to send */
    struct buf frames;         /* for the stream that is sending */

    struct {
        unsigned streams, responses, rejections, refusals;
    } metrics;
};

struct acl_mode xds_context_acl_mode(struct xds_context *context);
/* Returns true on a client agent whose cache is not current. */
bool xds_context_is_disconnected(const struct xds_context *context);
/* On a client agent, protects the service or the token with this watch key from eviction. */
void xds_context_keep_cached(const struct xds_context *context,
                             enum reg_watch_kind kind,
                             struct slice name);
/* On a client agent, returns why a fetch of @service has failed with E_DENIED. */
const char *xds_context_denial(const struct xds_context *context, struct slice service);

/* A request for a name that a client agent has not cached. Its owner embeds and zeroes it. */
struct xds_fetch {
    /* Receives the status of a `struct reg_fetch_req`. It never runs inside xds_fetch_start(). */
    void (*done)(struct xds_fetch *fetch, int status);
    struct xds_fetch_request *request; /* NULL unless it is in progress */
};

/* Copies @name. Returns 0, or such a status, E_FULL or E_NOMEM. */
int xds_fetch_start(struct xds_fetch *fetch,
                    struct xds_context *context,
                    enum reg_cache_kind kind,
                    struct slice name);
/* Prevents the call of `done`, if the fetch is in progress. */
void xds_fetch_cancel(struct xds_fetch *fetch);

#endif
