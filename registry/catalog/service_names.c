/* T_SERVICE_INDEX has a row for each name. Of the past it is known whether there was one, not what
 * it said; what it says now is what counts here. */
#include "registry/catalog/service_names.h"

#include <assert.h>
#include <string.h>

#include "registry/core/reader_state.h"
#include "registry/gc/live.h"
#include "registry/gc/live_index.h"
#include "registry/query/scan.h"
#include "registry/query/visibility.h"
#include "registry/storage/mvcc.h"

void reg_service_names(struct reg_reader *rd, struct reg_iter *it)
{
    scan_begin(rd, it, T_SERVICE_INDEX, NULL, 0);
}

/* Rows may be left of names whose last instance is in a grave (range_tombstone.h). */
static bool name_lives(struct tx *tx, struct slice name)
{
    struct key k = {.len = name.len};
    assert(name.len < sizeof k.p);
    memcpy(k.p, name.p, name.len);
    key_separator(&k);
    return live_any(tx, T_BY_NAME, key_slice(&k));
}

/* What the row says now, wherever the reader is: of a name that was gone meanwhile the past has the
 * value of before. */
static uint64_t name_changed(struct reg_reader *rd, struct slice name, struct slice value)
{
    const uint64_t at = tx_read_index(rd->tx);
    tx_read_at(rd->tx, 0);
    const bool found = at == 0 || tx_get(rd->tx, T_SERVICE_INDEX, name, &value);
    const uint64_t changed =
        found ? index_of_row(rd->tx, &rd->state, T_SERVICE_INDEX, name, value) : 0;
    tx_read_at(rd->tx, at);
    return changed != 0 ? changed : UINT64_MAX;
}

bool reg_service_names_next(struct reg_iter *it, struct reg_service_name *out)
{
    struct tx *tx = it->rd->tx;
    struct slice value;
    bool more = it->cursor != NULL && reader_count_row(it->rd);
    while (more) {
        more = it->started ? tx_next(it->cursor, &out->key, &value)
                           : tx_seek(it->cursor, slice_of(NULL, 0), &out->key, &value);
        it->started = true;
        /* A forged archive may contain a name that is too long to be part of an instance's key. */
        if (more && out->key.len < KEY_SIZE && (!tx_lags(tx) || name_lives(tx, out->key))) {
            out->changed = name_changed(it->rd, out->key, value);
            return true;
        }
        more = more && reader_count_row(it->rd);
    }
    return false;
}

void reg_instances_keyed(struct reg_reader *rd, struct reg_iter *it, struct slice key)
{
    struct key k = {.len = key.len};
    assert(key.len < sizeof k.p);
    memcpy(k.p, key.p, key.len);
    key_separator(&k);
    scan_begin(rd, it, T_BY_NAME, k.p, k.len);
}

bool reg_service_spelling(struct reg_reader *rd, struct slice key, struct slice *name)
{
    struct reg_iter it;
    struct reg_service first;
    reg_instances_keyed(rd, &it, key);
    const bool found = reg_instances_next_on_any_node(&it, &first);
    reg_iter_end(&it);
    *name = found ? first.name : slice_of(NULL, 0);
    return found;
}

struct slice reg_service_key(struct reg_service_key *room, struct slice name)
{
    struct key k;
    key_reset(&k);
    key_name(&k, name);
    memcpy(room->p, k.p, k.len);
    return slice_of(room->p, k.len);
}

uint64_t reg_read_index(const struct reg_reader *rd)
{
    return rd->state.index;
}
