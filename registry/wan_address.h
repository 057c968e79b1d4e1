/* translate_wan_addrs: the addresses at which other datacenters reach nodes and instances. */
#ifndef REGISTRY_WAN_ADDRESS_H_
#define REGISTRY_WAN_ADDRESS_H_

#include "registry/model.h"

/* These functions replace the address, and the port of an instance, with the tagged address `wan`,
 * if there is one. */
void wan_address_of_node(struct reg_node *node);
void wan_address_of_instance(struct reg_service *instance);

/* Returns a map that has only `lan_ipv4` and `lan_ipv6`, each with the WAN address of its family if
 * @tagged has one. It points into @storage. */
struct reg_list wan_address_families(struct reg_list tagged, struct buf *storage);

#endif
