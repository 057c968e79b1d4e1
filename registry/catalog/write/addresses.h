/* Who has which IP address: the table behind look-ups by address. For registry/ only; readers use
 * reg_nodes_at() and reg_instances_at().
 *
 * Derived in full from nodes and services, so it is in no archive: it is made anew after a restore,
 * and when a state comes from a version that did not have it. Host names are not in it. */
#ifndef REGISTRY_ADDRESSES_H_
#define REGISTRY_ADDRESSES_H_

#include "registry/model.h"
#include "registry/storage/keys.h"
#include "registry/storage/tables.h"

enum { IP_MAX = 16 };

/* Read the IP literal that is the host_of() @text; IPv4 in IPv6 counts as IPv4. Returns 4 or 16,
 * the bytes in @ip; 0 for anything else. */
size_t reg_ip_parse(struct slice text, uint8_t ip[IP_MAX]);

/* Appends the lower-case names of the nodes that have @address, and of those that have an instance
 * with @address, each as buf_put_bytes() does. It appends at most @max names of either kind, and a
 * name may appear twice. A name that keys.h hashes appears in its hashed form. */
void addresses_nodes_using(struct tx *tx, struct slice address, unsigned max, struct buf *out);

/* The record is about to be written over @was (NULL: nothing); @at is its own key. */
void addresses_put_node(struct tx *tx,
                        const struct reg_node *was,
                        const struct reg_node *n,
                        struct slice at);
void addresses_put_service(struct tx *tx,
                           const struct reg_service *was,
                           const struct reg_service *s,
                           struct slice at);
/* The record goes. */
void addresses_drop_node(struct tx *tx, const struct reg_node *n);
void addresses_drop_service(struct tx *tx, const struct reg_service *s);

/* Make the table anew. In a write transaction. */
void addresses_rebuild(struct tx *tx);
/* The same, in a transaction of its own, if @t has nodes but no table of addresses yet. */
void addresses_ensure(struct tables *t);

struct reg;
/* Appends the node and the ID of up to @max instances at @address, each with
 * buf_put_bytes(). */
void addresses_instances(struct reg *r, struct slice address, unsigned max, struct buf *out);

#endif
