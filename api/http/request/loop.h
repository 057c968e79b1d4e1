/* The state that all layers of one serving loop share. server/server_uv.c creates and frees it.
 * Only the thread of the loop uses it, so nothing here is locked. */
#ifndef API_HTTP_LOOP_H_
#define API_HTTP_LOOP_H_

#include <assert.h>
#include <uv.h>

#include "api/http/answer.h"
#include "api/http/http1.h"
#include "api/http/http_metrics.h"
#include "api/http/request/capacity.h"
#include "api/http/request/client_memory.h"
#include "api/http/request/read_barrier.h"
#include "api/http/router.h"
#include "api/http/server.h"
#include "base/owner.h"
#include "base/queue.h"
#include "base/rand.h"

enum {
    LOOP_READ_SIZE = 64 * 1024, /* one read, shared by all connections */
    LOOP_PLAIN_SIZE = LOOP_READ_SIZE + TLS_KEPT_MAX,
    LOOP_WAKES_PER_TURN = 512, /* parked queries answered before sockets are looked at again */
    LOOP_LOOKS_PER_TURN = 64,  /* dirty groups looked at likewise */
    LOOP_ACCEPTS_PER_TURN = 64,
    LOOP_ROWS_PER_LOOK = 6144, /* 4 to 9 ms; a longer read is done on a thread: long_read.h */
    LOOP_ROWS_LEAST = 64,      /* ... however late it is */
    LOOP_LATE_MS = 8,        /* each time a turn has lasted so long, a look may take half as many */
    LOOP_REQUESTS_KEPT = 64, /* freed requests kept for reuse */
    LOOP_WHEEL_SIZE = 256    /* seconds; a power of two */
};

/* What header lines say about now; refreshed at most once a millisecond. */
struct loop_moment {
    uint64_t at_ms; /* uv_now(); UINT64_MAX: never looked */
    int64_t wall_s;
    bool known_leader;
    uint64_t last_contact_ms;
    char date[48]; /* "Date: ...\r\n" */
    size_t date_len;
    /* X-Consul-Knownleader and -Lastcontact lines: of what the leader has vouched for, and of what
     * is as old as the last contact. */
    char meta[128];
    size_t meta_len;
    char meta_stale[128];
    size_t meta_stale_len;
};

struct api_loop {
    struct owner
        owner; /* the thread that runs @uv; what is done on others is listed in long_read.h */
    bool owned;
    uv_loop_t *uv;
    const struct exchange_handler *handler;
    const struct api_server *server;
    struct reg_reader *reader;
    struct queue *replies;
    struct api_listen opts; /* defaults filled in */
    uint16_t port;
    struct router *router;
    struct blocking *blocking;
    struct cache *cache;
    struct cache *last_responses; /* api/http/forward/last_response.h; NULL until first needed */
    struct list_cache *lists;
    struct read_barrier read_barriers[2]; /* default, consistent */
    struct measure *measure;
    struct acl_book *book;         /* NULL: ACLs are off, whatever the cluster has */
    struct acl_config *tunnel_acl; /* for the book of a tunnel loop: it has none of our tokens */
    struct forwarder *forwarder;   /* api/http/forward/forward.h */
    struct datacenter_pool *datacenter_pools; /* api/http/forward/datacenter_pool.h */
    struct consul_gate *consul_gate; /* of a server: api/http/forward/consul_gate.h */
    bool may_follow_consul;          /* then only the catalog is served from the cache */
    uint64_t mirror_probe_ms;        /* of a client agent: mirror_probe() pauses until then */
    struct acl_mode acl_mode;      /* loop_has_acls() */
    bool settled;                  /* the store had what the leader has: authorize_request() */
    struct acl *nobody;            /* the rights of who has none; the same */
    struct reg_decoded *decoded;   /* for write_scope_attach(); NULL without a book */
    struct gzipper *gzip;          /* NULL until first needed */
    struct api_memo *memo;         /* the same */
    struct api_channels *channels; /* the same: channel.h */
    struct rng rng;
    struct loop_moment moment;
    struct http_head head; /* of the request being parsed */
    struct buf out;        /* what the connection being served is to send; empty between turns */
    struct buf sealed;     /* HTTPS: the same, encrypted */
    struct buf lines;      /* HTTP/2: the head of an answer, and the same taken apart */
    struct buf fields;
    struct list unsent; /* connections of HTTP/2 that send at the end of the turn: conn_h2.h */
    unsigned n_streams; /* of them */
    char *read_buf;
    char *plain; /* HTTPS: what was read, decrypted; LOOP_PLAIN_SIZE bytes */
    struct list conns;
    struct client_memory client_memory;
    struct capacity capacity;
    struct list requests;     /* alive: being answered, or waiting for a reply */
    struct list ready;        /* queued requests that can resume: wait.h */
    unsigned n_queued;        /* requests in all queues */
    struct list long_reads;   /* reads that wait for the thread, by round: api/http/read/long_read.h */
    uint64_t long_read_round; /* of the last that it had */
    unsigned n_long_reads;
    bool long_read_at_work;
    bool has_waiters_ahead; /* read_recheck_ahead() has work */
    uint64_t leader_missing_at_ms; /* the start of read_recheck_leader()'s timeout, or 0 */
    struct list requests_free;
    unsigned n_requests_free;
    struct list wheel[LOOP_WHEEL_SIZE]; /* connections by the second to look at them */
    uint64_t tick_s;                    /* the last second looked at */
    struct api_stats stats;
    uint64_t most_connections; /* since memory was given back */
    unsigned n_guests;         /* connections beyond the bounds: conn_uv.h */
    bool accept_paused;        /* accepting failed; the next tick tries again */
    unsigned n_retained;       /* loop_retain() */
    bool stopping;
    uint64_t stop_s; /* when the stop began, on the clock of tick_s */
    void (*stopped)(void *arg);
    void *stopped_arg;
    /* Handles; the last one that is closed ends the loop's life. */
    unsigned n_handles;
    int listen_fd;
    uv_poll_t listener;
    uv_timer_t tick;
    uv_timer_t deadline; /* of the parked query that is due next */
    uint64_t deadline_ms;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle; /* keeps the loop turning while woken queries remain */
};

/* A time-out in whole seconds: the current one has begun already. */
static inline uint64_t loop_seconds(int64_t ns)
{
    return ((uint64_t)ns / 1000000 + 999) / 1000 + 1;
}

/* Is an answer the last one on its connection, whatever the client wants? */
static inline bool loop_parts(const struct api_loop *a)
{
    return a->stopping || a->server->is_stopping;
}

/* Returns the http_config rules of the loop, or NULL. Client agents apply their own rules to the
 * requests that they forward. */
static inline const struct api_access *loop_access(const struct api_loop *a)
{
    return a->opts.tunnels ? NULL : a->server->access;
}

/* Keeps a stopping loop alive until loop_release(). */
static inline void loop_retain(struct api_loop *a)
{
    a->n_retained++;
}

static inline void loop_release(struct api_loop *a)
{
    assert(a->n_retained > 0);
    a->n_retained--;
}

/* The line that tells what is allowed without a rule, on every answer of an endpoint. */
struct slice loop_policy_line(const struct api_loop *a);
/* Do ACLs count now? Outside of reads of the store. */
bool loop_has_acls(struct api_loop *a);
/* Fresh enough for an answer. */
const struct loop_moment *loop_moment(struct api_loop *a);
/* How long this turn has lasted. */
uint64_t loop_turn_ms(const struct api_loop *a);
/* Bring the subscriptions up to what is published, so that caches and groups are current. */
void loop_sync(struct api_loop *a);
/* Calls loop_sync() and updates a->acl_mode. */
void loop_refresh(struct api_loop *a);
/* Returns the header lines X-Consul-Knownleader and X-Consul-Lastcontact. */
struct slice loop_leader_lines(struct api_loop *a, bool stale);
/* Returns true if the loop belongs to a client agent whose cache is not current. */
bool loop_is_disconnected(struct api_loop *a);

#endif
