/* An instance whose receiver is not its owning server has a row in T_META:
 *
 *     "receiver", CreateIndex, ID -> receiver, owning server, ID, u64 CreateIndex
 *
 * A restore can leave a row without its instance. Readers skip such a row. */
#include "registry/catalog/receiver.h"

#include "registry/catalog/owned.h"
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

bool reg_received_any(struct reg_reader *rd)
{
    return tx_any(rd->tx, T_META, SLICE_LIT(RECEIVER_ROWS "\0"));
}

/* ---- the decision ---- */

/* Returns true if the meaning of a check of @kind depends on the server that receives it. */
static bool receiver_binds_check(uint8_t kind)
{
    return kind == REG_PROBE_ALIAS || kind == REG_PROBE_SCRIPT || kind == REG_PROBE_OS_SERVICE;
}

/* Returns true if the node @owner can take the checks of @c, and then counts its TTL checks that @c
 * restarts. The sender was authorized for the receiver, so no other check may be replaced. */
static bool receiver_checks_fit(struct reg *r,
                                const struct reg_register *c,
                                struct slice owner,
                                unsigned *n_restarted)
{
    for (unsigned i = 0; i < c->n_checks; i++) {
        const struct reg_check *check = &c->checks[i];
        struct reg_check stored;
        const bool exists = rows_find_check(r, owner, check->check_id, &stored);
        const bool is_known = exists && stored.probe.kind == check->probe.kind &&
                              slice_eq(stored.probe.target, check->probe.target);
        if ((exists && !slice_eq(stored.service_id, c->service.id)) ||
            (!is_known && receiver_binds_check(check->probe.kind))) {
            return false;
        }
        *n_restarted += is_known && check->probe.kind == REG_PROBE_TTL ? 1 : 0;
    }
    return true;
}

/* Counts the checks of @instance whose next status depends on the memory of its owning server. */
static unsigned receiver_count_running(struct reg *r, const struct reg_service *instance)
{
    struct buf ids = BUF_INIT;
    unsigned n = 0;
    rows_first_instance_check_ids(r, instance, REG_CHECKS_MAX, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        struct reg_check check;
        if (rows_find_check(r, instance->node, rd_bytes(&it), &check) &&
            reg_origin_is_agent(check.origin) && check.probe.kind != REG_PROBE_NONE &&
            check.probe.kind != REG_PROBE_ALIAS) {
            n++;
        }
    }
    buf_fini(&ids);
    return n;
}

static bool receiver_stays_on(struct reg *r, const struct reg_register *c, struct slice server)
{
    struct reg_service instance;
    struct reg_check liveness;
    unsigned n_restarted = 0;
    return rows_find_service(r, server, c->service.id, &instance) &&
           reg_owned_same(&instance, &c->service) && slice_ieq(instance.name, c->service.name) &&
           rows_find_check(r, server, SLICE_LIT("serfHealth"), &liveness) &&
           reg_status_of(liveness.status) != REG_CRITICAL &&
           receiver_checks_fit(r, c, server, &n_restarted) &&
           receiver_count_running(r, &instance) > n_restarted;
}

static bool receiver_applies_to(const struct reg *r, const struct reg_register *c)
{
    const uint32_t flags = REG_REG_SERVICE | REG_REG_MOVE;
    return r->feature_version >= FEATURE_STABLE_OWNER && r->command_type == REG_CMD_REGISTER &&
           (c->flags & flags) == flags && c->service.origin == REG_ORIGIN_CLUSTER;
}

bool receiver_keeps_owner(struct reg *r, const struct reg_register *c, struct buf *owner)
{
    struct buf servers = BUF_INIT;
    struct reg_service replaced;
    if (!receiver_applies_to(r, c) ||
        rows_find_service(r, c->node.name, c->service.id, &replaced)) {
        return false;
    }
    rows_server_nodes(r, &servers);
    for (struct rd it = rd_of(buf_slice(&servers)); owner->len == 0 && rd_left(&it) > 0;) {
        const struct slice server = rd_bytes(&it);
        if (receiver_stays_on(r, c, server)) {
            buf_add_slice(owner, server);
        }
    }
    stored_must(buf_ok(owner) ? 0 : E_NOMEM, "name of a node");
    buf_fini(&servers);
    return owner->len > 0;
}

/* ---- the rows ---- */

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
    if (is_changed && !slice_ieq(receiver, owner)) {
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
