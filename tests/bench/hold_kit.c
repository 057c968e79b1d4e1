/* The store that is measured, and the commands that fill it. */
#include "tests/bench/hold.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "registry/acl/acl_object.h"
#include "registry/machine/machine.h"
#include "registry/snapshot/snapshot.h"

struct reg *hold_store;
static uint64_t hold_raft_index;
struct buf hold_batch;
unsigned hold_in_batch;
unsigned hold_rows;
int64_t hold_wall_ns = 1;
uint64_t hold_history;

static double cpu_ms(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

/* Apply what was gathered as one entry. */
struct hold_took hold_flush(void)
{
    static struct reg_result results[HOLD_BATCH];
    unsigned n;
    struct hold_took t;
    reg_batch_end(&hold_batch, hold_in_batch);
    if (!buf_ok(&hold_batch)) {
        log_fatal("bench", "no memory");
    }
    reg_batch_set_elapsed(hold_batch.p, 1);
    const uint64_t begin = clock_mono_ns();
    const double cpu = cpu_ms();
    reg_apply(hold_store, ++hold_raft_index, 1, buf_slice(&hold_batch), results, HOLD_BATCH, &n);
    reg_commit(hold_store);
    if (hold_history != 0) { /* A server indexes the change log between entries. */
        (void)reg_tidy(hold_store, 2000000);
    }
    t.cpu_ms = cpu_ms() - cpu;
    t.wall_ms = (double)(clock_mono_ns() - begin) / 1e6;
    t.ok = n > 0 && results[n - 1].ok;
    t.changed = n > 0 && results[n - 1].changed;
    for (unsigned i = 0; i < n; i++) {
        if (results[i].status != 0) {
            log_fatal("bench", "refused: %s", results[i].text);
        }
        free(results[i].payload);
    }
    buf_reset(&hold_batch);
    reg_batch_begin(&hold_batch, hold_wall_ns);
    hold_in_batch = 0;
    return t;
}

void hold_next(void)
{
    if (++hold_in_batch == HOLD_BATCH) {
        (void)hold_flush();
    }
}

struct slice hold_numbered(char room[HOLD_ID], const char *prefix, unsigned n)
{
    int len = snprintf(room, HOLD_ID, "%s%08u", prefix, n);
    return slice_of(room, (size_t)len);
}

/* ---- commands ---- */

void hold_put(struct slice key, struct slice session)
{
    reg_command_kv(&hold_batch,
                   &(struct reg_kv_op){.verb = session.len > 0 ? REG_KV_LOCK : REG_KV_SET,
                                       .key = key,
                                       .value = SLICE_LIT("some value of a few bytes"),
                                       .session = session});
    hold_next();
}

void hold_node(struct slice name, const char *address, const char *id)
{
    reg_command_register(&hold_batch, &(struct reg_register){.flags = REG_REG_NODE,
                                                             .node = {.name = name,
                                                                      .address = slice_str(address),
                                                                      .id = slice_str(id)}});
    hold_next();
}

void hold_check(struct slice id, struct slice service, const char *status)
{
    const struct reg_check c = {.check_id = id,
                                .name = id,
                                .status = slice_str(status),
                                .service_id = service,
                                .type = SLICE_LIT("ttl"),
                                .origin = service.len > 0 ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG};
    reg_command_register(
        &hold_batch,
        &(struct reg_register){.node = {.name = SLICE_LIT("big")}, .checks = &c, .n_checks = 1});
    hold_next();
}

void hold_service(struct slice id, struct slice name, uint8_t origin, bool with_check)
{
    const struct reg_check c = {
        .check_id = id, .name = id, .status = SLICE_LIT("passing"), .service_id = id};
    reg_command_register(&hold_batch,
                         &(struct reg_register){.flags = REG_REG_SERVICE,
                                                .node = {.name = SLICE_LIT("big")},
                                                .service = {.id = id,
                                                            .name = name,
                                                            .port = 80,
                                                            .address = SLICE_LIT("10.1.1.1"),
                                                            .origin = origin},
                                                .checks = &c,
                                                .n_checks = with_check ? 1 : 0});
    hold_next();
}

void hold_session(struct slice id, enum reg_session_behavior behavior, struct reg_list checks)
{
    reg_command_session(&hold_batch,
                        &(struct reg_session_op){.verb = REG_SESSION_CREATE,
                                                 .session = {.id = id,
                                                             .node = SLICE_LIT("big"),
                                                             .behavior = (uint8_t)behavior,
                                                             .lock_delay_ns = 15000000000,
                                                             .node_checks = checks}});
    hold_next();
}

void hold_token(unsigned n, int64_t expires_ns)
{
    char id[HOLD_ID];
    char hash[REG_ACL_HASH] = {0};
    memcpy(hash, &n, sizeof n);
    reg_command_acl(&hold_batch,
                    &(struct reg_acl_op){.verb = REG_ACL_CREATE,
                                         .object = {.kind = REG_ACL_TOKEN,
                                                    .id = hold_numbered(id, HOLD_UUID_N, n),
                                                    .secret = slice_of(hash, sizeof hash),
                                                    .method = SLICE_LIT("login"),
                                                    .expires_ns = expires_ns}});
    hold_next();
}

void hold_service_route(struct slice id, struct slice name)
{
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &list);
    reg_list_add(&lb, SLICE_LIT("route-main"));
    reg_list_add(&lb, SLICE_LIT("/path"));
    reg_command_register(
        &hold_batch,
        &(struct reg_register){
            .flags = REG_REG_SERVICE,
            .node = {.name = SLICE_LIT("big")},
            .service = {.id = id, .name = name, .port = 80, .meta = reg_list_end(&lb)}});
    hold_next();
    buf_fini(&list);
}

void hold_open(const char *dir)
{
    struct errmsg e = {""};
    const struct reg_options o = {
        .dir = dir, .history_bytes = hold_history, .history_ms = INT64_C(90) * 86400 * 1000};
    hold_raft_index = 0;
    hold_wall_ns = 1;
    hold_in_batch = 0;
    if (reg_open(&hold_store, &o, &e) != 0) {
        log_fatal("bench", "%s", e.text);
    }
    buf_reset(&hold_batch);
    reg_batch_begin(&hold_batch, hold_wall_ns);
}
