/* The interface through which the probe thread of a client agent keeps its TTLs through a restart
 * or reboot. The local state implements it. Only the probe thread calls the functions. */
#ifndef REGISTRY_CACHE_TTL_PORT_H_
#define REGISTRY_CACHE_TTL_PORT_H_

#include <stdint.h>

#include "base/slice.h"

struct reg_ttl_port {
    /* Returns the milliseconds that the check @id had left at the start. It returns 0 if the TTL
     * does not continue, and at later calls. */
    uint64_t (*take_remaining_ms)(struct reg_ttl_port *self, struct slice id);
    /* Reports that the TTL of the check @id, which is copied, has started anew and ends in
     * @left_ms. A service's check needs no report after its first heartbeat. */
    void (*renew)(struct reg_ttl_port *self, struct slice id, uint64_t left_ms);
};

#endif
