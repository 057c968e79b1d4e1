/* Shows the effect of an operation on callers and backups, before the command performs it.
 *
 * The server computes the effect (api/console/impact.h). If it does not respond within a few
 * seconds, the command says so and continues, so that an incident does not block the operation. */
#ifndef CLI_IMPACT_H_
#define CLI_IMPACT_H_

#include "cli/request.h"

/* Returns the object with which the agent names its instance @id or, for NULL, the caller's node or
 * host. It has the members Node, Host and ID. Returns NULL if the agent does not know it. */
json_t *impact_locate(struct cli_call *call, const char *id);

/* Creates the request for the effect on the instances that @selection names. The call takes over
 * @selection. It is NULL if a parameter names an agent. */
struct cli_request *impact_request(struct cli_call *call, json_t *selection);

/* Sends @q, and prints the effect on standard error. With @warnings_only, it omits the services
 * that keep a usable instance. Returns true if some callers may lose their last one. */
bool impact_show(struct cli_request *q, bool warnings_only);
/* Shows the effect of removing the server or agent with this name, address or ID. */
void impact_show_removal(struct cli_call *call, const char *target);

#endif
