/* The messages of subscriptions, applied to the cache of a client agent. No update may end the
 * process, or create, change or remove a check that the agent runs. The cache's only keys are valid
 * splits of cached services.
 *
 * An input is a sequence of u8 action, u32 length and payload. */
#include <assert.h>

#include "registry/cache/cache.h"
#include "registry/cache/export.h"
#include "registry/catalog/agent_marks.h"
#include "registry/routes/route_split.h"
#include "tests/fuzz/quiet.h"
#include "tests/support/store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum action { ACTION_UPDATE, ACTION_SUBSCRIBE, ACTION_DROP, ACTION_CONNECTION, ACTIONS };

static void start_cache(struct test_store *store)
{
    const struct reg_check check = {
        .check_id = SLICE_LIT("ttl"), .probe = {.kind = REG_PROBE_TTL}, .origin = REG_ORIGIN_AGENT};
    const struct reg_register registration = {
        .node = {.name = SLICE_LIT("me")}, .checks = &check, .n_checks = 1};
    struct buf command = BUF_INIT;
    struct reg_result result;
    test_store_open(store);
    const int rc = reg_cache_init(store->reg, &registration.node, NULL);
    assert(rc == 0);
    reg_command_register(&command, &registration);
    reg_cache_apply_local(store->reg, buf_slice(&command), &result);
    assert(result.status == 0);
    reg_commit(store->reg);
    buf_fini(&command);
}

static void assert_one_probe(struct reg_reader *rd)
{
    struct reg_iter it;
    struct reg_check check;
    unsigned own = 0;
    reg_read_begin(rd);
    for (reg_all_checks(rd, &it); reg_checks_next(&it, &check);) {
        const bool is_own =
            reg_origin_is_agent(check.origin) && slice_ieq(check.node, SLICE_LIT("me"));
        assert(check.probe.kind == (is_own ? REG_PROBE_TTL : REG_PROBE_NONE));
        own += is_own;
    }
    reg_iter_end(&it);
    reg_read_end(rd);
    assert(own == 1);
}

static void assert_only_splits(struct reg_reader *rd)
{
    struct reg_iter it;
    struct reg_kv entry;
    reg_read_begin(rd);
    for (reg_kvs(rd, &it, SLICE_LIT(""), SLICE_LIT("")); reg_kvs_next(&it, &entry);) {
        const size_t start = strlen("routes/");
        const size_t others = start + strlen("/" ROUTE_SPLIT_ID);
        struct route_split split;
        const int rc = route_split_parse(entry.value, &split, NULL);
        assert(rc == 0);
        assert(split.for_lookups);
        assert(entry.key.len > others);
        assert(reg_cache_contains(rd, REG_CACHE_SERVICE,
                                  slice_of(entry.key.p + start, entry.key.len - others)));
    }
    reg_iter_end(&it);
    reg_read_end(rd);
}

/* Reads a name as a server does. That follows every index row of its records. */
static void export_name(struct reg_reader *rd, enum reg_cache_kind kind, struct slice name)
{
    struct reg_export export = {.kind = kind, .name = name};
    struct reg_cache_summary summary;
    struct buf items = BUF_INIT;
    reg_read_begin(rd);
    (void)reg_export_read(&export, rd, &items, &items);
    (void)reg_cache_summary(rd, kind, name, &summary);
    reg_read_end(rd);
    reg_export_fini(&export);
    buf_fini(&items);
}

static void ignore_name(void *arg, enum reg_cache_kind kind, struct slice name)
{
    (void)arg;
    (void)kind;
    (void)name;
}

static void act(struct test_store *store, enum action action, struct slice payload)
{
    struct reg_update update;
    struct reg_subscribe subscribe;
    struct reg_mark mark;
    for (struct rd in = rd_of(payload); reg_marks_next(&in, &mark);) {
        assert(mark.action < REG_MARK_ACTIONS);
    }
    if (action == ACTION_CONNECTION) {
        reg_cache_set_connected(store->reg, payload.len > 0);
    } else if (action == ACTION_UPDATE) {
        if (reg_update_decode(payload, &update) == 0 && update.status != REG_UPDATE_DENIED) {
            (void)reg_cache_apply_update(store->reg, &update, ignore_name, NULL);
            reg_commit(store->reg);
            export_name(store->rd, update.kind, update.name);
        }
    } else if (reg_subscribe_decode(payload, &subscribe) == 0) {
        if (action == ACTION_DROP) {
            reg_cache_drop(store->reg, subscribe.kind, subscribe.name, ignore_name, NULL);
            reg_commit(store->reg);
        }
        export_name(store->rd, subscribe.kind, subscribe.name);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct test_store store = {.history_bytes = 0};
    quiet();
    start_cache(&store);
    for (struct rd in = rd_of(slice_of((const char *)data, size));
         rd_ok(&in) && rd_left(&in) > 0;) {
        const enum action action = rd_u8(&in) % ACTIONS;
        act(&store, action, rd_bytes(&in));
    }
    assert_one_probe(store.rd);
    assert_only_splits(store.rd);
    test_store_close(&store);
    return 0;
}
