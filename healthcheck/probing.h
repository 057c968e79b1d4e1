/* Passes the result of a check's probe from the pool to its confirmation. Probe thread only. */
#ifndef HEALTHCHECK_PROBING_H_
#define HEALTHCHECK_PROBING_H_

#include "healthcheck/check.h"

/* The callback of the pool. */
void hc_probing_done(struct hc_pool_entry *entry, const struct hc_pool_result *result);
/* Cancels the probe of @check, and the confirmation of an earlier result. */
void hc_probing_cancel(struct hc_check *check);

#endif
