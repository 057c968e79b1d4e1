/* The table of unhealthy services that `rollcall explain` and `rollcall status` print. */
#ifndef CLI_SERVICE_TABLE_H_
#define CLI_SERVICE_TABLE_H_

#include "cli/columns.h"

/* Appends the table of @services, which are rows from the member Needs of /v1/x/overview. */
void service_table_add(struct buf *out, const json_t *services);

#endif
