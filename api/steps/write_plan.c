/* Each step is stored as a u32 number of items and the command, prefixed with its length. */
#include "api/steps/write_plan.h"

#include <stdlib.h>

unsigned write_plan_decode(struct slice command, struct reg_txn_op *ops)
{
    struct reg_txn txn;
    struct rd in = rd_of(command);
    (void)rd_u32(&in); /* the length */
    const bool is_txn = rd_u8(&in) == REG_CMD_TXN;
    return is_txn && reg_txn_decode(rd_raw(&in, rd_left(&in)), &txn, ops) == 0 ? txn.n : 0;
}

static void append_step(struct write_plan *plan, const struct buf *command, uint32_t n_items)
{
    buf_put_u32(&plan->steps, n_items);
    buf_put_bytes(&plan->steps, buf_slice(command));
    plan->steps.failed = plan->steps.failed || !buf_ok(command);
    plan->n_steps++;
    plan->n_items += n_items;
}

void write_plan_flush(struct write_plan *plan)
{
    if (plan->groups_ops == 0) {
        return;
    }
    struct buf command = BUF_INIT;
    struct reg_txn_op *ops = calloc(plan->groups_ops, sizeof *ops);
    struct rd groups = rd_of(buf_slice(&plan->groups));
    unsigned n = 0;
    while (ops != NULL && buf_ok(&plan->groups) && rd_left(&groups) > 0) {
        n += write_plan_decode(rd_bytes(&groups), ops + n);
    }
    reg_command_txn(&command, &(struct reg_txn){.ops = ops, .n = n});
    command.failed = command.failed || n != plan->groups_ops;
    append_step(plan, &command, plan->groups_items);
    free(ops);
    buf_fini(&command);
    buf_reset(&plan->groups);
    plan->groups_ops = 0;
    plan->groups_items = 0;
}

void write_plan_add(struct write_plan *plan,
                    const struct reg_txn_op *ops,
                    size_t n,
                    uint32_t n_items)
{
    struct buf group = BUF_INIT;
    if (n <= plan->step_ops_max) {
        reg_command_txn(&group, &(struct reg_txn){.ops = ops, .n = (unsigned)n});
    }
    if (n > plan->step_ops_max || !buf_ok(&group) || group.len > plan->step_bytes_max) {
        plan->group_too_large = true;
    } else if (n > 0) {
        if (plan->groups_ops + n > plan->step_ops_max ||
            plan->groups.len + group.len > plan->step_bytes_max) {
            write_plan_flush(plan);
        }
        buf_put_bytes(&plan->groups, buf_slice(&group));
        plan->groups_ops += (unsigned)n;
        plan->groups_items += n_items;
    }
    buf_fini(&group);
}

void write_plan_add_command(struct write_plan *plan, const struct buf *command, uint32_t n_items)
{
    write_plan_flush(plan);
    append_step(plan, command, n_items);
}

void write_plan_fini(struct write_plan *plan)
{
    buf_fini(&plan->steps);
    buf_fini(&plan->groups);
}

bool write_plan_next(struct rd *cursor, struct write_step *step)
{
    step->n_items = rd_u32(cursor);
    step->command = rd_bytes(cursor);
    return rd_ok(cursor);
}
