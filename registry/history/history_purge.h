/* Purging the values of a key, or the description of a token, from history.
 *
 * A purge keeps each version of a key in history, with its flags, indexes, time and author, but
 * removes the value and marks the version. The marker is a lock index that no key can reach. It is
 * part of the stored record, so historical reads, the change log and snapshots all carry it. */
#ifndef REGISTRY_HISTORY_HISTORY_PURGE_H_
#define REGISTRY_HISTORY_HISTORY_PURGE_H_

#include "registry/history/history.h"
#include "registry/model.h"
#include "registry/storage/tables.h"

#define REG_PURGED_LOCK_INDEX UINT64_MAX

/* Return whether @kv is a version whose value was purged, as opposed to an empty value. */
static inline bool reg_kv_is_purged(const struct reg_kv *kv)
{
    return kv->lock_index == REG_PURGED_LOCK_INDEX && kv->value.len == 0;
}

/* The progress of one purge. A purge is a series of commands, each of which erases a limited number
 * of versions. Its last command erases any version that is left, because servers can retain
 * different history, and requests the erasure of the files (registry/disk/erasure.h). */
struct reg_purge {
    bool is_token;
    bool is_prefix;                /* one command purges all deleted keys that start with @name */
    struct slice name;             /* the key, or the token's accessor ID; borrowed */
    struct reg_history_op command; /* the latest command; all zeros at first */
    uint64_t versions;             /* the number of purged versions, once the purge is complete */
};

/* Set purge->command to the next command, after the previous one has been applied. Call it between
 * reg_read_begin() and reg_read_end().
 *
 * Returns 0; E_EOF if the purge is complete; or E_BUSY if the row awaits a garbage collection that
 * a purge cannot perform, or if a key below the prefix still has a row. */
int reg_purge_next(struct reg_reader *reader, struct reg_purge *purge);

/* The remaining functions are for registry/ only. @record is a valid row of T_KV or T_ACL. */

/* Return the part of @record that a purge erases: a key's value, or a token's description. */
struct slice history_purged_part(enum table table, struct slice record);
/* Append @record without that part to @out. Returns false if it was erased already. */
bool history_purge_record(enum table table, struct slice record, struct buf *out);

#endif
