/* The hash is in the probe's header list, which an alias does not otherwise use and which no
 * response shows. The secrets are in a hash table under the lock of the configuration. The limits
 * of the local state and of the configuration bound its size. */
#include "registry/acl/acl_alias.h"

#include <stdlib.h>

#include <openssl/crypto.h>

#include "base/hash.h"

#define ALIAS_HASH_KEY "token-hash"

struct alias_secret {
    struct hash_node node;
    char secret[ACL_SECRET_MAX + 1];
    size_t id_len;
    char id[];
};

void acl_alias_set_hash(struct reg_probe *probe,
                        const unsigned char hash[REG_ACL_HASH],
                        struct buf *storage)
{
    struct reg_list_builder map;
    reg_list_begin(&map, storage);
    reg_list_add(&map, SLICE_LIT(ALIAS_HASH_KEY));
    reg_list_add(&map, slice_of((const char *)hash, REG_ACL_HASH));
    probe->header = reg_list_end(&map);
}

const unsigned char *acl_alias_find_hash(const struct reg_probe *probe)
{
    const struct slice hash = reg_map_value(probe->header, ALIAS_HASH_KEY);
    return hash.len == REG_ACL_HASH ? (const unsigned char *)hash.p : NULL;
}

/* The caller holds the lock. */
static struct alias_secret *alias_secret_find(struct acl_config *config, struct slice check_id)
{
    const uint64_t hash = hash64_mix(hash64(HASH64_INIT, check_id));
    HASH_TABLE_MATCHES(node, &config->alias_secrets, hash) {
        struct alias_secret *entry = container_of(node, struct alias_secret, node);
        if (slice_eq(slice_of(entry->id, entry->id_len), check_id)) {
            return entry;
        }
    }
    return NULL;
}

/* The caller holds the lock. @entry may be NULL. */
static void alias_secret_free(struct acl_config *config, struct alias_secret *entry)
{
    if (entry != NULL) {
        hash_table_remove(&config->alias_secrets, &entry->node);
        OPENSSL_cleanse(entry->secret, sizeof entry->secret);
        free(entry);
    }
}

void acl_alias_set_secret(struct acl_config *config, struct slice check_id, struct slice secret)
{
    struct alias_secret *entry =
        secret.len <= ACL_SECRET_MAX ? calloc(1, sizeof *entry + check_id.len) : NULL;
    pthread_mutex_lock(&config->lock);
    alias_secret_free(config, alias_secret_find(config, check_id));
    if (entry != NULL) {
        if (secret.len > 0) {
            memcpy(entry->secret, secret.p, secret.len);
        }
        memcpy(entry->id, check_id.p, check_id.len);
        entry->id_len = check_id.len;
        hash_table_insert(&config->alias_secrets, &entry->node,
                          hash64_mix(hash64(HASH64_INIT, check_id)));
    }
    pthread_mutex_unlock(&config->lock);
}

void acl_alias_remove_secret(struct acl_config *config, struct slice check_id)
{
    pthread_mutex_lock(&config->lock);
    alias_secret_free(config, alias_secret_find(config, check_id));
    pthread_mutex_unlock(&config->lock);
}

void acl_alias_prune_secrets(struct acl_config *config,
                             bool (*keep)(const void *arg, struct slice check_id),
                             const void *arg)
{
    struct hash_cursor cursor = {0};
    pthread_mutex_lock(&config->lock);
    for (struct hash_node *at; (at = hash_table_next(&config->alias_secrets, &cursor)) != NULL;) {
        struct alias_secret *entry = container_of(at, struct alias_secret, node);
        if (keep == NULL || !keep(arg, slice_of(entry->id, entry->id_len))) {
            alias_secret_free(config, entry);
        }
    }
    pthread_mutex_unlock(&config->lock);
}

bool acl_alias_find_secret(struct acl_config *config,
                           struct slice check_id,
                           char room[ACL_SECRET_MAX + 1])
{
    pthread_mutex_lock(&config->lock);
    const struct alias_secret *entry = alias_secret_find(config, check_id);
    if (entry != NULL) {
        memcpy(room, entry->secret, sizeof entry->secret);
    }
    pthread_mutex_unlock(&config->lock);
    return entry != NULL;
}
