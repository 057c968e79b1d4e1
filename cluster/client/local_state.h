/* The format of local-state.bin: a snapshot of all entries, and then the entries that changed.
 *
 *     file     "RLCLOCAL" | u8 version | snapshot frame | change frames
 *     frame    u32 length | u32 CRC of the length | u32 CRC of the payload | payload
 *     payload  (only in the snapshot: boot ID | node ID | node name | u8 clean) | rows
 *     row      u8 kind | ID | u8 flags | record | token | u64 synced index | epoch
 *              | u64 end of the TTL, in Unix milliseconds (only with its flag)
 *
 * A row replaces earlier rows of its entry. A retained record is in the token field of an extra row
 * without a record, which precedes the entry's row. The functions are pure. */
#ifndef CLUSTER_CLIENT_LOCAL_STATE_H_
#define CLUSTER_CLIENT_LOCAL_STATE_H_

#include "cluster/client/local_entry.h"

enum {
    LOCAL_STATE_MAX = 16 * 1024 * 1024, /* bytes of all definitions and tokens */
    LOCAL_FILE_MAX = 128 * 1024 * 1024  /* bytes of the file, with outputs and changes */
};

struct local_state_header {
    struct slice boot_id; /* empty if the kernel has none */
    struct slice node_id;
    struct slice node;
    uint8_t feature_version; /* of the cluster; it determines the file's (registry/feature.h) */
    bool clean;              /* the agent wrote the file when it stopped */
    int64_t wall_offset_ms;  /* added to local_entry.ttl_deadline_ms; it is not stored */
};

/* Appends the start of a file, with all entries of @table. */
void local_state_encode_snapshot(struct buf *out,
                                 const struct local_state_header *header,
                                 const struct local_table *table);
/* Appends a frame with the entries of @unsaved, which are linked by local_entry.unsaved.
 * @header has the feature version of the file. */
void local_state_encode_changes(struct buf *out,
                                const struct local_state_header *header,
                                const struct list *unsaved);

/* Adds the entries of @file to the empty @table. The slices of @header point into @file.
 *
 * An interrupted write can leave an incomplete last frame. After a power failure, the frames that
 * were not synced can also be damaged, so those are tolerated if the file is from another boot than
 * @boot_id. *@ignored is the number of such bytes.
 *
 * Returns 0, E_CORRUPT or E_UNSUPPORTED. After an error @table may hold some entries. */
int local_state_decode(struct slice file,
                       struct slice boot_id,
                       struct local_state_header *header,
                       struct local_table *table,
                       size_t *ignored);

#endif
