/* A large write, divided into steps that each fit into one command. Pure.
 *
 * The caller adds groups of operations. A group is never divided, so that an instance and its
 * checks are written together. All steps are encoded before the first one is proposed. */
#ifndef API_STEPS_WRITE_PLAN_H_
#define API_STEPS_WRITE_PLAN_H_

#include "registry/command.h"

/* The size of a step leaves space for the author, which is appended to each command. */
enum { WRITE_PLAN_STEP_BYTES_MAX = REG_COMMAND_SIZE_MAX - 2048 };

struct write_plan {
    unsigned step_ops_max; /* at most REG_TXN_OPS_MANY */
    size_t step_bytes_max;
    struct buf steps; /* read it with write_plan_next(); it fails if the plan exceeds its limit */
    uint64_t n_steps;
    uint64_t n_items; /* keys or instances, for progress and error messages */
    bool group_too_large;
    /* Private: the groups of the unfinished step, each encoded as a transaction. */
    struct buf groups;
    unsigned groups_ops;
    uint32_t groups_items;
};

struct write_step {
    struct slice command;
    uint32_t n_items;
};

/* Adds @n operations that change @n_items items. The operations are copied. */
void write_plan_add(struct write_plan *plan,
                    const struct reg_txn_op *ops,
                    size_t n,
                    uint32_t n_items);
/* Adds an encoded command as a step of its own. */
void write_plan_add_command(struct write_plan *plan, const struct buf *command, uint32_t n_items);
/* Finishes the current step. Call it after the last group. */
void write_plan_flush(struct write_plan *plan);
void write_plan_fini(struct write_plan *plan);

/* Reads the next step from @cursor, which starts as rd_of(buf_slice(&plan->steps)). */
bool write_plan_next(struct rd *cursor, struct write_step *step);
/* Decodes the operations of an encoded transaction into @ops, and returns their number. Returns 0
 * for any other command. */
unsigned write_plan_decode(struct slice command, struct reg_txn_op *ops);

#endif
