/* The kind of a check's failure, and the record of it in the catalog.
 *
 * The kind is derived from the output, whose texts equal Consul's, so that a result means the same
 * on every path to the store. A critical check that has passed earlier stores its worst failure
 * since then in reg_since.failure, for the last resort (selection/last_resort.h). The results of
 * these functions are replicated state. Pure. */
#ifndef REGISTRY_CHECK_FAILURE_H_
#define REGISTRY_CHECK_FAILURE_H_

#include "registry/model.h"

/* A later value is worse. Only the first three are stored. */
enum check_failure {
    FAILURE_UNMARKED, /* the check does not fail, or the last resort must not use its target */
    FAILURE_RESPONSE, /* the target responds with 5xx or NOT_SERVING */
    FAILURE_SILENCE,  /* a timeout, an expired TTL or a lost agent */
    FAILURE_OTHER,    /* including a failure that the program has reported itself */
    FAILURE_REFUSAL   /* a refused connection */
};

/* Classifies @output as if a probe or an expired TTL had produced it. */
enum check_failure check_failure_of_output(struct slice output);
/* Returns true if @check has a warning only because its thresholds still tolerate a refusal. */
bool check_warns_of_refusal(const struct reg_check *check);
/* Returns the failure to store when @after replaces @before, which is NULL for a new check. */
enum check_failure check_failure_after(const struct reg_check *before,
                                       const struct reg_check *after);

#endif
