/* One HTTP request, from its head to its response. wait.h describes its waits and its lifetime. */
#ifndef API_HTTP_REQUEST_REQUEST_H_
#define API_HTTP_REQUEST_REQUEST_H_

#include "api/http/audit/audit_change.h"
#include "api/http/request/change_log.h"
#include "api/http/request/exchange.h"
#include "api/http/request/response.h"
#include "api/http/request/wait.h"
#include "api/http/request/work.h"
#include "registry/client_agent.h"

enum { REQUEST_BLOCK = 2048 }; /* bytes of the arena that are part of the request */

/* The caller's zone when the request has no ?zone=: api/http/read/read_zone.h. */
struct request_zone {
    bool known; /* @id was looked up or restored */
    bool used;  /* the response depends on the zone */
    uint16_t id;
    struct slice forwarded; /* on a tunnel, the zone that the client agent has sent */
};

/* The query parameters that apply to all reads: api/http/read/read_options.h. */
struct read_options {
    uint64_t index;
    int64_t wait_ns;
    int64_t max_stale_ns; /* a stale read on an older store becomes a default read; 0: no limit */
    bool stale;
    bool consistent;
    bool leader;    /* ?leader: a default read that must not become a stale one */
    bool caught_up; /* a stale read has passed the read barrier, because of its index */
};

/* A read on a worker thread uses this in place of the loop: api/http/read/long_read.h. */
struct long_read_context {
    struct rng rng;
    bool known_leader;
    uint64_t last_contact_ms;
    bool wants_gzip;  /* a client that waits for the response accepts gzip */
    struct slice key; /* of the response in the cache */
};

struct request {
    struct api_req pub;
    struct list link; /* in loop->requests */
    struct api_loop *loop;
    struct exchange *exchange; /* NULL after the response or a disconnect, or without a client */
    struct {
        const struct wait_type *type; /* NULL: the request does not wait */
        struct list link;             /* in a queue, or in no list */
        uint64_t began_ms;            /* on the clock of the loop */
        int status;                   /* set by request_wake() */
        bool is_at_barrier;           /* it is in a queue of the read barrier */
    } wait;
    unsigned holds;
    bool has_responded;
    void (*next)(struct request *r); /* the step of the engine that follows a wait */

    /* The head and the body. */
    uint8_t major, minor; /* the version of HTTP */
    bool has_client;      /* @client is valid, also after a disconnect */
    bool add_slash;       /* the path names an endpoint but for its final slash */
    bool options_star;    /* OPTIONS * */
    bool spooling;        /* more of an upload follows */
    int params_error;     /* of target_params() */
    unsigned n_fields;
    const struct http_field *fields;
    struct slice raw_path;
    struct slice raw_query;
    struct request_zone zone;
    uint64_t body_max;
    uint64_t body_announced; /* by Content-Length; 0: unknown */
    struct buf body;

    /* Memory. */
    struct request_block *blocks; /* the arena beyond @first */
    size_t first_used;
    size_t head_bytes; /* of @blocks, for the copy of the head; counted as client memory */
    struct request_buffer *buffers;
    struct request_cleanup *cleanups;
    size_t reservation; /* bytes requested by api_await_memory() */
    bool is_reserved;

    /* The response and the logs. */
    struct buf extra;             /* header lines that the handler has set */
    struct buf *missing_rules;    /* the rules that would have prevented the denials, or NULL */
    struct trace trace;           /* the log's description of the change */
    struct audit_changes changes; /* the audit log's description of the change */
    /* If set, it receives the first response in place of the client, and must respond itself. */
    void (*intercept)(struct request *r, struct answer *answer);
    /* If set, it runs once in place of a denial that precedes any change. It returns true if it has
     * taken over the request. */
    bool (*on_denied)(struct request *r);
    api_call_fn stream_sent; /* NULL unless the response is a stream */
    api_call_fn stream_tick; /* optional */

    /* Writes. */
    uint64_t proposed_ns;
    unsigned scope_retries; /* of the current command */
    uint64_t acl_index;     /* not 0: the leader has yet to confirm the authorization */

    /* Reads and forwarding. */
    struct read_options read;
    struct slice shared_name;              /* the cache key, while the loop evaluates the read */
    struct answer *rendering;              /* the response whose final body is being rendered */
    const struct filter *filter;           /* ?filter=, or NULL */
    struct api_memo *memo;                 /* the shared value of a long read */
    struct long_read_context *long_read;   /* NULL unless it runs or will run on a thread */
    void (*on_evicted)(struct request *r); /* forwards a lookup; NULL for a reopened query */
    struct forward *forward;               /* NULL unless the request is forwarded */

    /* request_new() does not clear the members from here on. */
    unsigned char client[ACCESS_ADDRESS];
    /* The data of the current wait. The next wait overwrites it. */
    union {
        struct reg_reply reply; /* the first member of the next five */
        struct reg_proposal proposal;
        struct reg_probe_req probe;
        struct reg_cluster_req cluster;
        struct reg_fetch_req fetch;
        struct work work;
        const struct long_read_result *read;
        struct gated *gated;
        struct answer *answer;
    } op;
    /* The handler's function that follows the current wait. */
    union {
        api_call_fn call;
        void (*proposed)(struct api_req *r, int status, const struct reg_result *result);
        void (*probed)(struct api_req *r, struct reg_probe_req *q);
        void (*clustered)(struct api_req *r, const struct reg_cluster_req *q);
        void (*worked)(struct api_req *r, void *arg);
    } then;
    _Alignas(max_align_t) char first[REQUEST_BLOCK];
};

static inline struct request *request_of(const struct api_req *r)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): it removes the const. */
    return container_of((struct api_req *)(uintptr_t)r, struct request, pub);
}

/* Returns true if @r holds so much memory that it may be closed when memory is short. */
static inline bool request_is_large(const struct request *r)
{
    return r->head_bytes + r->body.cap > CLIENT_MEMORY_OWED;
}

/* Returns true if the body of @r is processed while it arrives (API_SPOOL). */
static inline bool request_is_upload(const struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    return endpoint != NULL && (endpoint->flags & API_SPOOL) != 0 && r->pub.method == API_PUT;
}

/* Returns false if @head is large and client memory is far over its limit. A request that waits
 * for the server cannot be closed to free memory, so it is refused beforehand. */
bool request_is_admitted(const struct api_loop *a, const struct http_head *head);
/* Returns a new request for @x, which may be NULL, or returns NULL without memory. */
struct request *request_new(struct api_loop *a, struct exchange *x);
/* Copies @head, finds the endpoint, and makes @r the request of its exchange. Returns E_PROTO if
 * the target is malformed. */
int request_open(struct request *r, const struct http_head *head);
/* Opens @r as the blocking query that was parked with @target. */
void request_reopen(struct request *r, struct slice target);
/* Frees @r. Only wait.c calls it; all other code uses request_close(). */
void request_free(struct request *r);
/* Frees the buffers that api_buf() has returned. */
void request_free_buffers(struct request *r);
/* Returns the secret that authorizes @r: its token, else the default token, else "anonymous". It
 * lives as long as @r. */
struct slice request_secret(struct request *r);

/* Moves the received part of an upload to its file. Returns false if it has rejected @r. */
bool request_spool(struct request *r);
/* Ends the stream of @r if its permissions have changed, or else runs its timer function. Call it
 * once a second. It may free @r. */
void request_tick_stream(struct request *r);

/* Adds a reference to @k, which may be NULL, and returns it. */
struct api_memo *api_memo_ref(struct api_memo *k);
/* Passes the shared value of a long read to the loop if it is newer, or else releases it. */
void request_return_memo(struct request *r);

/* Returns @p, or ends the process if it is NULL. Use it only for small allocations. */
void *must(void *p);

#endif
