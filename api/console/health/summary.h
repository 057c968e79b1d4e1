/* The reason that a row shows for a failing check. Pure. */
#ifndef API_CONSOLE_HEALTH_SUMMARY_H_
#define API_CONSOLE_HEALTH_SUMMARY_H_

#include "registry/catalog/condition.h"

/* Return reg_check_line(), with a JSON body replaced by its error message: "503 Service
 * Unavailable: database is down". The result borrows from @c or @scratch. */
struct slice summary_of_check(const struct reg_check *c, struct buf *scratch);

#endif
