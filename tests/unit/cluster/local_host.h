/* A simulated host for tests of cluster/client/local_node.h. It runs the real synchronization code
 * and cache against a real server store. The test decides when a write ends, when the server
 * applies a call, and when updates and responses arrive. */
#ifndef TESTS_UNIT_CLUSTER_LOCAL_HOST_H_
#define TESTS_UNIT_CLUSTER_LOCAL_HOST_H_

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/vector.h"
#include "cluster/client/local_node.h"
#include "cluster/server/vetting.h"
#include "registry/cache/cache.h"
#include "registry/cache/export.h"
#include "registry/query/members.h"
#include "tests/support/store.h"

#define SHARED_ADDRESS "192.0.2.200" /* of all instances */

struct catalog {
    struct test_store store;
    struct reg_decoded *decoded;
    uint8_t cluster[AGENT_CLUSTER_ID];
    uint64_t restored_index;
    uint64_t now_ms;
    bool accepts_all_tokens; /* otherwise a registration with the token "bad" is denied */
    size_t commands;         /* that agents have sent */
    void (*on_applied)(struct slice command);
};

enum host_disk { DISK_IDLE, DISK_WRITING, DISK_SYNCING };

struct host {
    struct server_link link;
    struct catalog *catalog;
    const char *name;
    const char *id;
    const char *address;
    char boot;
    struct test_store cache;
    struct local_node *node; /* NULL: the agent does not run */
    struct queue replies;

    struct buf file;
    size_t synced_size; /* of the file */
    enum host_disk disk;
    struct local_write write;

    bool connected;
    bool needs_complete;
    struct reg_export export;
    server_link_done_fn *done; /* NULL: no call is in flight */
    void *done_arg;
    struct buf call;
    bool executed;
    struct buf response;
};

/* ---- the server ---- */

static inline struct reg_result catalog_apply(struct catalog *catalog, struct buf *command)
{
    struct buf copy = BUF_INIT;
    buf_add_slice(&copy, buf_slice(command));
    const struct reg_result result = test_store_apply(&catalog->store, &copy, 0);
    free(result.payload);
    if (catalog->on_applied != NULL) {
        catalog->on_applied(buf_slice(command));
    }
    buf_fini(&copy);
    buf_fini(command);
    return result;
}

static inline struct reg_node host_record(const struct host *host)
{
    return (struct reg_node){.name = slice_str(host->name),
                             .id = slice_str(host->id),
                             .address = slice_str(host->address)};
}

/* Writes the node, as the leader does for a connected agent. */
static inline void catalog_add_node(const struct host *host)
{
    struct buf command = BUF_INIT;
    const struct reg_check health = {.check_id = SLICE_LIT(REG_SERF_HEALTH),
                                     .status = SLICE_LIT("passing"),
                                     .origin = REG_ORIGIN_SYSTEM};
    reg_command_register(
        &command,
        &(struct reg_register){
            .flags = REG_REG_NODE, .node = host_record(host), .checks = &health, .n_checks = 1});
    assert_int_equal(catalog_apply(host->catalog, &command).status, 0);
}

/* Removes a service, or the node if @id is NULL. It leaves no mark. */
static inline void catalog_remove(struct catalog *catalog, const char *node, const char *id)
{
    struct buf command = BUF_INIT;
    reg_command_deregister(
        &command, &(struct reg_deregister){.node = slice_str(node), .service_id = slice_str(id)});
    (void)catalog_apply(catalog, &command);
}

/* Deregisters a service as the console does, or without @is_final as the catalog API does. */
static inline void catalog_deregister(const struct host *host, const char *id, bool is_final)
{
    struct buf command = BUF_INIT;
    const struct reg_txn_op op = {
        .kind = REG_TXN_SERVICE,
        .verb = REG_TXN_DELETE,
        .service = {.node = slice_str(host->name),
                    .id = slice_str(id),
                    .origin = is_final ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG}};
    reg_command_txn(&command, &(struct reg_txn){.ops = &op, .n = 1});
    assert_true(catalog_apply(host->catalog, &command).ok);
}

/* Encodes the undo for a later deregistration of the service @id and its check of the same ID. */
static inline void catalog_encode_undo(const struct host *host, const char *id, struct buf *out)
{
    struct reg_reader *rd = host->catalog->store.rd;
    struct reg_txn_op ops[] = {{.kind = REG_TXN_SERVICE, .verb = REG_TXN_CAS},
                               {.kind = REG_TXN_CHECK, .verb = REG_TXN_CAS}};
    reg_read_begin(rd);
    assert_true(reg_service_find(rd, slice_str(host->name), slice_str(id), &ops[0].service));
    assert_true(reg_check_find(rd, slice_str(host->name), slice_str(id), &ops[1].check));
    ops[0].service.modify_index = ops[1].check.modify_index = 0;
    reg_command_txn(out, &(struct reg_txn){.ops = ops, .n = 2});
    reg_read_end(rd);
}

/* Validates @command as the agent listener does, and appends the command for the log to @out. */
static inline struct agent_result catalog_vet(const struct host *host,
                                              const struct agent_command *command,
                                              struct buf *out)
{
    struct catalog *catalog = host->catalog;
    const struct vet_context context = {.store = catalog->store.reg,
                                        .reader = catalog->store.rd,
                                        .decoded = catalog->decoded,
                                        .node = slice_str(host->name)};
    struct errmsg why;
    assert_null(memmem(command->command.p, command->command.len, "secret", strlen("secret")));
    if (slice_is(command->token, "bad") && !catalog->accepts_all_tokens) {
        return (struct agent_result){.rejection = E_DENIED, .text = SLICE_LIT("Permission denied")};
    }
    const int rc = vet_command(&context, command, out, &why);
    assert_true(rc == 0 || rc == E_NOTFOUND);
    return (struct agent_result){.rejection = rc};
}

/* Applies the call in flight. Its response waits for host_respond(). */
static inline void host_execute(struct host *host)
{
    if (host->done == NULL || host->executed) {
        return;
    }
    host->executed = true;
    for (struct rd body = rd_of(buf_slice(&host->call)); rd_left(&body) > 0;) {
        struct agent_command command;
        struct buf vetted = BUF_INIT;
        assert_int_equal(agent_command_decode(&body, &command), 0);
        struct agent_result result = catalog_vet(host, &command, &vetted);
        if (result.rejection == 0 && vetted.len > 0) {
            result.rejection = catalog_apply(host->catalog, &vetted).status;
        }
        buf_fini(&vetted);
        agent_result_encode(&host->response, &result);
        host->catalog->commands++;
    }
}

/* ---- the agent ---- */

/* Lets the agent work, and starts a write that is due. */
static inline void host_step(struct host *host)
{
    const uint64_t now_ms = host->catalog->now_ms;
    assert_true(local_node_step(host->node, now_ms) > now_ms);
    if (host->disk == DISK_IDLE && local_node_next_write(host->node, now_ms, &host->write)) {
        host->disk = DISK_WRITING;
    }
    (void)reg_replies_run(&host->replies);
}

static inline void host_end_write(struct host *host, int status)
{
    const struct errmsg why = {"no space left on device"};
    buf_fini(&host->write.bytes);
    host->disk = DISK_IDLE;
    local_node_saved(host->node, status, &why);
}

/* Completes the next system call of the write in progress. */
static inline void host_advance_disk(struct host *host)
{
    if (host->disk == DISK_IDLE) {
        return;
    }
    if (host->disk == DISK_WRITING) {
        host->file.len = host->write.replace ? 0 : host->file.len;
        buf_add_slice(&host->file, buf_slice(&host->write.bytes));
    }
    if (host->disk == DISK_SYNCING || host->write.replace) {
        host->synced_size = host->file.len;
        host_end_write(host, 0);
    } else if (host->write.sync) {
        host->disk = DISK_SYNCING;
        local_node_written(host->node);
    } else {
        host_end_write(host, 0);
    }
    host_step(host);
}

/* Fails the write in progress. An append stores half of its bytes first. */
static inline void host_fail_disk(struct host *host)
{
    if (host->disk == DISK_WRITING && !host->write.replace) {
        buf_add(&host->file, host->write.bytes.p, host->write.bytes.len / 2);
    }
    if (host->disk != DISK_IDLE) {
        host_end_write(host, E_NOSPACE);
        host_step(host);
    }
}

/* Completes all writes on a full disk, whose reserve has room. */
static inline void host_flush_full_disk(struct host *host)
{
    while (host->disk != DISK_IDLE) {
        if (host->disk == DISK_WRITING && host->write.reserve == LOCAL_RESERVE) {
            host_end_write(host, E_FULL);
            host_step(host);
        } else {
            host_advance_disk(host);
        }
    }
}

/* Sends the changes of the node to a connected agent. */
static inline void host_update(struct host *host)
{
    struct catalog *catalog = host->catalog;
    struct buf items = BUF_INIT;
    if (!host->connected) {
        return;
    }
    const bool complete = host->needs_complete;
    host->needs_complete = false;
    reg_read_begin(catalog->store.rd);
    assert_int_equal(reg_export_read(&host->export, catalog->store.rd, complete ? NULL : &items,
                                     complete ? &items : NULL),
                     0);
    reg_read_end(catalog->store.rd);
    const struct reg_update update = {.kind = REG_CACHE_NODE,
                                      .status = complete ? REG_UPDATE_COMPLETE : REG_UPDATE_CHANGES,
                                      .name = slice_str(host->name),
                                      .store_index = reg_published_index(catalog->store.reg),
                                      .restored_index = catalog->restored_index,
                                      .rules = FEATURE_VERSION,
                                      .hash = host->export.hash,
                                      .items = buf_slice(&items)};
    /* No record can leave a node and stay in the cache, so nothing is subscribed again. */
    assert_int_equal(reg_cache_apply_update(host->cache.reg, &update, NULL, NULL), 0);
    reg_commit(host->cache.reg);
    local_node_on_update(host->node, &update);
    buf_fini(&items);
    host_step(host);
}

/* Ends the call in flight with @status. */
static inline void host_end_call(struct host *host, int status)
{
    server_link_done_fn *done = host->done;
    host->done = NULL;
    host->executed = false;
    if (done != NULL) {
        done(host->done_arg, status, buf_slice(&host->response));
    }
    buf_fini(&host->call);
    buf_fini(&host->response);
}

/* Delivers the response to the call in flight, after the updates that cover it. */
static inline void host_respond(struct host *host)
{
    if (host->done != NULL) {
        host_execute(host);
        host_update(host);
        host_end_call(host, 0);
        host_step(host);
    }
}

static inline int host_on_call(struct server_link *link,
                               enum agent_call_kind kind,
                               struct slice body,
                               server_link_done_fn *done,
                               void *arg)
{
    struct host *host = container_of(link, struct host, link);
    assert_true(host->connected);
    assert_int_equal(kind, AGENT_CALL_PROPOSE);
    assert_true(host->done == NULL);
    host->done = done;
    host->done_arg = arg;
    buf_add_slice(&host->call, body);
    return 0;
}

/* The test calls host_step() itself. */
static inline void host_on_wake(void *arg)
{
    (void)arg;
}

static inline void host_connect(struct host *host)
{
    if (host->connected) {
        return;
    }
    host->connected = true;
    host->needs_complete = true;
    host->export = (struct reg_export){.kind = REG_CACHE_NODE, .name = slice_str(host->name)};
    reg_cache_set_cluster(host->cache.reg, host->catalog->cluster);
    reg_cache_set_connected(host->cache.reg, true);
    local_node_connect(host->node, host->catalog->cluster);
    local_node_set_leader(host->node, true);
}

static inline void host_disconnect(struct host *host)
{
    host_end_call(host, E_UNKNOWN);
    host->connected = false;
    reg_export_fini(&host->export);
    reg_cache_set_connected(host->cache.reg, false);
    local_node_disconnect(host->node);
}

/* Starts the agent. Returns the error of local_node_new(). */
static inline int host_start(struct host *host)
{
    struct errmsg why;
    const struct slice file = buf_slice(&host->file);
    const struct local_node_options options = {.store = host->cache.reg,
                                               .link = &host->link,
                                               .node = slice_str(host->name),
                                               .node_id = slice_str(host->id),
                                               .boot_id = slice_of(&host->boot, 1),
                                               .wake = host_on_wake};
    const int rc = local_node_new(&host->node, &options, file.len > 0 ? &file : NULL, &why);
    if (rc == 0) {
        host_step(host);
    }
    return rc;
}

/* Ends the agent at once. Its proposals fail with E_CANCELED. The cache keeps its records. */
static inline void host_crash(struct host *host)
{
    host_disconnect(host);
    buf_fini(&host->write.bytes);
    host->disk = DISK_IDLE;
    local_node_free(host->node);
    host->node = NULL;
    (void)reg_replies_run(&host->replies);
}

static inline void host_flush(struct host *host)
{
    while (host->disk != DISK_IDLE) {
        host_advance_disk(host);
    }
}

static inline void host_stop(struct host *host)
{
    host_disconnect(host);
    local_node_stop(host->node);
    host_step(host);
    host_flush(host);
    host_crash(host);
}

/* Completes all writes and calls, without letting time pass. */
static inline void host_run(struct host *host)
{
    host_update(host);
    host_step(host);
    for (int rounds = 0; host->disk != DISK_IDLE || host->done != NULL; rounds++) {
        assert_true(rounds < 1000);
        host_flush(host);
        host_respond(host);
    }
}

/* Prepares a host whose name, ID, address and catalog are set. */
static inline void host_open(struct host *host)
{
    const struct reg_node record = host_record(host);
    host->link.call = host_on_call;
    queue_init(&host->replies, LOCAL_REQUESTS_MAX, NULL, NULL);
    test_store_open(&host->cache);
    reg_reader_close(host->cache.rd);
    assert_int_equal(reg_cache_init(host->cache.reg, &record, NULL), 0);
    assert_int_equal(reg_reader_open(host->cache.reg, NULL, NULL, &host->cache.rd), 0);
}

static inline void host_close(struct host *host)
{
    if (host->node != NULL) {
        host_crash(host);
    }
    test_store_close(&host->cache);
    queue_fini(&host->replies);
    buf_fini(&host->file);
}

/* ---- commands and lookups ---- */

static inline struct reg_check host_ttl_check(const char *id, const char *service_id)
{
    return (struct reg_check){.check_id = slice_str(id),
                              .name = slice_str(id),
                              .status = SLICE_LIT("critical"),
                              .service_id = slice_str(service_id),
                              .type = SLICE_LIT("ttl"),
                              .probe = {.kind = REG_PROBE_TTL, .body = SLICE_LIT("secret")},
                              .origin = REG_ORIGIN_AGENT};
}

/* Encodes the registration of the service @id. It replaces the checks by one with the same ID, and
 * by @second_check unless that is NULL. */
static inline void host_encode_service(const struct host *host,
                                       struct buf *out,
                                       const char *id,
                                       int port,
                                       const char *second_check)
{
    const struct reg_check checks[] = {host_ttl_check(id, id), host_ttl_check(second_check, id)};
    const struct reg_register registration = {
        .flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS | REG_REG_REPLACE_CHECKS,
        .node.name = slice_str(host->name),
        .service = {.id = slice_str(id),
                    .name = SLICE_LIT("web"),
                    .address = SLICE_LIT(SHARED_ADDRESS),
                    .port = port,
                    .weight_passing = 1,
                    .weight_warning = 1,
                    .token = SLICE_LIT("secret"),
                    .origin = REG_ORIGIN_AGENT},
        .checks = checks,
        .n_checks = second_check != NULL ? 2 : 1};
    reg_command_register(out, &registration);
}

/* Returns the port of the service @id in @store, or 0 if it is absent. */
static inline int host_port(const struct host *host, struct test_store *store, const char *id)
{
    struct reg_service service;
    reg_read_begin(store->rd);
    const bool found = reg_service_find(store->rd, slice_str(host->name), slice_str(id), &service);
    reg_read_end(store->rd);
    return found ? service.port : 0;
}

/* Returns the status of the check @id in @store, or REG_STATUS_OTHER if it is absent. */
static inline enum reg_status host_status(const struct host *host,
                                          struct test_store *store,
                                          const char *id)
{
    struct reg_check check;
    reg_read_begin(store->rd);
    const bool found = reg_check_find(store->rd, slice_str(host->name), slice_str(id), &check);
    const enum reg_status status = found ? reg_status_of(check.status) : REG_STATUS_OTHER;
    reg_read_end(store->rd);
    return status;
}

#endif
