/* T_PAST is sorted by table, key and number, so the versions of a table stand together. */
#include "registry/history/mvcc_lmdb.h"

void past_versions(struct tx *tx,
                   enum table t,
                   struct slice prefix,
                   past_version_fn each,
                   void *arg)
{
    struct past_entry e;
    MDB_cursor *c = past_open(tx, T_PAST);
    bool more = past_entry_seek(c, t, prefix, 0, &e);
    while (more && e.table == t && slice_starts(e.key, prefix)) {
        char room[PAST_DIFF_MAX];
        const struct slice was =
            e.value.p[0] == WAS_NONE ? slice_of(NULL, 0) : past_entry_value(tx, &e, room);
        more =
            each(arg, e.key, e.number, was) && past_entry_at(c, (MDB_val){0, NULL}, MDB_NEXT, &e);
    }
    mdb_cursor_close(c);
}
