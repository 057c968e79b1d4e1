/* The required version is the format version of the checkpoint file. Every release reads that file
 * first, and refuses a version that it does not know. */
#include "registry/disk/upgrade.h"

#include "registry/disk/checkpoint.h"
#include "registry/disk/storage_private.h"
#include "registry/gc/budget.h"

bool reg_upgrade_due(const struct reg *r, uint8_t version, struct buf *cmd)
{
    const uint8_t current = reg_feature_version(r);
    const bool due = current != 0 && current < version; /* a new store gets entries anyway */
    if (due) {
        gc_command_noop(cmd);
    }
    return due;
}

int reg_require_version(struct reg *r, uint8_t version, struct errmsg *e)
{
    struct storage_state *storage = r->storage;
    int rc = 0;
    pthread_mutex_lock(&storage->durable_lock);
    const uint8_t before = storage->durable.required_version;
    if (version > before) {
        storage->durable.required_version = version;
        rc = storage->pin != NULL ? checkpoint_store(r->dir, &storage->durable, e)
                                  : checkpoint_make(r, e); /* a new store has no checkpoint */
    }
    if (rc != 0) {
        storage->durable.required_version = before;
    }
    pthread_mutex_unlock(&storage->durable_lock);
    return rc;
}

uint8_t reg_required_version(struct reg *r)
{
    pthread_mutex_lock(&r->storage->durable_lock);
    const uint8_t version = r->storage->durable.required_version;
    pthread_mutex_unlock(&r->storage->durable_lock);
    return version;
}
