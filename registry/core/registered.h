/* Repeated registrations.
 *
 * A registration that equals the stored records changes no row and wakes no blocking query, but it
 * shows that the instance has a new process. Two mechanisms preserve that fact:
 *
 * - A listener receives the checks that were registered again. It exists only in memory, so it
 *   also works on client agents.
 * - The state has the index of an instance's latest registration. Snapshots omit these indexes. */
#ifndef REGISTRY_CORE_REGISTERED_H_
#define REGISTRY_CORE_REGISTERED_H_

#include "base/list.h"
#include "registry/model.h"

struct key;
struct reg;
struct reg_reader;
struct tx;

enum { REG_LISTENER_BYTES_MAX = 8 * 1024 * 1024 };

/* Receives the checks of one node, and all external checks. The caller embeds it, zeroed. */
struct reg_check_listener {
    struct slice node;
    void (*wake)(void *arg); /* called on the writer's thread; it must not use the store */
    void *wake_arg;
    /* Private, and protected by the store's readers_lock. */
    struct list link;
    struct buf checks;
    bool incomplete;
};

/* Any thread may call these three functions. */
void reg_check_listener_start(struct reg *r, struct reg_check_listener *listener);
void reg_check_listener_stop(struct reg *r, struct reg_check_listener *listener);
/* Moves the received checks to @out, which the caller frees. Each has a node and a check ID, for
 * rd_bytes(), and then @is_released of registered_notify(), for rd_u8(). They include all
 * registrations up to reg_published_index(). Returns false if some are missing, because they
 * exceeded REG_LISTENER_BYTES_MAX or a state transfer skipped them. */
bool reg_check_listener_take(struct reg *r, struct reg_check_listener *listener, struct buf *out);

/* Returns the index of the latest registration of @s, or else its CreateIndex. Call it in a read
 * transaction. */
uint64_t reg_registered_index(struct reg_reader *rd, const struct reg_service *s);

/* ---- for registry/ only ---- */

/* Reports to the listeners that @check was registered again. With @is_released, its process has
 * stopped. A listener cannot read that from the store, because the write is not committed yet. */
void registered_notify(struct reg *r, const struct reg_check *check, bool is_released);
/* Reports to the listeners that any check may have been registered again. */
void registered_notify_unknown(struct reg *r);

/* Sets @k to the key of a row in T_META that belongs to an instance or check, and returns it. The
 * key does not change when the record moves to another node. */
struct slice registered_row_key(struct key *k,
                                const char *kind,
                                uint64_t create_index,
                                struct slice id);

/* These read the index of @s, set it to that of the current command, and delete it. */
uint64_t registered_index_get(struct tx *tx, const struct reg_service *s);
void registered_index_put(struct reg *r, const struct reg_service *s);
void registered_index_delete(struct reg *r, const struct reg_service *s);

#endif
