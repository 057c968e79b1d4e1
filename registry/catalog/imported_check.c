/* The time is in the probe's header list, which a check that is not probed does not otherwise use.
 * The record format therefore stays the same. */
#include "registry/catalog/imported_check.h"

#define UNTIL_KEY "imported"

void reg_check_set_imported(struct reg_check *check,
                            struct reg_import_grace grace,
                            struct buf *storage)
{
    struct buf value = BUF_INIT;
    struct reg_list_builder map;
    buf_put_u64(&value, (uint64_t)grace.until_ms);
    if (grace.deadline.epoch != 0) {
        buf_put_u64(&value, grace.deadline.epoch);
        buf_put_u64(&value, (uint64_t)grace.deadline.start_ms);
        buf_put_u64(&value, (uint64_t)grace.deadline.end_ms);
    }
    reg_list_begin(&map, storage);
    reg_list_add(&map, SLICE_LIT(UNTIL_KEY));
    reg_list_add(&map, buf_slice(&value));
    storage->failed = storage->failed || !buf_ok(&value);
    buf_fini(&value);
    check->probe = (struct reg_probe){.kind = REG_PROBE_NONE, .header = reg_list_end(&map)};
}

struct reg_import_grace reg_check_import_grace(const struct reg_check *check)
{
    if (check->probe.kind != REG_PROBE_NONE) {
        return (struct reg_import_grace){.until_ms = 0};
    }
    struct rd value = rd_of(reg_map_value(check->probe.header, UNTIL_KEY));
    struct reg_import_grace grace = {.until_ms = (int64_t)rd_u64(&value)};
    grace.deadline.epoch = rd_u64(&value); /* missing fields read as zeros */
    grace.deadline.start_ms = (int64_t)rd_u64(&value);
    grace.deadline.end_ms = (int64_t)rd_u64(&value);
    return grace;
}
