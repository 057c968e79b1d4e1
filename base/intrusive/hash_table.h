/* A hash table of embedded nodes. Pure. The caller computes the hashes, compares the keys and
 * limits the number of nodes. The low bits of a hash select the bucket.
 *
 * A zeroed table is empty. Insertion cannot fail: without memory, the chains only get longer. */
#ifndef BASE_INTRUSIVE_HASH_TABLE_H_
#define BASE_INTRUSIVE_HASH_TABLE_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct hash_node {
    struct hash_node *next;
    uint64_t hash;
};

struct hash_table {
    size_t len;         /* the number of nodes */
    size_t buckets_max; /* the table stops growing at this size; 0 sets no limit */
    /* The other fields are private. */
    struct hash_node **buckets;
    size_t mask;                   /* the number of buckets, minus 1 */
    struct hash_node *only_bucket; /* used while `buckets` is NULL */
};

/* The state of an iteration. It starts zeroed. */
struct hash_cursor {
    struct hash_node *next;
    size_t bucket;
};

/* Add @node, which is in no table. Several nodes may have the same hash. */
void hash_table_insert(struct hash_table *table, struct hash_node *node, uint64_t hash);
/* Remove @node, which must be in @table. */
void hash_table_remove(struct hash_table *table, struct hash_node *node);
/* Return the next node, or NULL after the last one. The caller may remove the returned node, but
 * must not make other changes during the iteration. */
struct hash_node *hash_table_next(const struct hash_table *table, struct hash_cursor *cursor);
/* Free the buckets, and leave an empty table. The nodes belong to the caller. */
void hash_table_fini(struct hash_table *table);

/* Return the first node with @hash in the chain that starts at @node, or NULL. */
static inline struct hash_node *hash_chain_find(struct hash_node *node, uint64_t hash)
{
    while (node != NULL && node->hash != hash) {
        node = node->next;
    }
    return node;
}

static inline struct hash_node *hash_table_chain(const struct hash_table *table, uint64_t hash)
{
    return table->buckets == NULL ? table->only_bucket : table->buckets[hash & table->mask];
}

/* Run the next statement for each @node of @table that has the hash @value. */
#define HASH_TABLE_MATCHES(node, table, value)                                               \
    for (struct hash_node * (node) = hash_chain_find(hash_table_chain(table, value), value); \
         (node) != NULL; (node) = hash_chain_find((node)->next, value))

#endif
