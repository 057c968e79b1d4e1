/* Reads the Consul snapshot on which a hand-back builds, and keeps the records that Rollcall does
 * not replace: Consul's servers, its built-in policies, the service mesh, and every unknown type.
 * Pure. */
#ifndef API_MIGRATION_CONSUL_BASE_H_
#define API_MIGRATION_CONSUL_BASE_H_

#include "api/migration/msgpack.h"
#include "base/hash_map.h"
#include "registry/snapshot/archive.h"

enum { CONSUL_STATE_MAX = 512 * 1024 * 1024 }; /* bytes of state.bin that a hand-back can hold */

/* Zeroed at first. */
struct consul_base {
    struct archive_meta meta;
    struct buf records;       /* byte for byte */
    struct buf index_names;   /* the keys of the index records, as buf_put_bytes() writes them */
    uint64_t bootstrap_index; /* 0: ACL bootstrap was not used */
    unsigned version;         /* the CONSUL_VERSION() of the oldest server */
    /* Private. */
    struct archive_consul_state input;
    struct buf state;
    struct hash_map secret_offsets; /* by the hash of the accessor */
    struct buf secrets;
};

/* Returns the input for archive_reader_accept_consul(). @base is complete when the archive is. */
const struct archive_consul_state *consul_base_input(struct consul_base *base);
/* Returns the secret that Consul has for the token @accessor, or an empty slice. */
struct slice consul_base_secret(const struct consul_base *base, struct slice accessor);
/* Frees the memory, and leaves @base as new. */
void consul_base_fini(struct consul_base *base);

#endif
