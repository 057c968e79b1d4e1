/* T_VERSIONS is sorted by table, key and number, so the versions of a table stand together. */
#include "registry/history/mvcc_lmdb.h"

void mvcc_versions(struct tx *tx,
                   enum table t,
                   struct slice prefix,
                   mvcc_version_fn each,
                   void *arg)
{
    struct mvcc_entry e;
    MDB_cursor *c = mvcc_open(tx, T_VERSIONS);
    bool more = mvcc_entry_seek(c, t, prefix, 0, &e);
    while (more && e.table == t && slice_starts(e.key, prefix)) {
        char room[MVCC_DIFF_MAX];
        const struct slice was =
            e.value.p[0] == WAS_NONE ? slice_of(NULL, 0) : mvcc_entry_value(tx, &e, room);
        more =
            each(arg, e.key, e.number, was) && mvcc_entry_at(c, (MDB_val){0, NULL}, MDB_NEXT, &e);
    }
    mdb_cursor_close(c);
}
