/* The rows in T_META are:
 *
 *     "registered", CreateIndex, ID -> u64 index of the latest repeated registration
 *
 * Servers can differ in the rows that earlier releases wrote. A command's result depends only on
 * rows that are newer than its decision, which all servers have. */
#include "registry/core/registered.h"

#include <inttypes.h>
#include <stdio.h>

#include "registry/core/index.h"
#include "registry/core/reader_state.h"

/* ---- listeners ---- */

void reg_check_listener_start(struct reg *r, struct reg_check_listener *listener)
{
    pthread_mutex_lock(&r->readers_lock);
    list_push(&r->check_listeners, &listener->link);
    pthread_mutex_unlock(&r->readers_lock);
}

void reg_check_listener_stop(struct reg *r, struct reg_check_listener *listener)
{
    pthread_mutex_lock(&r->readers_lock);
    list_remove(&listener->link);
    pthread_mutex_unlock(&r->readers_lock);
    buf_fini(&listener->checks);
}

bool reg_check_listener_take(struct reg *r, struct reg_check_listener *listener, struct buf *out)
{
    pthread_mutex_lock(&r->readers_lock);
    const bool complete = !listener->incomplete && buf_ok(&listener->checks);
    *out = listener->checks;
    listener->checks = (struct buf)BUF_INIT;
    listener->incomplete = false;
    pthread_mutex_unlock(&r->readers_lock);
    return complete;
}

static void registered_deliver(struct reg_check_listener *listener,
                               const struct reg_check *check,
                               bool is_released)
{
    if (listener->checks.len == 0) {
        listener->wake(listener->wake_arg);
    }
    if (listener->checks.len >= REG_LISTENER_BYTES_MAX) {
        listener->incomplete = true;
        return;
    }
    buf_put_bytes(&listener->checks, check->node);
    buf_put_bytes(&listener->checks, check->check_id);
    buf_put_u8(&listener->checks, is_released);
}

void registered_notify(struct reg *r, const struct reg_check *check, bool is_released)
{
    pthread_mutex_lock(&r->readers_lock);
    for (struct list *at = r->check_listeners.next; at != &r->check_listeners; at = at->next) {
        struct reg_check_listener *listener = container_of(at, struct reg_check_listener, link);
        if (check->origin == REG_ORIGIN_CATALOG || slice_ieq(check->node, listener->node)) {
            registered_deliver(listener, check, is_released);
        }
    }
    pthread_mutex_unlock(&r->readers_lock);
}

void registered_notify_unknown(struct reg *r)
{
    pthread_mutex_lock(&r->readers_lock);
    for (struct list *at = r->check_listeners.next; at != &r->check_listeners; at = at->next) {
        struct reg_check_listener *listener = container_of(at, struct reg_check_listener, link);
        listener->incomplete = true;
        listener->wake(listener->wake_arg);
    }
    pthread_mutex_unlock(&r->readers_lock);
}

/* ---- the stored index ---- */

struct slice registered_row_key(struct key *k,
                                const char *kind,
                                uint64_t create_index,
                                struct slice id)
{
    char created[21];
    (void)snprintf(created, sizeof created, "%" PRIu64, create_index); /* at most 20 digits */
    key_reset(k);
    key_id(k, slice_str(kind));
    key_id(k, slice_str(created));
    key_id(k, id);
    return key_slice(k);
}

static struct slice registered_key(struct key *k, const struct reg_service *s)
{
    return registered_row_key(k, "registered", s->create_index, s->id);
}

uint64_t registered_index_get(struct tx *tx, const struct reg_service *s)
{
    struct key k;
    struct slice value;
    if (!tx_get(tx, T_META, registered_key(&k, s), &value)) {
        return s->create_index;
    }
    struct rd in = rd_of(value);
    return rd_u64(&in);
}

uint64_t reg_registered_index(struct reg_reader *rd, const struct reg_service *s)
{
    return registered_index_get(rd->tx, s);
}

void registered_index_put(struct reg *r, const struct reg_service *s)
{
    struct key k;
    char value[8];
    tx_put(r->tx, T_META, registered_key(&k, s), index_value(r->state.index, value));
}

void registered_index_delete(struct reg *r, const struct reg_service *s)
{
    struct key k;
    (void)tx_del(r->tx, T_META, registered_key(&k, s)); /* most instances have no row */
}
