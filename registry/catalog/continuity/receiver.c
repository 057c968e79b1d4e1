/* An instance whose receiver is not its owning server has a row in T_META:
 *
 *     "receiver", CreateIndex, ID -> receiver, owning server, ID, u64 CreateIndex
 *
 * A restore can leave a row without its instance. Readers skip such a row. */
#include "registry/catalog/continuity/receiver.h"

#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/core/registered.h"
#include "registry/query/rows.h"

#define RECEIVER_ROWS "receiver"

struct receiver_row {
    struct slice receiver;
    struct slice owner;
    struct slice id;
    uint64_t create_index;
};

static struct receiver_row receiver_decode(struct slice value)
{
    struct rd in = rd_of(value);
    struct receiver_row row;
    row.receiver = rd_bytes(&in);
    row.owner = rd_bytes(&in);
    row.id = rd_bytes(&in);
    row.create_index = rd_u64(&in);
    stored_must(rd_done(&in) ? 0 : E_CORRUPT, "receiver of a registration");
    return row;
}

static struct slice receiver_key(struct key *k, const struct reg_service *instance)
{
    return registered_row_key(k, RECEIVER_ROWS, instance->create_index, instance->id);
}

/* ---- readers ---- */

void reg_received_begin(struct reg_reader *rd, struct reg_received *it, struct slice receiver)
{
    *it = (struct reg_received){.rd = rd, .receiver = receiver};
}

static bool received_step(struct reg_received *it, struct slice *value)
{
    const struct slice prefix = SLICE_LIT(RECEIVER_ROWS "\0");
    const bool is_first = it->cursor == NULL;
    struct slice key;
    if (is_first) {
        it->cursor = tx_cursor(it->rd->tx, T_META);
    }
    const bool found =
        is_first ? tx_seek(it->cursor, prefix, &key, value) : tx_next(it->cursor, &key, value);
    return found && slice_starts(key, prefix);
}

bool reg_received_next(struct reg_received *it, struct reg_service *out)
{
    struct reg_reader *rd = it->rd;
    struct slice value;
    while (received_step(it, &value)) {
        const struct receiver_row row = receiver_decode(value);
        if (!slice_ieq(row.receiver, it->receiver) ||
            !rows_get_service(rd->tx, row.owner, row.id, out) ||
            out->create_index != row.create_index || out->origin != REG_ORIGIN_CLUSTER) {
            continue;
        }
        if (acl_may(rd->as, ACL_SERVICE, out->name, ACL_READ)) {
            return true;
        }
        rd->hid = true;
    }
    return false;
}

void reg_received_end(struct reg_received *it)
{
    if (it->cursor != NULL) {
        tx_cursor_free(it->cursor);
    }
}

struct slice reg_receiver_of(struct reg_reader *rd, const struct reg_service *instance)
{
    struct key k;
    struct slice value;
    if (instance->origin != REG_ORIGIN_CLUSTER ||
        !tx_get(rd->tx, T_META, receiver_key(&k, instance), &value)) {
        return slice_of(NULL, 0);
    }
    const struct receiver_row row = receiver_decode(value);
    return slice_ieq(row.owner, instance->node) ? row.receiver : slice_of(NULL, 0);
}

bool reg_received_any(struct reg_reader *rd)
{
    return tx_any(rd->tx, T_META, SLICE_LIT(RECEIVER_ROWS "\0"));
}

/* ---- the writer ---- */

bool receiver_applies_to(const struct reg *r, const struct reg_register *c)
{
    const uint32_t flags = REG_REG_SERVICE | REG_REG_MOVE;
    return r->command_type == REG_CMD_REGISTER && (c->flags & flags) == flags &&
           c->service.origin == REG_ORIGIN_CLUSTER;
}

/* Copies the name of the receiver of @instance to @out. Returns false if it has none. */
static bool receiver_find(struct reg *r, const struct reg_service *instance, struct buf *out)
{
    struct key k;
    struct slice value;
    if (!tx_get(r->tx, T_META, receiver_key(&k, instance), &value)) {
        return false;
    }
    buf_add_slice(out, receiver_decode(value).receiver);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "name of a node");
    return true;
}

/* Sets the receiver of @instance, which must not point into the tables. */
static void receiver_set(struct reg *r, const struct reg_service *instance, struct slice receiver)
{
    struct key k;
    if (slice_ieq(receiver, instance->node)) {
        (void)tx_del(r->tx, T_META, receiver_key(&k, instance)); /* most instances have no row */
        return;
    }
    struct buf row = BUF_INIT;
    buf_put_bytes(&row, receiver);
    buf_put_bytes(&row, instance->node);
    buf_put_bytes(&row, instance->id);
    buf_put_u64(&row, instance->create_index);
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "receiver of a registration");
    tx_put(r->tx, T_META, receiver_key(&k, instance), buf_slice(&row));
    buf_fini(&row);
}

void receiver_record(struct reg *r, const struct reg_register *c, struct slice owner)
{
    struct buf record = BUF_INIT;
    struct buf previous = BUF_INIT;
    struct reg_service instance;
    const struct slice receiver = c->node.name;
    if (!receiver_applies_to(r, c) ||
        !rows_keep_service(r, owner, c->service.id, &record, &instance)) {
        return;
    }
    const bool had_receiver = receiver_find(r, &instance, &previous);
    const bool is_changed = !slice_ieq(receiver, had_receiver ? buf_slice(&previous) : owner);
    receiver_set(r, &instance, receiver);
    if (is_changed && had_receiver) {
        index_notify(r, REG_W_AGENT, buf_slice(&previous));
    }
    if (is_changed && !had_receiver) {
        index_notify(r, REG_W_AGENT, owner);
    }
    if (is_changed) {
        index_notify(r, REG_W_AGENT, receiver);
    }
    buf_fini(&previous);
    buf_fini(&record);
}

void receiver_follow(struct reg *r, const struct reg_service *instance)
{
    struct buf receiver = BUF_INIT;
    if (receiver_find(r, instance, &receiver)) {
        receiver_set(r, instance, buf_slice(&receiver));
    }
    buf_fini(&receiver);
}

void receiver_forget(struct reg *r, const struct reg_service *instance)
{
    receiver_set(r, instance, instance->node);
}
