/* Who changed something, as the log and history have it.
 *
 * A command may be signed: its author stands behind its body, and the highest bit of its type says
 * so. Whoever reads the log takes the two apart (reg_batch_next()), so applying a command does not
 * depend on its author. Servers below FEATURE_HISTORY cannot read signed commands. Pure. */
#ifndef REGISTRY_HISTORY_AUTHOR_H_
#define REGISTRY_HISTORY_AUTHOR_H_

#include "base/buf.h"

/* With everything empty: the cluster by itself, such as a prober. */
struct reg_author {
    struct slice accessor; /* of the token, a uuid; empty: there was none */
    struct slice address;  /* of the client, as text */
    struct slice server;   /* the node name of the server that it asked */
    struct slice note;     /* that came with the change */
};
enum {
    REG_AUTHOR_MAX = 255,   /* bytes of each; longer ones are cut */
    REG_COMMAND_TYPE = 0x7f /* the bits of a command's type that tell what it does */
};

/* Sign the encoded @command; no change if it would be too large for the log by that. */
void reg_command_sign(struct buf *command, const struct reg_author *by);
/* Make it what it was. */
void reg_command_unsign(struct buf *command);
/* @command without its author: the head, which has another length and type, and the body. */
struct slice reg_command_unsigned(struct slice command, char head[5]);

/* Take the author off the @type and @body of a command; @by is empty if there is none. Returns 0 or
 * E_CORRUPT. */
int reg_author_split(uint8_t *type, struct slice *body, struct slice *by);
/* 0 or E_CORRUPT. */
int reg_author_decode(struct slice s, struct reg_author *out);

#endif
