/* Builds the options of the components. This header is for agent/daemon/ only.
 *
 * The options of a component consist of its struct of settings, which is copied as a whole, and the
 * other components that it uses. They point into @d and its configuration. */
#ifndef AGENT_DAEMON_OPTIONS_H_
#define AGENT_DAEMON_OPTIONS_H_

#include "agent/daemon/state.h"

/* A disabled port is -1 in the configuration, and 0 for the components. */
static inline uint16_t daemon_port(int64_t configured)
{
    return (uint16_t)(configured < 0 ? 0 : configured);
}

/* Divides the machine's memory among the components. Call it before the other functions. */
void daemon_measure(struct daemon *d);

struct request_limits_options daemon_request_limits(const struct config *c);
/* The caller adds the callbacks. */
struct repl_options daemon_repl_options(const struct daemon *d);
struct hc_options daemon_hc_options(const struct daemon *d);
struct dns_options daemon_dns_options(const struct daemon *d, const struct dns_settings *dns);
/* Before replication has started, only the addresses and ports of the result are valid. */
struct serve_options daemon_serve_options(const struct daemon *d);
/* The caller adds the callbacks for a leave and a reload, and calls daemon_apply_to_serving(). */
struct api_server daemon_api_server(struct daemon *d);

/* Applies the reloadable settings that requests read. The start and every reload call it, while no
 * serving thread runs. The memory of @c is borrowed until the next call. */
void daemon_apply_to_serving(struct daemon *d, const struct config *c);

#endif
