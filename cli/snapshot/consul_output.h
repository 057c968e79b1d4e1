/* Prints the report of an import from Consul (api/migration/consul_report.h). */
#ifndef CLI_SNAPSHOT_CONSUL_OUTPUT_H_
#define CLI_SNAPSHOT_CONSUL_OUTPUT_H_

#include <jansson.h>

#include "api/migration/consul_import.h"

#define CLI_SKIP_UNKNOWN_HELP                                                                    \
    "For a Consul snapshot: drop records of unknown types, such as those of Consul Enterprise, " \
    "instead of failing."

/* Appends the text of a rendered @report, which may be NULL. */
void cli_consul_report_add(struct buf *out, const json_t *report);
/* Returns the rendered form of @report, which the caller releases, or NULL without memory. */
json_t *cli_consul_report_json(const struct consul_report *report);
/* Prints the report of @import to standard error, if it has read a Consul snapshot. */
void cli_consul_report_advise(struct consul_import *import);

#endif
