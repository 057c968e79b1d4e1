/* Finds the most recent recovery of an instance, for x/overview. */
#ifndef API_CONSOLE_LAST_RECOVERY_H_
#define API_CONSOLE_LAST_RECOVERY_H_

#include "api/console/health/view.h"
#include "api/endpoints/common.h"

struct recovery {
    const struct health_service *service;
    const struct health_instance *instance;
};

/* Returns the passing instance of the @n @views whose failure ended last. The wait for a check's
 * first result is not a failure. Both pointers are NULL if history has no such failure. */
struct recovery last_recovery(struct api_req *r, const struct view *views, uint32_t n);

#endif
