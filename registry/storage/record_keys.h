/* The keys of nodes, instances, checks and sessions in their tables and secondary indexes. Only
 * registry/ may use this header. The functions are pure, and overwrite @k. */
#ifndef REGISTRY_STORAGE_RECORD_KEYS_H_
#define REGISTRY_STORAGE_RECORD_KEYS_H_

#include "registry/model.h"
#include "registry/storage/keys.h"

/* Builds the key of an instance in T_SERVICES, or of a check in T_CHECKS. */
void rows_entry_key(struct key *k, struct slice node, struct slice id);
/* Builds the key of @s in T_BY_NAME. */
void rows_name_key(struct key *k, const struct reg_service *s);

/* These build the key of @c in T_BY_INSTANCE, T_BY_STATE, T_BY_SERVICE and T_MIRRORS. The last two
 * return false if @c has no row in that index. */
void rows_instance_key(struct key *k, const struct reg_check *c);
void rows_state_key(struct key *k, const struct reg_check *c);
bool rows_service_key(struct key *k, const struct reg_check *c);
bool rows_mirror_key(struct key *k, const struct reg_check *c);

/* Builds the first component of the keys in T_ADDRESSES, for the nodes or the services at the IP
 * address @ip of @n bytes. */
void addresses_prefix(struct key *k, bool services, const uint8_t *ip, size_t n);

/* These build the key of the session @id in T_SESSION_BY_NODE, T_SESSION_BY_CHECK and T_HELD. */
void session_node_key(struct key *k, struct slice node, struct slice id);
void session_check_key(struct key *k, struct slice node, struct slice check_id, struct slice id);
void session_held_key(struct key *k, struct slice id, struct slice kv_key);

#endif
