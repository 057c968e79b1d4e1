/* How: equal reads share a name: their target without index and wait. A read asks, in this order:
 *
 *   1. the read barrier (api/http/request/read_barrier.h), unless it takes a stale answer;
 *   2. the cache: is there an answer under this name that the client does not know?
 *   3. the parked reads of this name: are they up to date? Then it parks without touching the
 * store;
 *   4. the store (api/http/read/read_evaluate.h). Without news the connection is parked.
 *
 * No wake-up is lost: a group subscribes after its evaluation, then the loop takes in once more
 * what has changed. A commit between the two marks the group, and it is evaluated again. */
#include "api/http/read/read.h"

#include <assert.h>
#include <stdio.h>

#include "api/http/read/cache.h"
#include "api/http/read/long_read.h"
#include "api/http/read/read_client.h"
#include "api/http/read/read_demand.h"
#include "api/http/read/read_lookups.h"
#include "api/http/read/read_options.h"
#include "api/http/read/read_zone.h"
#include "api/http/request/authorize.h"
#include "api/http/target.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "registry/query/visibility.h"

enum {
    WAIT_JITTER = 16,
    NEW_PERMISSIONS_WAIT_NS = 1000000000,
    FOREIGN_WAIT_MS = 5000 /* limits the rate of a client that keeps its index of another cluster */
};

/* ---- answers that are kept ---- */

/* Is @index news for a client that knows @above? */
static bool read_has_news(const struct request *r, uint64_t index, uint64_t above)
{
    return read_is_unordered(r) ? index != above : index > above;
}

bool read_is_too_stale(struct api_loop *a, int64_t max_stale_ns)
{
    return !read_barrier_filled(a) ||
           (max_stale_ns > 0 && loop_moment(a)->last_contact_ms > (uint64_t)max_stale_ns / 1000000);
}

/* May @answer go out to who knows @above? Mere signals need room (api/http/read/blocking.h), and
 * take it.
 */
static bool read_may_tell(struct request *r, const struct answer *answer, uint64_t above)
{
    struct api_loop *a = r->loop;
    if (above == 0 || answer->own == 0 || answer->own > above || read_is_unordered(r)) {
        return true;
    }
    if (!blocking_has_room(a->blocking, uv_now(a->uv))) {
        return false;
    }
    blocking_take_room(a->blocking, uv_now(a->uv), 1);
    return true;
}

/* May @kept go out without a question to the leader? */
static bool read_kept_may_go(struct api_loop *a, const struct answer *kept)
{
    if (!kept->meta) {
        return true; /* this server's own matter */
    }
    return kept->stale ? !read_is_too_stale(a, kept->max_stale_ns)
                       : read_barrier_open(a, kept->consistent);
}

/* The answer that is kept under @head's target for clients with the sender's rights; the accessor
 * of the sender's own token goes to @accessor. Unusual requests take the long way. */
static struct answer *read_find_for_sender(struct api_loop *a,
                                           const struct http_head *head,
                                           char accessor[UUID_LEN + 1])
{
    char name[AUTHORIZE_VIEW + 1024];
    struct acl_who *who;
    struct slice target = head->target;
    const struct slice secret = authorize_token(head->fields, head->n_fields);
    if (target.len > sizeof name - AUTHORIZE_VIEW ||
        memmem(target.p, target.len, "token", 5) != NULL ||
        measure_token_lookup(a->measure, a->book, secret, authorize_now_ns(a), &who) != 0) {
        return NULL;
    }
    authorize_view(who, name);
    if (secret.len > 0 && !who->anonymous) {
        memcpy(accessor, who->accessor, UUID_LEN + 1);
    }
    acl_who_unref(who);
    memcpy(name + AUTHORIZE_VIEW, target.p, target.len);
    return cache_find(a->cache, slice_of(name, AUTHORIZE_VIEW + target.len));
}

struct answer *read_cached(struct api_loop *a,
                           const struct http_head *head,
                           const struct exchange *x)
{
    char accessor[UUID_LEN + 1] = "";
    loop_sync(a);
    if (a->may_follow_consul && !slice_starts(head->target, SLICE_LIT("/v1/health/")) &&
        !slice_starts(head->target, SLICE_LIT("/v1/catalog/"))) {
        return NULL;
    }
    struct answer *answer = loop_has_acls(a) ? read_find_for_sender(a, head, accessor)
                                             : cache_find(a->cache, head->target);
    /* Only the request's own path reads the headers with which a tunnel identifies the caller. */
    if (answer == NULL || !read_kept_may_go(a, answer) || read_lacks_gzip(x, answer) ||
        (a->opts.tunnels && answer->subject != 0)) {
        return NULL;
    }
    /* An open read barrier speaks of the store as it is now: what came since the look must be seen
     * too. */
    if (reg_reader_seen(a->reader) != reg_published_index(a->server->store)) {
        return NULL;
    }
    read_count_kept(a, answer, head, x->client, accessor);
    return answer;
}

/* The answer that is kept under @key, if it is as fresh or as stale as @o asks for. */
static struct answer *read_find_kept(struct request *r,
                                     struct slice key,
                                     const struct read_options *o)
{
    struct answer *kept = read_zone_find_cached(r->loop, key);
    if (kept != NULL && (!read_client_admits_cached(r) || read_lacks_gzip(r->exchange, kept))) {
        return NULL;
    }
    /* With max_stale one target may have answers of two levels. */
    return kept != NULL && kept->meta && kept->stale != o->stale ? NULL : kept;
}

void read_settle_level(struct api_loop *a, struct read_options *o)
{
    o->stale = o->stale && !read_is_too_stale(a, o->max_stale_ns);
    if (loop_is_disconnected(a)) {
        (void)read_client_downgrade(a, o); /* otherwise the read barrier rejects it */
    }
}

static bool read_has(const struct request *r, unsigned flag)
{
    const unsigned flags = r->pub.endpoint->flags;
    return (flags & flag) != 0 || ((flags & API_BY_HOST) != 0 && r->loop->server->lists_by_host);
}

/* Makes @view specific to one token. A gateway configuration also depends on the token's previous
 * rights (api/gateways/route_access.h), so tokens with equal rights cannot share it. */
static void read_view_of_token(const struct acl_who *who, char view[AUTHORIZE_VIEW])
{
    const uint64_t own = hash64(hash64_mix(who->view), slice_str(who->accessor)) | 1ULL << 63;
    memcpy(view, &own, AUTHORIZE_VIEW);
}

static struct slice read_shared_name(struct request *r)
{
    struct buf *key = api_buf(&r->pub);
    if (r->pub.who != NULL) {
        char view[AUTHORIZE_VIEW];
        authorize_view(r->pub.who, view);
        if (r->pub.endpoint->demand == DEMAND_ROUTES &&
            !reg_instances_are_all_visible(r->pub.acl)) {
            read_view_of_token(r->pub.who, view);
        }
        buf_add(key, view, sizeof view);
    }
    if (read_has(r, API_BY_CLIENT)) {
        buf_add_slice(key, api_client(&r->pub));
    }
    buf_add_slice(key, r->raw_path);
    target_shared_query(r->raw_query, r->pub.who != NULL, key);
    read_zone_add_suffix(r, key);
    return buf_slice(key);
}

/* ---- parking ---- */

/* Returns true if this loop has noticed new permissions of @who in this second or the previous one.
 * They do not advance the index, so a client that was between two queries has missed them. */
static bool read_has_new_permissions(struct api_loop *a, const struct acl_who *who)
{
    if (who == NULL || who->changed_ns == 0) {
        return false;
    }
    const int64_t age_s = loop_moment(a)->wall_s - who->changed_ns / 1000000000;
    return age_s == 0 || age_s == 1;
}

static uint64_t read_wait_deadline(struct api_loop *a, int64_t wait_ns, const struct acl_who *who)
{
    const struct api_server *s = a->server;
    int64_t ns = wait_ns <= 0 ? s->settings.wait_default_ns : wait_ns;
    ns = ns > s->settings.wait_max_ns ? s->settings.wait_max_ns : ns;
    if (ns > NEW_PERMISSIONS_WAIT_NS && read_has_new_permissions(a, who)) {
        ns = NEW_PERMISSIONS_WAIT_NS;
    }
    ns += (int64_t)rng_below(&a->rng, (uint64_t)ns / WAIT_JITTER + 1);
    if (who != NULL && who->expires_ns != 0 && who->expires_ns - authorize_now_ns(a) < ns) {
        ns = who->expires_ns - authorize_now_ns(a); /* then it may see nothing any more */
    }
    return uv_now(a->uv) + (uint64_t)ns / 1000000;
}

enum read_index_origin read_index_origin(struct request *r, uint64_t index)
{
    struct api_loop *a = r->loop;
    if (read_is_unordered(r) || index <= reg_published_index(a->server->store)) {
        return READ_INDEX_KNOWN;
    }
    const bool current = !r->read.stale || r->read.caught_up || read_barrier_open(a, false);
    return current ? READ_INDEX_FOREIGN : READ_INDEX_AHEAD;
}

/* Make the connection of @r wait in @g, and free @r. */
static void read_park(struct request *r, struct group *g, const struct read_options *o)
{
    struct exchange *x = r->exchange;
    assert(x != NULL);
    const enum read_index_origin origin =
        o->index <= group_index(g) ? READ_INDEX_KNOWN : read_index_origin(r, o->index);
    uint64_t index = o->index;
    uint64_t deadline_ms = read_wait_deadline(r->loop, o->wait_ns, r->pub.who);
    if (origin == READ_INDEX_FOREIGN) {
        /* The next change wakes it. It may have missed a change already, so the wait is short. */
        const uint64_t soon_ms = uv_now(r->loop->uv) + FOREIGN_WAIT_MS;
        deadline_ms = soon_ms < deadline_ms ? soon_ms : deadline_ms;
        index = group_index(g);
    }
    if (r->pub.who != NULL && !authorize_holds(r)) {
        deadline_ms = 0; /* read_recheck_rights() may have run before @r became a waiter */
    }
    waiter_park(g, &x->waiter, index, deadline_ms);
    x->request = NULL;
    x->ops->waits(x, true);
    log_debug("agent.http", "Blocking query started waiting: index=%llu",
              (unsigned long long)o->index);
    request_audit(r, 0, SLICE_LIT(""));
    x->waiter.who = r->pub.who;
    x->wait_needs_servers = read_client_needs_servers(r);
    x->wait_without_acls = r->pub.acl == NULL;
    x->wait_checks_ahead = origin == READ_INDEX_AHEAD ? READ_AHEAD_CHECKS : 0;
    r->loop->has_waiters_ahead = r->loop->has_waiters_ahead || origin == READ_INDEX_AHEAD;
    r->pub.who = NULL;
    request_close(r);
}

/* The store has no news: park in @g, which is pinned. @touched: by now there may be some. */
static void read_park_after_evaluation(struct request *r,
                                       struct group *g,
                                       const struct api_resource *res,
                                       bool touched)
{
    struct api_loop *a = r->loop;
    struct read_options o = r->read;
    uint32_t touches = group_touches(g);
    if (group_index(g) == 0) {
        group_subscribe(g, res);
        group_set(g, res->index, NULL, false);
        group_set_missing(g, res->missing);
    }
    bool owed = !read_is_unordered(r) && res->own > 0 && res->index > o.index;
    read_park(r, g, &o);
    if (touched || group_touches(g) != touches) {
        group_mark(g);
    } else if (owed) {
        group_owe(g);
    }
    loop_sync(a);
}

static void on_long_read(struct request *r, int status)
{
    const struct long_read_result *result = r->op.read;
    (void)status;
    if (read_client_forward(r, &result->res)) {
        return;
    }
    if (result->answer != NULL) {
        request_respond(r, answer_ref(result->answer));
    } else if (r->exchange != NULL) {
        read_park_after_evaluation(r, result->group, &result->res, result->touched);
    }
}

void read_answer_or_park(struct request *r)
{
    static const struct wait_type long_read = {.resume = on_long_read};
    struct api_loop *a = r->loop;
    struct read_options *o = &r->read;
    struct slice key = read_shared_name(r);
    if (a->stopping) {
        o->index = 0; /* it passed the read barrier after read_wake_all(): nothing would wake it */
    }
    loop_sync(a);
    struct answer *kept = read_find_kept(r, key, o);
    if (kept != NULL && (o->index == 0 || read_has_news(r, kept->index, o->index)) &&
        read_may_tell(r, kept, o->index)) {
        request_respond(r, answer_ref(kept));
        return;
    }
    struct group *g = o->index > 0 ? group_find(a->blocking, key) : NULL;
    if (g != NULL && !group_dirty(g) && group_index(g) == o->index) {
        read_park(r, g, o);
        return;
    }
    struct read_aim aim = {.above = o->index,
                           .moved = read_is_unordered(r),
                           .quiet = !blocking_has_room(a->blocking, uv_now(a->uv))};
    if (long_read_join(r, key, &aim, &long_read)) {
        return;
    }
    struct api_resource res;
    bool cut;
    struct answer *answer = read_evaluate_on_loop(r, key, &aim, &res, &cut);
    if (read_client_forward(r, &res)) {
        answer_unref(answer);
        return;
    }
    if (answer != NULL) {
        (void)read_may_tell(r, answer, o->index); /* there was room */
        request_respond(r, answer);
        return;
    }
    g = group_get(a->blocking, key);
    if (g == NULL) {
        request_reject(r, 503, "Too many blocking queries");
        return;
    }
    group_set_who(g, r->pub.who);
    if (cut) {
        if (group_index(g) == 0) {
            group_subscribe(g, &res);
        }
        long_read_begin(r, res.private_body ? slice_of(NULL, 0) : key, g, &aim, &long_read);
    } else {
        read_park_after_evaluation(r, g, &res, false);
    }
    group_unpin(g);
}

static void on_read_barrier(struct request *r, int status)
{
    (void)status;
    if (loop_is_disconnected(r->loop)) {
        (void)read_client_downgrade(r->loop, &r->read); /* otherwise the evaluation rejects it */
    }
    read_answer_or_park(r);
}

/* A client agent that has lost its servers may serve the read as a stale one. */
static void on_read_barrier_failed(struct request *r, int status)
{
    const bool lost_servers = status != E_FULL || loop_is_disconnected(r->loop);
    if (!lost_servers || !read_client_downgrade(r->loop, &r->read)) {
        read_barrier_refuse(r, status);
    } else if (authorize_again(r)) {
        read_answer_or_park(r);
    }
}

static void on_read_barrier_tried(struct request *r, int status)
{
    r->read.caught_up = status == 0; /* otherwise the store is as fresh as it can be */
    if (status == 0 || read_barrier_enforce_leader(r)) {
        read_answer_or_park(r);
    }
}

/* Returns true if @r, which also works without a leader, now waits at the read barrier. */
static bool read_tries_barrier(struct request *r)
{
    static const struct wait_type type = {.resume = on_read_barrier_tried,
                                          .cancel = request_dequeue,
                                          .reauthorize = true,
                                          .ends_without_leader = true};
    struct api_loop *a = r->loop;
    const bool owned = read_has(r, API_CLUSTER_OWNED) && a->server->cluster_owned;
    /* The leader settles whether an index above the store's is from this cluster. */
    const bool ahead = r->read.index != 0 && loop_moment(a)->last_contact_ms < REG_STALL_MS &&
                       read_index_origin(r, r->read.index) == READ_INDEX_AHEAD;
    const bool events = read_has(r, API_UNORDERED) && !r->read.consistent;
    const bool tries =
        owned ? read_barrier_expects_leader(a) : (ahead || events) && loop_moment(a)->known_leader;
    return tries && !read_barrier_open(a, false) && read_barrier_try(r, false, &type) == 0;
}

bool read_needs_leader(const struct request *r)
{
    return !r->read.stale && (r->read.consistent || (r->pub.endpoint->flags & API_META) != 0);
}

static void read_pass_barrier(struct request *r)
{
    static const struct wait_type type = {.resume = on_read_barrier,
                                          .fail = on_read_barrier_failed,
                                          .cancel = request_dequeue,
                                          .reauthorize = true};
    const struct read_options *o = &r->read;
    if (read_tries_barrier(r)) {
        return;
    }
    if (!read_needs_leader(r) || read_barrier_open(r->loop, o->consistent)) {
        read_answer_or_park(r);
    } else {
        read_barrier_wait(r, o->consistent, &type);
    }
}

void read_run(struct request *r)
{
    struct read_options *o = &r->read;
    const char *error = read_options_parse(r, o);
    if (error != NULL) {
        request_reject(r, 400, error);
        return;
    }
    read_settle_level(r->loop, o);
    read_count(r);
    if (!read_lookups_wait(r, read_pass_barrier)) {
        read_pass_barrier(r);
    }
}

/* ---- calls that read ---- */

/* Parses the consistency mode into @o. A call does not block, but Consul validates ?index and ?wait
 * too. Returns false if it has rejected @r. */
static bool read_parse_mode(struct request *r, struct read_options *o)
{
    struct read_options unused = {.index = 0};
    *o = unused;
    const char *error = read_options_level(r, o);
    error = error != NULL ? error : read_options_wait(r, &unused);
    if (error != NULL) {
        request_reject(r, 400, error);
    }
    return error == NULL;
}

bool api_check_read_options(struct api_req *r)
{
    struct read_options unused;
    return read_parse_mode(request_of(r), &unused);
}

void api_await_read(struct api_req *pub, api_call_fn then)
{
    struct request *r = request_of(pub);
    if (!read_parse_mode(r, &r->read)) {
        return;
    }
    read_settle_level(r->loop, &r->read);
    if (r->read.stale) {
        then(pub);
    } else {
        api_await_fresh(pub, r->read.consistent, then);
    }
}
