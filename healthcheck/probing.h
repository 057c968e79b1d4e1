/* Passes the result of a check's probe from the pool to its confirmation. Probe thread only. */
#ifndef HEALTHCHECK_PROBING_H_
#define HEALTHCHECK_PROBING_H_

#include "healthcheck/check.h"

/* Prepares the pool of @hc. */
void hc_probing_init(struct hc *hc);
/* Cancels the probe of @check, and the confirmation of an earlier result. */
void hc_probing_cancel(struct hc_check *check);

#endif
