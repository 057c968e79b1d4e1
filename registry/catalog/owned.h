/* Cluster-owned instances: registrations that outlive the server that took them.
 *
 * An instance of origin REG_ORIGIN_CLUSTER has an address of its own, so it does not die with the
 * server under whose node it is listed, its *host*. It lives on one host at a time; that server
 * runs its checks. It changes hosts in two ways, each one command, with its checks, their status,
 * the sessions that hang on them, and its CreateIndex:
 *
 *     REG_REG_MOVE   the same instance (id and address) is registered through another server,
 *                    unless it stays on its host (continuity/receiver.h)
 *     REG_CMD_REHOME the leader says that its host is gone, and which servers are alive
 *
 * Many programs use one id on each host, as each has an agent in Consul: the service's name, say.
 * The second host's instance then has its address behind the id, "web@10.0.0.8", and so have its
 * checks, so that all live beside each other, on one server as on three. The host goes on to say
 * "web", and is heard by reg_owned_find_of().
 *
 * Invariants: the same instance is on one server's node at most; a move changes nothing but node
 * and ModifyIndex. Hosts are the nodes that servers registered for themselves (an instance "consul"
 * of origin REG_ORIGIN_SYSTEM), so a look-up by id asks as many rows as there are servers. */
#ifndef REGISTRY_OWNED_H_
#define REGISTRY_OWNED_H_

#include "registry/query/query.h"

enum { REG_REHOME_MAX = 512 }; /* instances that one REG_CMD_REHOME moves */

/* REG_CMD_REHOME: cluster-owned instances of @node move to the servers @to, each to the one with
 * the highest reg_rendezvous() that has neither its id nor that of one of its checks. What no
 * server can take stays. The result's `ok` says that more of them wait for the next command. */
struct reg_rehome {
    struct slice node;
    struct reg_list to; /* names of nodes */
};

void reg_command_rehome(struct buf *b, const struct reg_rehome *c);
int reg_rehome_decode(struct slice body, struct reg_rehome *c); /* 0 or E_CORRUPT */

/* Are they the same instance, as far as address and port tell? One without an address is not. */
bool reg_service_same_place(const struct reg_service *a, const struct reg_service *b);
/* Are they one cluster-owned instance, of those with the same id? It may come back with another
 * port. */
bool reg_owned_same(const struct reg_service *a, const struct reg_service *b);

/* The id that tells @id of the host at @address apart; empty if it would be too long. */
struct reg_apart {
    size_t len;
    char text[REG_NAME_MAX];
};
struct slice reg_owned_apart(struct reg_apart *a, struct slice id, struct slice address);

/* @id as the host at @address says it: without what tells it apart. */
struct slice reg_owned_said(struct slice id, struct slice address);

/* Are both the same IP address, however they are spelled? */
bool reg_same_ip(struct slice a, struct slice b);

/* ---- readers, in their bracket ---- */

/* The cluster-owned instance, or a check of one, that the host at @address means by @id: one of its
 * own that @writer (may be NULL) may write. */
bool reg_owned_find_of(struct reg_reader *rd,
                       struct slice address,
                       struct slice id,
                       const struct acl *writer,
                       struct reg_service *out);
bool reg_owned_find_check_of(struct reg_reader *rd,
                             struct slice address,
                             struct slice check_id,
                             const struct acl *writer,
                             struct reg_check *out);
/* Had the host at @address an instance that it calls @id, which is gone? The record is limited
 * in time and size: departed.h. */
bool reg_owned_departed(const struct reg_reader *rd, struct slice address, struct slice id);
/* The cluster-owned instance with this id at another address than @address. */
bool reg_owned_find_other(struct reg_reader *rd,
                          struct slice address,
                          struct slice id,
                          struct reg_service *out);

/* Finds the instance, or the check, that is listed as @id with an address suffix. Returns false if
 * there is none or more than one. */
bool reg_owned_find_sole(struct reg_reader *rd, struct slice id, struct reg_service *out);
bool reg_owned_find_sole_check(struct reg_reader *rd, struct slice id, struct reg_check *out);

/* The cluster-owned instance with this id, wherever it lives; of several (other addresses) that of
 * the first host by name which @writer may write, so that nobody can put one in another's way; else
 * the first. @writer may be NULL. */
bool reg_owned_find(struct reg_reader *rd,
                    struct slice id,
                    const struct acl *writer,
                    struct reg_service *out);
/* The check with this id that belongs to a cluster-owned instance, likewise. */
bool reg_owned_find_check(struct reg_reader *rd,
                          struct slice check_id,
                          const struct acl *writer,
                          struct reg_check *out);
/* The service that another one means by @id, which is at @address (may be empty) and listed on
 * @node. Of several with this id the one at the same address is meant, else that on @node. On a
 * server's node a cluster-owned one counts wherever it lives. */
bool reg_owned_find_beside(struct reg_reader *rd,
                           struct slice node,
                           struct slice id,
                           struct slice address,
                           struct reg_service *out);
/* Append the names, each behind its length, of all cluster-owned instances with this id, those that
 * are told apart by their hosts among them. */
void reg_owned_names(struct reg_reader *rd, struct slice id, struct buf *names);
/* Append the names, each behind its length, of the instances on the servers' nodes that are @s, by
 * id and address: those that may move, or go, when it is registered (REG_REG_MOVE). */
void reg_owned_rivals(struct reg_reader *rd, const struct reg_service *s, struct buf *names);
/* The instances at @address, an IP address: go on with reg_instances_next(). Not only the
 * cluster's. */
void reg_owned_at(struct reg_reader *rd, struct reg_iter *it, struct slice address);
/* Append the ids, each behind its length, of the instances at @address, up to @max; true: there are
 * more. */
bool reg_owned_ids_at(struct reg_reader *rd, struct slice address, unsigned max, struct buf *ids);
/* Append the ids, likewise, that tell apart what shares @id with another host. */
void reg_owned_ids_apart(struct reg_reader *rd, struct slice id, struct buf *ids);
/* Does @node host any? */
bool reg_owned_any(struct reg_reader *rd, struct slice node);

#endif
