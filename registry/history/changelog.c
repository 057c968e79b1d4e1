/* The change log's iterator. It repeats three steps:
 *
 *  1. Find the next index at which a selected row may have changed. The sources are the index of
 *     the change log, the unindexed end of the journal, and the lazy deletes.
 *  2. List the candidate rows: those in the journal at that index, and those in new tombstones.
 *  3. Read each candidate as clients saw it before and after that index, and report differences.
 *
 * Garbage collection changes nothing that clients see, so the last step omits it. */
#include "registry/history/changelog.h"

#include "registry/core/reader_state.h"
#include "registry/gc/live.h"
#include "registry/gc/range_tombstone.h"
#include "registry/history/changelog_private.h"
#include "registry/query/visibility.h"
#include "registry/storage/mvcc_rows.h"
#include "registry/storage/tx_scan.h"

enum { KEY_KINDS = 1 << REG_KIND_KV, CATALOG_KINDS = KEY_KINDS - 1 };

static const struct slice none = {NULL, 0};

struct candidate {
    enum reg_kind kind;
    struct slice key; /* in reg_changelog.keys */
};

/* A position in one subject of the index. */
struct source {
    uint32_t subject;
    uint64_t next; /* 0 at the end */
};

struct reg_changelog {
    struct reg_reader *rd;
    uint64_t reader_index; /* the reader's position, flag and allocations at the start */
    bool reader_lags;
    const void *mark;
    bool backward;
    uint64_t first, last; /* the indexes that remain */

    unsigned kinds;
    enum { SCOPE_ALL, SCOPE_NODE, SCOPE_PREFIX, SCOPE_ROW } scope;
    struct row_filter rows;
    enum reg_kind row_kind;
    struct slice prefix;
    struct key service; /* no filter if it has no parts */
    bool with_nodes, transitions_only;

    bool started;
    uint64_t indexed_until;
    struct tombstone_events tombstones;
    VECTOR(struct source) sources; /* a heap: a service can have thousands of nodes */
    VECTOR(uint64_t) row_indexes;  /* SCOPE_ROW, forward: the remaining changes, newest first */

    uint64_t index; /* the current change */
    struct mvcc_command command;
    VECTOR(struct candidate) candidates; /* the remaining rows; the next one is last */
    struct buf keys;
};

static struct reg_author decode_author(struct slice encoded)
{
    struct reg_author author = {.note = none};
    stored_must(encoded.len == 0 ? 0 : reg_author_decode(encoded, &author), "author");
    return author;
}

struct reg_author reg_author_of(struct reg_reader *rd, uint64_t index)
{
    return decode_author(mvcc_read_command(rd->tx, index, NULL, NULL).author);
}

/* ---- Iterators and their filters ---- */

static struct reg_changelog *changelog_new(struct reg_reader *rd, uint64_t after, uint64_t last)
{
    const uint64_t floor = history_floor(rd->tx).from_index;
    struct reg_changelog *log = calloc(1, sizeof *log);
    mvcc_require_memory(log != NULL);
    log->rd = rd;
    log->reader_index = tx_read_index(rd->tx);
    log->reader_lags = tx_lags(rd->tx);
    log->mark = tx_mvcc_mark(rd->tx);
    log->last = floor != 0 ? MIN(last, rd->state.index) : 0;
    log->first = MIN(MAX(after, floor), log->last) + 1;
    log->kinds = log->rows.kinds = CATALOG_KINDS | KEY_KINDS;
    return log;
}

struct reg_changelog *reg_changelog_forward(struct reg_reader *rd, uint64_t index)
{
    return changelog_new(rd, index, UINT64_MAX);
}

struct reg_changelog *reg_changelog_backward(struct reg_reader *rd, uint64_t index)
{
    struct reg_changelog *log = changelog_new(rd, 0, index);
    log->backward = true;
    return log;
}

struct reg_changelog *reg_changelog_of(struct reg_reader *rd,
                                       enum reg_kind kind,
                                       struct slice node_or_key,
                                       struct slice id)
{
    struct reg_changelog *log = reg_changelog_backward(rd, UINT64_MAX);
    reg_changelog_filter_row(log, kind, node_or_key, id);
    return log;
}

void reg_changelog_filter_after(struct reg_changelog *log, uint64_t index)
{
    log->first = MAX(log->first, MIN(index, log->last) + 1);
}

void reg_changelog_filter_kinds(struct reg_changelog *log, unsigned kinds)
{
    log->kinds = kinds;
}

void reg_changelog_filter_service(struct reg_changelog *log, struct slice name, bool with_nodes)
{
    key_set_name(&log->service, name);
    log->with_nodes = with_nodes;
    log->rows.kinds &= CATALOG_KINDS;
}

void reg_changelog_filter_transitions(struct reg_changelog *log)
{
    log->transitions_only = true;
    log->rows.kinds &= CATALOG_KINDS;
}

/* Select the rows of @kinds from rows.from up to that key followed by @end. */
static void bound_rows(struct reg_changelog *log, unsigned kinds, char end)
{
    log->rows.kinds &= kinds;
    log->rows.bounded = kinds;
    log->rows.to = log->rows.from;
    log->rows.to.p[log->rows.to.len++] = end;
}

void reg_changelog_filter_node(struct reg_changelog *log, struct slice name)
{
    log->scope = SCOPE_NODE;
    key_name(&log->rows.from, name);
    bound_rows(log, CATALOG_KINDS, '\1'); /* The separator is 0. */
}

void reg_changelog_filter_prefix(struct reg_changelog *log, struct slice prefix)
{
    if (prefix.len > 0) {
        log->scope = SCOPE_PREFIX;
        log->prefix = prefix;
        log->rows.bounded = KEY_KINDS;
        key_kv(&log->rows.from, slice_of(prefix.p, MIN(prefix.len, KV_PLAIN_MAX)));
        range_tombstone_end(&log->rows.to, key_slice(&log->rows.from));
    }
}

void reg_changelog_filter_row(struct reg_changelog *log,
                              enum reg_kind kind,
                              struct slice node_or_key,
                              struct slice id)
{
    log->scope = SCOPE_ROW;
    log->row_kind = kind;
    if (kind == REG_KIND_KV) {
        key_kv(&log->rows.from, node_or_key);
    } else {
        key_name(&log->rows.from, node_or_key);
    }
    if (kind == REG_KIND_SERVICE || kind == REG_KIND_CHECK) {
        key_id(&log->rows.from, id);
    }
    bound_rows(log, 1U << kind, '\0');
}

static void move_reader(struct reg_changelog *log, uint64_t index)
{
    tx_read_at(log->rd->tx, index);
    tx_set_lag(log->rd->tx, log->reader_lags || tombstone_events_pending(&log->tombstones, index));
}

static void restore_reader(struct reg_changelog *log)
{
    tx_read_at(log->rd->tx, log->reader_index);
    tx_set_lag(log->rd->tx, log->reader_lags);
}

void reg_changelog_read_before(struct reg_changelog *log)
{
    move_reader(log, log->index - 1);
}

void reg_changelog_read_after(struct reg_changelog *log)
{
    move_reader(log, log->index);
}

void reg_changelog_read_before_check_deletions(struct reg_changelog *log,
                                               const struct reg_service *s,
                                               int64_t window_ms)
{
    struct key prefix;
    struct journal_row window_start;
    uint64_t after = MAX(s->create_index, log->first - 1);
    uint64_t first = log->index;
    if (journal_at_time(log->rd->tx, log->command.ms - window_ms, &window_start)) {
        after = MAX(after, window_start.last);
    }
    key_set_name(&prefix, s->node);
    key_id(&prefix, s->id);
    key_separator(&prefix);
    const struct mvcc_row checks = {T_BY_INSTANCE, key_slice(&prefix)};
    for (struct mvcc_entry v = {.number = 0}; mvcc_next_version(log->rd->tx, checks, after, &v);) {
        first = v.value.len > 0 ? MIN(first, v.number) : first;
    }
    move_reader(log, first - 1);
}

void reg_changelog_skip(struct reg_changelog *log)
{
    log->candidates.len = 0;
}

void reg_changelog_end(struct reg_changelog *log)
{
    restore_reader(log);
    tx_mvcc_release(log->rd->tx, log->mark);
    tombstone_events_fini(&log->tombstones);
    vector_fini(&log->sources);
    vector_fini(&log->row_indexes);
    vector_fini(&log->candidates);
    buf_fini(&log->keys);
    free(log);
}

/* ---- Step 1: the next index ---- */

/* Append stored bytes to @key, leaving space for two separators. A snapshot can contain any key. */
static void append_key_part(struct key *key, struct slice bytes)
{
    for (size_t i = 0; i < bytes.len && key->len + 2 < sizeof key->p; i++) {
        key->p[key->len++] = bytes.p[i];
    }
}

/* Write to @out the key or prefix "service, @rest" of T_BY_NAME and T_BY_SERVICE. */
static struct slice service_index_key(const struct reg_changelog *log,
                                      struct slice rest,
                                      struct key *out)
{
    *out = log->service;
    key_separator(out);
    append_key_part(out, rest);
    return key_slice(out);
}

static uint64_t position(const struct reg_changelog *log)
{
    return log->backward ? log->last : log->first;
}

static void add_source(struct reg_changelog *log, uint32_t subject)
{
    if (log->sources.len == 0 || log->sources.items[log->sources.len - 1].subject != subject) {
        const struct source source = {
            subject, changelog_index_seek(log->rd->tx, subject, position(log), log->backward)};
        mvcc_require_memory(vector_push(&log->sources, &source));
    }
}

/* Add the node of @key, a row or version of T_BY_NAME, as a source. */
static void add_node_source(struct reg_changelog *log, struct slice key)
{
    key = changelog_first_part(slice_from(key, log->service.len + 1));
    add_source(log, changelog_subject(SUBJECT_NODE, key));
}

static void add_node_sources(struct reg_changelog *log)
{
    struct tx *tx = log->rd->tx;
    struct key storage;
    const struct mvcc_row prefix = {T_BY_NAME, service_index_key(log, none, &storage)};
    for (struct mvcc_entry v = {.number = 0}; mvcc_next_version(tx, prefix, log->first - 1, &v);) {
        add_node_source(log, v.row.key);
    }
    tx_read_at(tx, 0);
    struct tx_scan current = tx_scan_begin(tx, prefix.table, prefix.key);
    while (tx_scan_next(&current)) {
        add_node_source(log, current.key);
    }
    tx_scan_end(&current);
}

/* Choose the most specific subjects that together cover the filters. */
static void add_sources(struct reg_changelog *log)
{
    const unsigned kinds = log->kinds & log->rows.kinds;
    if (log->service.parts > 0) {
        add_source(log, changelog_subject(SUBJECT_SERVICE, key_slice(&log->service)));
        if (log->with_nodes) {
            add_node_sources(log);
        }
        return;
    }
    if (log->scope == SCOPE_NODE) {
        add_source(log, changelog_subject(SUBJECT_NODE, key_slice(&log->rows.from)));
        add_source(log, changelog_subject(SUBJECT_NODE_BOUND, key_slice(&log->rows.from)));
        return;
    }
    for (unsigned kind = REG_KIND_NODE; kind < REG_KIND_KV; kind++) {
        const bool transitions = log->transitions_only && (kinds >> REG_KIND_CHECK & 1) != 0;
        if ((kinds >> kind & 1) != 0) {
            add_source(log, changelog_subject(transitions ? SUBJECT_TRANSITION : kind, none));
        }
    }
    if ((kinds & KEY_KINDS) != 0) {
        add_source(log, changelog_prefix_subject(log->prefix));
    }
    if ((log->kinds & REG_CHANGELOG_NOTED) != 0) {
        add_source(log, changelog_subject(SUBJECT_NOTED, none));
    }
}

/* Return the last change up to @index that wrote the selected row, or 0. A record names its last
 * change, so one row needs no index. Deletions and restores leave a version instead. */
static uint64_t last_row_write(struct reg_changelog *log, uint64_t index)
{
    struct tx *tx = log->rd->tx;
    const enum table table = changelog_tables[log->row_kind];
    const struct slice key = key_slice(&log->rows.from);
    struct slice value;
    tx_read_at(tx, index);
    const uint64_t modified =
        tx_get(tx, table, key, &value) ? mvcc_stamps(table, value).modified : 0;
    const uint64_t versioned = mvcc_last_version(tx, (struct mvcc_row){table, key}, index);
    tx_mvcc_release(tx, log->mark);
    return modified <= index ? MAX(modified, versioned) : versioned;
}

/* Return the index that the iterator reaches first. 0 stands for none. */
static uint64_t nearer(const struct reg_changelog *log, uint64_t a, uint64_t b)
{
    return log->backward || a == 0 || b == 0 ? MAX(a, b) : MIN(a, b);
}

/* Move the source @i down the heap, below the sources that the iterator reaches earlier. */
static void sift_down(struct reg_changelog *log, size_t i)
{
    struct source *heap = log->sources.items;
    const struct source moved = heap[i];
    for (size_t child = 2 * i + 1; child < log->sources.len; child = 2 * i + 1) {
        if (child + 1 < log->sources.len &&
            nearer(log, heap[child].next, heap[child + 1].next) != heap[child].next) {
            child++;
        }
        if (nearer(log, moved.next, heap[child].next) == moved.next) {
            break;
        }
        heap[i] = heap[child];
        i = child;
    }
    heap[i] = moved;
}

static void start(struct reg_changelog *log)
{
    log->started = true;
    tombstone_events_load(&log->tombstones, log->rd->tx, log->first - 1);
    if (log->scope != SCOPE_ROW) {
        log->indexed_until = changelog_indexed_until(log->rd->tx);
        add_sources(log);
        for (size_t i = log->sources.len / 2; i > 0; i--) {
            sift_down(log, i - 1);
        }
    } else if (!log->backward) {
        for (uint64_t index = last_row_write(log, log->last); index >= log->first;
             index = last_row_write(log, index - 1)) {
            mvcc_require_memory(vector_push(&log->row_indexes, &index));
        }
    }
}

/* Return the next index at which a command may have written a selected row, or 0. */
static uint64_t next_write(struct reg_changelog *log)
{
    struct tx *tx = log->rd->tx;
    const uint64_t from = position(log);
    if (log->scope == SCOPE_ROW && log->backward) {
        return last_row_write(log, from);
    }
    if (log->scope == SCOPE_ROW) {
        const size_t n = log->row_indexes.len;
        return n > 0 ? log->row_indexes.items[n - 1] : 0;
    }
    struct source *top = log->sources.items;
    while (top != NULL && top->next != 0 && (log->backward ? top->next > from : top->next < from)) {
        top->next = changelog_index_seek(tx, top->subject, from, log->backward);
        sift_down(log, 0);
    }
    uint64_t next = top != NULL ? top->next : 0;
    if (log->backward ? from > log->indexed_until : next == 0) {
        const uint64_t unindexed =
            journal_seek(tx, MAX(from, log->indexed_until + 1), log->backward);
        next = nearer(log, next, unindexed);
    }
    return next;
}

/* ---- Step 2: the candidate rows ---- */

/* Return whether the row @key can pass the service filter. This needs no version of the record,
 * which would cost more than all other work for the changes of other services. */
static bool may_concern_service(struct reg_changelog *log, enum reg_kind kind, struct slice key)
{
    struct tx *tx = log->rd->tx;
    struct key storage;
    const struct slice node = changelog_first_part(key);
    const enum table table = kind == REG_KIND_CHECK ? T_BY_SERVICE : T_BY_NAME;
    if (kind != REG_KIND_NODE &&
        mvcc_ever_existed(tx, (struct mvcc_row){table, service_index_key(log, key, &storage)})) {
        return true;
    }
    if (!log->with_nodes || kind != REG_KIND_CHECK) {
        return log->with_nodes && kind == REG_KIND_NODE;
    }
    /* In T_BY_INSTANCE, a node check has an empty service ID between the node and the check ID. */
    storage.len = 0;
    append_key_part(&storage, node);
    key_separator(&storage);
    append_key_part(&storage, slice_from(key, node.len));
    return mvcc_ever_existed(tx, (struct mvcc_row){T_BY_INSTANCE, key_slice(&storage)});
}

static void add_candidate_row(void *arg, struct mvcc_row written)
{
    struct reg_changelog *log = arg;
    const struct slice key = written.key;
    const struct row_filter *rows = &log->rows;
    struct candidate row = {.key = key};
    if (!changelog_kind_of(written.table, &row.kind) || (rows->kinds >> row.kind & 1) == 0) {
        return;
    }
    const bool in_range =
        (rows->bounded >> row.kind & 1) == 0 ||
        (slice_cmp(key, key_slice(&rows->from)) >= 0 && slice_cmp(key, key_slice(&rows->to)) < 0);
    if (in_range && (log->service.parts == 0 || may_concern_service(log, row.kind, key))) {
        buf_add_slice(&log->keys, key);
        mvcc_require_memory(buf_ok(&log->keys) && vector_push(&log->candidates, &row));
    }
}

static int compare_candidates(const void *a, const void *b)
{
    const struct candidate *x = a;
    const struct candidate *y = b;
    return x->kind != y->kind ? (int)x->kind - (int)y->kind : slice_cmp(x->key, y->key);
}

static int compare_candidates_descending(const void *a, const void *b)
{
    return compare_candidates(b, a);
}

/* Advance to the next index and list its candidates. Returns false at the end. */
static bool next_index(struct reg_changelog *log)
{
    struct tx *tx = log->rd->tx;
    if (log->first > log->last) {
        return false;
    }
    if (!log->started) {
        start(log);
    }
    const uint64_t written = next_write(log);
    const uint64_t lazy = tombstone_events_seek(&log->tombstones, position(log), log->backward);
    const uint64_t index = nearer(log, written, lazy);
    if (index < log->first || index > log->last) {
        log->last = 0;
        return false;
    }
    log->index = index;
    buf_reset(&log->keys);
    if (log->backward) {
        log->last = index - 1;
    } else {
        log->first = index + 1;
    }
    log->command =
        mvcc_read_command(tx, index, log->scope != SCOPE_ROW ? add_candidate_row : NULL, log);
    if (log->scope == SCOPE_ROW && index == written) {
        const enum table table = changelog_tables[log->row_kind];
        add_candidate_row(log, (struct mvcc_row){table, key_slice(&log->rows.from)});
        if (!log->backward) {
            log->row_indexes.len--;
        }
    }
    if (index == lazy) {
        struct expansion x = {tx, index, log->rows, add_candidate_row, log};
        x.filter.kinds &= (log->kinds & REG_CHANGELOG_NOTED) != 0 ? ~0U : log->kinds;
        tombstone_events_expand(&log->tombstones, &x);
    }
    struct rd keys = rd_of(buf_slice(&log->keys));
    for (size_t i = 0; i < log->candidates.len; i++) {
        log->candidates.items[i].key = rd_raw(&keys, log->candidates.items[i].key.len);
    }
    if (log->candidates.len > 1) {
        qsort(log->candidates.items, log->candidates.len, sizeof(struct candidate),
              log->backward ? compare_candidates : compare_candidates_descending);
    }
    return true;
}

/* ---- Step 3: the change of one row ---- */

/* Return whether the state of the row @key after the change @index passes the service filter. */
static bool concerns_service(struct reg_changelog *log,
                             const struct candidate *row,
                             const struct reg_record *record,
                             uint64_t index)
{
    struct key key = {.len = 0};
    const struct slice service = changelog_service_of(row->kind, record);
    if (service.len > 0) {
        return slice_eq(key_set_name(&key, service), key_slice(&log->service));
    }
    service_index_key(log, changelog_first_part(row->key), &key);
    key_separator(&key);
    move_reader(log, index);
    return log->with_nodes && live_any(log->rd->tx, T_BY_NAME, key_slice(&key));
}

static bool passes_filters(struct reg_changelog *log,
                           const struct candidate *row,
                           const struct reg_change *c)
{
    if (!c->existed && !c->exists) {
        return false;
    }
    if (c->kind == REG_KIND_KV) {
        return slice_starts(c->exists ? c->after.kv.key : c->before.kv.key, log->prefix);
    }
    return (!log->transitions_only || changelog_is_transition(c)) &&
           (log->service.parts == 0 ||
            (c->exists && concerns_service(log, row, &c->after, c->index)) ||
            (c->existed && concerns_service(log, row, &c->before, c->index - 1)));
}

static bool is_visible(const struct acl *acl, enum reg_kind kind, const struct reg_record *record)
{
    switch (kind) {
        case REG_KIND_NODE:
            return acl_may(acl, ACL_NODE, record->node.name, ACL_READ);
        case REG_KIND_SERVICE:
            return reg_instance_is_visible(acl, record->service.name, record->service.node);
        case REG_KIND_CHECK:
            return reg_check_is_visible(acl, &record->check);
        case REG_KIND_KV:
            return acl_may(acl, ACL_KEY, record->kv.key, ACL_READ);
    }
    return false;
}

/* Erase one state of a change if the reader cannot see it, and return whether it did. An ID can be
 * reused by another service, so one state can be visible while the other is not. */
static bool hide(struct reg_reader *rd, enum reg_kind kind, bool *exists, struct reg_record *record)
{
    if (!*exists || is_visible(rd->as, kind, record)) {
        return false;
    }
    *exists = false;
    memset(record, 0, sizeof *record);
    reg_read_hide(rd);
    return true;
}

/* Read the change of @row at the current index. Returns false if there is nothing to report. */
static bool read_change(struct reg_changelog *log,
                        const struct candidate *row,
                        struct reg_change *out)
{
    out->index = log->index;
    out->kind = row->kind;
    out->ms = log->command.ms;
    out->by = decode_author(log->command.author);
    const bool wanted = (log->kinds >> row->kind & 1) != 0 ||
                        ((log->kinds & REG_CHANGELOG_NOTED) != 0 && out->by.note.len > 0);
    if (!wanted || !changelog_read_row(log->rd->tx, row->key, &log->tombstones, out) ||
        !passes_filters(log, row, out)) {
        return false;
    }
    const bool hid_before = hide(log->rd, row->kind, &out->existed, &out->before);
    const bool hid_after = hide(log->rd, row->kind, &out->exists, &out->after);
    return (!hid_before && !hid_after) || passes_filters(log, row, out);
}

bool reg_changelog_next(struct reg_changelog *log, struct reg_change *out)
{
    bool found = false;
    while (!found && (log->candidates.len > 0 || next_index(log))) {
        tx_mvcc_release(log->rd->tx, log->mark);
        if (log->candidates.len > 0) {
            const struct candidate *row = &log->candidates.items[--log->candidates.len];
            const bool repeated = log->candidates.len > 0 && compare_candidates(row, row - 1) == 0;
            found = !repeated && read_change(log, row, out);
        }
    }
    restore_reader(log);
    return found;
}

bool reg_check_since(struct reg_reader *rd, const struct reg_check *check, struct reg_change *out)
{
    const struct reg_since since = reg_since_of(check);
    struct reg_changelog *log = changelog_new(rd, since.index - 1, since.index);
    reg_changelog_filter_row(log, REG_KIND_CHECK, check->node, check->check_id);
    const bool found = reg_changelog_next(log, out);
    log->mark = tx_mvcc_mark(rd->tx); /* This keeps the records of @out. */
    reg_changelog_end(log);
    out->index = since.index;
    out->ms = since.ms;
    return found;
}
