/* Applies local commands with the code of the servers' state machine.
 *
 * That code gives each changed record the store's own index. Afterwards the record gets back the
 * modify_index that it had, so that responses show only the servers' indexes. A new record keeps
 * the store's index until an update arrives.
 *
 * The probe thread needs indexes that follow the local changes instead. They are appended to the
 * field `since` of a check, as u64 create index and u64 modify index. */
#include <stdlib.h>

#include "base/clock.h"
#include "registry/cache/cache_private.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/write/announce.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/machine/command_type.h"
#include "registry/machine/write_scope.h"

enum {
    /* The flags of a registration that concern only the local node. */
    LOCAL_FLAGS = REG_REG_SERVICE | REG_REG_KEEP_STATUS | REG_REG_REPLACE_CHECKS |
                  REG_REG_CHECK_SERVICE | REG_REG_FREE_IDS | REG_REG_REPLACE_AUTHORIZED
};

/* A check before a command; zeros if it did not exist. */
struct previous_check {
    uint64_t shown_modify;
    uint64_t local_create;
    enum reg_status status;
    struct reg_since since;
};

void reg_cache_use_local_indexes(struct reg_check *check)
{
    if (check->since.len != CACHE_STAMP_SIZE) {
        return;
    }
    struct rd in = rd_of(slice_from(check->since, REG_SINCE_SIZE));
    check->create_index = rd_u64(&in);
    check->modify_index = rd_u64(&in);
}

static struct previous_check cache_previous_check(const struct reg_check *stored)
{
    struct reg_check local = *stored;
    reg_cache_use_local_indexes(&local);
    return (struct previous_check){stored->modify_index, local.create_index,
                                   reg_status_of(stored->status), reg_since_of(&local)};
}

/* Returns the field `since` for @local, which has its local indexes. */
static struct slice cache_stamp(struct reg_check local,
                                struct reg_since since,
                                char room[CACHE_STAMP_SIZE])
{
    reg_since_set(&local, since, room);
    (void)index_value(local.create_index, room + REG_SINCE_SIZE);
    (void)index_value(local.modify_index, room + REG_SINCE_SIZE + sizeof(uint64_t));
    return slice_of(room, CACHE_STAMP_SIZE);
}

void cache_adopt_check(struct reg_check *owned,
                       const struct reg_check *remote,
                       char room[CACHE_STAMP_SIZE])
{
    struct reg_check local = *owned;
    reg_cache_use_local_indexes(&local);
    struct reg_since since = reg_since_of(&local);
    if (remote->since.len > 0 && slice_eq(remote->status, owned->status)) {
        since.ms = reg_since_of(remote).ms;
        since.failure = reg_since_of(remote).failure;
    }
    owned->since = cache_stamp(local, since, room);
    owned->create_index = remote->create_index;
    owned->modify_index = remote->modify_index;
}

/* Restores the shown index of a check that the command has written, and records the local ones. */
static void cache_settle_check(struct reg *r, struct slice id, struct previous_check previous)
{
    struct buf copy = BUF_INIT;
    struct reg_check check;
    if (rows_keep_check(r, buf_slice(&r->cache->node), id, &copy, &check) &&
        check.modify_index == r->state.index) {
        char room[CACHE_STAMP_SIZE];
        struct reg_check local = check;
        struct reg_since since = {.index = r->state.index, .ms = clock_wall_ns() / 1000000};
        if (previous.shown_modify != 0) {
            since = previous.status == reg_status_of(check.status) ? previous.since : since;
            local.create_index = previous.local_create;
            check.modify_index = previous.shown_modify;
        }
        check.since = cache_stamp(local, since, room);
        rows_put_check(r, &check);
    }
    buf_fini(&copy);
}

static void cache_settle_service(struct reg *r, struct slice id, uint64_t shown_modify)
{
    struct buf copy = BUF_INIT;
    struct reg_service service;
    if (shown_modify != 0 &&
        rows_keep_service(r, buf_slice(&r->cache->node), id, &copy, &service) &&
        service.modify_index == r->state.index) {
        service.modify_index = shown_modify;
        rows_put_service(r, &service);
    }
    buf_fini(&copy);
}

static void cache_local_register(struct reg *r, struct reg_register *c, struct reg_result *out)
{
    struct previous_check *previous = calloc(c->n_checks + 1, sizeof *previous);
    if (previous == NULL) {
        result_fail(out, E_NOMEM, "Out of memory");
        return;
    }
    c->flags &= LOCAL_FLAGS;
    for (unsigned i = 0; i < c->n_checks; i++) {
        struct reg_check check;
        if (rows_find_check(r, c->node.name, c->checks[i].check_id, &check)) {
            previous[i] = cache_previous_check(&check);
        }
    }
    struct reg_service service;
    const bool replaces = (c->flags & REG_REG_SERVICE) != 0 &&
                          rows_find_service(r, c->node.name, c->service.id, &service);
    const uint64_t service_modify = replaces ? service.modify_index : 0;
    apply_register(r, c, out);
    cache_settle_service(r, c->service.id, service_modify);
    for (unsigned i = 0; i < c->n_checks; i++) {
        cache_settle_check(r, c->checks[i].check_id, previous[i]);
    }
    if ((c->flags & REG_REG_SERVICE) != 0 && !replaces) {
        cache_periods_restore(r);
    }
    free(previous);
}

static void cache_local_check_status(struct reg *r,
                                     struct reg_check_status *c,
                                     struct reg_result *out)
{
    struct reg_check check;
    struct previous_check previous = {0};
    if (rows_find_check(r, c->node, c->check_id, &check) && reg_origin_is_agent(check.origin)) {
        previous = cache_previous_check(&check);
    }
    if (previous.local_create == 0 ||
        (c->create_index != 0 && c->create_index != previous.local_create)) {
        result_fail(out, E_NOTFOUND, "Unknown check ID \"%.*s\"", SLICE_ARGS(c->check_id));
        return;
    }
    c->create_index = 0;
    c->modify_index = 0;
    apply_check_status(r, c, out);
    cache_settle_check(r, c->check_id, previous);
}

static bool cache_local_allows(const struct reg *r, const struct reg_decoded *c)
{
    switch (c->type) {
        case REG_CMD_REGISTER:
            return cache_is_local_node(r, c->reg.node.name);
        case REG_CMD_DEREGISTER:
            return cache_is_local_node(r, c->dereg.node) &&
                   (c->dereg.service_id.len > 0 || c->dereg.check_id.len > 0);
        case REG_CMD_CHECK_STATUS:
            return cache_is_local_node(r, c->status.node);
        default:
            return false;
    }
}

void reg_cache_apply_local(struct reg *r, struct slice command, struct reg_result *out)
{
    struct reg_decoded *c = r->decoded;
    struct reg_command parts;
    const char *missing;
    cache_begin(r);
    *out = (struct reg_result){.ok = true, .index = r->state.index};
    if (reg_command_open(command, &parts) != 0 || command_load(r, &parts, &missing) != 0 ||
        missing != NULL || !cache_local_allows(r, c)) {
        result_fail(out, E_INVAL, "A client agent can only change its own services and checks");
        return;
    }
    const uint64_t touches = r->touches;
    if (write_scope_rejects(r, parts.scope, out)) {
        return;
    }
    if (c->type == REG_CMD_DEREGISTER) {
        c->dereg.decided_index = 0; /* the caller has checked both against the local records */
        c->dereg.only_drain = false;
        apply_deregister(r, &c->dereg, out);
    } else if (c->type == REG_CMD_CHECK_STATUS) {
        cache_local_check_status(r, &c->status, out);
    } else if (cache_space_reserve(r, command.len, CACHE_SPACE_LOCAL)) {
        cache_local_register(r, &c->reg, out);
    } else {
        result_fail(out, E_NOSPACE, "The disk of the agent's data directory is full");
    }
    announce_changed_nodes(r);
    out->changed = r->touches != touches;
    if (out->changed && c->type == REG_CMD_REGISTER) {
        /* The probe thread must also notice a registration that changes only a status. */
        index_touch(r, REG_W_AGENT, buf_slice(&r->cache->node));
    }
}

void reg_cache_adopt_indexes(struct reg *r, const struct reg_update_item *item)
{
    cache_begin(r);
    if (item->type == REG_ITEM_SERVICE) {
        cache_put_service(r, &item->service);
    } else {
        cache_put_check(r, &item->check);
    }
}
