/* The list is a ring in T_META:
 *
 *     "purges"     u64 number of the purges that were added
 *     "purge\0" N  u64 index, u64 index of the previous purge, u8 table, key of the row
 *
 * N is a purge's number modulo PURGE_LIST_MAX. The index of the previous purge reveals a gap. */
#include "registry/history/purge_list.h"

#include <string.h>

#include "registry/core/index.h"
#include "registry/feature.h"
#include "registry/storage/keys.h"
#include "registry/storage/stored.h"

const struct slice newest_purge_key = {"erasure", 7};
static const struct slice count_key = {"purges", 6};

static struct slice purge_slot_key(struct key *key, uint64_t number)
{
    char slot[sizeof number];
    key_set_prefix(key, SLICE_LIT("purge"));
    memcpy(key->p + key->len, index_value(number % PURGE_LIST_MAX, slot).p, sizeof slot);
    key->len += sizeof slot;
    return key_slice(key);
}

/* Return the number at the start of the row @key, or 0 if there is no such row. */
static uint64_t purge_list_number(struct tx *tx, struct slice key)
{
    struct slice value;
    struct rd in = rd_of(tx_get(tx, T_META, key, &value) ? value : SLICE_LIT(""));
    return rd_u64(&in);
}

void purge_list_add(struct reg *reg, struct mvcc_row row)
{
    const uint64_t previous = MAX(reg->purge_index, purge_list_number(reg->tx, newest_purge_key));
    reg->purge_index = reg->state.index;
    if (reg->feature_version < FEATURE_KEPT_HISTORY) {
        return;
    }
    const uint64_t count = purge_list_number(reg->tx, count_key);
    char bytes[sizeof count];
    struct key slot;
    buf_reset(&reg->scratch);
    buf_put_u64(&reg->scratch, reg->purge_index);
    buf_put_u64(&reg->scratch, previous);
    buf_put_u8(&reg->scratch, (uint8_t)row.table);
    buf_put_bytes(&reg->scratch, row.key);
    stored_must(buf_ok(&reg->scratch) ? 0 : E_NOMEM, "list of purges");
    tx_put(reg->tx, T_META, purge_slot_key(&slot, count), buf_slice(&reg->scratch));
    tx_put(reg->tx, T_META, count_key, index_value(count + 1, bytes));
}

bool purge_list_each(struct tx *tx,
                     uint64_t after,
                     void (*each)(void *arg, struct mvcc_row row, uint64_t index),
                     void *arg)
{
    uint64_t number = purge_list_number(tx, count_key);
    for (uint64_t index = purge_list_number(tx, newest_purge_key); index > after;) {
        struct key slot;
        struct slice value;
        const bool found = tx_get(tx, T_META, purge_slot_key(&slot, --number), &value);
        struct rd in = rd_of(found ? value : SLICE_LIT(""));
        if (rd_u64(&in) != index) {
            return false;
        }
        const uint64_t previous = rd_u64(&in);
        const enum table table = (enum table)rd_u8(&in);
        each(arg, (struct mvcc_row){table, rd_bytes(&in)}, index);
        index = previous;
    }
    return true;
}
