/* The entries of the catalog's log of recent writes. Only registry/ may use this header.
 *
 * registry/catalog/write/rows.c adds an entry for each row that it writes. Lazy deletes and
 * restores reset the log. An instance's key is its key in T_BY_NAME. */
#ifndef REGISTRY_INSTANCE_LOG_H_
#define REGISTRY_INSTANCE_LOG_H_

#include "registry/core/state.h"
#include "registry/recent_log.h"

enum instance_log_kind {
    INSTANCE_LOG_RECORD, /* an instance was written or deleted */
    INSTANCE_LOG_CHECK,  /* one of its checks was, or its warm-up step */
    INSTANCE_LOG_NODE    /* a node or one of its own checks was; the key is that of T_NODES */
};

void instance_log_record(struct reg *r, const struct reg_service *instance);
void instance_log_check(struct reg *r, const struct reg_check *check);
void instance_log_state(struct reg *r, struct slice node, struct slice id);
void instance_log_node(struct reg *r, struct slice name);

/* Appends to @keys the keys that start with @prefix of the instances whose records may have changed
 * since @position. @prefix is empty, or the prefix of one service. Returns false if the changes are
 * no longer known. */
bool instance_log_records(struct reg *r, struct slice prefix, uint64_t position, struct buf *keys);

#endif
