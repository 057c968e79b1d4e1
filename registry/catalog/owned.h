/* Cluster-owned instances: registrations that outlive the server that accepted them.
 *
 * An instance of origin REG_ORIGIN_CLUSTER has its own address. It is listed on the node of its
 * owning server, which runs its checks. One command moves it to another server, with its checks,
 * their status, their sessions and its CreateIndex:
 *
 *     REG_REG_MOVE    The same ID and address are registered through another server, and the
 *                     instance does not stay on its owning server (continuity/receiver.h).
 *     REG_CMD_REHOME  The leader has found that the owning server is unavailable.
 *
 * An instance is on one server at a time. A move changes only its node and its ModifyIndex.
 *
 * This header has the lookups that several modules need. They use the search of shared_id.h. */
#ifndef REGISTRY_CATALOG_OWNED_H_
#define REGISTRY_CATALOG_OWNED_H_

#include "registry/catalog/shared_id.h"

enum { REG_REHOME_MAX = 512 }; /* instances that one REG_CMD_REHOME moves */

/* REG_CMD_REHOME moves the cluster-owned instances of @node to the servers @to. Each goes to the
 * server with the highest reg_rendezvous() that uses neither its ID nor the ID of one of its
 * checks. Without such a server, it stays. The result's `ok` is true if more instances remain. */
struct reg_rehome {
    struct slice node;
    struct reg_list to; /* names of nodes */
};

void reg_command_rehome(struct buf *out, const struct reg_rehome *message);
/* Returns 0 or E_CORRUPT. */
int reg_rehome_decode(struct slice in, struct reg_rehome *message);

/* Returns true if @a has an address, and @b has the same address and port. */
bool reg_service_same_place(const struct reg_service *a, const struct reg_service *b);
/* Returns true if two records with one ID are the same cluster-owned instance. Their ports may
 * differ. */
bool reg_owned_same(const struct reg_service *a, const struct reg_service *b);

/* ---- Lookups. They need an open read transaction. A NULL @writer may write everything. ---- */

/* These find the instance or check that the host at @address means by @id. The instance has that
 * address, and @writer may write it. The cost does not depend on the number of hosts. */
bool reg_owned_find_at(struct reg_reader *reader,
                       struct slice address,
                       struct slice id,
                       const struct acl *writer,
                       struct reg_service *out);
bool reg_owned_find_check_at(struct reg_reader *reader,
                             struct slice address,
                             struct slice id,
                             const struct acl *writer,
                             struct reg_check *out);

/* These find the instance or check that is stored under exactly @id, on any server. They prefer a
 * record that @writer may write, so that another user cannot hide it. */
bool reg_owned_find(struct reg_reader *reader,
                    struct slice id,
                    const struct acl *writer,
                    struct reg_service *out);
bool reg_owned_find_check(struct reg_reader *reader,
                          struct slice id,
                          const struct acl *writer,
                          struct reg_check *out);

/* Finds the instance that a record on @node means by @id. It prefers the instance at @address,
 * which may be empty, and then the instance on @node. If @node is a server, the search includes the
 * cluster-owned instances of all servers. */
bool reg_owned_find_nearest(struct reg_reader *reader,
                            struct slice node,
                            struct slice id,
                            struct slice address,
                            struct reg_service *out);

/* Appends the service names of the instances that registering @service with REG_REG_MOVE can move
 * or remove, each with buf_put_bytes(). They include node-bound instances of servers. */
void reg_owned_displaced_names(struct reg_reader *reader,
                               const struct reg_service *service,
                               struct buf *names);

/* Returns true if the host at @address has recently deregistered @id (departed.h). */
bool reg_owned_departed(const struct reg_reader *reader, struct slice address, struct slice id);
/* Returns true if the host at @address has recently had a check @id, and therefore does not mean
 * @other, a check of another cluster-owned instance with that ID. */
bool reg_owned_check_departed(struct reg_reader *reader,
                              struct slice address,
                              struct slice id,
                              const struct reg_check *other);

/* Begins an iteration over the instances of every origin at the IP address @address. Continue with
 * reg_instances_next(). */
void reg_owned_at(struct reg_reader *reader, struct reg_iter *it, struct slice address);
/* Appends the IDs of up to @max cluster-owned instances at @address, each with buf_put_bytes().
 * Returns true if there are more. */
bool reg_owned_ids_at(struct reg_reader *reader,
                      struct slice address,
                      unsigned max,
                      struct buf *ids);
/* Returns true if @node has a cluster-owned instance. */
bool reg_owned_any(struct reg_reader *reader, struct slice node);

#endif
