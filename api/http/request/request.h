/* For api/ only: one request from its head to its answer: memory, routing, refusals, calls.
 *
 * Lives from the head to the answer, longer if the client hangs up while a proposal, a probe or a
 * cluster request is outstanding: those are embedded here and come back through the loop's reply
 * queue. */
#ifndef API_HTTP_REQUEST_H_
#define API_HTTP_REQUEST_H_

#include "api/http/audit/audit_change.h"
#include "api/http/read/read_options.h"
#include "api/http/request/change_log.h"
#include "api/http/request/loop.h"
#include "api/http/request/work.h"

struct long_read;
struct exchange;
struct filter;
struct forward;

enum { REQUEST_BLOCK = 2048 };

/* Memory for the result of a write: api_await_memory(). */
struct request_reservation {
    size_t bytes;
    bool granted;
};

/* The caller's zone when the request has no ?zone=: api/http/read/read_zone.h. */
struct request_zone {
    bool known; /* @id was looked up or restored */
    bool used;  /* the response depends on the zone */
    uint16_t id;
    struct slice forwarded; /* on a tunnel, the zone that the client agent has sent */
};

struct request {
    struct api_req pub;
    struct list link; /* loop->requests */
    struct api_loop *loop;
    struct exchange *exchange; /* NULL: the client is gone, or a parked query is looked at */
    bool has_client;           /* its address is known, also when it is gone */
    unsigned char client[ACCESS_ADDRESS];
    struct request_zone zone;
    uint8_t major, minor; /* of the version of HTTP */
    struct slice raw_path;
    struct slice raw_query;
    const struct http_field *fields;
    unsigned n_fields;
    int params_error; /* target_params() */
    bool add_slash;
    bool options_star;
    uint64_t body_max;
    uint64_t body_announced; /* by Content-Length; 0: not known */
    bool spooling;           /* API_SPOOL: not all of the body is in its file yet */
    struct buf body;
    struct buf extra;          /* header lines set by the handler */
    struct slice missing_rule; /* would have granted what was denied last; may be empty */
    struct block *blocks;      /* the arena beyond `first` */
    size_t first_used;
    size_t head_bytes; /* of @blocks, for the copy of the head; counted as client memory */
    struct request_reservation reservation;
    struct list bufs;
    struct request_end *ends;              /* api_at_end(), in the arena */
    void (*authorized)(struct request *r); /* what follows authorize_request() */
    void (*on_evicted)(struct request *r); /* forwards a lookup; NULL for a reopened query */
    unsigned pending;                      /* replies outstanding: 0 or 1 */
    bool in_call;                          /* the handler is on the stack */
    bool answered;
    struct reg_proposal proposal;
    uint64_t proposed_ns; /* when it was handed over */
    unsigned scope_retries; /* of the current command */
    void (*proposed)(struct api_req *r, int status, const struct reg_result *result);
    struct request_job {
        struct work work;
        void (*done)(struct api_req *r, void *arg);
    } job;
    struct reg_probe_req probe;
    void (*probed)(struct api_req *r, struct reg_probe_req *q);
    struct reg_cluster_req cluster;
    void (*clustered)(struct api_req *r, const struct reg_cluster_req *q);
    void (*merged)(struct request *r); /* continues a read after read_lookups_wait() */
    struct trace trace;            /* what the log says of a change */
    struct audit_changes changes;  /* what the audit trail says of it */
    struct read_options read;      /* of a read */
    struct slice shared_name;      /* of a read, while the loop evaluates it */
    struct answer *rendering;      /* whose body is being rendered as it will be sent; or NULL */
    const struct filter *filter;   /* ?filter= of a read; NULL: none so far */
    struct api_kept *kept;         /* of a read that is done on a thread */
    struct long_read *long_read;   /* a read that is done on a thread, or waits for that */
    /* If set, it receives the first response in place of the client, and must finish @r. */
    void (*intercept)(struct request *r, struct answer *answer);
    struct forward *forward;       /* of a request that is forwarded; else NULL */
    struct read_barrier_wait wait; /* at the read barrier */
    api_call_fn passed;            /* a call that waits there */
    api_call_fn stream_sent;       /* streams only: api/http/endpoint.h */
    api_call_fn stream_closed;
    api_call_fn stream_tick; /* may be NULL */
    max_align_t align;
    char first[REQUEST_BLOCK];
};

static inline struct request *request_of(const struct api_req *r)
{
    return container_of((struct api_req *)(uintptr_t)r, struct request, pub);
}

/* NULL without memory. @x may be NULL. */
struct request *request_new(struct api_loop *a, struct exchange *x);
/* Once a second: for streams that send as time goes by. */
void request_tick(struct api_loop *a);
/* The client is gone: nobody will see the answer. Frees @r unless a reply is outstanding. */
void request_detach(struct request *r);

/* False if @head is large and client memory is far over its limit. A request that waits for the
 * server cannot be closed to free memory, so it is refused beforehand. */
bool request_is_admitted(const struct api_loop *a, const struct http_head *head);
/* Take in the head: method, target, parameters, endpoint, limit of the body; what is kept is
 * copied. E_PROTO: the target is malformed: 400. */
int request_open(struct request *r, const struct http_head *head);
/* True when @r holds enough of an unfinished request to be closed for it if memory is short. */
static inline bool request_is_large(const struct request *r)
{
    return r->head_bytes + r->body.cap > CLIENT_MEMORY_OWED;
}
/* As request_open() for a query that was parked under @target. */
void request_reopen(struct request *r, struct slice target);
/* The body is complete: answer, now or later. May free @r. */
void request_run(struct request *r);
/* Forwards @r while its body still arrives. Returns false if @r was rejected and
 * is gone. */
bool request_run_upload(struct request *r);
/* Returns the secret that authorizes @r: its token, else the default token, else "anonymous". It
 * lives as long as @r. */
struct slice request_secret(struct request *r);
/* The body cannot be read: answer @status with @text and end the connection. Frees @r. */
void request_abort(struct request *r, int status, const char *text);
/* For a read that begins on a thread. NULL is fine. */
struct api_kept *api_kept_ref(struct api_kept *k);
/* What a read on a thread has kept goes to the loop, if it is newer. */
void request_hand_back_kept(struct request *r);
/* The body goes to a file (API_SPOOL). */
bool request_spools(const struct request *r);
/* Move what has come of the body to its file. False: it is too long or cannot be written; it is
 * answered then, and @r is gone. */
bool request_spool(struct request *r);
/* A reply has come: run @after, which answers or asks again; free @r if it did not ask. */
void request_go_on(struct request *r, void (*after)(struct request *r));
/* 503 and the time after which to try again. */
void request_busy(struct api_req *r);
/* True when @length bytes of body are too many; it is answered then, and @r is gone. */
bool request_too_long(struct request *r, uint64_t length);

/* An answer with the headers of a wrapped endpoint; never NULL (the process ends without memory for
 * some 300 bytes). */
struct answer *request_answer_new(int status, const char *content_type);
/* Text of an error. */
struct answer *request_answer_text(int status, const char *text);
/* Text of what @r's endpoint refuses without having seen the state, with the index headers that
 * Consul sends along on some endpoints. */
struct answer *request_answer_failure(const struct request *r, int status, const char *text);
/* Append @json to the answer's body, indented as the request and the server want it. */
void request_add_json(const struct request *r, struct answer *a, struct slice json);
/* Send @answer (this reference is taken over) and free @r if nothing is outstanding. */
void request_finish(struct request *r, struct answer *answer, bool linger);
/* 200 application/json and the like without an endpoint's headers, as net/http itself answers. */
struct answer *answer_plain(int status, const char *text);

/* The tail of an answer that went out: none outstanding any more. */
void request_free(struct request *r);

/* The process cannot go on without a few hundred bytes. */
void *must(void *p);

#endif
