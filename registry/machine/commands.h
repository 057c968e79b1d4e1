/* The checks that precede the proposal of a command. The functions are pure. */
#ifndef REGISTRY_MACHINE_COMMANDS_H_
#define REGISTRY_MACHINE_COMMANDS_H_

#include "registry/command.h"

/* Memory for one decoded command (command_table.h). It has about 0.6 MiB, of which most commands
 * touch little. reg_decoded_new() returns NULL if memory is exhausted. */
struct reg_decoded;
struct reg_decoded *reg_decoded_new(void);
void reg_decoded_free(struct reg_decoded *d);

/* Checks an encoded command from another server or agent, and decodes it into @d. A command that
 * cannot be applied would stop all servers. Returns 0; E_CORRUPT if it does not decode; E_DENIED if
 * only the leader may issue it; or E_INVAL if it lacks a name or exceeds a limit of the HTTP API.
 */
int reg_command_validate(struct reg_decoded *d, struct slice command, struct errmsg *e);
/* Returns true if every command of the log entry decodes. It overwrites @d. */
bool reg_entry_decodes(struct reg_decoded *d, struct slice entry);

enum reg_growth {
    REG_GROWS_NOT,
    REG_GROWS_ROWS, /* the command can add rows */
    REG_GROWS_LIVE  /* it can also add checks or sessions, which need memory and timers */
};
/* Returns what the valid, encoded @command can add to the state, without decoding it. */
enum reg_growth reg_command_growth(struct slice command);
/* Returns true if the encoded @command needs a log entry of its own. */
bool reg_command_is_alone(struct slice command);

#endif
