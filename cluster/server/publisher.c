/* The subscribers, and the schedule of the publisher.
 *
 * A pass publishes the groups that have changed, and verifies permissions after a change of the
 * ACLs. It runs in batches, between which the loop serves its connections. */
#include "cluster/server/publisher.h"

#include <assert.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/vector.h"
#include "cluster/server/publisher_private.h"
#include "registry/catalog/service_names.h"
#include "registry/snapshot/snapshot.h"

enum {
    ABRIDGED_FEATURE_VERSION = 16, /* of the first agents that accept abridged records */
    NS_PER_MS = 1000000,
    PASS_INTERVAL_MS = 20,
    PASS_PAUSE_FACTOR = 3, /* after a long pass, so that passes use a quarter of the thread */
    PASS_PAUSE_MAX_MS = 250,
    BATCH_NS = 5 * NS_PER_MS,
    /* Bytes queued for one agent. Beyond them, changed services are later sent in full. */
    BACKLOG_MAX = 1024 * 1024,
    /* Of one server. Beyond them, agents forward their lookups instead of caching them. */
    SUBSCRIPTIONS_TOTAL_MAX = 1000000
};

/* ---- permissions ---- */

static void publisher_distrust_rights(struct publisher *publisher)
{
    publisher->acl_generation++;
    list_splice(&publisher->unverified, &publisher->authorized);
    publisher_schedule(publisher);
}

static void publisher_on_acl_change(struct reg_sub *sub)
{
    publisher_distrust_rights(container_of(sub, struct publisher_watch, sub)->publisher);
}

static void publisher_on_expiry(uv_timer_t *timer)
{
    struct publisher *publisher = timer->data;
    publisher->expiry_ns = INT64_MAX;
    publisher_distrust_rights(publisher);
}

static void subscriber_resolve_rights(struct subscriber *subscriber)
{
    struct publisher *publisher = subscriber->publisher;
    if (subscriber->acl_generation == publisher->acl_generation) {
        return;
    }
    subscriber->acl_generation = publisher->acl_generation;
    if (publisher_rights_resolve(&subscriber->rights, publisher->options.tokens)) {
        subscriber->rights_changed = true;
    }
    const int64_t expiry_ns = publisher_rights_expiry_ns(&subscriber->rights);
    if (expiry_ns < publisher->expiry_ns) {
        const int64_t wait_ms = MAX(expiry_ns - clock_wall_ns(), 0) / NS_PER_MS + 1;
        publisher->expiry_ns = expiry_ns;
        (void)uv_timer_start(&publisher->expiry_timer, publisher_on_expiry, (uint64_t)wait_ms, 0);
    }
}

bool subscriber_may_read(struct subscriber *subscriber, const struct reg_export *records)
{
    subscriber_resolve_rights(subscriber);
    return (records->kind == REG_CACHE_NODE &&
            slice_ieq(records->name, buf_slice(&subscriber->node))) ||
           publisher_rights_allow(&subscriber->rights, records);
}

/* Ends the subscriptions that the agent's tokens no longer allow. */
static void subscriber_verify(struct subscriber *subscriber)
{
    list_remove(&subscriber->link);
    list_push(&subscriber->publisher->authorized, &subscriber->link);
    subscriber_resolve_rights(subscriber);
    if (!subscriber->rights_changed) {
        return;
    }
    subscriber->rights_changed = false;
    struct list *next;
    for (struct list *link = subscriber->subscriptions.next; link != &subscriber->subscriptions;
         link = next) {
        next = link->next;
        struct subscription *subscription = container_of(link, struct subscription, in_subscriber);
        struct publisher_group *group = subscription->group;
        if (!subscriber_may_read(subscriber, &group->records)) {
            subscription_end(subscription, REG_DENIAL_PERMISSION);
            publisher_group_release(group);
        }
    }
}

/* ---- passes ---- */

static void publisher_on_pass(uv_timer_t *timer)
{
    struct publisher *publisher = timer->data;
    const uint64_t start_ns = clock_mono_ns();
    if (list_empty(&publisher->due)) {
        list_splice(&publisher->due, &publisher->changed);
    }
    /* The two kinds of work alternate, so that neither can delay the other for long. */
    while ((!list_empty(&publisher->due) || !list_empty(&publisher->unverified)) &&
           clock_mono_ns() - start_ns < BATCH_NS) {
        struct list *link = list_pop(&publisher->unverified);
        if (link != NULL) {
            subscriber_verify(container_of(link, struct subscriber, link));
        }
        if (!list_empty(&publisher->due)) {
            publisher_group_publish(container_of(publisher->due.next, struct publisher_group, link),
                                    NULL);
        }
    }
    publisher->pass_ns += clock_mono_ns() - start_ns;
    uint64_t pause_ms = 1;
    if (list_empty(&publisher->due)) {
        pause_ms = PASS_PAUSE_FACTOR * publisher->pass_ns / NS_PER_MS;
        pause_ms = MIN(MAX(pause_ms, PASS_INTERVAL_MS), PASS_PAUSE_MAX_MS);
        publisher->pass_ns = 0;
    }
    uv_update_time(publisher->options.loop);
    publisher->next_pass_ms = uv_now(publisher->options.loop) + pause_ms;
    (void)uv_timer_stop(timer); /* a change during this batch may have started it */
    publisher_schedule(publisher);
}

void publisher_schedule(struct publisher *publisher)
{
    const bool idle = list_empty(&publisher->changed) && list_empty(&publisher->due) &&
                      list_empty(&publisher->unverified);
    if (idle || uv_is_active((uv_handle_t *)&publisher->pass_timer)) {
        return;
    }
    const uint64_t now_ms = uv_now(publisher->options.loop);
    const uint64_t wait_ms = MAX(publisher->next_pass_ms, now_ms) - now_ms;
    (void)uv_timer_start(&publisher->pass_timer, publisher_on_pass, wait_ms, 0);
}

/* ---- the publisher ---- */

struct publisher *publisher_new(const struct publisher_options *options)
{
    struct publisher *publisher = calloc(1, sizeof *publisher);
    if (publisher == NULL) {
        return NULL;
    }
    publisher->options = *options;
    publisher->acl_generation = 1;
    publisher->expiry_ns = INT64_MAX;
    list_init(&publisher->changed);
    list_init(&publisher->due);
    list_init(&publisher->authorized);
    list_init(&publisher->unverified);
    for (unsigned i = 0; i < ACL_WATCHES; i++) {
        publisher->acl_watches[i].sub.touched = publisher_on_acl_change;
        publisher->acl_watches[i].publisher = publisher;
        list_init(&publisher->acl_watches[i].sub.link);
    }
    (void)uv_timer_init(options->loop, &publisher->pass_timer); /* neither can fail */
    (void)uv_timer_init(options->loop, &publisher->expiry_timer);
    publisher->pass_timer.data = publisher;
    publisher->expiry_timer.data = publisher;
    publisher->open_handles = 2;
    return publisher;
}

static void publisher_on_closed(uv_handle_t *handle)
{
    struct publisher *publisher = handle->data;
    if (--publisher->open_handles == 0) {
        free(publisher);
    }
}

void publisher_close(struct publisher *publisher)
{
    assert(publisher->n_subscribers == 0);
    uv_close((uv_handle_t *)&publisher->pass_timer, publisher_on_closed);
    uv_close((uv_handle_t *)&publisher->expiry_timer, publisher_on_closed);
}

/* The ACLs are watched only while there are subscribers, so that other servers are not woken. */
static void publisher_watch_acls(struct publisher *publisher, bool enable)
{
    static const enum reg_watch_kind kinds[ACL_WATCHES] = {REG_W_ACL_TOKENS, REG_W_ACL_POLICIES,
                                                           REG_W_ACL_ROLES};
    struct reg_watch *table = reg_reader_watch(publisher->options.reader);
    for (unsigned i = 0; i < ACL_WATCHES; i++) {
        struct reg_sub *sub = &publisher->acl_watches[i].sub;
        if (enable) {
            (void)reg_watch_add(table, sub, kinds[i], slice_of(NULL, 0)); /* it cannot fail */
        } else {
            reg_watch_remove(table, sub);
        }
    }
}

/* Marks the groups that the commits up to now have changed. */
static void publisher_sync(struct publisher *publisher)
{
    struct reg_reader *reader = publisher->options.reader;
    if (reg_reader_seen(reader) != reg_published_index(publisher->options.store)) {
        reg_reader_sync(reader);
    }
}

/* ---- subscriptions ---- */

bool subscriber_has_room(struct subscriber *subscriber, enum reg_update_status status)
{
    const size_t backlog = subscriber->output.backlog(subscriber->owner);
    if (backlog <= BACKLOG_MAX) {
        return true;
    }
    /* Changes may follow a large complete update. Otherwise each change would repeat it. */
    return status == REG_UPDATE_CHANGES && backlog <= BACKLOG_MAX + subscriber->complete_bytes;
}

/* Sends @update, which has no items, with the store's indexes. */
static void subscriber_send_header(struct subscriber *subscriber, struct reg_update update)
{
    const struct publisher *publisher = subscriber->publisher;
    struct buf payload = BUF_INIT;
    update.store_index = publisher->store_index;
    update.restored_index = publisher->restored_index;
    update.rules = reg_feature_version(publisher->options.store);
    reg_update_encode(&payload, &update);
    /* Without memory the payload is cut short, and the agent connects again. */
    subscriber->output.send(subscriber->owner, buf_slice(&payload));
    buf_fini(&payload);
}

/* Some lookups report the higher of a service's index and a table-wide one. The latter may be sent
 * only after all changes below it, or blocking queries would miss them. */
static void subscriber_send_wide_indexes(struct subscriber *subscriber,
                                         const struct reg_wide_indexes *wide)
{
    if (subscriber->system_hash == 0 || memcmp(&subscriber->wide, wide, sizeof *wide) == 0) {
        return;
    }
    subscriber->wide = *wide;
    subscriber_send_header(subscriber, (struct reg_update){.kind = REG_CACHE_SYSTEM,
                                                           .status = REG_UPDATE_UNCHANGED,
                                                           .hash = subscriber->system_hash,
                                                           .wide = *wide});
}

static void subscriber_deny(struct subscriber *subscriber,
                            const struct reg_export *records,
                            uint8_t denial)
{
    subscriber_send_header(subscriber, (struct reg_update){.kind = (uint8_t)records->kind,
                                                           .status = REG_UPDATE_DENIED,
                                                           .name = records->name,
                                                           .denial = denial});
}

void subscription_end(struct subscription *subscription, uint8_t denial)
{
    struct subscriber *subscriber = subscription->subscriber;
    if (denial != 0) {
        subscriber_deny(subscriber, &subscription->group->records, denial);
    }
    if (subscription->group->records.kind == REG_CACHE_SYSTEM) {
        subscriber->system_hash = 0;
    }
    list_remove(&subscription->in_subscriber);
    list_remove(&subscription->in_group);
    list_remove(&subscription->in_pending);
    subscriber->n_subscriptions--;
    subscriber->publisher->n_subscriptions--;
    free(subscription);
}

static void subscription_cancel(struct subscription *subscription)
{
    struct publisher_group *group = subscription->group;
    subscription_end(subscription, 0);
    publisher_group_release(group);
}

/* Searches the lists of both owners in step, so the shorter list limits the time. */
static struct subscription *subscription_find(struct subscriber *subscriber,
                                              struct publisher_group *group)
{
    struct list *own = subscriber->subscriptions.next;
    struct list *shared = group->subscriptions.next;
    for (; own != &subscriber->subscriptions && shared != &group->subscriptions;
         own = own->next, shared = shared->next) {
        struct subscription *subscription = container_of(own, struct subscription, in_subscriber);
        if (subscription->group == group) {
            return subscription;
        }
        subscription = container_of(shared, struct subscription, in_group);
        if (subscription->subscriber == subscriber) {
            return subscription;
        }
    }
    return NULL;
}

static struct subscription *subscription_new(struct subscriber *subscriber,
                                             struct publisher_group *group)
{
    struct subscription *subscription = calloc(1, sizeof *subscription);
    if (subscription == NULL) {
        return NULL;
    }
    subscription->subscriber = subscriber;
    subscription->group = group;
    list_push(&subscriber->subscriptions, &subscription->in_subscriber);
    list_push(&group->subscriptions, &subscription->in_group);
    list_init(&subscription->in_pending);
    subscriber->n_subscriptions++;
    subscriber->publisher->n_subscriptions++;
    return subscription;
}

/* Returns why @subscriber cannot add a subscription to @name, or 0. */
static uint8_t subscriber_denial(struct subscriber *subscriber, const struct reg_export *name)
{
    const bool essential =
        name->kind == REG_CACHE_SYSTEM ||
        (name->kind == REG_CACHE_NODE && slice_ieq(name->name, buf_slice(&subscriber->node)));
    if (!essential && (subscriber->n_subscriptions >= REG_SUBSCRIPTIONS_MAX ||
                       subscriber->publisher->n_subscriptions >= SUBSCRIPTIONS_TOTAL_MAX)) {
        return REG_DENIAL_LIMIT;
    }
    if (name->kind == REG_CACHE_SERVICE && publisher_is_oversized(subscriber, name->name)) {
        return REG_DENIAL_SIZE;
    }
    return subscriber_may_read(subscriber, name) ? 0 : REG_DENIAL_PERMISSION;
}

/* Adds a subscription to @request's name, whose @group may be NULL. *@out is NULL after a denial.
 */
static int subscriber_add(struct subscriber *subscriber,
                          const struct reg_subscribe *request,
                          struct publisher_group *group,
                          struct subscription **out)
{
    const struct reg_export name = {.kind = request->kind, .name = request->name};
    const uint8_t denial = subscriber_denial(subscriber, &name);
    *out = NULL;
    if (denial != 0) {
        subscriber_deny(subscriber, &name, denial);
        return 0;
    }
    if (group == NULL) {
        group = publisher_group_new(subscriber->publisher, request->kind, request->name);
    }
    if (group == NULL) {
        return E_NOMEM;
    }
    *out = subscription_new(subscriber, group);
    publisher_group_release(group);
    return *out != NULL ? 0 : E_NOMEM;
}

int subscriber_on_frame(struct subscriber *subscriber, uint8_t type, struct slice payload)
{
    struct reg_subscribe request;
    if ((type != AGENT_SUBSCRIBE && type != AGENT_UNSUBSCRIBE) ||
        reg_subscribe_decode(payload, &request) != 0) {
        return E_PROTO;
    }
    publisher_sync(subscriber->publisher);
    struct publisher_group *group =
        publisher_group_find(subscriber->publisher, request.kind, request.name);
    struct subscription *subscription = group != NULL ? subscription_find(subscriber, group) : NULL;
    if (type == AGENT_UNSUBSCRIBE) {
        if (subscription != NULL) {
            subscription_cancel(subscription);
        }
        return 0;
    }
    const int rc =
        subscription == NULL ? subscriber_add(subscriber, &request, group, &subscription) : 0;
    if (subscription == NULL) {
        return rc;
    }
    subscription->hash = request.hash;
    list_remove(&subscription->in_pending);
    list_push(&subscriber->pending, &subscription->in_pending);
    subscriber_resume(subscriber);
    if (subscriber->saw_lost_writes && request.kind == REG_CACHE_SYSTEM) {
        /* The agent's table-wide indexes would hide the next changes. It ignores zeros. */
        subscriber_send_wide_indexes(subscriber, &(struct reg_wide_indexes){1, 1, 1});
    }
    return 0;
}

/* ---- subscribers ---- */

struct subscriber *subscriber_new(struct publisher *publisher,
                                  const struct agent_hello *hello,
                                  const struct subscriber_output *output,
                                  void *owner)
{
    struct subscriber *subscriber = calloc(1, sizeof *subscriber);
    if (subscriber == NULL) {
        return NULL;
    }
    subscriber->publisher = publisher;
    subscriber->output = *output;
    subscriber->owner = owner;
    subscriber->accepts_abridged = hello->feature_version >= ABRIDGED_FEATURE_VERSION;
    subscriber->saw_lost_writes =
        hello->highest_index > reg_published_index(publisher->options.store);
    list_init(&subscriber->subscriptions);
    list_init(&subscriber->pending);
    list_push(&publisher->authorized, &subscriber->link);
    if (publisher->n_subscribers++ == 0) {
        publisher_watch_acls(publisher, true);
    }
    buf_add_slice(&subscriber->node, hello->node.name);
    publisher_rights_set(&subscriber->rights, &hello->tokens);
    if (!buf_ok(&subscriber->node) || !buf_ok(&subscriber->rights.secrets)) {
        subscriber_free(subscriber);
        return NULL;
    }
    return subscriber;
}

void subscriber_free(struct subscriber *subscriber)
{
    if (subscriber == NULL) {
        return;
    }
    struct list *next;
    for (struct list *link = subscriber->subscriptions.next; link != &subscriber->subscriptions;
         link = next) {
        next = link->next;
        subscription_cancel(container_of(link, struct subscription, in_subscriber));
    }
    if (--subscriber->publisher->n_subscribers == 0) {
        publisher_watch_acls(subscriber->publisher, false);
    }
    list_remove(&subscriber->link);
    publisher_rights_fini(&subscriber->rights);
    buf_fini(&subscriber->node);
    free(subscriber);
}

void subscriber_set_tokens(struct subscriber *subscriber, const struct agent_tokens *tokens)
{
    publisher_sync(subscriber->publisher);
    publisher_rights_set(&subscriber->rights, tokens);
    subscriber->acl_generation = 0;
    subscriber_verify(subscriber);
}

void subscriber_resume(struct subscriber *subscriber)
{
    publisher_sync(subscriber->publisher);
    while (!list_empty(&subscriber->pending) &&
           subscriber_has_room(subscriber, REG_UPDATE_COMPLETE)) {
        struct subscription *subscription =
            container_of(subscriber->pending.next, struct subscription, in_pending);
        publisher_group_publish(subscription->group, subscription);
    }
}

/* Reads the table-wide indexes, unless the store is ahead of the changes that were announced. */
static void publisher_read_wide_indexes(struct publisher *publisher)
{
    struct reg_reader *reader = publisher->options.reader;
    if (publisher->wide_read_at == reg_reader_seen(reader)) {
        return;
    }
    reg_read_begin(reader);
    if (reg_read_index(reader) == reg_reader_seen(reader)) {
        publisher->wide_read_at = reg_read_index(reader);
        publisher->store_index = MAX(publisher->store_index, publisher->wide_read_at);
        publisher->restored_index = reg_restored_index(reader);
        publisher->wide.nodes = reg_index(reader, REG_W_NODES, slice_of(NULL, 0));
        publisher->wide.instances = reg_index(reader, REG_W_INSTANCES, slice_of(NULL, 0));
        publisher->wide.checks = reg_index(reader, REG_W_CHECKS, slice_of(NULL, 0));
    }
    reg_read_end(reader);
}

static void subscriber_publish_changed(struct subscriber *subscriber)
{
    struct list *next;
    for (struct list *link = subscriber->subscriptions.next; link != &subscriber->subscriptions;
         link = next) {
        next = link->next;
        struct subscription *subscription = container_of(link, struct subscription, in_subscriber);
        if (!list_empty(&subscription->group->link) && list_empty(&subscription->in_pending)) {
            publisher_group_publish(subscription->group, NULL);
        }
    }
}

bool subscriber_flush(struct subscriber *subscriber)
{
    struct publisher *publisher = subscriber->publisher;
    publisher_sync(publisher);
    publisher_read_wide_indexes(publisher);
    subscriber_verify(subscriber);
    if (!list_empty(&publisher->changed) || !list_empty(&publisher->due)) {
        subscriber_publish_changed(subscriber);
    }
    subscriber_resume(subscriber);
    if (!list_empty(&subscriber->pending)) {
        return false;
    }
    subscriber_send_wide_indexes(subscriber, &publisher->wide);
    return true;
}
