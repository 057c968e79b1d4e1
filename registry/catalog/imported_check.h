/* Checks that an agent has imported from a Consul data directory.
 *
 * The directory has the status of TTL checks only. Any other check starts as critical, with a fixed
 * output, until it has a result or adopts the status in the catalog. The probe thread runs such a
 * check at once, and an alias check does not repeat its status. */
#ifndef REGISTRY_CATALOG_IMPORTED_CHECK_H_
#define REGISTRY_CATALOG_IMPORTED_CHECK_H_

#define REG_IMPORTED_OUTPUT "Imported from Consul, and has no result yet"

#endif
