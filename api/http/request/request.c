/* How: a request brings its first 2 KiB of arena along and is reused, so that the usual request
 * costs no allocation. Text that a request keeps across a wait is copied from the read buffer when
 * its head is opened; a read that is answered at once copies nothing. */
#include "api/http/request/request.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "api/http/forward/datacenter_route.h"
#include "api/http/forward/forward.h"
#include "api/http/read/long_read.h"
#include "api/http/request/authorize.h"
#include "api/http/request/exchange.h"
#include "api/http/server/heartbeat.h"
#include "api/http/target.h"
#include "api/json/filter/filter.h"
#include "base/err.h"
#include "base/log/log.h"
#include "base/thread.h"
#include "registry/disk/restore_room.h"
#include "registry/snapshot/snapshot.h"

/* An arena block beyond the first. */
struct block {
    struct block *next;
    size_t used;
    size_t size;
    max_align_t data[];
};

/* A buffer handed out by api_buf(). */
struct owned_buf {
    struct list link;
    struct buf buf;
};

enum {
    BODY_SHORT_MAX = 512 * 1024,
    BODY_UNROUTED_MAX = 256 * 1024,    /* read before a refusal, so that the connection can go on */
    SPOOL_PIECE_MAX = 4 * 1024 * 1024, /* of a body that goes to a file: more than one read */
    SPOOL_LOOK = 64 * 1024,            /* of which so much tells what it is */
    SPOOL_UNKNOWN = 1024 * 1024,       /* ... and so much is taken from anybody */
    CLOSE_LATE_FROM = 64 * 1024 * 1024,
    RENDERED_MAX = 256 * 1024 * 1024
};

void *must(void *p)
{
    if (p == NULL) {
        log_fatal("agent.http", "Out of memory");
    }
    return p;
}

struct request *request_new(struct api_loop *a, struct exchange *x)
{
    struct list *l = list_pop(&a->requests_free);
    struct request *r;
    if (l != NULL) {
        a->n_requests_free--;
        r = container_of(l, struct request, link);
    } else {
        r = calloc(1, sizeof *r);
        if (r == NULL) {
            return NULL;
        }
        list_init(&r->link);
        list_init(&r->bufs);
        list_init(&r->wait.link);
    }
    r->loop = a;
    r->exchange = x;
    r->zone = (struct request_zone){.id = ZONE_ID_AGENT};
    r->has_client = x != NULL && x->client != NULL;
    if (r->has_client) {
        memcpy(r->client, x->client, ACCESS_ADDRESS);
    }
    r->pub.server = a->server;
    r->pub.reader = a->reader;
    r->pub.body_fd = -1;
    r->pub.body_len = 0;
    r->missing_rule = slice_of(NULL, 0);
    list_push(&a->requests, &r->link);
    r->on_evicted = NULL;
    return r;
}

static void *close_late(void *arg)
{
    (void)close((int)(intptr_t)arg); /* nobody needs it any more */
    return NULL;
}

/* The system takes its time to release a long file: not on the loop's. */
static void spool_close(struct request *r)
{
    pthread_t thread;
    const int fd = r->pub.body_fd;
    if (fd < 0) {
        return;
    }
    r->pub.body_fd = -1;
    if (r->spooling) {
        log_info("agent.http", "An upload was interrupted and changed nothing: received_mb=%llu",
                 (unsigned long long)(r->pub.body_len >> 20));
        r->spooling = false;
    }
    if (r->pub.body_len > CLOSE_LATE_FROM &&
        thread_start(&thread, NULL, close_late, (void *)(intptr_t)fd)) {
        (void)pthread_detach(thread); /* fails only for what is no thread */
    } else {
        (void)close_late((void *)(intptr_t)fd);
    }
}

bool request_spools(const struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    return endpoint != NULL && (endpoint->flags & API_SPOOL) != 0 && r->pub.method == API_PUT;
}

/* What cannot be restored is refused as soon as that can be told: from its length, and from what
 * stands at the beginning of the archive. */
static bool spool_has_room(struct request *r, uint64_t len)
{
    struct errmsg e;
    bool first = r->pub.body_len == 0;
    bool knows = r->pub.body_len < SPOOL_LOOK && len >= SPOOL_LOOK;
    int rc = first || knows ? reg_restore_look(r->loop->server->store, r->pub.body_fd,
                                               r->body_announced, r->loop->server->state_max, &e)
                            : 0;
    if (rc != 0) {
        request_abort(r, rc == E_TOOBIG ? 413 : 507, e.text);
        return false;
    }
    /* Whose token is known by now to this server, if it was made at another one just before. */
    return r->pub.body_len >= SPOOL_UNKNOWN || len < SPOOL_UNKNOWN || authorize_upload(r);
}

/* The body of a forwarded request is streamed, and needs no file. */
static bool request_relay_body(struct request *r)
{
    if (r->forward == NULL && !request_run_upload(r)) {
        return false;
    }
    forward_upload(r);
    return true;
}

bool request_spool(struct request *r)
{
    struct slice s = buf_slice(&r->body);
    struct errmsg e;
    uint64_t len = r->pub.body_len + s.len;
    if (request_too_long(r, len)) {
        return false;
    }
    r->spooling = true;
    if (r->pub.server->client != NULL || datacenter_route_named(r).len > 0) {
        return request_relay_body(r);
    }
    if (s.len > 0 && r->pub.body_fd < 0 &&
        reg_spool_open(r->loop->server->store, &r->pub.body_fd, &e) != 0) {
        request_abort(r, 500, e.text);
        return false;
    }
    while (s.len > 0) { /* a local file takes all at once, or is full */
        ssize_t n = write(r->pub.body_fd, s.p, s.len);
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n <= 0) {
            request_abort(r, 500, n < 0 ? strerror(errno) : err_text(E_NOSPACE));
            return false;
        }
        s = slice_of(s.p + n, s.len - (size_t)n);
    }
    if (r->pub.body_fd >= 0 && !spool_has_room(r, len)) {
        return false;
    }
    r->pub.body_len = len;
    buf_reset(&r->body);
    return true;
}

static void free_bufs(struct request *r)
{
    struct list *l;
    while ((l = list_pop(&r->bufs)) != NULL) {
        struct owned_buf *o = container_of(l, struct owned_buf, link);
        buf_fini(&o->buf);
        free(o);
    }
}

struct request_end {
    struct request_end *next;
    void (*end)(void *arg);
    void *arg;
};

void api_at_end(struct api_req *pub, void (*end)(void *arg), void *arg)
{
    struct request *r = request_of(pub);
    struct request_end *e = api_alloc(pub, sizeof *e);
    *e = (struct request_end){r->ends, end, arg};
    r->ends = e;
}

static void run_ends(struct request *r)
{
    for (struct request_end *e = r->ends; e != NULL; e = e->next) {
        e->end(e->arg);
    }
    r->ends = NULL;
}

/* Back to how calloc() made it, but for what the next request sets anyway. */
static void reset(struct request *r)
{
    run_ends(r);
    free_bufs(r);
    r->loop->client_memory.bytes -= r->head_bytes;
    r->head_bytes = 0;
    while (r->blocks != NULL) {
        struct block *next = r->blocks->next;
        free(r->blocks);
        r->blocks = next;
    }
    if (r->kept != NULL) {
        request_hand_back_kept(r);
    }
    buf_fini(&r->body);
    spool_close(r);
    r->spooling = false;
    r->forward = NULL;
    r->intercept = NULL;
    buf_fini(&r->extra);
    r->first_used = 0;
    r->exchange = NULL;
    r->fields = NULL;
    r->n_fields = 0;
    r->trace = (struct trace){.sentence = NULL};
    r->changes = (struct audit_changes){.json = NULL};
    r->add_slash = r->options_star = r->answered = r->in_call = false;
    r->params_error = 0;
    r->pub.n_params = 0;
    r->pub.endpoint = NULL;
    r->pub.user = NULL;
    r->pub.looks = 0;
    r->scope_retries = 0;
    r->pub.status = 0;
    r->pub.type = r->pub.error_prefix = NULL;
    r->pub.note = slice_of(NULL, 0);
    r->pub.body = r->pub.token = r->pub.tail = r->pub.path = slice_of(NULL, 0);
    acl_who_unref(r->pub.who);
    r->pub.who = NULL;
    r->pub.acl = NULL;
    r->pub.has_length = r->pub.has_default_token = r->pub.is_from_wan = false;
    r->pub.agent_node = slice_of(NULL, 0);
    r->read = (struct read_options){.index = 0};
    r->filter = NULL;
    r->long_read = NULL;
    r->stream_sent = r->stream_closed = r->stream_tick = NULL;
}

void request_free(struct request *r)
{
    struct api_loop *a = r->loop;
    assert(owner_is_here(&a->owner));
    assert(r->pending == 0);
    list_remove(&r->link);
    reset(r);
    if (a->n_requests_free < LOOP_REQUESTS_KEPT) {
        a->n_requests_free++;
        list_push(&a->requests_free, &r->link);
    } else {
        free(r);
    }
    loop_check_stopped(a);
}

void request_tick(struct api_loop *a)
{
    struct list *next;
    for (struct list *l = a->requests.next; l != &a->requests; l = next) {
        struct request *r = container_of(l, struct request, link);
        next = l->next; /* a tick may end its own request, no other */
        if (r->forward != NULL) {
            continue; /* the server checks its token */
        }
        if (r->stream_sent != NULL && r->exchange != NULL && !authorize_holds(r)) {
            exchange_abort(r->exchange); /* whose rights have changed may ask again */
            continue;
        }
        heartbeat_tick(r);
        if (r->stream_tick != NULL && r->exchange != NULL) {
            free_bufs(r); /* of the tick before */
            r->stream_tick(&r->pub);
        }
    }
}

void request_detach(struct request *r)
{
    r->exchange = NULL;
    if (r->stream_closed != NULL) {
        r->stream_closed(&r->pub); /* may free @r */
        return;
    }
    read_barrier_leave(r);
    if (r->pending == 0 && !r->in_call) {
        request_free(r);
    }
}

bool api_is_abandoned(const struct api_req *pub)
{
    return request_of(pub)->exchange == NULL;
}

void *api_alloc(struct api_req *pub, size_t n)
{
    struct request *r = request_of(pub);
    n = (n + sizeof(max_align_t) - 1) / sizeof(max_align_t) * sizeof(max_align_t);
    char *p;
    if (n <= sizeof r->first - r->first_used) {
        p = r->first + r->first_used;
        r->first_used += n;
    } else if (r->blocks != NULL && n <= r->blocks->size - r->blocks->used) {
        p = (char *)r->blocks->data + r->blocks->used;
        r->blocks->used += n;
    } else {
        size_t size = n > 4 * REQUEST_BLOCK ? n : 4 * REQUEST_BLOCK;
        struct block *b = must(malloc(sizeof *b + size));
        *b = (struct block){.next = r->blocks, .used = n, .size = size};
        r->blocks = b;
        p = (char *)b->data;
    }
    memset(p, 0, n);
    return p;
}

struct slice api_copy(struct api_req *r, struct slice s)
{
    if (s.len == 0) {
        return s;
    }
    char *p = api_alloc(r, s.len);
    memcpy(p, s.p, s.len);
    return slice_of(p, s.len);
}

struct buf *api_buf(struct api_req *pub)
{
    struct request *r = request_of(pub);
    struct owned_buf *o = must(calloc(1, sizeof *o));
    o->buf.max = RENDERED_MAX;
    list_push(&r->bufs, &o->link);
    return &o->buf;
}

bool api_param(const struct api_req *r, const char *name, struct slice *value)
{
    struct slice want = slice_str(name);
    for (unsigned i = 0; i < r->n_params; i++) {
        if (slice_eq(r->params[i].name, want)) {
            *value = r->params[i].value;
            return true;
        }
    }
    return false;
}

bool api_flag(const struct api_req *r, const char *name)
{
    struct slice value;
    return api_param(r, name, &value);
}

struct slice api_value(const struct api_req *r, const char *name)
{
    struct slice value;
    return api_param(r, name, &value) ? value : slice_of(NULL, 0);
}

struct slice api_header(const struct api_req *pub, const char *name)
{
    const struct request *r = request_of(pub);
    return http_field_find(r->fields, r->n_fields, name);
}

struct slice request_secret(struct request *r)
{
    if (r->pub.token.len > 0) {
        return r->pub.token;
    }
    struct slice secret = {NULL, 0};
    if (r->pub.server->acl != NULL) {
        char *room = api_alloc(&r->pub, ACL_SECRET_MAX + 1);
        secret = acl_own_get(r->pub.server->acl, ACL_OWN_DEFAULT, room);
    }
    return secret.len > 0 ? secret : SLICE_LIT("anonymous");
}

/* ---- opening ---- */

static void copy_fields(struct request *r, const struct http_head *head)
{
    struct http_field *fields = api_alloc(&r->pub, head->n_fields * sizeof *fields);
    for (unsigned i = 0; i < head->n_fields; i++) {
        fields[i].name = api_copy(&r->pub, head->fields[i].name);
        fields[i].value = api_copy(&r->pub, head->fields[i].value);
    }
    r->fields = fields;
    r->n_fields = head->n_fields;
}

/* ?token= comes before all others (docs/internals/consul.md 2.2). */
static struct slice find_token(const struct request *r)
{
    struct slice token;
    bool in_query = api_param(&r->pub, "token", &token) && token.len > 0;
    return in_query ? token : authorize_token(r->fields, r->n_fields);
}

/* Decode the parts of the target and find the endpoint. E_PROTO: a bad escape in the path. */
static int open_target(struct request *r, const struct target *t)
{
    char *room = api_alloc(&r->pub, t->path.len + t->query.len);
    r->raw_path = t->path;
    r->raw_query = t->query;
    if (target_decode(t->path, false, room, &r->pub.path) != 0) {
        return E_PROTO;
    }
    r->params_error = target_params(t->query, room + t->path.len, r->pub.params, &r->pub.n_params);
    const struct api_endpoint *endpoint = router_find(r->loop->router, r->pub.path, &r->add_slash);
    r->pub.endpoint = endpoint;
    if (endpoint != NULL && (endpoint->flags & API_TAIL) != 0) {
        size_t n = strlen(endpoint->pattern);
        r->pub.tail = slice_of(r->pub.path.p + n, r->pub.path.len - n);
    }
    return 0;
}

static uint64_t body_limit(const struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    const struct api_server *server = r->loop->server;
    if (endpoint == NULL || (endpoint_methods(endpoint) & r->pub.method) == 0) {
        return BODY_UNROUTED_MAX;
    }
    if (request_spools(r)) {
        return server->snapshot_max;
    }
    return (endpoint->flags & API_NO_BODY_LIMIT) != 0 ? server->kv_value_max
           : (endpoint->flags & API_SHORT_BODY) != 0  ? BODY_SHORT_MAX
                                                      : server->body_max;
}

bool request_is_admitted(const struct api_loop *a, const struct http_head *head)
{
    if (!client_memory_overrun(&a->client_memory)) {
        return true;
    }
    size_t bytes = 2 * head->target.len; /* as it came, and decoded */
    for (unsigned i = 0; i < head->n_fields; i++) {
        bytes += sizeof head->fields[i] + head->fields[i].name.len + head->fields[i].value.len;
    }
    return bytes <= CLIENT_MEMORY_OWED;
}

int request_open(struct request *r, const struct http_head *head)
{
    struct target t;
    struct slice target = api_copy(&r->pub, head->target);
    r->major = head->major;
    r->minor = head->minor;
    r->pub.method = api_method_of(head->method);
    r->pub.method_text = api_copy(&r->pub, head->method);
    copy_fields(r, head);
    if (slice_is(target, "*") && r->pub.method == API_OPTIONS) {
        r->options_star = true;
        target = SLICE_LIT("/");
    }
    if (target_split(target, &t) != 0 || open_target(r, &t) != 0) {
        return E_PROTO;
    }
    for (const struct block *b = r->blocks; b != NULL; b = b->next) {
        r->head_bytes += b->size;
    }
    r->loop->client_memory.bytes += r->head_bytes;
    r->pub.token = find_token(r);
    r->pub.has_length = head->length > 0;
    r->body_announced = head->chunked ? 0 : head->length;
    r->body_max = body_limit(r);
    r->body.max = request_spools(r) ? SPOOL_PIECE_MAX : (size_t)r->body_max;
    return 0;
}

void request_reopen(struct request *r, struct slice target)
{
    struct target t;
    target = api_copy(&r->pub, target); /* what is parked may go first */
    r->pub.method = API_GET;
    r->pub.method_text = SLICE_LIT("GET");
    int rv = target_split(target, &t);
    rv = rv != 0 ? rv : open_target(r, &t);
    assert(rv == 0 && r->params_error == 0); /* it was good when it was parked */
    assert(r->pub.endpoint != NULL && r->pub.endpoint->find != NULL);
}
