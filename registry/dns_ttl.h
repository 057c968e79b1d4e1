/* The TTL that `dns_config.service_ttl` gives to the records of a service. Pure. */
#ifndef REGISTRY_DNS_TTL_H_
#define REGISTRY_DNS_TTL_H_

#include "base/buf.h"
#include "base/text/config_value.h"

/* Returns the TTL for the exact name of @service, else for its longest prefix, else 0. */
int64_t dns_service_ttl_ns(const struct config_ttls *ttls, struct slice service);

#endif
