/* How: begin ─ find ─ is the index above the one that the client knows? ─ render ─ end ─► answer
 *
 * On the loop an evaluation may read a bounded number of rows and bytes. One that needs more is cut
 * off, what it has read is thrown away, and it is begun anew on a thread
 * (api/http/read/long_read.h). */
#include "api/http/read/read_evaluate.h"

#include <assert.h>

#include "api/http/read/blocking.h"
#include "api/http/read/cache.h"
#include "api/http/read/read_client.h"
#include "api/http/read/read_demand.h"
#include "api/http/read/read_past.h"
#include "api/http/read/read_zone.h"
#include "api/http/request/authorize.h"
#include "api/http/request/etag.h"
#include "api/http/request/missing_rules.h"
#include "api/json/filter/filter.h"
#include "base/buf_file.h"
#include "registry/snapshot/snapshot.h"

enum {
    LONG_BODY_MAX = 1024 * 1024 * 1024, /* of a read that is done on a thread */
    FILTER_COST =
        16 /* a filter may match by regular expressions: it costs as much as so many rows */
};

bool read_is_unordered(const struct request *r)
{
    return (r->pub.endpoint->flags & (API_UNORDERED | API_HASH)) != 0;
}

bool read_wants_gzip(const struct request *r, struct slice key)
{
    if (r->long_read != NULL) {
        return r->long_read->wants_gzip;
    }
    if (r->exchange != NULL) {
        return r->exchange->accepts_gzip;
    }
    const struct group *g = key.len > 0 ? group_find(r->loop->blocking, key) : NULL;
    return g != NULL && group_accepts_gzip(g);
}

bool read_lacks_gzip(const struct exchange *x, const struct answer *cached)
{
    return x != NULL && x->accepts_gzip && !cached->gzip_tried &&
           cached->body.len > ANSWER_LOOP_MAX;
}

static void evaluate_add_headers(const struct request *r,
                                 const struct api_resource *res,
                                 struct answer *a,
                                 const struct read_options *o)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    if ((endpoint->flags & API_UNORDERED) != 0) {
        buf_add_str(&a->head, "X-Consul-Index: ");
        buf_add_u64(&a->head, a->index);
        buf_add_str(&a->head, "\r\n");
    }
    if ((endpoint->flags & API_META) == 0) {
        return;
    }
    a->meta = true;
    a->stale = o->stale;
    a->consistent = o->consistent;
    a->max_stale_ns = o->max_stale_ns;
    buf_add_str(&a->head, "X-Consul-Index: ");
    buf_add_u64(&a->head, res->reported > a->index ? res->reported : a->index);
    buf_add_str(&a->head, "\r\nX-Consul-Query-Backend: blocking-query\r\n");
    if ((endpoint->flags & API_CONSISTENCY) != 0) {
        const char *level = o->consistent ? "consistent" : o->stale ? "stale" : "leader";
        answer_header(&a->head, "X-Consul-Effective-Consistency", slice_str(level));
    }
}

/* Where a body of this read goes: on the loop to memory, and not much of it; on the thread to a
 * file. */
static void evaluate_open_body(struct request *r, struct buf *b)
{
    /* When memory is short, longer bodies wait for the thread, which renders one at a time. */
    const bool is_short = r->long_read == NULL && client_memory_overrun(&r->loop->client_memory);
    b->max = is_short ? CLIENT_MEMORY_OWED : ANSWER_LOOP_MAX;
    if (r->long_read != NULL) {
        int fd;
        b->max = LONG_BODY_MAX;
        b->failed =
            reg_spool_open(r->loop->server->store, &fd, NULL) != 0 || buf_file_open(b, fd) != 0;
    }
}

/* Render the body of @a, indented if that is asked for and it is JSON. False: it does not fit. */
static bool evaluate_render_body(struct request *r,
                                 struct answer *a,
                                 api_render_fn render,
                                 bool json)
{
    evaluate_open_body(r, &a->body);
    if (!json || (!r->loop->server->pretty_always && !api_flag(&r->pub, "pretty"))) {
        r->rendering = a;
        render(&r->pub, &a->body);
        r->rendering = NULL;
    } else {
        struct buf *compact = api_buf(&r->pub);
        evaluate_open_body(r, compact);
        render(&r->pub, compact);
        if (r->pub.type == NULL) {
            response_add_json(r, a, buf_slice(compact));
        } else {
            buf_add_slice(&a->body, buf_slice(compact));
        }
        a->body.failed = a->body.failed || !buf_ok(compact);
        buf_fini(compact);
    }
    if (reg_read_hid(r->pub.reader) && !r->pub.who->anonymous) {
        buf_add_str(&a->head, "X-Consul-Results-Filtered-By-Acls: true\r\n");
    }
    missing_rules_add_to_list(&r->pub, a);
    buf_add_slice(&a->head, buf_slice(&r->extra));
    buf_reset(&r->extra);
    return buf_ok(&a->body);
}

static bool evaluate_filter_spent(const struct request *r)
{
    return r->filter != NULL && filter_is_spent(r->filter);
}

/* The read took too long, or too much. On the loop no client sees this: the read is begun anew on a
 * thread. */
static struct answer *evaluate_refuse_long(const struct request *r)
{
    return evaluate_filter_spent(r)
               ? response_text(
                     400, "The filter is too expensive to evaluate: use fewer or simpler patterns")
               : response_text(500, "The response is too large, or took too long to build");
}

/* The answer to a resource found by @res; the body is rendered inside the caller's bracket. */
static struct answer *evaluate_make_answer(struct request *r,
                                           const struct api_resource *res,
                                           const struct read_options *o)
{
    if ((res->status == 500 && !res->bare) || (res->status == 403 && res->index == 0) ||
        res->failed) {
        return response_failure(r, res->status, res->error);
    }
    if (res->status != 200) {
        struct answer *a = response_text(res->status, res->error);
        a->index = res->index;
        a->own = res->own > 0 ? res->own : res->index;
        if (res->index > 0 && !res->bare) {
            evaluate_add_headers(r, res, a,
                                 o); /* a refusal that did look at the resource, or a 404 */
            missing_rules_add_to_list(&r->pub, a);
        }
        return a;
    }
    const char *type = res->content_type != NULL ? res->content_type
                       : res->raw                ? "text/plain"
                                                 : "application/json";
    struct answer *a = response_new(200, type);
    a->index = res->index;
    a->own = res->own > 0 ? res->own : res->index;
    a->tells_cache =
        ((r->pub.endpoint->flags & API_CACHED) != 0 || res->cached) && api_flag(&r->pub, "cached");
    evaluate_add_headers(r, res, a, o);
    if (res->raw) {
        buf_add_str(&a->head,
                    "Content-Security-Policy: sandbox\r\n"
                    "X-Content-Type-Options: nosniff\r\n");
    }
    bool whole =
        evaluate_render_body(r, a, r->pub.endpoint->render, !res->raw && res->content_type == NULL);
    if (!whole || evaluate_filter_spent(r)) {
        answer_unref(a);
        return evaluate_refuse_long(r);
    }
    if ((r->pub.endpoint->flags & API_ETAG) != 0) {
        etag_add(a);
    }
    return a;
}

/* On the loop an evaluation must be short, and so must be all of one turn together. The longer this
 * turn has lasted, the fewer rows the next evaluation may read: a client that asks for little does
 * not wait for many that ask for much. */
static void evaluate_bound(struct request *r)
{
    if (r->long_read == NULL) {
        const uint64_t late = loop_turn_ms(r->loop) / LOOP_LATE_MS;
        const uint64_t rows = late < 8 ? (uint64_t)LOOP_ROWS_PER_LOOK >> late : 0;
        unsigned cost = api_flag(&r->pub, "filter") ? FILTER_COST : 1;
        reg_read_bound(r->pub.reader, (rows > LOOP_ROWS_LEAST ? rows : LOOP_ROWS_LEAST) / cost);
    }
    api_set_filter(&r->pub, r->filter); /* it may be of an evaluation before this one */
}

/* Find and render in one transaction of the store. *@cut: it would take too long for the loop. */
static struct answer *read_evaluate(struct request *r,
                                    const struct read_aim *aim,
                                    struct api_resource *res,
                                    bool *cut)
{
    struct reg_reader *reader = r->pub.reader;
    struct answer *answer = NULL;
    const size_t extra_len = r->extra.len;
    *res = (struct api_resource){.status = 200};
    reg_read_begin(reader);
    (void)reg_read_as(reader, r->pub.acl);
    evaluate_bound(r);
    if (read_client_admits(r, res) && read_past_go(r, res)) {
        r->pub.endpoint->find(&r->pub, res);
    }
    assert(res->n_watch <= API_WATCH_MAX);
    bool error = res->status != 200 && res->status != 404;
    if (res->index == 0 && !error) {
        res->index = 1; /* 0 would make a client poll without waiting */
    }
    /* An index that is too high: of a time that a restore has undone, or yet to come. */
    bool undone = res->index < aim->above && aim->above < reg_restored_index(reader);
    const uint64_t newest = aim->quiet && res->own > 0 ? res->own : res->index;
    bool news = aim->moved ? res->index != aim->above : newest > aim->above;
    bool wanted = error || aim->above == 0 || res->at_once || news || undone;
    *cut = wanted && res->is_long && r->long_read == NULL;
    if (wanted && !*cut && !reg_read_cut(reader)) {
        answer = evaluate_make_answer(r, res, &r->read);
    }
    *cut = *cut || reg_read_cut(reader);
    reg_read_end(reader);
    if (*cut && r->extra.len > extra_len) {
        r->extra.len = extra_len; /* the next evaluation adds these headers again */
    }
    return answer;
}

struct answer *read_evaluate_on_loop(struct request *r,
                                     struct slice key,
                                     const struct read_aim *aim,
                                     struct api_resource *res,
                                     bool *cut)
{
    r->shared_name = key;
    struct answer *answer = read_evaluate(r, aim, res, cut);
    r->shared_name = slice_of(NULL, 0);
    if (answer != NULL && answer->status != 200 && res->status == 200) {
        *cut = true; /* too long for the loop */
    }
    if (*cut) {
        answer_unref(answer);
        return NULL;
    }
    if (answer != NULL) {
        read_keep(r, key, answer, res);
    }
    return answer;
}

void read_keep(struct request *r,
               struct slice key,
               struct answer *answer,
               const struct api_resource *res)
{
    /* Without a watch key nothing would ever drop it. */
    if (answer->status == 200 && !res->private_body && res->n_watch > 0 && !read_past_asked(r)) {
        answer->metric = measure_request(r->loop->measure, r->pub.endpoint, API_GET);
        answer->subject = read_subject(r);
        answer->is_of_gateway = r->pub.endpoint->demand == DEMAND_ROUTES;
        cache_put(r->loop->cache, read_zone_cache_key(r, key), answer, res);
    }
}

/* A short body needs no file. It is packed here, if its client accepts that. */
static void evaluate_settle_body(struct request *r, struct answer *a)
{
    const bool is_long = a->body.len > ANSWER_LOOP_MAX;
    if (is_long) {
        buf_file_seal(&a->body);
    } else {
        struct buf small = BUF_INIT;
        buf_add_slice(&small, buf_slice(&a->body));
        buf_fini(&a->body);
        a->body = small;
    }
    const bool wanted = r->long_read->wants_gzip && !a->gzip_tried && a->body.len > ANSWER_GZIP_MIN;
    struct gzipper *z = wanted ? gzipper_new() : NULL;
    if (z == NULL) {
        return;
    }
    if (is_long) {
        evaluate_open_body(r, &a->gzip);
    }
    answer_pack(a, z);
    if (is_long && a->gzip.len > 0) {
        buf_file_seal(&a->gzip);
    }
    gzipper_free(z);
}

struct answer *read_evaluate_on_thread(struct request *r,
                                       const struct read_aim *aim,
                                       struct api_resource *res)
{
    bool cut;
    struct answer *answer = read_evaluate(r, aim, res, &cut);
    assert(!cut);
    if (answer != NULL && answer->body.home != NULL) {
        evaluate_settle_body(r, answer);
    }
    return answer;
}

struct answer *read_render(struct request *r, api_render_fn render)
{
    struct api_req *pub = &r->pub;
    struct answer body = {.body = BUF_INIT}; /* its head depends on what is rendered */
    reg_read_begin(pub->reader);
    (void)reg_read_as(pub->reader, pub->acl);
    evaluate_bound(r);
    bool whole = evaluate_render_body(r, &body, render, true) && !reg_read_cut(pub->reader) &&
                 !evaluate_filter_spent(r);
    reg_read_end(pub->reader);
    struct answer *a = NULL;
    if (whole) {
        a = response_new(pub->status != 0 ? pub->status : 200,
                         pub->type != NULL ? pub->type : "application/json");
        buf_add_slice(&a->head, buf_slice(&body.head));
        a->body = body.body;
        body.body = (struct buf)BUF_INIT;
        if (r->long_read != NULL) {
            evaluate_settle_body(r, a);
        }
    } else if (r->long_read != NULL) {
        a = evaluate_refuse_long(r);
    }
    buf_fini(&body.head);
    buf_fini(&body.body);
    return a;
}
