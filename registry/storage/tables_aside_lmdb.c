/* Tables beside the tables, named "aside_<number>_<name>".
 *
 * LMDB keeps the root of each table as a record of its main table, under the table's name, and
 * writes it with the flag F_SUBDATA. So two tables change places when these records do: a few
 * bytes, whatever the tables hold. A transaction reads a root when it first uses the table, so
 * neither of the two may have been used in it. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "registry/storage/mvcc_lmdb.h"

enum { F_SUBDATA = 2, ROOT_MAX = 64, NAME_SIZE = 64, KEY_MAX = 511, DROP_MAX = 8 };

static const char PREFIX[] = "aside_";

static MDB_val name_val(const char *name)
{
    return (MDB_val){strlen(name), (void *)(uintptr_t)name}; /* LMDB does not write there */
}

static bool is_aside(MDB_val name)
{
    return name.mv_size > sizeof PREFIX - 1 && name.mv_size < NAME_SIZE &&
           memcmp(name.mv_data, PREFIX, sizeof PREFIX - 1) == 0;
}

static void aside_name(char name[NAME_SIZE], uint64_t number, enum table t)
{
    (void)snprintf(name, NAME_SIZE, "%s%" PRIu64 "_%s", PREFIX, number,
                   table_name(t)); /* it fits */
}

/* Rows of the past have an order of their own. */
static int aside_dbi(struct tx *tx, const char *name, enum table t, unsigned flags, MDB_dbi *dbi)
{
    const int rc = mdb_dbi_open(tx->txn, name, flags, dbi);
    return rc == 0 && t == T_VERSIONS ? mdb_set_compare(tx->txn, *dbi, mvcc_compare) : rc;
}

void tx_aside_open(struct tx *tx, enum table t, uint64_t number)
{
    char name[NAME_SIZE];
    assert(tx->t->aside_number == 0 || tx->t->aside_number == number);
    tx->t->aside_number = number;
    follow_lost(tx->t);
    if (tx->t->aside[t] == 0) {
        aside_name(name, number, t);
        tables_must(aside_dbi(tx, name, t, MDB_CREATE, &tx->t->aside[t]), "written (open)");
    }
}

void tx_aside(struct tx *tx, bool aside)
{
    assert(tx->outer == NULL);
    tx->aside = aside;
}

void tables_aside_close(struct tables *t, uint64_t keep)
{
    if (t->aside_number == keep) {
        return;
    }
    for (int i = 0; i < TABLE_COUNT; i++) {
        if (t->aside[i] != 0) {
            mdb_dbi_close(t->env, t->aside[i]);
            t->aside[i] = 0;
        }
    }
    t->aside_number = 0;
}

/* Read the root of the table @name to @root. */
static MDB_val root_of(MDB_cursor *c, const char *name, char root[ROOT_MAX])
{
    MDB_val k = name_val(name);
    MDB_val v;
    tables_must(mdb_cursor_get(c, &k, &v, MDB_SET_KEY), "read (root)");
    tables_must(v.mv_size <= ROOT_MAX ? 0 : MDB_INCOMPATIBLE, "read (root)");
    memcpy(root, v.mv_data, v.mv_size);
    return (MDB_val){v.mv_size, root};
}

static MDB_cursor *cursor_of_roots(struct tx *tx)
{
    MDB_dbi all;
    MDB_cursor *c;
    tables_must(mdb_dbi_open(tx->txn, NULL, 0, &all), "read (roots)");
    tables_must(mdb_cursor_open(tx->txn, all, &c), "read (roots)");
    return c;
}

void tx_aside_swap(struct tx *tx, enum table t)
{
    char roots[2][ROOT_MAX];
    char name[NAME_SIZE];
    aside_name(name, tx->t->aside_number, t);
    MDB_cursor *c = cursor_of_roots(tx);
    MDB_val here = root_of(c, table_name(t), roots[0]);
    MDB_val there = root_of(c, name, roots[1]);
    MDB_val k = name_val(table_name(t));
    tables_must(mdb_cursor_put(c, &k, &there, F_SUBDATA), "written (swap)");
    k = name_val(name);
    tables_must(mdb_cursor_put(c, &k, &here, F_SUBDATA), "written (swap)");
    mdb_cursor_close(c);
    struct sum was = tx->t->sums.of[t];
    tx->t->sums.of[t] = tx->t->aside_sums.of[t];
    tx->t->aside_sums.of[t] = was;
    tx->t->summed = false;
}

struct sums *tx_aside_sums(struct tx *tx)
{
    return &tx->t->aside_sums;
}

/* A root begins with u32, u16, u16; then the numbers of branch, leaf and overflow pages follow. */
static uint64_t pages_of(MDB_val root)
{
    size_t counts[3];
    if (root.mv_size < 8 + sizeof counts) {
        return 0;
    }
    memcpy(counts, (const char *)root.mv_data + 8, sizeof counts);
    return counts[0] + counts[1] + counts[2];
}

uint64_t tx_aside_size(struct tx *tx)
{
    MDB_stat st;
    MDB_cursor *c = cursor_of_roots(tx);
    MDB_val k = name_val(PREFIX);
    MDB_val v;
    uint64_t pages = 0;
    int rc = mdb_cursor_get(c, &k, &v, MDB_SET_RANGE);
    for (; rc == 0 && is_aside(k); rc = mdb_cursor_get(c, &k, &v, MDB_NEXT)) {
        pages += pages_of(v);
    }
    mdb_cursor_close(c);
    tables_must(mdb_env_stat(tx->t->env, &st), "read (stat)");
    return pages * st.ms_psize;
}

/* ---- tidying up ---- */

/* The name of a table aside that nobody needs; *@t: T_VERSIONS if it is one of that. False: there
 * is none. */
static bool find_left(struct tx *tx, uint64_t keep, char name[NAME_SIZE], enum table *t)
{
    MDB_cursor *c = cursor_of_roots(tx);
    MDB_val k = name_val(PREFIX);
    MDB_val v;
    char past[NAME_SIZE];
    bool found = false;
    int rc = mdb_cursor_get(c, &k, &v, MDB_SET_RANGE);
    while (!found && rc == 0 && is_aside(k)) {
        uint64_t number = 0;
        memcpy(name, k.mv_data, k.mv_size);
        name[k.mv_size] = '\0';
        found = sscanf(name + sizeof PREFIX - 1, "%20" SCNu64, &number) == 1 && number != keep;
        aside_name(past, number, T_VERSIONS);
        *t = strcmp(name, past) == 0 ? T_VERSIONS : TABLE_COUNT;
        rc = found ? 0 : mdb_cursor_get(c, &k, &v, MDB_NEXT);
    }
    mdb_cursor_close(c);
    return found;
}

/* Delete the first row of @dbi, by its key: that is the way that is used most. */
static void delete_first(struct tx *tx, MDB_dbi dbi)
{
    char key[KEY_MAX];
    MDB_cursor *c;
    MDB_val k;
    MDB_val v;
    tables_must(mdb_cursor_open(tx->txn, dbi, &c), "read (cursor)");
    tables_must(mdb_cursor_get(c, &k, &v, MDB_FIRST), "read (cursor)");
    tables_must(k.mv_size <= KEY_MAX ? 0 : MDB_BAD_VALSIZE, "read (cursor)");
    memcpy(key, k.mv_data, k.mv_size);
    mdb_cursor_close(c);
    k.mv_data = key;
    tables_must(mdb_del(tx->txn, dbi, &k, NULL), "written (delete)");
}

bool tx_aside_tidy(struct tx *tx, uint64_t keep, uint64_t until_ns)
{
    char name[NAME_SIZE];
    enum table t;
    bool left = find_left(tx, keep, name, &t);
    while (left) {
        MDB_dbi dbi;
        MDB_stat st;
        tables_must(aside_dbi(tx, name, t, 0, &dbi), "written (open)");
        tables_must(mdb_stat(tx->txn, dbi, &st), "read (stat)");
        for (bool time = true; time && st.ms_entries > DROP_MAX; st.ms_entries--) {
            delete_first(tx, dbi);
            time = clock_mono_ns() < until_ns;
        }
        if (st.ms_entries > DROP_MAX) {
            return true; /* its handle stays open until it is empty */
        }
        tables_must(mdb_drop(tx->txn, dbi, 1), "written (drop)");
        left = find_left(tx, keep, name, &t);
        if (clock_mono_ns() >= until_ns) {
            return left;
        }
    }
    return false;
}
