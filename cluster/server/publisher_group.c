/* The subscription groups. One reading of the store serves all subscribers of a name. */
#include <search.h>
#include <stdlib.h>

#include "base/vector.h"
#include "cluster/server/publisher_private.h"
#include "registry/catalog/service_names.h"
#include "registry/snapshot/snapshot.h"

enum {
    RETAINED_BYTES_MIN = 32 * 1024,
    OVERSIZED_MS = 60 * 1000,
    ABRIDGE_ABOVE_BYTES = 8 * 1024 * 1024, /* of a service's records */
    RESTORE_BELOW_BYTES = 6 * 1024 * 1024,
    ITEMS_BYTES_MAX = 15 * 1024 * 1024, /* one frame; only abridged records may need more */
    HEADER_BYTES_MAX = 4096
};

static int publisher_group_order(const void *a, const void *b)
{
    const struct reg_export *x = a;
    const struct reg_export *y = b;
    if (x->kind != y->kind) {
        return x->kind < y->kind ? -1 : 1;
    }
    return reg_cache_name_order(x->kind, x->name, y->name);
}

static void publisher_group_on_change(struct reg_sub *sub)
{
    struct publisher_group *group = container_of(sub, struct publisher_watch, sub)->group;
    if (list_empty(&group->link)) {
        /* Nodes come first, so that an agent adopts a change of its own instance before the
         * service's index announces that change. */
        struct list *changed = &group->publisher->changed;
        list_push(group->records.kind == REG_CACHE_NODE ? changed->next : changed, &group->link);
        publisher_schedule(group->publisher);
    }
}

static void publisher_group_watch(struct publisher_group *group,
                                  unsigned slot,
                                  enum reg_watch_kind kind,
                                  struct slice name)
{
    struct reg_watch *table = reg_reader_watch(group->publisher->options.reader);
    reg_watch_remove(table, &group->watches[slot].sub);
    (void)reg_watch_add(table, &group->watches[slot].sub, kind, name); /* it cannot fail */
}

/* Watches the token of the last reading. Any new token may be one that is still missing. */
static void publisher_group_watch_token(struct publisher_group *group)
{
    const struct slice accessor = buf_slice(&group->records.accessor);
    publisher_group_watch(group, 0, accessor.len > 0 ? REG_W_ACL_TOKEN : REG_W_ACL_TOKENS,
                          accessor);
}

static void publisher_group_watch_detached(struct publisher_group *group)
{
    struct reg_watch *table = reg_reader_watch(group->publisher->options.reader);
    if (group->records.has_detached_checks) {
        publisher_group_watch(group, 2, REG_W_CHECKS, slice_of(NULL, 0));
        publisher_group_watch(group, 3, REG_W_NODES, slice_of(NULL, 0));
    } else {
        reg_watch_remove(table, &group->watches[2].sub);
        reg_watch_remove(table, &group->watches[3].sub);
    }
}

static bool publisher_group_has_acls(const struct publisher_group *group)
{
    return group->records.kind == REG_CACHE_SYSTEM || group->records.kind == REG_CACHE_TOKEN;
}

static void publisher_group_start_watches(struct publisher_group *group)
{
    const struct slice name = group->records.name;
    for (unsigned i = 0; i < GROUP_WATCHES; i++) {
        group->watches[i].sub.touched = publisher_group_on_change;
        group->watches[i].group = group;
        list_init(&group->watches[i].sub.link);
    }
    if (publisher_group_has_acls(group)) {
        publisher_group_watch_token(group);
        publisher_group_watch(group, 1, REG_W_ACL_POLICIES, slice_of(NULL, 0));
        publisher_group_watch(group, 2, REG_W_ACL_ROLES, slice_of(NULL, 0));
    } else if (group->records.kind == REG_CACHE_SERVICE) {
        publisher_group_watch(group, 0, REG_W_SERVICE, name);
        publisher_group_watch(group, 1, REG_W_SERVICE_CHECKS, name);
    } else {
        publisher_group_watch(group, 0, REG_W_NODE, name);
        publisher_group_watch(group, 1, REG_W_NODE_CHECKS, name);
    }
}

struct publisher_group *publisher_group_find(struct publisher *publisher,
                                             enum reg_cache_kind kind,
                                             struct slice name)
{
    const struct reg_export key = {.kind = kind, .name = name};
    struct publisher_group **found = tfind(&key, &publisher->groups, publisher_group_order);
    return found != NULL ? *found : NULL;
}

struct publisher_group *publisher_group_new(struct publisher *publisher,
                                            enum reg_cache_kind kind,
                                            struct slice name)
{
    struct publisher_group *group = calloc(1, sizeof *group + name.len);
    if (group == NULL) {
        return NULL;
    }
    if (name.len > 0) {
        memcpy(group->name, name.p, name.len);
    }
    group->records = (struct reg_export){.kind = kind, .name = slice_of(group->name, name.len)};
    if (tsearch(group, &publisher->groups, publisher_group_order) == NULL) {
        free(group);
        return NULL;
    }
    group->publisher = publisher;
    list_init(&group->subscriptions);
    list_init(&group->link);
    publisher_group_start_watches(group);
    return group;
}

static void publisher_group_discard_complete(struct publisher_group *group)
{
    for (unsigned i = 0; i < RETAINED_GROUPS; i++) {
        if (group->publisher->retained[i] == group) {
            group->publisher->retained[i] = NULL;
        }
    }
    buf_fini(&group->complete);
}

/* Keeps the group's complete items for further subscribers if they are costly to read. */
static void publisher_group_retain_complete(struct publisher_group *group)
{
    struct publisher *publisher = group->publisher;
    if (!buf_ok(&group->complete) || group->complete.len < RETAINED_BYTES_MIN) {
        buf_fini(&group->complete);
        return;
    }
    struct publisher_group **slot = &publisher->retained[publisher->next_retained];
    publisher->next_retained = (publisher->next_retained + 1) % RETAINED_GROUPS;
    if (*slot != NULL) {
        publisher_group_discard_complete(*slot);
    }
    *slot = group;
}

bool publisher_is_oversized(const struct subscriber *subscriber, struct slice service)
{
    const struct publisher *publisher = subscriber->publisher;
    const uint64_t key = reg_watch_key(REG_W_SERVICE, service);
    const struct oversized_service *slot = &publisher->oversized[key % OVERSIZED_SLOTS];
    return slot->key == key && uv_now(publisher->options.loop) < slot->until_ms &&
           !(slot->fits_abridged && subscriber->accepts_abridged);
}

static void publisher_group_note_oversized(const struct publisher_group *group, bool fits_abridged)
{
    struct publisher *publisher = group->publisher;
    const uint64_t key = reg_watch_key(REG_W_SERVICE, group->records.name);
    if (group->records.kind == REG_CACHE_SERVICE) {
        publisher->oversized[key % OVERSIZED_SLOTS] = (struct oversized_service){
            key, uv_now(publisher->options.loop) + OVERSIZED_MS, fits_abridged};
    }
}

void publisher_group_release(struct publisher_group *group)
{
    if (!list_empty(&group->subscriptions)) {
        return;
    }
    struct publisher *publisher = group->publisher;
    for (unsigned i = 0; i < GROUP_WATCHES; i++) {
        reg_watch_remove(reg_reader_watch(publisher->options.reader), &group->watches[i].sub);
    }
    list_remove(&group->link);
    (void)tdelete(group, &publisher->groups, publisher_group_order); /* it is in the tree */
    publisher_group_discard_complete(group);
    reg_export_fini(&group->records);
    free(group);
}

/* ---- publishing ---- */

/* The results of one reading. A failed buffer means that the items were too large. */
struct group_reading {
    struct buf changes;
    bool changed;
    bool replaces; /* the subscribers need all records, and not only the changes */
};

static int publisher_group_read(struct publisher_group *group,
                                bool wants_complete,
                                struct group_reading *out)
{
    struct publisher *publisher = group->publisher;
    struct reg_reader *reader = publisher->options.reader;
    struct reg_export *records = &group->records;
    const uint64_t hash = records->hash;
    const uint64_t checks_index = records->checks_index;
    const bool had_detached_checks = records->has_detached_checks;
    const bool has_acls = publisher_group_has_acls(group);
    out->changes.max =
        records->is_abridged ? REG_UPDATE_SIZE_MAX - HEADER_BYTES_MAX : ITEMS_BYTES_MAX;
    publisher_group_discard_complete(group);
    group->complete.max = out->changes.max;
    list_remove(&group->link);

    reg_read_begin(reader);
    publisher->store_index = MAX(publisher->store_index, reg_read_index(reader));
    publisher->restored_index = reg_restored_index(reader);
    const int rc = reg_export_read(records, reader, has_acls || hash == 0 ? NULL : &out->changes,
                                   has_acls || wants_complete ? &group->complete : NULL);
    reg_read_end(reader);

    out->changed =
        records->hash != hash || records->checks_index != checks_index || out->changes.len > 0;
    /* A commit since the reading has not woken the reader for a new watch, so it is synced. */
    if (has_acls && out->changed) {
        publisher_group_watch_token(group);
        reg_reader_sync(reader);
    } else if (records->kind == REG_CACHE_SERVICE &&
               records->has_detached_checks != had_detached_checks) {
        publisher_group_watch_detached(group);
        reg_reader_sync(reader);
    }
    return rc;
}

/* Reads the group, and again if the size of a service has crossed the limit for its outputs. */
static int publisher_group_read_fitting(struct publisher_group *group,
                                        bool wants_complete,
                                        struct group_reading *out)
{
    struct reg_export *records = &group->records;
    const int rc = publisher_group_read(group, wants_complete, out);
    const size_t limit = records->is_abridged ? RESTORE_BELOW_BYTES : ABRIDGE_ABOVE_BYTES;
    if (rc != 0 || records->kind != REG_CACHE_SERVICE ||
        records->is_abridged == (records->full_size > limit)) {
        return rc;
    }
    records->is_abridged = !records->is_abridged;
    out->replaces = true;
    return publisher_group_read(group, true, out);
}

static struct reg_update publisher_group_header(const struct publisher_group *group,
                                                enum reg_update_status status)
{
    const struct publisher *publisher = group->publisher;
    return (struct reg_update){.kind = (uint8_t)group->records.kind,
                               .status = (uint8_t)status,
                               .denial = group->records.is_abridged ? REG_DENIAL_SIZE : 0,
                               .name = group->records.name,
                               .store_index = publisher->store_index,
                               .restored_index = publisher->restored_index,
                               .rules = reg_feature_version(publisher->options.store),
                               .hash = group->records.hash,
                               .index = group->records.index,
                               .checks_index = group->records.checks_index};
}

/* Encodes an update. @payload fails if @items has failed. */
static void publisher_group_encode(const struct publisher_group *group,
                                   enum reg_update_status status,
                                   const struct buf *items,
                                   struct buf *payload)
{
    struct reg_update update = publisher_group_header(group, status);
    update.items = buf_slice(items);
    payload->failed = !buf_ok(items);
    reg_update_encode(payload, &update);
}

/* Sends @payload, which brings the agent to the group's last reading, or ends @subscription. */
static void publisher_group_deliver(struct subscription *subscription, const struct buf *payload)
{
    struct subscriber *subscriber = subscription->subscriber;
    const struct reg_export *records = &subscription->group->records;
    if (!subscriber_may_read(subscriber, records)) {
        subscription_end(subscription, REG_DENIAL_PERMISSION);
        return;
    }
    if (!buf_ok(payload) || (records->is_abridged && !subscriber->accepts_abridged)) {
        subscription_end(subscription, REG_DENIAL_SIZE);
        return;
    }
    subscription->hash = records->hash;
    list_remove(&subscription->in_pending);
    if (records->kind == REG_CACHE_SYSTEM) {
        subscriber->system_hash = records->hash;
    }
    subscriber->output.send(subscriber->owner, buf_slice(payload));
}

static void publisher_group_broadcast(struct publisher_group *group,
                                      const struct group_reading *reading)
{
    const bool complete = reading->replaces || publisher_group_has_acls(group);
    struct buf payload = BUF_INIT;
    publisher_group_encode(group, complete ? REG_UPDATE_COMPLETE : REG_UPDATE_CHANGES,
                           complete ? &group->complete : &reading->changes, &payload);
    struct list *next;
    for (struct list *link = group->subscriptions.next; link != &group->subscriptions;
         link = next) {
        next = link->next;
        struct subscription *subscription = container_of(link, struct subscription, in_group);
        struct subscriber *subscriber = subscription->subscriber;
        if (!list_empty(&subscription->in_pending)) {
            continue;
        }
        if (subscriber_has_room(subscriber,
                                reading->replaces ? REG_UPDATE_COMPLETE : REG_UPDATE_CHANGES)) {
            subscriber->complete_bytes =
                reading->replaces ? payload.len : subscriber->complete_bytes;
            publisher_group_deliver(subscription, &payload);
        } else {
            list_push(&subscriber->pending, &subscription->in_pending);
        }
    }
    buf_fini(&payload);
}

static void publisher_group_admit(struct subscription *joining)
{
    static const struct buf no_items = BUF_INIT;
    const struct publisher_group *group = joining->group;
    struct buf payload = BUF_INIT;
    if (joining->hash == group->records.hash) {
        publisher_group_encode(group, REG_UPDATE_UNCHANGED, &no_items, &payload);
    } else {
        publisher_group_encode(group, REG_UPDATE_COMPLETE, &group->complete, &payload);
        joining->subscriber->complete_bytes = payload.len;
    }
    publisher_group_deliver(joining, &payload);
    buf_fini(&payload);
}

static void publisher_group_end_all(struct publisher_group *group, enum reg_update_denial denial)
{
    struct list *link;
    while ((link = list_pop(&group->subscriptions)) != NULL) {
        subscription_end(container_of(link, struct subscription, in_group), (uint8_t)denial);
    }
}

static bool publisher_group_needs_reading(const struct publisher_group *group,
                                          const struct subscription *joining)
{
    const struct publisher *publisher = group->publisher;
    if (group->records.hash == 0 || !list_empty(&group->link)) {
        return true;
    }
    if (joining == NULL || joining->hash == group->records.hash) {
        return false;
    }
    /* Retained items must not be older than another group's reading. */
    return group->complete.len == 0 ||
           reg_reader_seen(publisher->options.reader) < publisher->store_index;
}

void publisher_group_publish(struct publisher_group *group, struct subscription *joining)
{
    struct group_reading reading = {.changes = BUF_INIT};
    const bool reads = publisher_group_needs_reading(group, joining);
    const int rc = reads ? publisher_group_read_fitting(group, joining != NULL, &reading) : 0;
    const bool fits = rc != E_TOOBIG && buf_ok(&group->complete);
    if (!fits || group->records.is_abridged) {
        publisher_group_note_oversized(group, fits);
    }
    if (rc != 0) {
        publisher_group_end_all(group, rc == E_TOOBIG ? REG_DENIAL_SIZE : REG_DENIAL_LIMIT);
    }
    if (rc == 0 && (reading.changed || reading.replaces)) {
        publisher_group_broadcast(group, &reading);
    }
    if (rc == 0 && joining != NULL) {
        publisher_group_admit(joining);
    }
    if (reads) {
        publisher_group_retain_complete(group);
    }
    buf_fini(&reading.changes);
    publisher_group_release(group);
}
