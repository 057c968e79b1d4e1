/* A response of listeners, routes or clusters has all the requested names, because a client deletes
 * a listener or cluster that is missing. A response of assignments has only the changed ones, in
 * the order of their changes. The list of subscriptions is that of the client's targets. */
#include "api/xds/subscription.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/hash.h"
#include "registry/core/store.h"

enum {
    BATCH_SIZE = 256 * 1024, /* a response of this size gets no further assignment */
    COPY_MAX = 4 * 1024,     /* a larger body is shared, and ends its response */
    ROUTE_TYPES = 1U << XDS_LISTENER | 1U << XDS_ROUTES
};

struct subscription {
    struct xds_client_target listed;
    struct xds_subscriptions *all;
    struct hash_node node;
    struct xds_watcher watcher; /* it has no source if the target is denied */
    unsigned types;             /* a bit for each type that the client wants */
    uint64_t last_request;      /* that has named it */
    struct list in_outdated;
    bool is_sent; /* the client has an assignment from this stream, with @sent_hash */
    uint64_t sent_hash;
    struct xds_route route; /* of the last assignment that the source has had */
    unsigned n_retained;    /* the most clusters of a route, if the client retains omitted ones */
    char name[];
};

#define EACH_TARGET(link, all)                                                                  \
    for (struct list * (link) = (all)->client->targets.next; (link) != &(all)->client->targets; \
         (link) = (link)->next)

static struct subscription *subscription_of(struct list *link)
{
    return container_of(link, struct subscription, listed.link);
}

static struct xds_target subscription_target(const struct subscription *subscription)
{
    const char *datacenter = subscription->all->context->server->datacenter;
    return xds_target_parse(subscription->listed.name, slice_str(datacenter));
}

static struct slice subscription_service(const struct subscription *subscription)
{
    return subscription->listed.service;
}

static bool subscription_is_denied(const struct subscription *subscription)
{
    return subscription->listed.state == XDS_TARGET_DENIED;
}

/* Returns true if the first assignment of a resumed stream would remove the client's instances only
 * because its token has lost their nodes. Later ones are sent: the permissions of a stream never
 * change, so they result from the removal of an instance that the token could see. */
static bool subscription_is_withheld(const struct subscription *subscription)
{
    if (subscription->is_sent || !subscription->all->is_resumed) {
        return false;
    }
    const struct xds_assignment *assignment = xds_watcher_assignment(&subscription->watcher);
    return assignment != NULL && assignment->is_hidden;
}

/* Returns true if the client learns that its token hides instances. As in a health query, an
 * anonymous caller does not. */
static bool subscription_reveals_filter(const struct subscription *subscription,
                                        const struct xds_assignment *assignment)
{
    const struct acl_who *who = subscription->all->access->who;
    return assignment->is_filtered && who != NULL && !who->anonymous;
}

/* Returns a hash of the body that the client gets for @assignment. */
static uint64_t subscription_body_hash(const struct subscription *subscription,
                                       const struct xds_assignment *assignment)
{
    return assignment->hash + (subscription_reveals_filter(subscription, assignment) ? 1 : 0);
}

static bool subscription_is_outdated(const struct subscription *subscription)
{
    if ((subscription->types & 1U << XDS_ASSIGNMENT) == 0) {
        return false;
    }
    if (subscription_is_denied(subscription)) {
        return !subscription->is_sent && !subscription->all->is_resumed;
    }
    const struct xds_assignment *assignment = xds_watcher_assignment(&subscription->watcher);
    return assignment != NULL && !subscription_is_withheld(subscription) &&
           (!subscription->is_sent ||
            subscription_body_hash(subscription, assignment) != subscription->sent_hash);
}

/* Adopts the route of the current assignment. Returns true if the client needs it. */
static bool subscription_update_route(struct subscription *subscription)
{
    const struct xds_assignment *assignment = xds_watcher_assignment(&subscription->watcher);
    if (assignment == NULL ||
        memcmp(&assignment->route, &subscription->route, sizeof subscription->route) == 0) {
        return false;
    }
    subscription->route = assignment->route;
    while (subscription->all->retains_localities && subscription->n_retained < SPLIT_GROUPS_MAX &&
           subscription->route.weights[subscription->n_retained] > 0) {
        subscription->n_retained++;
    }
    subscription->all->outdated_types |= subscription->types & ROUTE_TYPES;
    return (subscription->types & ROUTE_TYPES) != 0;
}

/* Keeps @subscription in the list of outdated ones exactly while it is outdated. */
static void subscription_review(struct subscription *subscription)
{
    if (!subscription_is_outdated(subscription)) {
        list_remove(&subscription->in_outdated);
    } else if (list_empty(&subscription->in_outdated)) {
        list_push(&subscription->all->outdated, &subscription->in_outdated);
    }
}

static void subscription_on_change(struct xds_watcher *watcher)
{
    struct subscription *subscription = container_of(watcher, struct subscription, watcher);
    subscription_review(subscription);
    if (subscription_update_route(subscription) || !subscription->is_sent ||
        !list_empty(&subscription->in_outdated) || xds_watcher_assignment(watcher) == NULL) {
        subscription->all->changed(subscription->all);
    }
}

/* ---- adding and removing ---- */

static void subscription_count_lookup(const struct subscription *subscription)
{
    const struct xds_subscriptions *all = subscription->all;
    const struct slice service = subscription_service(subscription);
    const struct acl_who *who = all->access->who;
    const bool has_token = all->access->has_own_token && who != NULL && !who->anonymous;
    if (subscription_is_denied(subscription) || service.len == 0 ||
        subscription_target(subscription).cluster > 0) {
        return;
    }
    demand_count(all->context->reader,
                 &(struct demand_read){.subject = demand_subject(DEMAND_SERVICE, service),
                                       .service = service,
                                       .address = all->client->address,
                                       .accessor = has_token ? who->accessor : NULL,
                                       .node = all->context->server->node,
                                       .way = DEMAND_XDS,
                                       .origin = DEMAND_FROM_CLIENT,
                                       .now_s = clock_wall_ns() / INT64_C(1000000000)});
}

static int subscription_watch(struct subscription *subscription, struct errmsg *e)
{
    struct xds_subscriptions *all = subscription->all;
    const struct xds_target target = subscription_target(subscription);
    int rc = 0;
    subscription->watcher.changed = subscription_on_change;
    subscription->watcher.zone = all->zone;
    subscription->watcher.listener = all->listener;
    if (xds_access_allows(all->access->who, target.service, NULL)) {
        rc = xds_watcher_start(&subscription->watcher, all->context, target, all->access->who);
    } else {
        subscription->listed.state = XDS_TARGET_DENIED;
    }
    if (rc != 0) {
        return err_set(e, rc, "This agent has no memory for further xDS targets; use another");
    }
    (void)subscription_update_route(subscription); /* the stream is about to send */
    subscription_review(subscription);
    return 0;
}

static uint64_t subscription_hash(const struct xds_subscriptions *all, struct slice name)
{
    return hash64(all->context->seed, name);
}

static struct subscription *subscription_by_name(struct xds_subscriptions *all, struct slice name)
{
    const uint64_t hash = subscription_hash(all, name);
    HASH_TABLE_MATCHES(node, &all->by_name, hash) {
        struct subscription *subscription = container_of(node, struct subscription, node);
        if (slice_eq(subscription->listed.name, name)) {
            return subscription;
        }
    }
    return NULL;
}

static int subscription_add(struct subscription **out,
                            struct xds_subscriptions *all,
                            struct slice name,
                            struct errmsg *e)
{
    struct subscription *subscription = calloc(1, sizeof *subscription + name.len);
    if (subscription == NULL) {
        (void)err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    memcpy(subscription->name, name.p, name.len);
    subscription->listed.name = slice_of(subscription->name, name.len);
    subscription->all = all;
    subscription->listed.service = subscription_target(subscription).service;
    list_init(&subscription->in_outdated);
    const int rc = xds_client_add_target(all->client, &subscription->listed, e);
    if (rc != 0) {
        free(subscription);
        return rc;
    }
    hash_table_insert(&all->by_name, &subscription->node, subscription_hash(all, name));
    *out = subscription;
    return all->client->is_admitted ? subscription_watch(subscription, e) : 0;
}

static void subscription_free(struct subscription *subscription)
{
    xds_watcher_stop(&subscription->watcher);
    list_remove(&subscription->in_outdated);
    hash_table_remove(&subscription->all->by_name, &subscription->node);
    xds_client_remove_target(subscription->all->client, &subscription->listed);
    free(subscription);
}

static void subscription_want(struct subscription *subscription, enum xds_type type)
{
    if ((subscription->types & 1U << type) != 0) {
        return;
    }
    subscription->types |= 1U << type;
    if (type == XDS_ASSIGNMENT) {
        subscription->is_sent = false;
        subscription_review(subscription);
    } else {
        subscription->all->outdated_types |= 1U << type;
    }
}

/* Removes @type from the subscriptions that the last request did not name. */
static void subscriptions_sweep(struct xds_subscriptions *all, enum xds_type type)
{
    struct list *next;
    for (struct list *link = all->client->targets.next; link != &all->client->targets;
         link = next) {
        struct subscription *subscription = subscription_of(link);
        next = link->next;
        if (subscription->last_request == all->n_requests) {
            continue;
        }
        subscription->types &= ~(1U << type);
        if (subscription->types == 0) {
            subscription_free(subscription);
            all->changed(all); /* it may have been the last usable target */
        } else {
            subscription_review(subscription);
        }
    }
}

int xds_subscriptions_update(struct xds_subscriptions *all,
                             enum xds_type type,
                             const struct xds_request *request,
                             struct errmsg *e)
{
    struct rd names = rd_of(request->message);
    struct slice name;
    bool has_new_names = false;
    all->n_requests++;
    while (xds_request_next_name(&names, &name)) {
        struct subscription *subscription = subscription_by_name(all, name);
        has_new_names = has_new_names || subscription == NULL;
        if (subscription != NULL) {
            subscription->last_request = all->n_requests;
            subscription_want(subscription, type);
        }
    }
    subscriptions_sweep(all, type); /* first, so that the removed names leave room */
    if (request->n_names == 0) {
        all->outdated_types &= ~(1U << type);
    }
    if (!has_new_names) {
        return 0;
    }
    all->changed(all);
    reg_reader_sync(all->context->reader);
    for (names = rd_of(request->message); xds_request_next_name(&names, &name);) {
        struct subscription *subscription = subscription_by_name(all, name);
        const int rc = subscription == NULL ? subscription_add(&subscription, all, name, e) : 0;
        if (rc != 0) {
            return rc;
        }
        subscription_want(subscription, type);
    }
    return 0;
}

int xds_subscriptions_start(struct xds_subscriptions *all, struct errmsg *e)
{
    EACH_TARGET(link, all) {
        const int rc = subscription_watch(subscription_of(link), e);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

void xds_subscriptions_init(struct xds_subscriptions *all)
{
    list_init(&all->outdated);
}

void xds_subscriptions_fini(struct xds_subscriptions *all)
{
    struct list *next;
    for (struct list *link = all->client->targets.next; link != &all->client->targets;
         link = next) {
        next = link->next;
        subscription_free(subscription_of(link));
    }
    hash_table_fini(&all->by_name);
}

/* ---- the state of the targets ---- */

bool xds_subscriptions_can_serve(const struct xds_subscriptions *all)
{
    EACH_TARGET(link, all) {
        const struct subscription *subscription = subscription_of(link);
        if (xds_watcher_assignment(&subscription->watcher) != NULL &&
            !subscription_is_withheld(subscription)) {
            return true;
        }
    }
    return false;
}

/* Implements xds_subscriptions_find_denial() for one target. */
static bool subscription_find_denial(const struct subscription *subscription,
                                     const struct acl_who *who,
                                     struct buf *denial)
{
    const struct slice service = subscription_service(subscription);
    if (!xds_access_allows(who, service, denial)) {
        return true;
    }
    /* The assignment says nothing about other permissions than those of the stream. */
    const struct xds_assignment *assignment = xds_watcher_assignment(&subscription->watcher);
    if (who != subscription->all->access->who || assignment == NULL || !assignment->is_hidden) {
        return false;
    }
    xds_access_explain_hidden(who, service, denial);
    return true;
}

enum grpc_status xds_subscriptions_error(const struct xds_subscriptions *all, struct buf *cause)
{
    const struct subscription *subscription = NULL;
    EACH_TARGET(link, all) {
        subscription = subscription_of(link);
        if (!subscription_is_denied(subscription) && !subscription_is_withheld(subscription) &&
            !xds_watcher_has_failed(&subscription->watcher)) {
            return GRPC_OK;
        }
    }
    if (subscription == NULL) {
        return GRPC_OK;
    }
    return subscription_find_denial(subscription, all->access->who, cause)
               ? GRPC_PERMISSION_DENIED
               : xds_watcher_error(&subscription->watcher, cause);
}

const struct xds_client_target *xds_subscriptions_find_denial(const struct xds_subscriptions *all,
                                                              const struct acl_who *who,
                                                              struct buf *denial)
{
    EACH_TARGET(link, all) {
        if (subscription_find_denial(subscription_of(link), who, denial)) {
            return &subscription_of(link)->listed;
        }
    }
    return NULL;
}

void xds_subscriptions_count_lookups(const struct xds_subscriptions *all)
{
    EACH_TARGET(link, all) {
        subscription_count_lookup(subscription_of(link));
    }
}

/* ---- responses ---- */

/* Returns true if a source is about to supply a route. The first calls must not precede it. */
static bool subscriptions_await_route(const struct xds_subscriptions *all, enum xds_type type)
{
    EACH_TARGET(link, all) {
        const struct subscription *subscription = subscription_of(link);
        const struct xds_watcher *watcher = &subscription->watcher;
        if ((subscription->types & ROUTE_TYPES & 1U << type) != 0 && watcher->source != NULL &&
            xds_watcher_assignment(watcher) == NULL && !xds_watcher_has_failed(watcher)) {
            return true;
        }
    }
    return false;
}

bool xds_subscriptions_are_outdated(const struct xds_subscriptions *all, enum xds_type type)
{
    if (type == XDS_ASSIGNMENT) {
        return !list_empty(&all->outdated);
    }
    return (all->outdated_types & 1U << type) != 0 && !subscriptions_await_route(all, type);
}

static void subscription_encode_failure(const struct subscription *subscription,
                                        struct slice reason,
                                        struct slice vacancies,
                                        struct buf *out)
{
    struct buf body = BUF_INIT;
    xds_body_add_failure(&body, reason);
    buf_add_slice(&body, vacancies);
    xds_response_add_assignment(out, subscription->listed.name, body.len);
    buf_add_slice(out, buf_slice(&body));
    out->failed = out->failed || !buf_ok(&body);
    buf_fini(&body);
}

static void subscription_encode_filtered(const struct subscription *subscription,
                                         struct slice vacancies,
                                         struct buf *out)
{
    const struct slice service = subscription_service(subscription);
    struct buf reason = BUF_INIT;
    buf_printf(&reason,
               "no healthy instance of the service '%.*s' that the token may read: its node rules "
               "hide instances",
               SLICE_ARGS(service));
    subscription_encode_failure(subscription, buf_slice(&reason), vacancies, out);
    buf_fini(&reason);
}

/* Returns the body if it is too large for a copy. */
static struct answer *subscription_encode_assignment(struct subscription *subscription,
                                                     struct buf *out)
{
    subscription->is_sent = true;
    if (subscription_is_denied(subscription)) {
        subscription->all->has_new_denial = true;
        subscription_encode_failure(subscription,
                                    SLICE_LIT("no healthy instance that the token may read"),
                                    SLICE_LIT(""), out);
        return NULL;
    }
    const struct xds_assignment *assignment = xds_watcher_assignment(&subscription->watcher);
    const struct slice body = buf_slice(&assignment->shared->body);
    const struct slice vacancies =
        subscription->all->retains_localities ? buf_slice(&assignment->vacancies) : SLICE_LIT("");
    subscription->sent_hash = subscription_body_hash(subscription, assignment);
    subscription->all->has_new_denial |= assignment->is_hidden;
    if (subscription->listed.state != XDS_TARGET_SERVED) {
        subscription_count_lookup(subscription); /* a client agent counts only a cached service */
    }
    atomic_store_explicit(&subscription->listed.n_endpoints, assignment->n_endpoints,
                          memory_order_relaxed);
    atomic_store_explicit(&subscription->listed.state, XDS_TARGET_SERVED, memory_order_relaxed);
    if (subscription_reveals_filter(subscription, assignment)) {
        subscription_encode_filtered(subscription, vacancies, out);
        return NULL;
    }
    xds_response_add_assignment(out, subscription->listed.name, vacancies.len + body.len);
    buf_add_slice(out, vacancies);
    if (body.len > COPY_MAX) {
        return assignment->shared;
    }
    buf_add_slice(out, body);
    return NULL;
}

struct answer *xds_subscriptions_encode(struct xds_subscriptions *all,
                                        enum xds_type type,
                                        struct buf *out)
{
    if (type != XDS_ASSIGNMENT) {
        all->outdated_types &= ~(1U << type);
        EACH_TARGET(link, all) {
            const struct subscription *each = subscription_of(link);
            if ((each->types & 1U << type) != 0) {
                xds_response_add(out, type, each->listed.name, &each->route, each->n_retained);
            }
        }
        return NULL;
    }
    const size_t start = out->len;
    struct answer *tail = NULL;
    while (tail == NULL && out->len - start < BATCH_SIZE && !list_empty(&all->outdated)) {
        tail = subscription_encode_assignment(
            container_of(list_pop(&all->outdated), struct subscription, in_outdated), out);
    }
    return tail;
}
