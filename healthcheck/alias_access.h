/* Decides whether an alias may copy the name and output of a failing check. The alias's token
 * (registry/acl/acl_alias.h) must be able to read that check now. The status needs no permission,
 * so that a revocation causes no outage.
 *
 * Probe thread only. Call the functions outside any read transaction. */
#ifndef HEALTHCHECK_ALIAS_ACCESS_H_
#define HEALTHCHECK_ALIAS_ACCESS_H_

#include "healthcheck/checker.h"

/* The failing check that an alias would copy. */
struct hc_alias_cause {
    struct slice node;
    struct slice service_name;  /* of the check; empty for most node checks */
    struct slice instance_name; /* of the check's instance; empty for a node check */
};

/* Returns 0 or E_NOMEM. */
int hc_alias_access_open(struct hc *hc);
/* Cancels the next review. Call it after the checks have stopped. */
void hc_alias_access_stop(struct hc *hc);
void hc_alias_access_close(struct hc *hc);

/* Returns NULL if the alias @check may copy @cause, and otherwise a static text with the reason and
 * the remedy. Call it after @cause was read, so that the permissions are at least as recent. It
 * schedules another evaluation, because the result can change at any time. */
const char *hc_alias_access_denial(struct hc_check *check,
                                   const struct reg_probe *probe,
                                   const struct hc_alias_cause *cause);
/* Makes a client agent cache the token of @check before the first failure needs it. */
void hc_alias_access_prepare(struct hc_check *check);

#endif
