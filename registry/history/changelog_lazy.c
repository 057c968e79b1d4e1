/* Lazy deletes in the change log. A command that writes a range tombstone leaves the rows in place,
 * so the journal does not list them. Tombstones are versioned rows, however, so their versions
 * say when each range was deleted. The rows are then read from the tables at that index. */
#include "registry/gc/range_tombstone.h"
#include "registry/history/changelog_private.h"
#include "registry/storage/tx_scan.h"

struct tombstone_event {
    uint64_t index;
    int64_t pending;  /* +1 or -1 while loading; then the number of tombstones after the event */
    bool is_removal;  /* otherwise it is a creation */
    enum table table; /* TABLE_COUNT if the event cannot affect rows */
    size_t range;     /* the offset of its bounds in tombstone_events.ranges */
};

static bool is_session_table(enum table table)
{
    return table == T_SESSION_BY_NODE || table == T_SESSION_BY_CHECK;
}

/* Add the creation and the removal of a tombstone. */
static void add_version(struct tombstone_events *events, struct tx *tx, struct mvcc_entry version)
{
    struct range_tombstone tombstone;
    range_tombstone_decode(version.row.key, version.value, &tombstone);
    /* A later write splits a tombstone into parts that keep its index, and delete nothing new. */
    const bool is_original =
        mvcc_last_version(tx, version.row, version.number - 1) == tombstone.index;
    const struct tombstone_event creation = {
        tombstone.index, 1, false, is_original ? tombstone.table : TABLE_COUNT, events->ranges.len};
    const struct tombstone_event removal = {
        version.number, -1, true, is_session_table(tombstone.table) ? TABLE_COUNT : tombstone.table,
        events->ranges.len};
    buf_put_bytes(&events->ranges, key_slice(&tombstone.from));
    buf_put_bytes(&events->ranges, key_slice(&tombstone.to));
    mvcc_require_memory(buf_ok(&events->ranges) && vector_push(&events->list, &creation) &&
                        vector_push(&events->list, &removal));
}

static int compare_events(const void *a, const void *b)
{
    const struct tombstone_event *x = a;
    const struct tombstone_event *y = b;
    return (x->index > y->index) - (x->index < y->index);
}

void tombstone_events_load(struct tombstone_events *events, struct tx *tx, uint64_t from)
{
    const struct mvcc_row all = {.table = T_RANGE_TOMBSTONES};
    for (struct mvcc_entry version = {.number = 0}; mvcc_next_version(tx, all, from, &version);) {
        if (version.value.len > 0) {
            add_version(events, tx, version);
        }
    }
    tx_read_at(tx, 0);
    struct tx_scan current = tx_scan_begin(tx, all.table, all.key);
    while (tx_scan_next(&current)) {
        add_version(events, tx,
                    (struct mvcc_entry){{all.table, current.key}, MVCC_NUMBER_MAX, current.value});
    }
    tx_scan_end(&current);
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

/* Report the rows of @table in [@from, @to). With @locked_only, report only keys with a session. */
static void expand_range(const struct expansion *x,
                         enum table table,
                         struct slice from,
                         struct slice to,
                         bool locked_only)
{
    const enum table records = table == T_BY_INSTANCE ? T_CHECKS : table;
    const struct row_filter *filter = &x->filter;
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
    struct reg_kv kv;
    struct tx_scan rows = tx_scan_begin(x->tx, table, slice_of(from.p, common));
    rows.from = from;
    rows.to = to;
    while (slice_cmp(from, to) < 0 && tx_scan_next(&rows)) {
        if (!locked_only || (reg_kv_decode(rows.value, &kv) == 0 && kv.session.len > 0)) {
            x->each(x->arg, (struct mvcc_row){records, records == table ? rows.key : rows.value});
        }
    }
    tx_scan_end(&rows);
}

void tombstone_events_expand(const struct tombstone_events *events, const struct expansion *x)
{
    const uint64_t index = x->index;
    /* A restore removes all tombstones, which revives the rows that it does not rewrite. */
    const bool may_revive = !tombstone_events_pending(events, index);
    bool ends_sessions = false;
    tx_read_at(x->tx, index);
    for (size_t i = count_until(events, index - 1);
         i < events->list.len && events->list.items[i].index == index; i++) {
        const struct tombstone_event *event = &events->list.items[i];
        struct rd range = rd_of(slice_from(buf_slice(&events->ranges), event->range));
        const struct slice from = rd_bytes(&range);
        ends_sessions = ends_sessions || is_session_table(event->table);
        if (!event->is_removal || may_revive) {
            expand_range(x, event->table, from, rd_bytes(&range), false);
        }
    }
    if (ends_sessions) { /* T_HELD has no history, so every locked key is a candidate. */
        struct key end;
        range_tombstone_end(&end, slice_of(NULL, 0));
        expand_range(x, T_KV, slice_of(NULL, 0), key_slice(&end), true);
    }
}
