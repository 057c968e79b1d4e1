/* An operator's release of the change that a gateway holds back.
 *
 * All copies of an updater overwrite one report, so the release has its own key, which no report
 * changes: GATEWAY_PREFIX NAME GATEWAY_RELEASE_SUFFIX. It names the held index and the hold, and
 * expires with the report.
 *
 * Before FEATURE_RELEASE_KEYS, some servers read only the report, so the release is its member
 * Released. Such a member stays valid after the finalization, until its hold ends.
 *
 * Call each function in a read transaction, with a reader that ignores the caller's permissions. */
#ifndef API_GATEWAYS_REPORTS_GATEWAY_RELEASE_H_
#define API_GATEWAYS_REPORTS_GATEWAY_RELEASE_H_

#include "api/gateways/reports/gateway_record.h"

/* Sets the member Released of @report, if a release applies to its hold. */
void gateway_release_read(struct api_req *r, struct gateway_record *report);
/* Appends the command that releases the hold in the report @held. */
void gateway_release_command(struct api_req *r, struct gateway_record held, struct buf *command);

#endif
