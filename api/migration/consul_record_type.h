/* The types of the records in Consul's state.bin that Rollcall reads or writes. */
#ifndef API_MIGRATION_CONSUL_RECORD_TYPE_H_
#define API_MIGRATION_CONSUL_RECORD_TYPE_H_

enum consul_record_type {
    CONSUL_REGISTER = 0,
    CONSUL_KV = 2,
    CONSUL_SESSION = 3,
    CONSUL_TOMBSTONE = 5,
    CONSUL_QUERY = 7,
    CONSUL_INDEX = 16,
    CONSUL_TOKEN = 17,
    CONSUL_POLICY = 19,
    CONSUL_CONFIG_ENTRY = 22,
    CONSUL_ROLE = 23,
    CONSUL_BINDING_RULE = 25,
    CONSUL_AUTH_METHOD = 27,
    CONSUL_CHUNKS = 29 /* always present, and normally empty */
};

#endif
