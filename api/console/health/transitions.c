/* Decodes the change log into transitions, caches them, and copies a range for one query.
 *
 * The cache is read without ACLs and keeps the names, so that each copy can be filtered. */
#include "api/console/health/transitions.h"

#include "base/hash.h"
#include "registry/catalog/service_names.h"
#include "registry/history/changelog.h"
#include "registry/query/visibility.h"
#include "registry/snapshot/snapshot.h"

uint64_t health_name_hash(struct slice name)
{
    uint64_t hash = HASH64_INIT;
    for (size_t i = 0; i < name.len; i++) {
        hash = hash64_step(hash, (unsigned char)slice_lower(name.p[i]));
    }
    return hash64_mix(hash);
}

uint64_t health_instance_hash(struct slice node, struct slice id)
{
    return hash64(health_name_hash(node), id);
}

enum check_scope check_scope_of(const struct reg_check *c)
{
    if (c->service_id.len > 0) {
        return SCOPE_INSTANCE;
    }
    return slice_is(c->check_id, "serfHealth") ? SCOPE_LIVENESS : SCOPE_NODE;
}

/* ---- decoding ---- */

static void append_transition(struct transition_range *to,
                              struct transition t,
                              struct slice service,
                              struct slice node,
                              struct slice id)
{
    const struct slice names[] = {service, node, id};
    t.subject = id.len > 0 ? health_instance_hash(node, id) : health_name_hash(node);
    t.service = health_name_hash(service);
    t.id_hash = (uint32_t)hash64(HASH64_INIT, id);
    t.service_len = (uint16_t)service.len;
    t.node_len = (uint16_t)node.len;
    t.id_len = (uint16_t)id.len;
    char *end = t.names = malloc(service.len + node.len + id.len + 1);
    for (size_t i = 0; end != NULL && i < 3; i++) {
        end = names[i].len > 0 ? mempcpy(end, names[i].p, names[i].len) : end;
    }
    if (t.names == NULL || !vector_push(&to->list, &t)) {
        free(t.names);
        to->failed = true;
    }
}

/* Append the creation or deletion of the record on one side of @c. */
static void decode_side(struct transition_range *to, const struct reg_change *c, bool created)
{
    const struct reg_record *record = created ? &c->after : &c->before;
    struct transition t = {.index = c->index, .ms = c->ms};
    if (c->kind == REG_KIND_SERVICE) {
        t.kind = created ? TRANSITION_REGISTERED : TRANSITION_DEREGISTERED;
        t.cluster_owned = record->service.origin == REG_ORIGIN_CLUSTER;
        append_transition(to, t, record->service.name, record->service.node, record->service.id);
    } else {
        t.kind = TRANSITION_CHECK_EXISTENCE;
        t.scope = (uint8_t)check_scope_of(&record->check);
        *(created ? &t.to : &t.from) = (uint8_t)reg_state_of_check(&record->check);
        append_transition(to, t, record->check.service_name, record->check.node,
                          record->check.service_id);
    }
}

static bool keeps_identity(const struct reg_change *c)
{
    if (c->kind == REG_KIND_SERVICE) {
        return slice_ieq(c->before.service.name, c->after.service.name);
    }
    return slice_ieq(c->before.check.service_name, c->after.check.service_name) &&
           slice_eq(c->before.check.service_id, c->after.check.service_id);
}

static void decode_transition(struct transition_range *to, const struct reg_change *c)
{
    if (!c->existed || !c->exists || !keeps_identity(c)) {
        if (c->existed) {
            decode_side(to, c, false);
        }
        if (c->exists) {
            decode_side(to, c, true);
        }
    } else if (c->kind == REG_KIND_CHECK) {
        const struct reg_check *check = &c->after.check;
        const struct transition t = {.index = c->index,
                                     .ms = c->ms,
                                     .kind = TRANSITION_STATUS,
                                     .scope = (uint8_t)check_scope_of(check),
                                     .from = (uint8_t)reg_state_of_check(&c->before.check),
                                     .to = (uint8_t)reg_state_of_check(check)};
        if (t.from != t.to) {
            append_transition(to, t, check->service_name, check->node, check->service_id);
        }
    }
}

static struct reg_changelog *filter_log(struct reg_changelog *log)
{
    reg_changelog_filter_kinds(log, 1U << REG_KIND_SERVICE | 1U << REG_KIND_CHECK);
    reg_changelog_filter_transitions(log);
    return log;
}

/* ---- the cached range ---- */

/* Return the number of transitions up to and including @index. */
static size_t range_count_upto(const struct transition_range *range, uint64_t index)
{
    size_t low = 0;
    for (size_t high = range->list.len; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (range->list.items[middle].index <= index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void free_names(struct transition *items, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        free(items[i].names);
    }
}

/* Make @range the empty range at @index. */
static void range_reset(struct transition_range *range, uint64_t index)
{
    free_names(range->list.items, range->list.len);
    vector_fini(&range->list);
    *range = (struct transition_range){.after = index, .upto = index};
}

/* Extend @range to the present. At the limit its older half is dropped, which keeps moves rare. */
static void range_extend_forward(struct transition_range *range, struct reg_reader *rd)
{
    struct reg_change c;
    struct reg_changelog *log = filter_log(reg_changelog_forward(rd, range->upto));
    while (reg_changelog_next(log, &c)) {
        if (c.index > range->after) {
            decode_transition(range, &c);
        }
        if (range->list.items != NULL && range->list.len > TRANSITIONS_MAX) {
            struct transition *items = range->list.items;
            range->after = items[TRANSITIONS_MAX / 2].index;
            const size_t dropped = range_count_upto(range, range->after);
            free_names(items, dropped);
            range->list.len -= dropped;
            memmove(items, items + dropped, range->list.len * sizeof *items);
        }
    }
    reg_changelog_end(log);
    range->upto = reg_read_index(rd);
}

/* Extend @range back to @after, by at most @decode_max changes and the rest of the last index. */
static void range_extend_backward(struct transition_range *range,
                                  struct reg_reader *rd,
                                  uint64_t after,
                                  size_t decode_max)
{
    if (after >= range->after || range->list.len >= TRANSITIONS_MAX / 10 * 9) {
        return;
    }
    struct transition_range older = {.after = after, .upto = range->upto, .failed = range->failed};
    struct reg_change c;
    struct reg_changelog *log = filter_log(reg_changelog_backward(rd, range->after));
    uint64_t previous = 0;
    for (size_t n = 0; reg_changelog_next(log, &c) && c.index > after; n++) {
        if (c.index != previous &&
            (n >= decode_max || older.list.len + range->list.len >= TRANSITIONS_MAX)) {
            older.after = c.index;
            break;
        }
        previous = c.index;
        decode_transition(&older, &c);
    }
    reg_changelog_end(log);
    for (size_t i = 0, n = older.list.len; i < n / 2; i++) {
        const struct transition t = older.list.items[i];
        older.list.items[i] = older.list.items[n - 1 - i];
        older.list.items[n - 1 - i] = t;
    }
    for (size_t i = 0; i < range->list.len; i++) {
        if (!vector_push(&older.list, &range->list.items[i])) {
            free(range->list.items[i].names);
            older.failed = true;
        }
    }
    vector_fini(&range->list);
    *range = older;
}

void transition_cache_clear(struct transition_cache *cache)
{
    pthread_mutex_lock(&cache->lock);
    range_reset(&cache->range, 0);
    pthread_mutex_unlock(&cache->lock);
}

/* ---- queries ---- */

static bool is_selected(const struct transition_query *q,
                        uint64_t service,
                        const struct transition *t)
{
    if (t->id_len == 0) {
        return acl_may(q->acl, ACL_NODE, transition_node(t), ACL_READ);
    }
    return (q->service.len == 0 || t->service == service) &&
           reg_instance_is_visible(q->acl, slice_of(t->names, t->service_len), transition_node(t));
}

enum { ID_COUNTERS = 1 << 15 };

/* Count the status changes of each instance ID. IDs can share a counter, which only raises it.
 * Returns the highest count. */
static unsigned count_status_changes(const struct transition_range *range,
                                     size_t begin,
                                     size_t end,
                                     uint8_t counters[ID_COUNTERS])
{
    unsigned highest = 0;
    for (size_t i = begin; i < end; i++) {
        const struct transition *t = &range->list.items[i];
        if (t->kind == TRANSITION_STATUS && counters[t->id_hash % ID_COUNTERS] < UINT8_MAX) {
            counters[t->id_hash % ID_COUNTERS]++;
            highest = MAX(highest, counters[t->id_hash % ID_COUNTERS]);
        }
    }
    return highest;
}

static bool copy_range(struct transitions *out,
                       const struct transition_range *range,
                       const struct transition_query *q)
{
    const uint64_t service = health_name_hash(q->service);
    const size_t end = range->list.items != NULL ? range_count_upto(range, q->upto) : 0;
    const size_t begin = range_count_upto(range, q->after);
    uint8_t status_changes[ID_COUNTERS] = {0};
    if (q->status_changes_min > 0 &&
        count_status_changes(range, begin, end, status_changes) < q->status_changes_min) {
        return !range->failed;
    }
    for (size_t i = begin; i < end; i++) {
        const struct transition *from = &range->list.items[i];
        if (status_changes[from->id_hash % ID_COUNTERS] < q->status_changes_min ||
            !is_selected(q, service, from)) {
            continue;
        }
        if (!vector_push(&out->list, from)) {
            return false;
        }
        struct transition *t = &out->list.items[out->list.len - 1];
        t->names = NULL;
        if (t->kind == TRANSITION_DEREGISTERED) {
            const size_t size = (size_t)t->service_len + t->node_len + t->id_len;
            t->names = malloc(size);
            if (t->names == NULL) {
                return false;
            }
            memcpy(t->names, from->names, size);
        }
    }
    return !range->failed;
}

/* A move deregisters and registers one ID in one change. Both transitions have the same key. */
static uint64_t move_key(const struct transition *t)
{
    return hash64_mix(t->service ^ t->index ^ (uint64_t)t->id_hash << 32);
}

/* `lookup` has three kinds of keys: subjects, move keys, and the complement of the hash of each
 * service whose members changed. */
static bool link_transitions(struct transitions *all)
{
    for (uint32_t i = 0; i < all->list.len; i++) {
        struct transition *t = &all->list.items[i];
        const uint64_t *previous = hash_map_find(&all->lookup, t->subject);
        t->older = previous != NULL ? i - (uint32_t)*previous : 0;
        (void)hash_map_put(&all->lookup, t->subject, i);
        all->has_node_checks = all->has_node_checks || t->id_len == 0;
        if (t->kind >= TRANSITION_REGISTERED) {
            (void)hash_map_put(&all->lookup, ~t->service, i);
        }
        if (t->kind == TRANSITION_DEREGISTERED && t->cluster_owned) {
            (void)hash_map_put(&all->lookup, move_key(t), i);
        }
    }
    return !all->lookup.failed;
}

static bool load_transitions(struct transitions *out,
                             struct transition_range *cached,
                             struct reg_reader *rd,
                             struct transition_query q)
{
    struct reg_history history;
    reg_history(rd, &history);
    const uint64_t requested = q.after;
    const uint64_t floor = history.from_index != 0 ? history.from_index : reg_read_index(rd);
    q.after = MAX(q.after, floor);
    /* The correction of a clock that ran ahead lowers the times of the newest changes. */
    const struct transition *newest =
        cached->list.len > 0 ? &cached->list.items[cached->list.len - 1] : NULL;
    const bool retimed = newest != NULL && newest->ms > reg_time_of(rd, newest->index);
    if (retimed || cached->failed || cached->upto < floor ||
        cached->upto < reg_restored_index(rd)) {
        range_reset(cached, reg_read_index(rd));
    }
    range_extend_forward(cached, rd);
    range_extend_backward(cached, rd, q.after, q.decode_max);

    /* A range far before the cached range is decoded for this query alone. */
    struct transition_range uncached = {.after = q.upto, .upto = q.upto};
    const struct transition_range *range = cached;
    if (cached->after > q.upto) {
        range_extend_backward(&uncached, rd, q.after, q.decode_max);
        range = &uncached;
    }
    out->complete = MAX(range->after, floor) <= requested;
    out->start_ms = out->complete ? 0 : MAX(history.from_ms, reg_time_of(rd, range->after));
    const bool ok = copy_range(out, range, &q);
    range_reset(&uncached, 0);
    return ok;
}

bool transitions_load(struct transitions *out,
                      struct transition_cache *cache,
                      struct reg *store,
                      const struct transition_query *query)
{
    /* The caller's reader can be historical, and then does not see later changes. */
    struct reg_reader *rd;
    *out = (struct transitions){0};
    if (reg_reader_open(store, NULL, NULL, &rd) != 0) {
        return false;
    }
    pthread_mutex_lock(&cache->lock);
    reg_read_begin(rd);
    const bool ok = load_transitions(out, &cache->range, rd, *query);
    reg_read_end(rd);
    pthread_mutex_unlock(&cache->lock);
    reg_reader_close(rd);
    return ok && link_transitions(out);
}

void transitions_fini(struct transitions *all)
{
    free_names(all->list.items, all->list.len);
    vector_fini(&all->list);
    hash_map_fini(&all->lookup);
}

const struct transition *transitions_newest(const struct transitions *all, uint64_t subject)
{
    const uint64_t *i = hash_map_find(&all->lookup, subject);
    return i != NULL ? &all->list.items[*i] : NULL;
}

bool transitions_change_members(const struct transitions *all, struct slice service)
{
    return transitions_newest(all, ~health_name_hash(service)) != NULL;
}

const struct transition *transitions_moved_from(const struct transitions *all,
                                                const struct transition *t)
{
    const struct transition *from = t->cluster_owned ? transitions_newest(all, move_key(t)) : NULL;
    return from != NULL && from->kind == TRANSITION_DEREGISTERED ? from : NULL;
}
