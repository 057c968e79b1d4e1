/* Selects the address of a running agent from its settings and the host's interfaces. These
 * functions keep no state, and any thread may call them. */
#ifndef AGENT_ADDRESS_ADDRESS_CHOICE_H_
#define AGENT_ADDRESS_ADDRESS_CHOICE_H_

#include <sys/socket.h>

#include "agent/config/address.h"
#include "agent/config/interfaces.h"
#include "agent/settings/config.h"

/* Returns the value of advertise_addr or bind_addr that determines the advertised address now. It
 * is borrowed from @config. */
const char *address_choice_setting(const struct config *config);

/* Returns the entry of @list with the IP address @text, or NULL. An entry on an interface that is
 * up has precedence, especially with a carrier. */
const struct interface_address *address_choice_find(const struct interface_list *list,
                                                    const char *text);

/* Returns true if a socket cannot be bound to @text, because the host does not have that address.
 */
bool address_choice_is_foreign(const char *text);

/* Marks the IPv6 entries of @list that have failed duplicate address detection, and clears their
 * IFF_UP. The kernel keeps such an address on its interface, but does not use it. */
void address_choice_disable_duplicates(struct interface_list *list);

/* Returns true if the interface @name is a bridge. */
bool address_choice_is_bridge(const char *name);

/* Returns true if @text is within the subnet of an entry of @list. */
bool address_choice_is_on_link(const struct interface_list *list, const char *text);

/* Writes the address that @setting selects from @list to @out. Returns false unless it selects
 * exactly one entry of @list. */
bool address_choice_among(const char *setting,
                          const struct interface_list *list,
                          char out[ADDRESS_SIZE]);

/* Evaluates @config again. Returns true and writes the result to @out if there is evidence for it:
 * the host sends from it to @server, or advertise_addr has a result and @setting is bind_addr. If
 * @server is NULL, no evidence is needed. */
bool address_choice_for_server(const struct config *config,
                               const char *setting,
                               const struct sockaddr_storage *server,
                               char out[ADDRESS_SIZE]);

#endif
