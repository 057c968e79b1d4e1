/* Loading reads all instances twice: first for the hashes of their groups, then for the members of
 * the groups that occur more than once. A hash collision costs only probes, because the state
 * machine compares the names before it removes an entry. */
#include "agent/reconciler/shared_ids.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/hash.h"
#include "base/net/host.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/superseded.h"

enum { INTERVAL_MAX_MS = 30000, PROBES_MIN = 5 /* during a grace period */ };

static uint64_t shared_group_of(const struct reg_service *s)
{
    const uint64_t name = reg_watch_key(REG_W_SERVICE, s->name); /* ignores the case */
    return hash64(hash64_mix(name), shared_id_plain(s->id, s->address));
}

static int compare_numbers(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int compare_group_hashes(const void *a, const void *b)
{
    return compare_numbers(*(const uint64_t *)a, *(const uint64_t *)b);
}

static int compare_keys(const void *a, const void *b)
{
    return compare_numbers(((const struct shared_entry *)a)->key,
                           ((const struct shared_entry *)b)->key);
}

static int compare_ranks(const void *a, const void *b)
{
    const struct shared_entry *x = a;
    const struct shared_entry *y = b;
    return x->group != y->group ? compare_numbers(x->group, y->group)
                                : compare_numbers(y->registered, x->registered);
}

static bool next_owned(struct reg_iter *it, struct reg_service *s)
{
    while (reg_instances_next(it, s)) {
        if (s->origin == REG_ORIGIN_CLUSTER) {
            return true;
        }
    }
    return false;
}

/* Fills @hashes with the sorted hashes of all groups that have several entries. Returns the number
 * of these entries. */
static size_t find_groups(struct reg_reader *reader, struct buf *hashes)
{
    struct reg_iter it;
    struct reg_service s;
    reg_all_instances(reader, &it);
    while (next_owned(&it, &s)) {
        const uint64_t group = shared_group_of(&s);
        buf_add(hashes, &group, sizeof group);
    }
    reg_iter_end(&it);
    const size_t count = hashes->len / sizeof(uint64_t);
    if (count == 0) {
        return 0;
    }
    uint64_t *all = (uint64_t *)(void *)hashes->p;
    size_t groups = 0;
    size_t members = 0;
    qsort(all, count, sizeof *all, compare_group_hashes);
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && all[end] == all[first]) {
            end++;
        }
        if (end - first > 1) {
            all[groups++] = all[first];
            members += end - first;
        }
    }
    hashes->len = groups * sizeof *all;
    return members;
}

static void add_members(struct shared_ids *table,
                        size_t count_max,
                        struct reg_reader *reader,
                        const struct buf *groups)
{
    struct reg_iter it;
    struct reg_service s;
    reg_all_instances(reader, &it);
    while (table->count < count_max && next_owned(&it, &s)) {
        const uint64_t group = shared_group_of(&s);
        if (bsearch(&group, groups->p, groups->len / sizeof group, sizeof group,
                    compare_group_hashes) == NULL) {
            continue;
        }
        table->entries[table->count++] = (struct shared_entry){
            .group = group,
            .key = hash64(hash64_mix(hash64(group, s.id)), host_of(s.address)),
            .registered = reg_registered_index(reader, &s),
            .names_at = table->names.len};
        buf_put_bytes(&table->names, s.node);
        buf_put_bytes(&table->names, s.id);
    }
    reg_iter_end(&it);
}

/* Copies the timers from @old, whose order is lost. */
static void inherit_timers(struct shared_ids *table, struct shared_ids *old)
{
    if (old->count == 0) {
        return;
    }
    qsort(old->entries, old->count, sizeof *old->entries, compare_keys);
    for (size_t i = 0; i < table->count; i++) {
        struct shared_entry *entry = &table->entries[i];
        const struct shared_entry *was =
            bsearch(entry, old->entries, old->count, sizeof *was, compare_keys);
        if (was != NULL) {
            entry->timers = was->timers;
        }
        if (was != NULL && was->registered != entry->registered) {
            entry->timers.silent_since_ms = 0;
            entry->timers.failed = false;
        }
    }
}

static void rank_entries(struct shared_ids *table)
{
    struct shared_entry *entries = table->entries;
    qsort(entries, table->count, sizeof *entries, compare_ranks);
    for (size_t i = 0; i < table->count; i++) {
        const bool first = i == 0 || entries[i].group != entries[i - 1].group;
        entries[i].newest = first ? i : entries[i - 1].newest;
        if (first) {
            entries[i].timers.silent_since_ms = 0;
        }
    }
}

void shared_ids_fini(struct shared_ids *table)
{
    free(table->entries);
    buf_fini(&table->names);
    *table = (struct shared_ids){.names = BUF_INIT};
}

int shared_ids_load(struct shared_ids *table, struct reg_reader *reader)
{
    struct buf groups = BUF_INIT;
    struct shared_ids fresh = {.names = BUF_INIT};
    const size_t members = find_groups(reader, &groups);
    const size_t count = members < SHARED_IDS_MAX ? members : SHARED_IDS_MAX;
    fresh.entries = calloc(count + 1, sizeof *fresh.entries);
    if (fresh.entries != NULL && count > 0) {
        add_members(&fresh, count, reader, &groups);
    }
    const bool complete = fresh.entries != NULL && buf_ok(&groups) && buf_ok(&fresh.names);
    buf_fini(&groups);
    if (!complete) {
        shared_ids_fini(&fresh);
        return E_NOMEM;
    }
    inherit_timers(&fresh, table);
    rank_entries(&fresh);
    shared_ids_fini(table);
    *table = fresh;
    return 0;
}

bool shared_ids_find(const struct shared_ids *table,
                     const struct shared_entry *entry,
                     struct reg_reader *reader,
                     struct reg_service *out)
{
    struct rd names = rd_of(slice_from(buf_slice(&table->names), entry->names_at));
    const struct slice node = rd_bytes(&names);
    return reg_service_find(reader, node, rd_bytes(&names), out) &&
           out->origin == REG_ORIGIN_CLUSTER;
}

size_t shared_ids_successor(const struct shared_ids *table, size_t position)
{
    enum { TRIES_MAX = 64 };
    const size_t newest = table->entries[position].newest;
    for (size_t i = newest; i < position && i < newest + TRIES_MAX; i++) {
        if (!table->entries[i].timers.failed) {
            return i;
        }
    }
    return newest;
}

bool shared_timers_step(struct shared_timers *timers,
                        bool is_silent,
                        uint64_t grace_ms,
                        uint64_t now_ms)
{
    if (!is_silent) {
        timers->silent_since_ms = 0;
    } else if (timers->silent_since_ms == 0) {
        timers->silent_since_ms = now_ms;
    }
    timers->probe_due_ms = now_ms + MIN(grace_ms / PROBES_MIN, (uint64_t)INTERVAL_MAX_MS);
    return is_silent && now_ms - timers->silent_since_ms >= grace_ms;
}
