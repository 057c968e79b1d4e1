/* Alias checks, whose status follows the checks of another service or node. Probe thread only. */
#ifndef HEALTHCHECK_ALIAS_H_
#define HEALTHCHECK_ALIAS_H_

#include "healthcheck/check.h"

/* Prepares a new check, which may be of any type. */
void hc_alias_init(struct hc_check *check);
/* Computes the result of the alias @check, and watches its sources. Call it outside any read
 * transaction. */
void hc_alias_eval(struct hc_check *check);
/* Stops watching the sources of @check, which may be of any type. */
void hc_alias_unwatch(struct hc_check *check);

#endif
