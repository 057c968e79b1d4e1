/* Separate chaining. The number of buckets doubles when there are as many nodes as buckets. */
#include "base/intrusive/hash_table.h"

#include <assert.h>
#include <stdlib.h>

enum { BUCKETS_MIN = 64 };

static struct hash_node **hash_table_bucket(struct hash_table *table, uint64_t hash)
{
    return table->buckets == NULL ? &table->only_bucket : &table->buckets[hash & table->mask];
}

static void hash_table_grow(struct hash_table *table)
{
    const size_t size = table->buckets == NULL ? BUCKETS_MIN : 2 * (table->mask + 1);
    const bool is_allowed = table->buckets_max == 0 || size <= table->buckets_max;
    struct hash_node **buckets = is_allowed ? calloc(size, sizeof(struct hash_node *)) : NULL;
    if (buckets == NULL) {
        return;
    }
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(table, &cursor)) != NULL;) {
        node->next = buckets[node->hash & (size - 1)];
        buckets[node->hash & (size - 1)] = node;
    }
    free(table->buckets);
    table->buckets = buckets;
    table->mask = size - 1;
}

void hash_table_insert(struct hash_table *table, struct hash_node *node, uint64_t hash)
{
    if (table->buckets == NULL || table->len > table->mask) {
        hash_table_grow(table);
    }
    struct hash_node **bucket = hash_table_bucket(table, hash);
    *node = (struct hash_node){.next = *bucket, .hash = hash};
    *bucket = node;
    table->len++;
}

void hash_table_remove(struct hash_table *table, struct hash_node *node)
{
    struct hash_node **link = hash_table_bucket(table, node->hash);
    while (*link != node) {
        assert(*link != NULL);
        link = &(*link)->next;
    }
    *link = node->next;
    table->len--;
}

struct hash_node *hash_table_next(const struct hash_table *table, struct hash_cursor *cursor)
{
    struct hash_node *node = cursor->next;
    while (node == NULL && cursor->bucket <= table->mask) {
        node = hash_table_chain(table, cursor->bucket++);
    }
    cursor->next = node == NULL ? NULL : node->next;
    return node;
}

void hash_table_fini(struct hash_table *table)
{
    free(table->buckets);
    *table = (struct hash_table){.buckets_max = table->buckets_max};
}
