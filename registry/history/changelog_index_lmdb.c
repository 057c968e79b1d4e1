/* The index of the change log: for each subject, the numbers of the changes that may concern it.
 * Readers check every change themselves, so hash collisions and garbage collection do no harm.
 *
 *     T_VERSIONS  u8 254, u32 subject, BE u56 newest number -> varint distances, newest first
 *                 u8 254, BE u56 MVCC_NUMBER_MAX            -> u64 last indexed number
 *
 * As rows of T_VERSIONS, these expire with the history, count towards its size, and are discarded
 * when a restore replaces it. Snapshots omit them.
 *
 * The index is built from the journal, in batches between log entries. The same code therefore
 * indexes new changes, restored history and the history of older versions. */

#include "base/clock.h"
#include "base/hash.h"
#include "registry/history/changelog_private.h"
#include "registry/history/history_writer.h"
#include "registry/storage/mvcc_lmdb.h"

enum {
    UNINDEXED_MAX = 256,   /* records; readers scan the journal for them */
    BATCH_POSTINGS = 1024, /* the work between two checks of the time limit */
    ROW_SIZE = 200,        /* a row below this size is extended; otherwise a new row starts */
    DIRECTORY_DEPTH = 3,   /* the levels of a key that are subjects */
};

static const struct slice none = {NULL, 0};
static const struct mvcc_row progress = {.table = INDEX_TABLE};

uint32_t changelog_subject(unsigned type, struct slice name)
{
    return name.len == 0 ? type : crc32c(type, name.p, name.len);
}

/* Store the subjects of the directories of @key in @out, outermost first. Returns their number. */
static unsigned directory_subjects(struct slice key, uint32_t out[DIRECTORY_DEPTH])
{
    unsigned n = 0;
    for (size_t i = 0; i < MIN(key.len, KV_PLAIN_MAX) && n < DIRECTORY_DEPTH; i++) {
        if (key.p[i] == '/') {
            out[n++] = changelog_subject(SUBJECT_DIRECTORY, slice_of(key.p, i + 1));
        }
    }
    return n;
}

uint32_t changelog_prefix_subject(struct slice prefix)
{
    uint32_t subjects[DIRECTORY_DEPTH];
    const unsigned n = directory_subjects(prefix, subjects);
    return n > 0 ? subjects[n - 1] : changelog_subject(REG_KIND_KV, none);
}

static struct mvcc_row subject_row(uint32_t subject, char out[4])
{
    for (int i = 0; i < 4; i++) {
        out[i] = (char)(subject >> 8 * i);
    }
    return (struct mvcc_row){INDEX_TABLE, slice_of(out, 4)};
}

static void put_varint(struct buf *out, uint64_t n)
{
    for (; n >= 0x80; n >>= 7) {
        buf_put_u8(out, (uint8_t)(n | 0x80));
    }
    buf_put_u8(out, (uint8_t)n);
}

static uint64_t read_varint(struct rd *in)
{
    uint64_t n = 0;
    uint8_t byte = 0x80;
    for (unsigned shift = 0; shift < 64 && byte >= 0x80; shift += 7) {
        byte = rd_u8(in);
        n |= (uint64_t)(byte & 0x7f) << shift;
    }
    return n;
}

uint64_t changelog_indexed_until(struct tx *tx)
{
    struct mvcc_entry row;
    struct rd in = rd_of(mvcc_entry_from(tx, progress, MVCC_NUMBER_MAX, &row) ? row.value : none);
    return rd_u64(&in);
}

uint64_t changelog_index_seek(struct tx *tx, uint32_t subject, uint64_t number, bool backward)
{
    char bytes[4];
    const struct mvcc_row key = subject_row(subject, bytes);
    struct mvcc_entry row;
    uint64_t found = 0;
    if (mvcc_entry_from(tx, key, number, &row)) {
        for (struct rd in = rd_of(row.value); rd_left(&in) > 0 && row.number > number;) {
            row.number -= read_varint(&in);
            found = row.number >= number ? row.number : found;
        }
        if (!backward || row.number <= number) {
            return backward || row.number == number ? row.number : found;
        }
    }
    return backward && mvcc_entry_upto(tx, key, number, &row) ? row.number : 0;
}

struct posting {
    uint32_t subject;
    uint64_t number;
};

struct batch {
    struct tx *tx;
    uint64_t number; /* the change that is being indexed */
    VECTOR(struct posting) postings;
    struct buf value;
};

static void add_posting(struct batch *batch, uint32_t subject)
{
    const struct posting posting = {subject, batch->number};
    mvcc_require_memory(vector_push(&batch->postings, &posting));
}

static void add_record(struct batch *batch, struct slice row, struct slice service)
{
    struct key name;
    add_posting(batch, changelog_subject(service.len > 0 ? SUBJECT_NODE_BOUND : SUBJECT_NODE,
                                         changelog_first_part(row)));
    if (service.len > 0) {
        add_posting(batch, changelog_subject(SUBJECT_SERVICE, key_set_name(&name, service)));
    }
}

static void index_add_row(struct batch *batch, enum table table, struct slice key)
{
    enum reg_kind kind;
    if (!changelog_kind_of(table, &kind)) {
        return;
    }
    add_posting(batch, changelog_subject(kind, none));
    if (kind == REG_KIND_KV) {
        uint32_t subjects[DIRECTORY_DEPTH];
        for (unsigned i = directory_subjects(key, subjects); i > 0; i--) {
            add_posting(batch, subjects[i - 1]);
        }
        return;
    }
    struct reg_change change = {.index = batch->number, .kind = kind};
    changelog_read_row(batch->tx, key, &(struct tombstone_events){.ranges = BUF_INIT}, &change);
    if (change.existed) {
        add_record(batch, key, changelog_service_of(kind, &change.before));
    }
    if (change.exists) {
        add_record(batch, key, changelog_service_of(kind, &change.after));
    }
    if (changelog_is_transition(&change)) {
        add_posting(batch, changelog_subject(SUBJECT_TRANSITION, none));
    }
    tx_read_at(batch->tx, 0);
    tx_mvcc_release(batch->tx, NULL);
}

/* Sort by subject, then newest first. */
static int compare_postings(const void *a, const void *b)
{
    const struct posting *x = a;
    const struct posting *y = b;
    return x->subject != y->subject ? (x->subject > y->subject) - (x->subject < y->subject)
                                    : (x->number < y->number) - (x->number > y->number);
}

static void index_put_row(struct batch *batch, struct mvcc_row subject, uint64_t number)
{
    struct mvcc_key key;
    mvcc_require_memory(buf_ok(&batch->value));
    tx_put(batch->tx, T_VERSIONS, mvcc_key(&key, subject, number), buf_slice(&batch->value));
    buf_reset(&batch->value);
}

/* Write the postings from @first on that have the same subject. Returns the first other posting. */
static const struct posting *write_subject(struct batch *batch, const struct posting *first)
{
    const struct posting *end = batch->postings.items + batch->postings.len;
    const struct posting *next = first;
    char bytes[4];
    const struct mvcc_row subject = subject_row(first->subject, bytes);
    uint64_t oldest = first->number;
    put_varint(&batch->value, 0);
    for (; next < end && next->subject == first->subject; next++) {
        if (next->number < oldest) {
            put_varint(&batch->value, oldest - next->number);
            oldest = next->number;
        }
    }
    struct mvcc_entry last;
    if (mvcc_entry_upto(batch->tx, subject, oldest - 1, &last) && last.value.len < ROW_SIZE) {
        struct mvcc_key key;
        put_varint(&batch->value, oldest - last.number);
        buf_add_slice(&batch->value, slice_from(last.value, 1));
        tx_del(batch->tx, T_VERSIONS, mvcc_key(&key, subject, last.number));
    }
    index_put_row(batch, subject, first->number);
    return next;
}

/* Add the postings of the changes after @from, up to @last or until the batch is full. Returns the
 * number up to which they are complete. */
static uint64_t read_journal(struct batch *batch, uint64_t from, uint64_t last)
{
    struct journal_row row;
    struct journal_item item;
    struct reg_author author;
    bool more = journal_at(batch->tx, from, &row) || journal_from(batch->tx, from, &row);
    for (; more && row.first <= last; more = journal_from(batch->tx, row.first + 1, &row)) {
        if (batch->postings.len >= BATCH_POSTINGS && row.first > from + 1) {
            last = row.first - 1;
            break;
        }
        while (journal_item_next(&row, &item)) {
            batch->number = item.number;
            if (item.number > from && item.row.table != AUTHOR_TABLE) {
                index_add_row(batch, item.row.table, item.row.key);
            } else if (item.number > from && reg_author_decode(item.row.key, &author) == 0 &&
                       author.note.len > 0) {
                add_posting(batch, changelog_subject(SUBJECT_NOTED, none));
            }
        }
    }
    size_t kept = 0;
    for (size_t i = 0; i < batch->postings.len; i++) { /* A row can extend beyond @last. */
        if (batch->postings.items[i].number <= last) {
            batch->postings.items[kept++] = batch->postings.items[i];
        }
    }
    batch->postings.len = kept;
    return last;
}

/* Index one batch of the changes in (@from, @last]. Returns the number that it reached. */
static uint64_t index_batch(struct tx *tx, uint64_t from, uint64_t last)
{
    struct batch batch = {.tx = tx};
    last = read_journal(&batch, from, last);
    if (batch.postings.len > 0) {
        const struct posting *next = batch.postings.items;
        qsort(batch.postings.items, batch.postings.len, sizeof *next, compare_postings);
        while (next < batch.postings.items + batch.postings.len) {
            next = write_subject(&batch, next);
        }
    }
    buf_put_u64(&batch.value, last);
    index_put_row(&batch, progress, MVCC_NUMBER_MAX);
    vector_fini(&batch.postings);
    buf_fini(&batch.value);
    return last;
}

bool changelog_index_update(struct reg *r, uint64_t until_ns)
{
    turn_take(&r->turn); /* A compaction can replace the tables. */
    const bool due = history_size_max(r) != 0 && r->tables->history.index_slack == 0;
    turn_give(&r->turn);
    if (!due) {
        return false;
    }
    /* An entry without commands can still add rows to the newest change. */
    const uint64_t last = r->state.index - 1;
    store_begin(r);
    mvcc_write(r->tx); /* The deferred full versions keep the chains short. */
    const uint64_t floor = history_floor(r->tx).from_index;
    uint64_t done = floor != 0 ? MAX(floor, changelog_indexed_until(r->tx)) : last;
    for (bool in_time = true; done < last && in_time; in_time = clock_mono_ns() < until_ns) {
        done = index_batch(r->tx, done, last);
    }
    struct mvcc_pending *p = &r->tables->history;
    p->index_slack = done < last ? 0 : UNINDEXED_MAX - MIN(p->records, UNINDEXED_MAX);
    reg_commit(r);
    return done < last;
}
