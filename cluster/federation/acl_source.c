/* The token is verified again before each response, because it may be deleted during a wait. */
#include "cluster/federation/acl_source.h"

#include <stdlib.h>

#include "base/clock.h"
#include "cluster/federation/acl_diff.h"
#include "cluster/federation/wan_protocol.h"
#include "registry/acl/acl_replica.h"
#include "registry/operator/migration.h"

enum { WATCHES = 3, WAIT_TICKS = 30 };

struct acl_watch {
    struct reg_sub sub;
    struct acl_source *source;
};

struct acl_source {
    const struct federation_state *state;
    bool is_secondary; /* this datacenter */
    struct cluster_conn *conn;
    struct barrier_waiter barrier;
    struct acl_watch watches[WATCHES];
    struct buf call_bytes;
    uint64_t call_id;
    struct acl_diff_request request; /* points into call_bytes */
    bool is_waiting;                 /* for a change */
    bool is_touched;
    unsigned waited_ticks;
};

static void source_drop_request(struct acl_source *source)
{
    list_remove(&source->barrier.link);
    source->is_waiting = false;
    if (source->call_bytes.len > 0) {
        explicit_bzero(source->call_bytes.p, source->call_bytes.len); /* it has a token */
    }
    buf_fini(&source->call_bytes);
}

/* If the response cannot be sent, the secondary times out. */
static void source_send(struct acl_source *source, int status, struct slice body)
{
    (void)wan_respond(source->conn, &(struct agent_response){source->call_id, status, body});
    source_drop_request(source);
}

/* Returns true if the cluster follows Consul, and may have only a part of its ACL objects. */
static bool source_is_incomplete(struct reg_reader *reader)
{
    struct reg_migration migration;
    struct reg_migration_report report;
    reg_read_begin(reader);
    reg_migration_get(reader, &migration);
    reg_migration_get_report(reader, &report);
    const bool is_incomplete =
        migration.phase == MIGRATION_FOLLOWING && !migration_has_mirror(&migration, &report);
    reg_read_end(reader);
    return is_incomplete;
}

/* An empty primary, which waits for a restore, has not revoked the token. */
static const char *source_explain_unknown_token(struct reg_reader *reader)
{
    const char *why = ACL_SOURCE_UNKNOWN_TOKEN;
    reg_read_begin(reader);
    if (acl_origin(reader) == ACL_ORIGIN_NONE) {
        why = "the ACLs of the primary datacenter have not been bootstrapped";
    } else if (acl_is_new(reader)) {
        why =
            "the primary datacenter is new and does not know the replication token; restore its "
            "snapshot, or correct acl.tokens.replication";
    }
    reg_read_end(reader);
    return why;
}

/* Returns why the request is rejected, or NULL. */
static const char *source_denial(const struct acl_source *source)
{
    const struct federation_state *state = source->state;
    struct acl_who *who = NULL;
    if (state->tokens == NULL || !acl_book_mode(state->tokens).on) {
        return "ACLs are disabled in the primary datacenter";
    }
    if (source->is_secondary) {
        return "the datacenters disagree about the primary datacenter; set the same "
               "primary_datacenter on all servers";
    }
    if (source_is_incomplete(state->reader)) {
        return "the primary datacenter has not copied Consul's ACLs yet";
    }
    const struct slice secret = source->request.token;
    const int rc =
        secret.len == 0 ? E_NOTFOUND : acl_book_find(state->tokens, secret, clock_wall_ns(), &who);
    if (rc == E_NOTFOUND) {
        return source_explain_unknown_token(state->reader);
    }
    if (rc != 0) {
        return "the primary datacenter cannot evaluate the rules of the replication token";
    }
    const bool is_allowed = acl_may(who->acl, ACL_ACL, slice_of(NULL, 0), ACL_WRITE);
    acl_who_unref(who);
    return is_allowed ? NULL : ACL_SOURCE_NO_PERMISSION;
}

static void source_compare(struct acl_source *source)
{
    struct reg_reader *reader = source->state->reader;
    struct buf body = BUF_INIT;
    reg_reader_sync(reader);
    source->is_touched = false;
    const char *denial = source_denial(source);
    if (denial != NULL) {
        source_send(source, E_DENIED, slice_str(denial));
        return;
    }
    reg_read_begin(reader);
    const bool differs = acl_diff_respond(reader, &source->request, &body);
    reg_read_end(reader);
    if (!buf_ok(&body)) {
        source_send(source, E_NOMEM, slice_str(err_text(E_NOMEM)));
    } else if (differs || !source->request.may_wait) {
        source_send(source, 0, buf_slice(&body));
    } else {
        source->is_waiting = true;
    }
    buf_fini(&body);
}

static void source_on_barrier(struct barrier_waiter *waiter, int status)
{
    struct acl_source *source = container_of(waiter, struct acl_source, barrier);
    if (status != 0) {
        source_send(source, status, SLICE_LIT("the primary datacenter has no leader"));
    } else {
        source_compare(source);
    }
}

static void source_on_touched(struct reg_sub *sub)
{
    container_of(sub, struct acl_watch, sub)->source->is_touched = true;
}

struct acl_source *acl_source_new(const struct federation_options *options,
                                  struct cluster_conn *conn)
{
    static const enum reg_watch_kind kinds[WATCHES] = {REG_W_ACL_TOKENS, REG_W_ACL_POLICIES,
                                                       REG_W_ACL_ROLES};
    struct acl_source *source = malloc(sizeof *source);
    if (source == NULL) {
        return NULL;
    }
    const struct federation_state *state = &options->state;
    *source = (struct acl_source){.state = state,
                                  .is_secondary = options->settings.primary_datacenter != NULL,
                                  .conn = conn,
                                  .barrier.done = source_on_barrier};
    list_init(&source->barrier.link);
    for (size_t i = 0; i < WATCHES; i++) {
        struct acl_watch *watch = &source->watches[i];
        *watch = (struct acl_watch){.sub.touched = source_on_touched, .source = source};
        list_init(&watch->sub.link);
        /* A key without a name needs no memory. */
        (void)reg_watch_add(reg_reader_watch(state->reader), &watch->sub, kinds[i],
                            slice_of(NULL, 0));
    }
    return source;
}

int acl_source_on_call(struct acl_source *source, const struct agent_call *call)
{
    source_drop_request(source);
    buf_add_slice(&source->call_bytes, call->body);
    if (!buf_ok(&source->call_bytes)) {
        return E_NOMEM;
    }
    if (acl_diff_request_decode(buf_slice(&source->call_bytes), &source->request) != 0) {
        return E_PROTO;
    }
    source->call_id = call->id;
    source->waited_ticks = 0;
    shared_barrier_wait(source->state->barrier, &source->barrier);
    return 0;
}

void acl_source_update(struct acl_source *source)
{
    if (source->is_waiting && source->is_touched) {
        source_compare(source);
    }
}

void acl_source_tick(struct acl_source *source)
{
    if (source->is_waiting && ++source->waited_ticks >= WAIT_TICKS) {
        source->request.may_wait = false;
        source_compare(source);
    }
}

void acl_source_free(struct acl_source *source)
{
    if (source == NULL) {
        return;
    }
    source_drop_request(source);
    for (size_t i = 0; i < WATCHES; i++) {
        reg_watch_remove(reg_reader_watch(source->state->reader), &source->watches[i].sub);
    }
    free(source);
}
