#include "registry/query/held.h"

#include "registry/core/history_read.h"
#include "registry/query/scan.h"

void reg_held(struct reg_reader *rd, struct reg_iter *it)
{
    const struct slice all = {NULL, 0};
    if (reg_read_is_historical(rd)) {
        reg_kvs(rd, it, all, all);
    } else {
        scan_begin(rd, it, T_HELD, NULL, 0);
    }
}

bool reg_held_next(struct reg_iter *it, struct reg_kv *out)
{
    struct slice key;
    if (it->table == T_KV) {
        while (reg_kvs_next(it, out)) {
            if (out->session.len > 0) {
                return true;
            }
        }
        return false;
    }
    /* A key that lies in a grave, or whose session does, still has its row. */
    while (scan_next(it, &key)) {
        if (reg_kv_find(it->rd, key, out) && out->session.len > 0) {
            return true;
        }
    }
    return false;
}
