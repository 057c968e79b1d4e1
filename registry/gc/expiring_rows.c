/* A set has three kinds of row:
 *
 *     NAME, group, ID             -> u64 sequence, i64 expiry, value
 *     NAME-queue, BE u64 sequence -> the key of the row
 *     NAME-count                  -> u64 next sequence, u64 rows */
#include "registry/gc/expiring_rows.h"

#include <endian.h>
#include <stdio.h>

#include "registry/core/log_clock.h"

struct expiring_count {
    uint64_t next_sequence;
    uint64_t rows;
};

struct slice expiring_key(struct key *key,
                          const struct expiring_set *set,
                          struct slice group,
                          struct slice id)
{
    key_reset(key);
    key_id(key, slice_str(set->name));
    key_id(key, group);
    key_id(key, id);
    return key_slice(key);
}

static struct slice expiring_queue_key(struct key *key,
                                       const struct expiring_set *set,
                                       uint64_t sequence)
{
    const uint64_t big_endian = htobe64(sequence);
    const size_t prefix = (size_t)snprintf(key->p, sizeof key->p, "%s-queue", set->name) + 1;
    memcpy(key->p + prefix, &big_endian, sizeof big_endian);
    key->len = prefix + sizeof big_endian;
    return key_slice(key);
}

/* Returns the count of @set, and writes the key of its row to @key. */
static struct expiring_count expiring_read_count(struct tx *tx,
                                                 const struct expiring_set *set,
                                                 char key[KEY_SIZE])
{
    struct slice stored;
    struct expiring_count count = {0};
    (void)snprintf(key, KEY_SIZE, "%s-count", set->name); /* the name is short */
    if (tx_get(tx, T_META, slice_str(key), &stored)) {
        struct rd in = rd_of(stored);
        count.next_sequence = rd_u64(&in);
        count.rows = rd_u64(&in);
        stored_must(rd_done(&in) ? 0 : E_CORRUPT, "count of expiring rows");
    }
    return count;
}

/* Counts one row more or less, and returns the previous count. */
static struct expiring_count expiring_recount(struct tx *tx,
                                              const struct expiring_set *set,
                                              bool added)
{
    char key[KEY_SIZE];
    const struct expiring_count count = expiring_read_count(tx, set, key);
    const uint64_t value[] = {htole64(count.next_sequence + added),
                              htole64(added ? count.rows + 1 : count.rows - 1)};
    tx_put(tx, T_META, slice_str(key), slice_of((const char *)value, sizeof value));
    return count;
}

struct expiring_row expiring_decode(struct slice stored)
{
    struct rd in = rd_of(stored);
    struct expiring_row row;
    row.sequence = rd_u64(&in);
    row.expires_ns = (int64_t)rd_u64(&in);
    row.value = rd_raw(&in, rd_left(&in));
    stored_must(rd_ok(&in) ? 0 : E_CORRUPT, "expiring row");
    return row;
}

bool expiring_find(struct tx *tx, struct slice key, struct expiring_row *out)
{
    struct slice stored;
    const bool found = tx_get(tx, T_META, key, &stored);
    *out = found ? expiring_decode(stored) : (struct expiring_row){0};
    return found;
}

/* Finds the row that was written first, and copies its key. Returns false if there is none. */
static bool expiring_oldest(struct tx *tx,
                            const struct expiring_set *set,
                            struct key *key,
                            struct expiring_row *out)
{
    struct slice prefix = expiring_queue_key(key, set, 0);
    struct slice position;
    struct slice value;
    prefix.len -= sizeof(uint64_t);
    void *cursor = tx_cursor(tx, T_META);
    const bool found = tx_seek(cursor, prefix, &position, &value) && slice_starts(position, prefix);
    tx_cursor_free(cursor);
    if (!found) {
        return false;
    }
    stored_must(expiring_find(tx, value, out) && value.len <= KEY_SIZE ? 0 : E_CORRUPT,
                "queue of expiring rows");
    memcpy(key->p, value.p, value.len);
    key->len = value.len;
    return true;
}

void expiring_delete(struct reg *r, const struct expiring_set *set, struct slice key)
{
    struct key position;
    struct expiring_row row;
    if (expiring_find(r->tx, key, &row)) {
        (void)tx_del(r->tx, T_META, expiring_queue_key(&position, set, row.sequence));
        (void)tx_del(r->tx, T_META, key);
        (void)expiring_recount(r->tx, set, false);
    }
}

void expiring_put(struct reg *r,
                  const struct expiring_set *set,
                  struct slice key,
                  struct slice value)
{
    struct key other;
    struct expiring_row oldest;
    struct buf row = BUF_INIT;
    expiring_delete(r, set, key);
    const struct expiring_count count = expiring_recount(r->tx, set, true);
    if (count.rows >= set->rows_max && expiring_oldest(r->tx, set, &other, &oldest)) {
        expiring_delete(r, set, key_slice(&other));
    }
    buf_put_u64(&row, count.next_sequence);
    buf_put_u64(&row, (uint64_t)(r->clock_ns + set->retention_ns));
    buf_add_slice(&row, value);
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "expiring row");
    tx_put(r->tx, T_META, key, buf_slice(&row));
    tx_put(r->tx, T_META, expiring_queue_key(&other, set, count.next_sequence), key);
    buf_fini(&row);
}

bool expiring_next_due(struct reg *r,
                       const struct expiring_set *set,
                       uint64_t rows_kept,
                       struct key *key,
                       struct slice *value)
{
    char count_key[KEY_SIZE];
    struct expiring_row oldest;
    if (!expiring_oldest(r->tx, set, key, &oldest)) {
        return false;
    }
    *value = oldest.value;
    return !clock_is_before(r, oldest.expires_ns, set->retention_ns) ||
           expiring_read_count(r->tx, set, count_key).rows > rows_kept;
}

void expiring_collect(struct reg *r, const struct expiring_set *set, unsigned max)
{
    struct key key;
    struct expiring_row oldest;
    for (; max > 0 && expiring_oldest(r->tx, set, &key, &oldest) &&
           !clock_is_before(r, oldest.expires_ns, set->retention_ns);
         max--) {
        expiring_delete(r, set, key_slice(&key));
    }
}
