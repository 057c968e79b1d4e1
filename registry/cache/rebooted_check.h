/* Checks of a client agent whose host has rebooted.
 *
 * A result from before the reboot says nothing about the target now. The check is therefore
 * critical, with a fixed output by which the probe thread knows to run it at once. */
#ifndef REGISTRY_CACHE_REBOOTED_CHECK_H_
#define REGISTRY_CACHE_REBOOTED_CHECK_H_

#define REG_REBOOTED_OUTPUT "The host has rebooted, and the check has no result yet"

#endif
