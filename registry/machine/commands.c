/* Builds the rows of command_table.h, and calls their functions. */
#include "registry/machine/commands.h"

#include <stdlib.h>

#include "registry/acl/acl_rows.h"
#include "registry/batch.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/owned_move.h"
#include "registry/catalog/uptime.h"
#include "registry/history/history_writer.h"
#include "registry/kv/apply_kv.h"
#include "registry/kv/sessions.h"
#include "registry/machine/command_type.h"
#include "registry/prepared/prepared.h"
#include "registry/snapshot/restore.h"
#include "registry/txn/apply_txn.h"

static int decode_registration(struct slice body, struct reg_register *c)
{
    struct reg_decoded *d = container_of(c, struct reg_decoded, reg);
    return reg_register_decode(body, c, d->room.checks, REG_CHECKS_MAX);
}

static int decode_txn(struct slice body, struct reg_txn *c)
{
    return reg_txn_decode(body, c, container_of(c, struct reg_decoded, txn)->room.ops);
}

/* Two adapters for each row pass its member to its functions, so the compiler checks their types.
 */
#define COMMAND_ADAPTERS(type, member, body_type, decode_fn, apply_fn, ...)    \
    static int member##_decode_row(struct slice body, struct reg_decoded *d)   \
    {                                                                          \
        return (decode_fn)(body, &d->member);                                  \
    }                                                                          \
    static void member##_apply_row(struct reg *r, const struct reg_decoded *d, \
                                   struct reg_result *out)                     \
    {                                                                          \
        (apply_fn)(r, &d->member, out);                                        \
    }
#define COMMAND_ROW(type, member, body_type, decode_fn, apply_fn, ...) \
    [type] = {.decode = member##_decode_row, .apply = member##_apply_row, __VA_ARGS__},

COMMAND_TABLE(COMMAND_ADAPTERS)
static const struct command_type command_types[REG_COMMAND_TYPE + 1] = {COMMAND_TABLE(COMMAND_ROW)};

const struct command_type *command_type_of(uint8_t type)
{
    return &command_types[type & REG_COMMAND_TYPE];
}

struct reg_decoded *reg_decoded_new(void)
{
    return malloc(sizeof(struct reg_decoded));
}

void reg_decoded_free(struct reg_decoded *d)
{
    free(d);
}

int command_decode(struct reg_decoded *d, const struct reg_command *command)
{
    const struct command_type *type = command_type_of(command->type);
    d->type = command->type;
    return d->type <= REG_COMMAND_TYPE && type->decode != NULL ? type->decode(command->body, d)
                                                               : E_CORRUPT;
}

static struct command_faults command_faults_of(const struct reg_decoded *d)
{
    const struct command_type *type = command_type_of(d->type);
    struct command_faults faults = {.is_leader_only = type->is_leader_only};
    if (type->validate != NULL) {
        type->validate(d, &faults);
    }
    return faults;
}

int command_load(struct reg *r, const struct reg_command *command, const char **missing)
{
    const int rc = command_decode(r->decoded, command);
    r->command_type = command->type;
    *missing = rc == 0 ? command_faults_of(r->decoded).missing : NULL;
    return rc;
}

int reg_command_validate(struct reg_decoded *d, struct slice command, struct errmsg *e)
{
    struct reg_command parts;
    if (reg_command_open(command, &parts) != 0 || command_decode(d, &parts) != 0) {
        return err_set(e, E_CORRUPT, "the leader cannot decode the command");
    }
    const struct command_faults faults = command_faults_of(d);
    if (faults.is_leader_only) {
        return err_set(e, E_DENIED, "Permission denied: only the leader can issue this command");
    }
    const char *fault = faults.missing != NULL ? faults.missing : faults.excess;
    return fault == NULL ? 0 : err_set(e, E_INVAL, "the leader rejected the command: %s", fault);
}

bool reg_entry_decodes(struct reg_decoded *d, struct slice entry)
{
    struct reg_batch batch;
    struct reg_command command;
    int rc = reg_batch_open(entry, &batch);
    while (rc == 0 && (rc = reg_batch_next(&batch, &command)) == 0) {
        rc = command_decode(d, &command);
    }
    return rc == E_EOF;
}

/* Returns the row of the encoded command at @in, and advances @in to the body. */
static const struct command_type *command_peek(struct rd *in)
{
    (void)rd_u32(in); /* the length */
    return command_type_of(rd_u8(in));
}

enum reg_growth reg_command_growth(struct slice command)
{
    struct rd in = rd_of(command);
    const struct command_type *type = command_peek(&in);
    return type->adds == NULL || type->adds(in) ? type->growth : REG_GROWS_NOT;
}

bool reg_command_is_alone(struct slice command)
{
    struct rd in = rd_of(command);
    return command_peek(&in)->is_alone;
}
