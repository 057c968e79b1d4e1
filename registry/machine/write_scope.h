/* Write scopes extend the authorization of a command to the moment when it is applied.
 *
 * A command selects records by ID, but permissions refer to the names of services, nodes and
 * queries. An ID can pass to another name while the command is on its way. The scope therefore
 * lists the names of the affected records that the sender may write, and the state machine rejects
 * the command if it would affect any other record.
 *
 * The scope follows the command's author (registry/author.h), and a bit of the type marks it. */
#ifndef REGISTRY_WRITE_SCOPE_H_
#define REGISTRY_WRITE_SCOPE_H_

#include "registry/core/reader.h"

struct reg_decoded;

/* Appends the scope of @acl to the encoded @command, unless it needs none. @command fails if it
 * becomes too large. Returns false if the command already exceeds the scope. It overwrites @room.
 * Call it outside a read transaction, and after signing. */
bool write_scope_attach(struct reg_reader *reader,
                        const struct acl *acl,
                        struct reg_decoded *room,
                        struct buf *command);

/* In the state machine, returns true and fails @out if the decoded command exceeds @scope. A
 * transaction gets an error for its operation, and any other command gets E_DENIED. */
bool write_scope_rejects(struct reg *r, struct slice scope, struct reg_result *out);
/* Returns true if @result is such a rejection. The command can then be authorized again. */
bool write_scope_was_exceeded(const struct reg_result *result);

#endif
