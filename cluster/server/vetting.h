/* Validation of a client agent's HELLO and commands.
 *
 * An agent is less trusted than a server, so the server repeats the validation and authorization of
 * the HTTP API. A command may change only the services, checks and coordinate of the agent's own
 * node. The functions make no system call, and run outside a read transaction. */
#ifndef CLUSTER_SERVER_VETTING_H_
#define CLUSTER_SERVER_VETTING_H_

#include "cluster/protocol.h"
#include "registry/acl/acl_book.h"

enum {
    VET_NODE_NAME_MAX = 128,
    VET_OUTPUT_MAX = 64 * 1024 /* bytes of a check's output; a longer output is truncated */
};

/* Validates @hello for a server of @datacenter. @certified_node is the name in the agent's
 * certificate, or "". Returns 0, or E_INVAL with a sentence for the operator in @e. */
int vet_hello(const struct agent_hello *hello,
              const char *datacenter,
              const char *certified_node,
              struct errmsg *e);

/* All pointers are borrowed. */
struct vet_context {
    struct reg *store;
    struct reg_reader *reader;
    struct acl_book *tokens;     /* NULL: ACLs are off */
    struct reg_decoded *decoded; /* scratch memory */
    struct slice node;           /* the name of the authenticated agent */
    int64_t now_ns;              /* Unix time, for the expiry of tokens */
};

bool vet_has_acls(const struct vet_context *context);
/* Returns true if ACLs are off, or if the token @secret has node:write on the context's node and on
 * the node that has @node_id now, which a rename would remove. */
bool vet_may_write_node(const struct vet_context *context,
                        struct slice secret,
                        struct slice node_id);

/* Returns 0 if the token @secret may register @service on the context's node, or a check of that
 * node if @service is empty. Otherwise returns E_DENIED or E_NOMEM, with a text in @e. */
int vet_token(const struct vet_context *context,
              struct slice secret,
              struct slice service,
              struct errmsg *e);

/* Validates and authorizes @command. On success, it writes the command for the log to the empty
 * buffer @out: without probe definitions and tokens, and signed with its author.
 *
 * Returns 0, E_INVAL, E_DENIED, E_NOMEM, or E_NOTFOUND for the result of an unknown check. @e then
 * has the text for the caller. The deregistration of an unknown entry returns 0 and leaves @out
 * empty. */
int vet_command(const struct vet_context *context,
                const struct agent_command *command,
                struct buf *out,
                struct errmsg *e);

#endif
