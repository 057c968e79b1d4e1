/* Lazy deletes in the change log. A command that writes a range tombstone leaves the rows in place,
 * so the journal does not list them. Tombstones are versioned rows, however, so their versions
 * say when each range was deleted. The rows are then read from the tables at that index. */
#include "registry/gc/range_tombstone.h"
#include "registry/history/changelog_private.h"

struct tombstone_event {
    uint64_t index;
    int64_t pending;  /* +1 or -1 while loading; then the number of tombstones after the event */
    bool is_removal;  /* otherwise it is a creation */
    enum table table; /* TABLE_COUNT if the event cannot affect rows */
    size_t range;     /* the offset of its bounds in tombstone_events.ranges */
};

struct loader {
    struct tombstone_events *events;
    struct tx *tx;
};

static bool is_session_table(enum table table)
{
    return table == T_SESSION_BY_NODE || table == T_SESSION_BY_CHECK;
}

/* Add the events of a tombstone version that the change @end replaced or removed. */
static bool add_version(void *arg, struct slice key, uint64_t end, struct slice value)
{
    const struct loader *loader = arg;
    struct tombstone_events *events = loader->events;
    struct range_tombstone tombstone;
    if (value.len == 0) {
        return true;
    }
    range_tombstone_decode(key, value, &tombstone);
    /* A later write splits a tombstone into parts that keep its index, and delete nothing new. */
    const bool is_original =
        mvcc_last_version(loader->tx, T_RANGE_TOMBSTONES, key, end - 1) == tombstone.index;
    const struct tombstone_event creation = {
        tombstone.index, 1, false, is_original ? tombstone.table : TABLE_COUNT, events->ranges.len};
    const struct tombstone_event removal = {
        end, -1, true, is_session_table(tombstone.table) ? TABLE_COUNT : tombstone.table,
        events->ranges.len};
    buf_put_bytes(&events->ranges, key_slice(&tombstone.from));
    buf_put_bytes(&events->ranges, key_slice(&tombstone.to));
    mvcc_require_memory(buf_ok(&events->ranges) && vector_push(&events->list, &creation) &&
                        vector_push(&events->list, &removal));
    return true;
}

static int compare_events(const void *a, const void *b)
{
    const struct tombstone_event *x = a;
    const struct tombstone_event *y = b;
    return (x->index > y->index) - (x->index < y->index);
}

void tombstone_events_load(struct tombstone_events *events, struct tx *tx, uint64_t from)
{
    struct loader loader = {events, tx};
    struct slice key = {NULL, 0};
    struct slice value;
    mvcc_versions(tx, T_RANGE_TOMBSTONES, key, from, add_version, &loader);
    tx_read_at(tx, 0);
    void *cursor = tx_cursor(tx, T_RANGE_TOMBSTONES);
    for (bool more = tx_seek(cursor, key, &key, &value); more;
         more = tx_next(cursor, &key, &value)) {
        add_version(&loader, key, MVCC_NUMBER_MAX, value);
    }
    tx_cursor_free(cursor);
    if (events->list.len > 0) {
        qsort(events->list.items, events->list.len, sizeof *events->list.items, compare_events);
    }
    for (size_t i = 1; i < events->list.len; i++) {
        events->list.items[i].pending += events->list.items[i - 1].pending;
    }
}

void tombstone_events_fini(struct tombstone_events *events)
{
    vector_fini(&events->list);
    buf_fini(&events->ranges);
}

/* Return the number of events up to and including @index. */
static size_t count_until(const struct tombstone_events *events, uint64_t index)
{
    size_t low = 0;
    for (size_t high = events->list.len; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (events->list.items[middle].index <= index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

bool tombstone_events_pending(const struct tombstone_events *events, uint64_t index)
{
    const size_t n = count_until(events, index);
    return n > 0 && events->list.items[n - 1].pending > 0;
}

uint64_t tombstone_events_seek(const struct tombstone_events *events, uint64_t index, bool backward)
{
    const size_t n = count_until(events, backward ? index : index - 1);
    if (backward) {
        return n > 0 ? events->list.items[n - 1].index : 0;
    }
    return n < events->list.len ? events->list.items[n].index : 0;
}

struct expansion {
    struct tx *tx;
    const struct row_filter *filter;
    mvcc_row_fn each;
    void *arg;
};

/* Report the rows of @table in [@from, @to). With @locked_only, report only keys with a session. */
static void expand_range(const struct expansion *x,
                         enum table table,
                         struct slice from,
                         struct slice to,
                         bool locked_only)
{
    const enum table records = table == T_BY_INSTANCE ? T_CHECKS : table;
    const struct row_filter *filter = x->filter;
    enum reg_kind kind;
    if (!changelog_kind_of(records, &kind) || (filter->kinds >> kind & 1) == 0) {
        return;
    }
    if (records == table && (filter->bounded >> kind & 1) != 0) {
        from = slice_cmp(from, key_slice(&filter->from)) > 0 ? from : key_slice(&filter->from);
        to = slice_cmp(to, key_slice(&filter->to)) < 0 ? to : key_slice(&filter->to);
    }
    size_t common = 0;
    while (common < MIN(from.len, to.len) && from.p[common] == to.p[common]) {
        common++;
    }
    struct slice key;
    struct slice value;
    struct reg_kv kv;
    void *cursor = tx_cursor_in(x->tx, table, slice_of(from.p, common));
    bool more = slice_cmp(from, to) < 0 && tx_seek(cursor, from, &key, &value);
    for (; more && slice_cmp(key, to) < 0; more = tx_next(cursor, &key, &value)) {
        if (!locked_only || (reg_kv_decode(value, &kv) == 0 && kv.session.len > 0)) {
            x->each(x->arg, records, records == table ? key : value);
        }
    }
    tx_cursor_free(cursor);
}

void tombstone_events_expand(const struct tombstone_events *events,
                             struct tx *tx,
                             uint64_t index,
                             const struct row_filter *filter,
                             mvcc_row_fn each,
                             void *arg)
{
    const struct expansion expansion = {tx, filter, each, arg};
    /* A restore removes all tombstones, which revives the rows that it does not rewrite. */
    const bool may_revive = !tombstone_events_pending(events, index);
    bool ends_sessions = false;
    tx_read_at(tx, index);
    for (size_t i = count_until(events, index - 1);
         i < events->list.len && events->list.items[i].index == index; i++) {
        const struct tombstone_event *event = &events->list.items[i];
        struct rd range = rd_of(slice_from(buf_slice(&events->ranges), event->range));
        const struct slice from = rd_bytes(&range);
        ends_sessions = ends_sessions || is_session_table(event->table);
        if (!event->is_removal || may_revive) {
            expand_range(&expansion, event->table, from, rd_bytes(&range), false);
        }
    }
    if (ends_sessions) { /* T_HELD has no history, so every locked key is a candidate. */
        struct key end;
        range_tombstone_end(&end, slice_of(NULL, 0));
        expand_range(&expansion, T_KV, slice_of(NULL, 0), key_slice(&end), true);
    }
}
