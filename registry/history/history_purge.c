/* Plans and applies the commands of a purge. Servers can retain different history, so nothing that
 * a command finds there affects its result or the replicated state. */
#include "registry/history/history_purge.h"

#include "registry/acl/acl_rows.h"
#include "registry/core/reader_state.h"
#include "registry/history/history_writer.h"
#include "registry/history/purge_list.h"
#include "registry/kv/session_collect.h"
#include "registry/query/rows.h"
#include "registry/routes/route_publish.h"
#include "registry/storage/mvcc_purge.h"
#include "registry/storage/tx_scan.h"

enum {
    PURGE_KEY_VERSIONS = 100,    /* for each command */
    PURGE_TOKEN_VERSIONS = 10000 /* for each command */
};

struct slice history_purged_part(enum table table, struct slice record)
{
    struct reg_kv kv;
    struct reg_acl token;
    if (table == T_KV) {
        stored_must(reg_kv_decode(record, &kv), "key");
        return kv.value;
    }
    stored_must(reg_acl_decode(record, &token), "token");
    return token.description;
}

bool history_purge_record(enum table table, struct slice record, struct buf *out)
{
    struct reg_kv kv;
    struct reg_acl token;
    if (table == T_KV) {
        stored_must(reg_kv_decode(record, &kv), "key");
        const bool was_purged = reg_kv_is_purged(&kv);
        kv.value = slice_of(NULL, 0);
        kv.lock_index = REG_PURGED_LOCK_INDEX;
        reg_kv_encode(out, &kv);
        return !was_purged;
    }
    stored_must(reg_acl_decode(record, &token), "token");
    const bool had_description = token.description.len > 0;
    token.description = slice_of(NULL, 0);
    reg_acl_encode(out, &token);
    return had_description;
}

static bool erase_version(const void *arg, const struct mvcc_entry *version, struct buf *out)
{
    (void)arg;
    return history_purge_record(version->row.table, version->value, out);
}

static bool key_was_created_at(const struct mvcc_purge *key, uint64_t index, uint64_t created)
{
    struct slice value;
    struct reg_kv kv;
    return mvcc_purge_read(key, MAX(index, key->floor), &value) && reg_kv_decode(value, &kv) == 0 &&
           kv.create_index == created;
}

/* A pinned route has the indexes of its key. After a restore, those can precede the history. */
static bool erase_route(const void *arg, const struct mvcc_entry *version, struct buf *out)
{
    struct reg_route route;
    (void)out;
    stored_must(reg_route_decode(version->value, &route), "route");
    return route.source == ROUTE_KV &&
           (key_was_created_at(arg, route.modify_index, route.create_index) ||
            key_was_created_at(arg, version->number - 1, route.create_index));
}

/* An error can quote the value. Its location is "KV <key>", and may be truncated or extended. */
static bool erase_route_error(const void *arg, const struct mvcc_entry *version, struct buf *out)
{
    const struct slice *key = arg;
    struct reg_route_error error;
    (void)out;
    stored_must(reg_route_error_decode(version->value, &error), "route error");
    if (!slice_starts(error.where, SLICE_LIT("KV "))) {
        return false;
    }
    const struct slice location = slice_from(error.where, 3);
    return slice_starts(location, *key) || slice_starts(*key, location);
}

/* Remove the routes that were parsed from the key @name, and their errors, from history. */
static void purge_routes(const struct mvcc_purge *key, struct slice name)
{
    struct slice service;
    struct slice id;
    struct key prefix;
    if (!route_key_split(name, &service, &id) || id.len == 0) {
        return;
    }
    const struct mvcc_row routes = {T_ROUTES, key_set_prefix(&prefix, service)};
    const struct mvcc_row errors = {T_ROUTE_ERRORS, routes.key};
    mvcc_purge_prefix(&(struct mvcc_purge){key->tx, routes, key->floor, erase_route, key});
    mvcc_purge_prefix(&(struct mvcc_purge){key->tx, errors, key->floor, erase_route_error, &name});
}

/* Describe the row of a key or token. @key provides the memory for the row's key. */
static struct mvcc_purge purged_row_of(struct tx *tx,
                                       bool is_token,
                                       struct slice name,
                                       struct key *key)
{
    const uint64_t floor = history_floor(tx).from_index;
    if (is_token) {
        acl_id_key(key, REG_ACL_TOKEN, name);
    } else {
        key_kv(key, name);
    }
    return (struct mvcc_purge){.tx = tx,
                               .row = {is_token ? T_ACL : T_KV, key_slice(key)},
                               .floor = floor != 0 ? floor : MVCC_PURGE_ALL,
                               .erase = erase_version};
}

/* Return the start of the rows of all keys below @prefix. Rows of other long keys can share it. */
static struct slice row_prefix_of(struct slice prefix)
{
    return slice_of(prefix.p, MIN(prefix.len, KV_PLAIN_MAX));
}

/* Erase all versions of the deleted keys below @prefix. */
static void purge_prefix(struct tx *tx, struct slice prefix)
{
    const struct mvcc_row rows = {T_KV, row_prefix_of(prefix)};
    const uint64_t floor = history_floor(tx).from_index;
    struct mvcc_entry version = {.number = 0};
    struct buf name = BUF_INIT; /* a copy, because writes move the mapped bytes */
    struct key key;
    while (floor != 0 && mvcc_next_version(tx, rows, floor, &version)) {
        struct reg_kv kv;
        if (version.value.len == 0) {
            continue; /* the key did not exist */
        }
        stored_must(reg_kv_decode(version.value, &kv), "key");
        buf_reset(&name);
        buf_add_slice(&name, kv.key);
        mvcc_require_memory(buf_ok(&name));
        const struct mvcc_purge row = purged_row_of(tx, false, buf_slice(&name), &key);
        if (slice_starts(buf_slice(&name), prefix)) {
            mvcc_purge_row(&row, MVCC_PURGE_ALL, MVCC_PURGE_ALL);
            purge_routes(&row, buf_slice(&name));
        }
        version = (struct mvcc_entry){.row = row.row, .number = MVCC_NUMBER_MAX};
    }
    tx_mvcc_release(tx, NULL);
    buf_fini(&name);
}

void history_apply_purge(struct reg *reg, const struct reg_history_op *op)
{
    const bool is_token =
        op->verb == REG_HISTORY_PURGE_TOKEN || op->verb == REG_HISTORY_ERASE_TOKEN;
    const bool is_last = op->verb == REG_HISTORY_ERASE_KEY || op->verb == REG_HISTORY_ERASE_TOKEN;
    struct key key;
    const struct mvcc_purge row = purged_row_of(reg->tx, is_token, op->key, &key);
    reg->all_changed = true; /* invalidates cached responses */
    if (op->verb == REG_HISTORY_ERASE_PREFIX) {
        purge_list_add(reg, (struct mvcc_row){PURGED_PREFIX, op->key});
        purge_prefix(reg->tx, op->key);
        return;
    }
    if (op->verb == REG_HISTORY_PURGE_KEY) {
        /* Collect a lazily deleted row, so that the last command finds its value in history. */
        dead_session_settle_key(reg, op->key);
        range_tombstone_split(reg, T_KV, key_slice(&key));
    }
    if (is_last) {
        purge_list_add(reg, row.row);
    }
    if (row.floor == MVCC_PURGE_ALL) {
        return;
    }
    const uint64_t limit = is_token ? PURGE_TOKEN_VERSIONS : PURGE_KEY_VERSIONS;
    mvcc_purge_row(&row, op->index == 0 ? MVCC_PURGE_ALL : op->index,
                   is_last ? MVCC_PURGE_ALL : limit);
    if (op->verb == REG_HISTORY_ERASE_KEY) {
        purge_routes(&row, op->key);
    }
}

static bool token_awaits_collection(const struct mvcc_purge *row, struct slice accessor)
{
    struct slice value;
    struct reg_acl token;
    return tx_get(row->tx, row->row.table, row->row.key, &value) &&
           !acl_get(row->tx, REG_ACL_TOKEN, accessor, &token);
}

/* Return whether a key below @prefix has a row, even one that awaits garbage collection. */
static bool prefix_has_rows(struct tx *tx, struct slice prefix)
{
    bool found = false;
    struct tx_scan rows = tx_scan_begin(tx, T_KV, row_prefix_of(prefix));
    while (!found && tx_scan_next(&rows)) {
        struct reg_kv kv;
        stored_must(reg_kv_decode(rows.value, &kv), "key");
        found = slice_starts(kv.key, prefix);
    }
    tx_scan_end(&rows);
    return found;
}

static int next_for_prefix(struct tx *tx, struct reg_purge *purge)
{
    if (purge->command.verb != 0) {
        return E_EOF;
    }
    purge->command = (struct reg_history_op){.verb = REG_HISTORY_ERASE_PREFIX, .key = purge->name};
    return prefix_has_rows(tx, purge->name) ? E_BUSY : 0;
}

int reg_purge_next(struct reg_reader *reader, struct reg_purge *purge)
{
    if (purge->is_prefix) {
        return next_for_prefix(reader->tx, purge);
    }
    const uint8_t step = purge->is_token ? REG_HISTORY_PURGE_TOKEN : REG_HISTORY_PURGE_KEY;
    struct reg_history_op *op = &purge->command;
    struct key key;
    const struct mvcc_purge row = purged_row_of(reader->tx, purge->is_token, purge->name, &key);
    if (op->verb == 0) {
        *op = (struct reg_history_op){step, mvcc_purge_newest(&row, MVCC_PURGE_ALL), purge->name};
        return purge->is_token && token_awaits_collection(&row, purge->name) ? E_BUSY : 0;
    }
    if (op->verb == step) {
        (void)mvcc_purge_skip(&row, &op->index,
                              purge->is_token ? PURGE_TOKEN_VERSIONS : PURGE_KEY_VERSIONS);
        if (op->index == 0) {
            op->verb = purge->is_token ? REG_HISTORY_ERASE_TOKEN : REG_HISTORY_ERASE_KEY;
        }
        return 0;
    }
    uint64_t from = MVCC_PURGE_ALL;
    purge->versions = mvcc_purge_skip(&row, &from, MVCC_PURGE_ALL);
    return E_EOF;
}
