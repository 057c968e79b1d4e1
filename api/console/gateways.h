/* The reports of gateways, as the console and `explain` show them. Call these functions inside a
 * read transaction. Their results are valid until it ends. */
#ifndef API_CONSOLE_GATEWAYS_H_
#define API_CONSOLE_GATEWAYS_H_

#include "api/gateways/reports/gateway_record.h"
#include "api/http/endpoint.h"

/* Sets @out to the reports of the gateways that the caller can read, and returns their number. */
unsigned gateways_visible(struct api_req *r, struct gateway_record **out);
/* Returns why a gateway in @state lacks the newest routes, or "". The text follows its name. */
const char *gateways_problem(struct api_req *r,
                             const struct gateway_record *gateway,
                             enum gateway_state state);

#endif
