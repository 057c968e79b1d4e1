/* The author of a command, as the log and the history store it. The functions are pure.
 *
 * A signed command has its author after its body, and the highest bit of its type is set.
 * reg_batch_next() separates the two, so applying a command never depends on its author. Removing
 * the author also removes the command's write scope. */
#ifndef REGISTRY_AUTHOR_H_
#define REGISTRY_AUTHOR_H_

#include "base/buf.h"

/* It precedes the address of a proxy whose client is unknown. */
#define REG_AUTHOR_VIA "via "

/* All fields are empty if the cluster made the change, for example after a probe. */
struct reg_author {
    struct slice accessor; /* the token's accessor ID, or empty */
    struct slice address;  /* the client's IP address, as text */
    struct slice server;   /* the node name of the server that received the request */
    struct slice note;     /* the client's reason for the change */
};
enum { REG_AUTHOR_MAX = 255 }; /* bytes; longer fields are truncated */

/* Sign the encoded @command, unless that would make it too large for the log. */
void reg_command_sign(struct buf *command, const struct reg_author *by);
/* Remove the author from @command. */
void reg_command_unsign(struct buf *command);

/* Move the author of a command from @type and @body to @by, which is empty if the command is not
 * signed. Returns 0 or E_CORRUPT. */
int reg_author_split(uint8_t *type, struct slice *body, struct slice *by);
/* Decode an author. Returns 0 or E_CORRUPT. */
int reg_author_decode(struct slice s, struct reg_author *out);

#endif
