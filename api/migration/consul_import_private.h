/* The state of an import and its converters. Only files in this folder may include this header. */
#ifndef API_MIGRATION_CONSUL_IMPORT_PRIVATE_H_
#define API_MIGRATION_CONSUL_IMPORT_PRIVATE_H_

#include "api/migration/consul_fields.h"
#include "api/migration/consul_import.h"
#include "base/hash_map.h"
#include "registry/snapshot/snapshot_builder.h"

/* The state of one pass. Zeroed at its start. */
struct import_pass {
    struct snapshot_builder *builder;
    struct consul_report report;
    int status;
    struct errmsg error;
    /* The position in the stream. */
    bool started;
    bool in_value; /* false: the type of a record comes next */
    int type;      /* of the current record, or -1 for the header */
    uint64_t n_records;
    uint64_t record_size;
    uint64_t last_index;
    struct slice record_name; /* identifies the current record in errors; never a secret */
    /* Facts that later records need. */
    bool warned_of_datacenter;
    uint64_t bootstrap_index;
    struct hash_map tokens;   /* the hash of a secret, and the offset of its accessor */
    struct buf accessors;     /* as buf_put_bytes() writes them */
    struct hash_map services; /* of the current node: the hash of an ID, and its offset */
    struct buf service_ids;   /* as buf_put_bytes() writes them */
};

struct consul_import {
    struct consul_import_options options;
    struct archive_consul_state input;
    struct msgpack_reader *reader;
    struct fields fields;
    char salt[REG_ACL_SALT];
    struct hash_map agent_nodes; /* the hashes of the names of nodes that have serfHealth */
    bool is_mirror; /* nobody reads the report, so a query whose results would change is an error */
    struct import_pass pass;
};

/* Returns 0 if all fields that were read from the current record are valid. */
int import_check_fields(struct consul_import *import);

/* Each of these converts one record. It returns 0 or an error, and may set pass.error. */
int import_registration(struct consul_import *import, const struct msgpack_value *record);
int import_kv(struct consul_import *import, const struct msgpack_value *record);
int import_tombstone(struct consul_import *import, const struct msgpack_value *record);
int import_session(struct consul_import *import, const struct msgpack_value *record);
int import_query(struct consul_import *import, const struct msgpack_value *record);
int import_index(struct consul_import *import, const struct msgpack_value *record);
int import_token(struct consul_import *import, const struct msgpack_value *record);
int import_policy(struct consul_import *import, const struct msgpack_value *record);
int import_role(struct consul_import *import, const struct msgpack_value *record);
int import_binding_rule(struct consul_import *import, const struct msgpack_value *record);
int import_auth_method(struct consul_import *import, const struct msgpack_value *record);

/* Returns the accessor of the imported token with @secret, or an empty slice. */
struct slice import_find_accessor(const struct consul_import *import, struct slice secret);
/* Adds the salt and the bootstrap index, after the last record. */
int import_acl_system(struct consul_import *import);

#endif
