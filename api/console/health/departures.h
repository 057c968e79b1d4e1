/* The departures of a health snapshot: the services that have recently lost their last instance.
 *
 * A historical snapshot has none. The list is not filtered by ACLs. */
#ifndef API_CONSOLE_HEALTH_DEPARTURES_H_
#define API_CONSOLE_HEALTH_DEPARTURES_H_

#include "api/console/health/deregistration.h"
#include "api/console/health/view.h"

struct departure {
    /* It has the last instance, as a critical one whose reason describes the deregistration. That
     * state starts with the deregistration, or with the failure that preceded it. */
    struct health_service *service;
    int64_t ms; /* of the deregistration */
    enum deregistration_cause cause;
};

/* Adds the departures to @snapshot, newest first. @base only saves work, and can be NULL. Returns
 * false if memory is exhausted. Only on the worker for large reads. */
bool departures_read(struct health_snapshot *snapshot,
                     struct reg_reader *rd,
                     const struct health_snapshot *base,
                     int64_t now_ms);
/* Returns the departure of the service @name, ignoring case, or NULL. */
const struct departure *departures_find(const struct health_snapshot *snapshot, struct slice name);
/* Fills @v with a critical view that counts no instance. Returns false if @acl cannot see the last
 * instance. */
bool departure_view(struct view *v, const struct departure *departure, const struct acl *acl);

#endif
