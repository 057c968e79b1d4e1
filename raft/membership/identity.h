/* Which cluster a server belongs to: a file beside its log. Two clusters never merge, because
 * servers that tell different ids do not talk to each other.
 *
 * The id of several servers that begin together is a hash of their first configuration, so that all
 * find the same one without asking. One thread at a time. */
#ifndef RAFT_IDENTITY_H_
#define RAFT_IDENTITY_H_

#include <stdbool.h>

#include "raft/log/file.h"
#include "raft/net/wire.h"

/* The id of the cluster that begins with @c. */
void identity_of(const struct raft_configuration *c, uint8_t out[WIRE_CLUSTER_ID]);
/* Chooses the ID of a new cluster. A single server chooses a random one, which a client that can
 * read node IDs cannot compute, because a host that knows the ID is admitted without a key. */
void identity_create(const struct raft_configuration *c, uint8_t out[WIRE_CLUSTER_ID]);
bool identity_is_none(const uint8_t id[WIRE_CLUSTER_ID]); /* all zeros */

/* Read @dir/cluster; zeros when there is none. E_CORRUPT, E_IO: @e names the file. */
int identity_load(const struct file_ops *ops,
                  const char *dir,
                  uint8_t out[WIRE_CLUSTER_ID],
                  struct errmsg *e);
/* Write it, durably. */
int identity_store(const struct file_ops *ops,
                   const char *dir,
                   const uint8_t id[WIRE_CLUSTER_ID],
                   struct errmsg *e);

#endif
