/* The rows are a sorted array. An insertion moves 24 bytes for each later row, which takes about a
 * thousandth of the time that reading their records would take. */
#include "registry/query/instance_index.h"

#include "registry/gc/live.h"
#include "registry/query/instance_log.h"

struct instance_key {
    uint16_t len;
    char bytes[];
};

static struct slice instance_row_key(const struct instance_row *row)
{
    return slice_of(row->key->bytes, row->key->len);
}

/* Returns the record that a key of T_BY_NAME points to. The rest of the key, after the service, is
 * the key of T_SERVICES. */
static struct slice instance_record_of(struct tx *tx, struct slice key)
{
    struct slice record;
    const struct slice in_services = slice_from(key, strnlen(key.p, key.len) + 1);
    stored_must(tx_get(tx, T_SERVICES, in_services, &record) ? 0 : E_CORRUPT, "index row");
    return record;
}

struct slice instance_row_record(const struct instance_row *row, struct tx *tx)
{
    return instance_record_of(tx, instance_row_key(row));
}

/* Returns the number of the first row from @low on whose key is not below @key. */
static size_t instance_index_search(const struct instance_index *index,
                                    size_t low,
                                    struct slice key)
{
    size_t high = low;
    /* Doubling the step finds a row that is near @low in a few comparisons. */
    for (size_t step = 1;
         high < index->rows.len && slice_cmp(instance_row_key(&index->rows.items[high]), key) < 0;
         step *= 2) {
        low = high + 1;
        high = MIN(high + step, index->rows.len);
    }
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (slice_cmp(instance_row_key(&index->rows.items[middle]), key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

size_t instance_index_next_service(const struct instance_index *index, size_t row)
{
    char end[KEY_SIZE];
    const struct slice key = instance_row_key(&index->rows.items[row]);
    const size_t len = strnlen(key.p, key.len);
    memcpy(end, key.p, len);
    end[len] = '\1'; /* the separator is 0 */
    return instance_index_search(index, row + 1, slice_of(end, len + 1));
}

static void instance_row_summarize(struct instance_row *row, const struct instance_source *source)
{
    struct reg_service instance;
    stored_must(reg_service_decode(instance_row_record(row, source->tx), &instance), "service");
    source->summarize(source->arg, &instance, row->values);
}

static bool instance_index_insert(struct instance_index *index,
                                  size_t at,
                                  struct slice key,
                                  const struct instance_source *source)
{
    struct instance_row row = {.key = malloc(sizeof *row.key + key.len)};
    if (row.key == NULL || index->rows.len >= source->rows_max ||
        !vector_push(&index->rows, &row)) {
        free(row.key);
        return false;
    }
    row.key->len = (uint16_t)key.len;
    memcpy(row.key->bytes, key.p, key.len);
    instance_row_summarize(&row, source);
    struct instance_row *rows = index->rows.items;
    memmove(rows + at + 1, rows + at, (index->rows.len - 1 - at) * sizeof *rows);
    rows[at] = row;
    return true;
}

static bool instance_index_refresh(struct instance_index *index,
                                   struct slice key,
                                   const struct instance_source *source)
{
    struct slice unused;
    struct instance_row *rows = index->rows.items;
    const size_t at = instance_index_search(index, 0, key);
    const bool exists = live_get(source->tx, T_BY_NAME, key, &unused);
    if (at == index->rows.len || !slice_eq(instance_row_key(&rows[at]), key)) {
        return !exists || instance_index_insert(index, at, key, source);
    }
    if (exists) {
        instance_row_summarize(&rows[at], source);
    } else {
        free(rows[at].key);
        index->rows.len--;
        memmove(rows + at, rows + at + 1, (index->rows.len - at) * sizeof *rows);
    }
    return true;
}

bool instance_index_update(struct instance_index *index, const struct instance_source *source)
{
    struct buf keys = BUF_INIT;
    /* Another thread may have updated the index in a later transaction than this one. */
    const uint64_t since = MIN(index->position, source->position);
    bool ok = instance_log_records(source->store, source->prefix, since, &keys);
    for (struct rd list = rd_of(buf_slice(&keys)); ok && rd_left(&list) > 0;) {
        const struct slice key = rd_bytes(&list);
        ok = key.p != NULL && instance_index_refresh(index, key, source);
    }
    buf_fini(&keys);
    index->position = ok ? source->position : 0;
    return ok;
}

bool instance_index_build(struct instance_index *index, const struct instance_source *source)
{
    struct slice key;
    struct slice value;
    instance_index_fini(index);
    struct live rows = live_begin(source->tx, T_BY_NAME, source->prefix);
    bool more = live_seek(&rows, source->prefix, &key, &value);
    while (more && instance_index_insert(index, index->rows.len, key, source)) {
        more = live_next(&rows, &key, &value);
    }
    live_end(&rows);
    if (more) {
        instance_index_fini(index);
        return false;
    }
    index->position = source->position;
    return true;
}

void instance_index_fini(struct instance_index *index)
{
    for (size_t i = 0; i < index->rows.len; i++) {
        free(index->rows.items[i].key);
    }
    vector_fini(&index->rows);
    index->position = 0;
}
