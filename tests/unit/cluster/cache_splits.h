/* Traffic splits in the stores of cache_fixture.h. */
#ifndef TESTS_UNIT_CLUSTER_CACHE_SPLITS_H_
#define TESTS_UNIT_CLUSTER_CACHE_SPLITS_H_

#include "registry/gc/budget.h"
#include "registry/gc/gc_private.h"
#include "registry/machine/machine.h"
#include "registry/routes/route_split.h"
#include "tests/unit/cluster/cache_fixture.h"

#define SPLIT_GROUPS(v1, v2) \
    "\"Splits\":[{\"Tag\":\"v1\",\"Weight\":" #v1 "},{\"Tag\":\"v2\",\"Weight\":" #v2 "}]"
#define SPLIT_FOR_LOOKUPS(v1, v2) "{" SPLIT_GROUPS(v1, v2) ",\"Lookups\":true}"
#define SPLIT_FOR_GATEWAYS(v1, v2) "{" SPLIT_GROUPS(v1, v2) "}"

/* Appends the split that applies to the lookups of @service, if there is one. */
static inline void render_split(struct reg_reader *rd, struct slice service, struct buf *out)
{
    struct route_split split;
    if (route_split_find_for_lookups(rd, service, &split)) {
        route_split_describe(out, &split);
    }
}

static inline void delete_keys(enum reg_kv_verb verb, struct slice key)
{
    struct buf command = BUF_INIT;
    reg_command_kv(&command, &(struct reg_kv_op){.verb = (uint8_t)verb, .key = key});
    assert_int_equal(test_store_apply(&F.server, &command, 0).status, 0);
    buf_fini(&command);
}

/* Hides the keys below @prefix by a range tombstone, as a large recursive delete does. Each entry
 * collects one key, so the keys that this function adds delay the collection of the others. */
static inline void delete_keys_lazily(const char *prefix)
{
    struct gc_state *gc = F.server.reg->gc;
    char key[64];
    for (unsigned i = 0; i < 6; i++) {
        (void)snprintf(key, sizeof key, "%s0/%u", prefix, i);
        (void)test_put(&F.server, key, "/a");
    }
    gc->step_us = 1;
    gc->inline_max_us = 0;
    delete_keys(REG_KV_DELETE_TREE, slice_str(prefix));
    gc->inline_max_us = GC_INLINE_US;
}

static inline void collect_garbage(void)
{
    struct buf command = BUF_INIT;
    F.server.reg->gc->step_us = GC_STEP_US;
    for (unsigned i = 0; reg_gc_due(F.server.reg, &command); i++) {
        assert_true(i < 1000);
        (void)test_store_apply(&F.server, &command, 0);
    }
    buf_fini(&command);
}

#endif
