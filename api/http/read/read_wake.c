/* Parked reads: evaluated again when something they depend on has changed, answered when there is
 * news or when their time is up. A bounded number of each in one turn of the loop. */
#include <stdio.h>
#include <string.h>

#include "api/http/read/channel.h"
#include "api/http/read/long_read.h"
#include "api/http/read/read.h"
#include "api/http/read/read_options.h"
#include "api/http/read/read_zone.h"
#include "api/http/request/authorize.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "registry/history/history.h"

/* The name of a group may have the client before the target (API_BY_CLIENT): @r comes from there.
 * Returns the target. */
static struct slice parked_from_client(struct request *r, struct slice name)
{
    const char *path = memchr(name.p, '/', name.len); /* an address has none, a target begins so */
    size_t n = path == NULL ? 0 : (size_t)(path - name.p);
    r->has_client = access_address_parse(slice_of(name.p, n), r->client);
    return slice_of(name.p + n, name.len - n);
}

/* A request like those that wait in @g, with the rights of @who. NULL without memory. */
static struct request *parked_reopen(struct api_loop *a, const struct group *g, struct acl_who *who)
{
    struct request *r = request_new(a, NULL);
    if (r != NULL) {
        struct slice target = read_zone_restore(r, group_key(g));
        if (who != NULL) {
            target = slice_of(target.p + AUTHORIZE_VIEW, target.len - AUTHORIZE_VIEW);
            r->pub.who = acl_who_ref(who);
            r->pub.acl = who->acl;
        }
        request_reopen(r, parked_from_client(r, target));
        /* What the client had seen, and would wait, does not matter any more: and of an index that
         * was given twice ("index=1&%69ndex=x") the one that was not looked at may be left. */
        (void)read_options_parse(r, &r->read);
        r->read.index = 0;
        read_settle_level(a, &r->read);
    }
    return r;
}

/* Gateways that wait in @g are about to be told of the change @index. Its time is that of the
 * server that led then. */
static void parked_measure(struct api_loop *a, uint64_t index)
{
    reg_read_begin(a->reader);
    const int64_t ms = reg_time_of(a->reader, index);
    reg_read_end(a->reader);
    const int64_t ago_ns = clock_wall_ns() - ms * 1000000;
    if (ms != 0) { /* it is remembered */
        measure_told(a->measure, ago_ns > 0 ? (uint64_t)ago_ns : 0);
    }
}

/* @g was evaluated again: wake those for whom @answer is news. As in Consul, what was missing and
 * still is has none, though something near it has changed. */
static void on_parked_evaluated(struct request *r,
                                struct group *g,
                                struct answer *answer,
                                const struct api_resource *res)
{
    bool error = res->status != 200 && res->status != 404;
    bool back = res->index < group_index(g); /* a restore: everybody must know */
    if (r->pub.endpoint->demand == DEMAND_ROUTES && answer != NULL && res->index > group_index(g)) {
        parked_measure(r->loop, res->index);
    }
    group_subscribe(g, res);
    if (!res->missing || !group_missing(g) || back || group_owes(g)) {
        group_set(g, res->index, answer, error || back || read_is_unordered(r));
    }
    group_set_missing(g, res->missing);
    request_close(r);
}

static void on_parked_long_read(struct request *r, int status)
{
    const struct long_read_result *result = r->op.read;
    (void)status;
    on_parked_evaluated(r, result->group, result->answer, &result->res);
    group_back(result->group); /* it finds out itself whether the group was touched */
}

/* Something that @g depends on has changed: evaluate its read again. */
static void parked_evaluate(struct api_loop *a, struct group *g)
{
    static const struct wait_type long_read = {.resume = on_parked_long_read};
    struct request *r = parked_reopen(a, g, group_who(g));
    if (r == NULL) {
        return; /* its waiters run out of time at worst */
    }
    struct read_aim aim = {.above = group_owes(g) ? 0 : group_index(g), .moved = true};
    struct api_resource res;
    bool cut;
    struct answer *answer = read_evaluate_on_loop(r, group_key(g), &aim, &res, &cut);
    if (cut) {
        group_subscribe(g, &res);
        group_away(g);
        long_read_begin(r, api_copy(&r->pub, group_key(g)), g, &aim, &long_read);
        return;
    }
    on_parked_evaluated(r, g, answer, &res);
    answer_unref(answer);
}

/* The rights that @w's client has now go to *@now; NULL if ACLs are off. *@same: it may see what it
 * could see when it began to wait. False: its token is no longer valid, or ACLs were off then and
 * are on now, so that the client must ask anew. */
static bool parked_recheck_rights(struct api_loop *a,
                                  struct waiter *w,
                                  struct acl_who **now,
                                  bool *same)
{
    *now = NULL;
    *same = true;
    if (w->who == NULL) {
        *same = !waiter_exchange(w)->wait_without_acls || !loop_has_acls(a);
        return *same;
    }
    bool any = acl_book_again(a->book, w->who, authorize_now_ns(a), now) == 0;
    *same = any && (*now)->view == w->who->view;
    return any;
}

static void parked_resume(struct api_loop *a, struct exchange *x, struct request *r)
{
    x->request = r;
    r->exchange = x;
    x->ops->waits(x, false);
    /* On a client agent, the evaluation decides: read_client.h. */
    if (a->server->client == NULL && read_needs_leader(r) && !loop_moment(a)->known_leader) {
        request_fail(r, 500, "No cluster leader");
    } else if (r->pub.who == NULL || authorize_endpoint(r)) {
        read_answer_or_park(r);
    }
}

/* Returns the cached answer of @g, unless the server has lost the leader or become too stale since
 * the query came. */
static struct answer *parked_find_cached(struct api_loop *a, const struct group *g)
{
    if (a->server->client != NULL) {
        return NULL; /* the service may have left the cache of records */
    }
    struct answer *answer = read_zone_find_cached(a, group_key(g));
    if (answer == NULL || !answer->meta || a->stopping) {
        return answer;
    }
    const bool valid =
        answer->stale ? !read_is_too_stale(a, answer->max_stale_ns) : loop_moment(a)->known_leader;
    return valid ? answer : NULL;
}

/* Answer a parked query whose time is up, with what there is now. */
static void parked_answer_overdue(struct api_loop *a, struct waiter *w)
{
    struct exchange *x = waiter_exchange(w);
    struct group *g = w->group;
    struct acl_who *who;
    bool same;
    bool still = parked_recheck_rights(a, w, &who, &same);
    group_pin(g);
    waiter_unpark(w);
    struct answer *answer = same ? parked_find_cached(a, g) : NULL;
    answer = answer != NULL && !a->stopping && read_lacks_gzip(x, answer) ? NULL : answer;
    struct request *r = answer == NULL && still ? parked_reopen(a, g, who) : NULL;
    if (answer != NULL) {
        exchange_answer(x, answer, false);
    } else if (r != NULL) {
        parked_resume(a, x, r);
    } else {
        answer = still ? response_text(503, "Out of memory")
                       : response_text(403, "ACL not found");
        exchange_answer(x, answer, false);
        answer_unref(answer);
    }
    acl_who_unref(who);
    group_unpin(g);
}

static bool parked_may_the_same(void *arg, struct waiter *w)
{
    struct api_loop *a = arg;
    return w->who == NULL ? !waiter_exchange(w)->wait_without_acls || !loop_has_acls(a)
                          : acl_book_holds(a->book, w->who, authorize_now_ns(a));
}

void read_recheck_rights(struct api_loop *a)
{
    if (a->book != NULL && acl_book_moved(a->book)) {
        blocking_hurry(a->blocking, parked_may_the_same, a);
        channels_recheck_rights(a);
    }
}

/* Returns false if the index of @w turned out to be unknown in this cluster. */
static bool parked_index_may_be_valid(void *arg, struct waiter *w)
{
    struct api_loop *a = arg;
    struct exchange *x = waiter_exchange(w);
    if (x->wait_checks_ahead == 0) {
        return true;
    }
    if (--x->wait_checks_ahead > 0) {
        a->has_waiters_ahead = true;
        return true;
    }
    /* The store may have passed a foreign index meanwhile, so only an exact match is trusted. */
    return w->index == group_index(w->group);
}

void read_recheck_ahead(struct api_loop *a)
{
    if (!a->has_waiters_ahead || !loop_moment(a)->known_leader ||
        loop_moment(a)->last_contact_ms >= REG_STALL_MS) {
        return;
    }
    a->has_waiters_ahead = false;
    blocking_hurry(a->blocking, parked_index_may_be_valid, a);
}

static bool parked_stop_waiting(void *arg, struct waiter *w)
{
    (void)arg;
    (void)w;
    return false;
}

void read_recheck_leader(struct api_loop *a)
{
    const uint64_t now_ms = uv_now(a->uv);
    if (a->server->client != NULL ||
        reg_proposer_status(a->server->proposer).contact.state == REG_CONTACT_OK) {
        a->leader_missing_at_ms = 0;
    } else if (a->leader_missing_at_ms == 0) {
        a->leader_missing_at_ms = now_ms;
    } else if (now_ms - a->leader_missing_at_ms >= reg_hold_limit_ms(a->server->hold_ms)) {
        a->leader_missing_at_ms = now_ms;
        blocking_hurry(a->blocking, parked_stop_waiting, NULL);
    }
}

/* False while so many answers wait to be sent that no further group may be evaluated. */
static bool parked_has_memory(const struct api_loop *a)
{
    return blocking_answer_bytes(a->blocking) <= client_memory_burst(&a->client_memory);
}

void read_wake_turn(struct api_loop *a)
{
    loop_sync(a);
    read_recheck_rights(a);
    struct group *g;
    for (int i = 0; i < LOOP_LOOKS_PER_TURN && parked_has_memory(a) &&
                    (g = blocking_take_dirty(a->blocking)) != NULL;
         i++) {
        parked_evaluate(a, g);
        group_unpin(g);
    }
    loop_sync(a);
    uint64_t now_ms = uv_now(a->uv);
    for (int i = 0; i < LOOP_LOOKS_PER_TURN && parked_has_memory(a) &&
                    (g = blocking_take_signalled(a->blocking, now_ms)) != NULL;
         i++) {
        parked_evaluate(a, g);
        group_unpin(g);
    }
    const uint64_t held_max = a->client_memory.bytes + client_memory_burst(&a->client_memory);
    for (int i = 0; i < LOOP_WAKES_PER_TURN && a->client_memory.bytes <= held_max; i++) {
        struct answer *answer;
        /* First the overdue ones: the rights of their clients may have changed, so that the answer
         * for the others of their group is not for them. */
        struct waiter *w = blocking_due(a->blocking, now_ms);
        if (w != NULL) {
            parked_answer_overdue(a, w);
        } else if ((w = blocking_take_woken(a->blocking, &answer)) != NULL) {
            log_debug("agent.http", "Blocking query woken: index=%llu",
                      (unsigned long long)answer->index);
            exchange_answer(waiter_exchange(w), answer, false);
            answer_unref(answer);
        } else {
            break;
        }
    }
}

void read_wake_all(struct api_loop *a)
{
    struct waiter *w;
    while ((w = blocking_due(a->blocking, UINT64_MAX)) != NULL) {
        parked_answer_overdue(a, w);
    }
}
