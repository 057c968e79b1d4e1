/* Reads the records of one name from a server's store, and encodes them as the items of an update.
 *
 * An export retains the records of its last reading, so that it can encode only the differences.
 * It omits secrets, but it does not check permissions. One thread at a time. */
#ifndef REGISTRY_CACHE_EXPORT_H_
#define REGISTRY_CACHE_EXPORT_H_

#include "base/hash_map.h"
#include "registry/cache/update.h"
#include "registry/core/reader.h"

enum { REG_EXPORT_RECORDS_MAX = 262144 };

/* Set @kind and @name, which is borrowed, and zero the other fields. */
struct reg_export {
    enum reg_cache_kind kind;
    struct slice name;
    bool is_abridged; /* omits long outputs of instances' checks; the owner can change it */
    /* The results of the last reading. */
    size_t full_size;      /* of the records in bytes, with all outputs */
    uint64_t hash;         /* reg_update.hash; 0 before the first reading */
    uint64_t index;        /* reg_update.index of a service */
    uint64_t checks_index; /* reg_update.checks_index of a service */
    struct buf services;   /* the service names in the records, as buf_put_bytes() writes them */
    struct buf accessor;   /* of the token; empty if there is none */
    /* A check of the service has another service name than its instance, which was renamed. The
     * watch keys of the service then miss some changes of checks and nodes. */
    bool has_detached_checks;
    /* Private. */
    struct buf keys;
    struct hash_map versions;
};

/* Frees the memory of @export. Its next reading starts from no records. */
void reg_export_fini(struct reg_export *export);

/* Reads the records. Appends all of them to @complete, and the differences from the last reading
 * of a service or node to @changes. Either may be NULL. Call it inside a read transaction.
 *
 * Returns 0, E_NOMEM, or E_TOOBIG for too many records. The caller checks both buffers. */
int reg_export_read(struct reg_export *export,
                    struct reg_reader *rd,
                    struct buf *changes,
                    struct buf *complete);

#endif
