/* Commands are collected in one read transaction and proposed after it. A status is written with
 * compare-and-set, so that it never replaces a fresh result. */
#include "api/snapshot/snapshot_health.h"

#include <stdlib.h>

#include "registry/catalog/maintenance.h"
#include "registry/query.h"
#include "registry/snapshot/restore_pending.h"

enum {
    BATCH_MAX = 128, /* concurrent proposals */
    PASSES_MAX = 4   /* a command misses an instance that moves to another server meanwhile */
};

/* ---- reading ---- */

/* Returns how many checks of @it are pending, and ends it. *@others receives the number of the
 * remaining checks. */
static unsigned count_pending_checks(struct reg_iter *it, unsigned *others)
{
    struct reg_check check;
    unsigned pending = 0;
    *others = 0;
    while (reg_checks_next(it, &check)) {
        /* A failed probe changes the output of a placeholder. */
        const bool waits = reg_check_is_pending(&check) || reg_check_is_placeholder(&check);
        pending += waits;
        *others += !waits && !reg_is_maintenance(&check);
    }
    reg_iter_end(it);
    return pending;
}

bool restore_health_is_recovery(struct reg_reader *reader)
{
    struct reg_iter instances;
    struct reg_service instance;
    bool empty = true;
    reg_read_begin(reader);
    reg_all_instances(reader, &instances);
    while (empty && reg_instances_next(&instances, &instance)) {
        if (instance.origin != REG_ORIGIN_SYSTEM && instance.origin != REG_ORIGIN_FILE) {
            struct reg_iter checks;
            unsigned others;
            reg_instance_checks(reader, &checks, instance.node, instance.id);
            empty = count_pending_checks(&checks, &others) > 0 && others == 0;
        }
    }
    reg_iter_end(&instances);
    reg_read_end(reader);
    return empty;
}

static uint64_t count_pending_instances(struct reg_reader *reader)
{
    struct reg_iter instances;
    struct reg_service instance;
    uint64_t count = 0;
    reg_all_instances(reader, &instances);
    while (reg_instances_next(&instances, &instance)) {
        struct reg_iter checks;
        unsigned others;
        reg_instance_checks(reader, &checks, instance.node, instance.id);
        unsigned pending = count_pending_checks(&checks, &others);
        /* A cluster-owned instance is about to leave a server that only the archive has. */
        if (instance.origin != REG_ORIGIN_SYSTEM && instance.origin != REG_ORIGIN_CLUSTER) {
            reg_host_checks(reader, &checks, &instance);
            pending += count_pending_checks(&checks, &others);
        }
        count += pending > 0;
    }
    reg_iter_end(&instances);
    return count;
}

int restore_health_add_check(struct restore_health *health,
                             struct reg_reader *reader,
                             struct slice row)
{
    struct reg_check check;
    struct reg_check current;
    if (reg_check_decode(row, &check) != 0 || check.origin == REG_ORIGIN_SYSTEM ||
        reg_check_is_pending(&check)) {
        return 0;
    }
    bool needed = health->recovery && check.origin == REG_ORIGIN_CATALOG;
    if (health->trusted) {
        reg_read_begin(reader);
        needed = reg_check_find(reader, check.node, check.check_id, &current) &&
                 reg_check_is_pending(&current);
        reg_read_end(reader);
    }
    if (needed) {
        buf_put_bytes(&health->saved, check.node);
        buf_put_bytes(&health->saved, check.check_id);
        buf_put_bytes(&health->saved, check.status);
        buf_put_bytes(&health->saved, check.output);
    }
    return buf_ok(&health->saved) ? 0 : E_NOMEM;
}

/* ---- commands ---- */

/* Moves @command to the list @commands. */
static void release_add(struct buf *commands, struct buf *command)
{
    buf_put_bytes(commands, buf_slice(command));
    commands->failed = commands->failed || command->failed;
    buf_fini(command);
}

/* The servers run the definition of a catalog check only on such nodes (healthcheck/external.c). */
static bool catalog_check_is_probed(struct reg_reader *reader, const struct reg_check *check)
{
    struct reg_node node;
    return check->probe.kind != REG_PROBE_NONE && reg_node_find(reader, check->node, &node) &&
           slice_is(reg_map_value(node.meta, "external-node"), "true") &&
           slice_is(reg_map_value(node.meta, "external-probe"), "true");
}

static void release_saved_checks(const struct restore_health *health,
                                 struct reg_reader *reader,
                                 struct buf *commands)
{
    for (struct rd it = rd_of(buf_slice(&health->saved)); rd_left(&it) > 0;) {
        struct reg_check check;
        struct reg_check_status saved = {.node = rd_bytes(&it)};
        saved.check_id = rd_bytes(&it);
        saved.status = rd_bytes(&it);
        saved.output = rd_bytes(&it);
        if (reg_check_find(reader, saved.node, saved.check_id, &check) &&
            reg_check_is_pending(&check) &&
            (health->trusted || !catalog_check_is_probed(reader, &check))) {
            struct buf command = BUF_INIT;
            saved.modify_index = check.modify_index;
            reg_command_check_status(&command, &saved);
            release_add(commands, &command);
        }
    }
}

/* Returns true if a client agent registers the instance of @placeholder again. */
static bool placeholder_is_renewed(struct reg_reader *reader, const struct reg_check *placeholder)
{
    struct reg_service server;
    return placeholder->origin != REG_ORIGIN_CATALOG &&
           !(reg_service_find(reader, placeholder->node, SLICE_LIT("consul"), &server) &&
             server.origin == REG_ORIGIN_SYSTEM);
}

static void release_placeholders(const struct restore_health *health,
                                 struct reg_reader *reader,
                                 struct buf *commands)
{
    struct reg_iter checks;
    struct reg_check check;
    reg_state_checks(reader, &checks, SLICE_LIT("critical"));
    while (reg_checks_next(&checks, &check)) {
        if (reg_check_is_placeholder(&check) && check.create_index > health->archive_index &&
            (health->trusted || !placeholder_is_renewed(reader, &check))) {
            struct buf command = BUF_INIT;
            reg_command_deregister(
                &command, &(struct reg_deregister){.node = check.node, .check_id = check.check_id});
            release_add(commands, &command);
        }
    }
    reg_iter_end(&checks);
}

/* ---- proposals ---- */

static void on_released(struct reg_reply *reply)
{
    (void)reply; /* release_batch() reads the status */
}

/* Proposes the next commands of @commands, and waits for all their replies. */
static int release_batch(struct reg_proposer *proposer, struct rd *commands)
{
    struct reg_proposal *batch = calloc(BATCH_MAX, sizeof *batch);
    if (batch == NULL) {
        return E_NOMEM;
    }
    struct queue replies;
    struct list answered;
    size_t sent = 0;
    int rc = 0;
    queue_init(&replies, BATCH_MAX, NULL, NULL);
    list_init(&answered);
    while (rc == 0 && sent < BATCH_MAX && rd_left(commands) > 0) {
        struct reg_proposal *proposal = &batch[sent];
        proposal->reply = (struct reg_reply){.to = &replies, .done = on_released};
        list_init(&proposal->reply.link);
        buf_add_slice(&proposal->cmd, rd_bytes(commands));
        rc = buf_ok(&proposal->cmd) ? proposer->propose(proposer, proposal) : E_NOMEM;
        sent += rc == 0;
    }
    for (size_t received = 0; received < sent;) {
        received += queue_wait(&replies, &answered);
        while (list_pop(&answered) != NULL) {
        }
    }
    for (size_t i = 0; i < BATCH_MAX; i++) {
        rc = rc == 0 ? batch[i].status : rc;
        buf_fini(&batch[i].cmd);
    }
    queue_fini(&replies);
    free(batch);
    return rc;
}

int restore_health_finish(struct restore_health *health,
                          struct reg *store,
                          struct reg_proposer *proposer)
{
    struct reg_reader *reader;
    int rc = reg_reader_open(store, NULL, NULL, &reader);
    if (rc != 0) {
        return rc;
    }
    bool more = health->recovery || health->trusted;
    for (unsigned pass = 0; rc == 0 && more && pass < PASSES_MAX; pass++) {
        struct buf commands = BUF_INIT;
        reg_read_begin(reader);
        release_saved_checks(health, reader, &commands);
        release_placeholders(health, reader, &commands);
        reg_read_end(reader);
        rc = buf_ok(&commands) ? 0 : E_NOMEM;
        more = commands.len > 0;
        for (struct rd it = rd_of(buf_slice(&commands)); rc == 0 && rd_left(&it) > 0;) {
            rc = release_batch(proposer, &it);
        }
        buf_fini(&commands);
    }
    reg_read_begin(reader);
    health->critical = count_pending_instances(reader);
    reg_read_end(reader);
    reg_reader_close(reader);
    return rc;
}
