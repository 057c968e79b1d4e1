/* Checks of a client agent that was down for long, or whose host has rebooted.
 *
 * An earlier result says nothing about the target now. The check is therefore critical, with a
 * fixed output by which the probe thread knows to run it at once. */
#ifndef REGISTRY_CACHE_REBOOTED_CHECK_H_
#define REGISTRY_CACHE_REBOOTED_CHECK_H_

#define REG_REBOOTED_OUTPUT "The agent was down, and the check has no new result yet"

#endif
