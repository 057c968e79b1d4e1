#include "registry/catalog/failure_expiry.h"

#include "registry/catalog/write/writer.h"
#include "registry/check_failure.h"
#include "registry/codec.h"
#include "registry/query/rows.h"

COMMAND_CODEC(reg_expire_failures,
              reg_command_expire_failures,
              REG_CMD_EXPIRE_FAILURES,
              U64(decided_index),
              VALID_LIST(checks),
              CHECK(reg_list_count(m->checks) <= 2 * REG_EXPIRED_FAILURES_MAX));

void apply_expire_failures(struct reg *r,
                           const struct reg_expire_failures *command,
                           struct reg_result *out)
{
    (void)out;
    struct buf record = BUF_INIT;
    struct rd list = reg_list_iter(command->checks);
    struct slice node;
    struct slice id;
    while (reg_list_next(&list, &node) && reg_list_next(&list, &id)) {
        struct reg_check check;
        if (!rows_keep_check(r, node, id, &record, &check)) {
            continue;
        }
        const struct reg_since since = reg_since_of(&check);
        if (since.failure != FAILURE_UNMARKED && since.index <= command->decided_index) {
            const struct check_change change = {
                .before = &check, .after = &check, .cause = CHANGE_RESULT, .expires_failure = true};
            (void)catalog_write_check(r, change); /* it always writes such a change */
        }
    }
    buf_fini(&record);
}
