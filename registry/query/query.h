/* Look-ups between reg_read_begin() and reg_read_end(). Views die at the latter.
 *
 * Names of nodes and services match case-insensitively; ids, check ids and KV keys exactly.
 * Iterators are small, need no clean-up when embedded in a bracket, and run in key order: nodes by
 * name, instances by node then id, checks by node then check id, keys by bytes. A record that does
 * not decode ends the process (the file is not what we wrote).
 *
 * reg_index_*() give the X-Consul-Index of a resource: the registry index of its last change, never
 * lower than an earlier answer, also after it vanished; at least 1. */
#ifndef REGISTRY_QUERY_H_
#define REGISTRY_QUERY_H_

#include "registry/core/reader.h"
#include "registry/watch.h"

bool reg_node_find(struct reg_reader *rd, struct slice name, struct reg_node *out);
bool reg_node_find_id(struct reg_reader *rd, struct slice uuid, struct reg_node *out);
/* By its name, or else by its id, as clients may ask for a node. */
bool reg_node_find_either(struct reg_reader *rd, struct slice name_or_id, struct reg_node *out);
bool reg_service_find(struct reg_reader *rd,
                      struct slice node,
                      struct slice id,
                      struct reg_service *out);
bool reg_check_find(struct reg_reader *rd,
                    struct slice node,
                    struct slice check_id,
                    struct reg_check *out);
bool reg_kv_find(struct reg_reader *rd, struct slice key, struct reg_kv *out);

/* @id in any case. */
bool reg_session_find(struct reg_reader *rd, struct slice id, struct reg_session *out);

enum { REG_KEY_MAX = 511 }; /* LMDB's limit on stored keys */

/* A range in progress; the fields are private. Close it with reg_iter_end(), also after it ran
 * out. */
struct reg_iter {
    struct reg_reader *rd;
    int table;
    void *cursor;
    bool started;
    size_t prefix_len;
    char prefix[REG_KEY_MAX];
    struct slice full_prefix; /* KV: the prefix itself, borrowed */
    struct slice after;       /* KV: borrowed */
    struct slice *bucket;     /* KV: records of one bucket of long keys, sorted */
    size_t n_bucket, at_bucket;
    struct slice next_key, next_value; /* KV: the row behind the bucket */
    bool has_next;
    struct slice from;        /* reg_instances_from(); borrowed */
    bool only_prefix;         /* reg_instance_with_key(): only the row whose key is the prefix */
    bool only_host;           /* reg_host_checks(): of the cluster's */
    bool is_lookup;           /* reg_lookup_checks() */
    struct slice only_status; /* reg_state_checks(), in the past; borrowed */
};
void reg_iter_end(struct reg_iter *it);

void reg_nodes(struct reg_reader *rd, struct reg_iter *it);
bool reg_nodes_next(struct reg_iter *it, struct reg_node *out);

/* The nodes, the instances whose own address is the IP address of @n (4 or 16) bytes at @ip,
 * however it is spelled: go on with reg_nodes_next(), reg_instances_next(); by node, then id. */
void reg_nodes_at(struct reg_reader *rd, struct reg_iter *it, const uint8_t *ip, size_t n);
void reg_instances_at(struct reg_reader *rd, struct reg_iter *it, const uint8_t *ip, size_t n);

/* All services of a node, by id. */
void reg_node_services(struct reg_reader *rd, struct reg_iter *it, struct slice node);
bool reg_node_services_next(struct reg_iter *it, struct reg_service *out);
/* Those whose id begins with @id, which is short; then reg_node_services_next(). */
void reg_node_services_like(struct reg_reader *rd,
                            struct reg_iter *it,
                            struct slice node,
                            struct slice id);

/* All instances of a service name. */
void reg_instances(struct reg_reader *rd, struct reg_iter *it, struct slice service);
bool reg_instances_next(struct reg_iter *it, struct reg_service *out);
/* Like reg_instances_next(), for the instances that have one of the @n @ids, which are sorted. It
 * does not read the records of the others. */
bool reg_instances_next_with_id(struct reg_iter *it,
                                const struct slice *ids,
                                size_t n,
                                struct reg_service *out);

/* All instances there are, ordered by service name (lower case). */
void reg_all_instances(struct reg_reader *rd, struct reg_iter *it);

/* All checks on a node; then only those of one service id ("" = of the node itself). */
void reg_node_checks(struct reg_reader *rd, struct reg_iter *it, struct slice node);
/* Only the checks whose ID begins with @id, which is short. */
void reg_node_checks_like(struct reg_reader *rd,
                          struct reg_iter *it,
                          struct slice node,
                          struct slice id);
void reg_instance_checks(struct reg_reader *rd,
                         struct reg_iter *it,
                         struct slice node,
                         struct slice service_id);
/* The checks of the node itself that count for @s, an instance on it. What the cluster owns is at
 * another address than its host (registry/catalog/owned.h): of that only whether it lives (serfHealth)
 * counts, no maintenance and no full disk. */
void reg_host_checks(struct reg_reader *rd, struct reg_iter *it, const struct reg_service *s);
/* The checks of @s, or with @of_host those of reg_host_checks(), as a service lookup shows them. A
 * client agent omits the checks that the servers have rejected. */
void reg_lookup_checks(struct reg_reader *rd,
                       struct reg_iter *it,
                       const struct reg_service *s,
                       bool of_host);
/* Checks bound to a service name; checks in one status; all checks. */
void reg_service_checks(struct reg_reader *rd, struct reg_iter *it, struct slice service);
void reg_state_checks(struct reg_reader *rd, struct reg_iter *it, struct slice status);
void reg_all_checks(struct reg_reader *rd, struct reg_iter *it);
bool reg_checks_next(struct reg_iter *it, struct reg_check *out);
/* Does one of those that @it yields keep its instance out of an answer (reg_status_bars())? Ends
 * @it. */
bool reg_checks_bar(struct reg_iter *it, bool only_passing);

/* Keys that start with @prefix (borrowed until reg_iter_end), by bytes; from @after (exclusive,
 * may be empty) so that a long scan can be resumed in a later bracket. */
void reg_kvs(struct reg_reader *rd, struct reg_iter *it, struct slice prefix, struct slice after);
bool reg_kvs_next(struct reg_iter *it, struct reg_kv *out);
/* Skips the remaining keys that start with @folder, as the last key does. It can leave some of them
 * if the keys are very long or are not UTF-8. */
void reg_kvs_skip(struct reg_iter *it, struct slice folder);

/* The index at which @kv_key, or the last key below @prefix, was deleted; 0: not in 15 minutes. */
uint64_t reg_kv_gone(struct reg_reader *rd, struct slice kv_key);
uint64_t reg_prefix_gone(struct reg_reader *rd, struct slice prefix);
/* Calls @each for every tombstone: a deleted key or prefix, with the index of its deletion. */
void reg_kv_each_tombstone(struct reg_reader *rd,
                           void (*each)(void *arg, struct slice key, uint64_t index),
                           void *arg);
/* @missing is no key: the length of its beginning whose neighbourhood a client hears of that waits
 * for it (kv_branch.c). */
size_t reg_kv_branch(struct reg_reader *rd, struct slice missing);

/* All sessions, by id; those of a node. */
void reg_sessions(struct reg_reader *rd, struct reg_iter *it);
void reg_node_sessions(struct reg_reader *rd, struct reg_iter *it, struct slice node);
bool reg_sessions_next(struct reg_iter *it, struct reg_session *out);
/* Returns true if @matches is true for a session of @node. Call it inside a read transaction. */
bool reg_node_has_session(struct reg_reader *rd,
                          struct slice node,
                          bool (*matches)(const struct reg_session *s));

/* Index of a table-wide or named resource; @name as for reg_watch_key(). REG_W_KEY: the entry's
 * ModifyIndex, or for an absent key the index of the KV table. REG_W_PREFIX: the highest index
 * under the prefix, deleted keys included; the KV table's if there never was any. */
uint64_t reg_index(struct reg_reader *rd, enum reg_watch_kind kind, struct slice name);

struct reg_counts {
    uint64_t nodes, services, instances, checks, kvs;
};
void reg_count(struct reg_reader *rd, struct reg_counts *out);

#endif
