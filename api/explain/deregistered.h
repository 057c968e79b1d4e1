/* Finds recently deregistered instances of a service, and the cause of a deregistration.
 *
 * Call these functions inside a read transaction. */
#ifndef API_EXPLAIN_DEREGISTERED_H_
#define API_EXPLAIN_DEREGISTERED_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "registry/history/changelog.h"

enum deregistered_cause {
    DEREGISTERED_BY_OPERATOR,
    DEREGISTERED_BY_ITSELF,    /* as an application does when it shuts down */
    DEREGISTERED_AS_CRITICAL,  /* by DeregisterCriticalServiceAfter */
    DEREGISTERED_WITH_AGENT,   /* the node of its client agent was removed */
    DEREGISTERED_AS_SUPERSEDED /* its ID was registered at another address */
};
extern const char *const deregistered_cause_texts[]; /* each starts with "deregistered" */

/* Returns true and sets @other if the instance @s is on another node in the state
 * that @rd shows. Such a move is no deregistration (registry/catalog/owned.h and handover.h). */
bool deregistered_has_moved(struct reg_reader *rd,
                            const struct reg_service *s,
                            struct reg_service *other);

/* Returns why the current change of @log deregistered @s. Afterward, @rd shows the state before
 * that change. */
enum deregistered_cause deregistered_cause(struct reg_reader *rd,
                                           struct reg_changelog *log,
                                           const struct reg_author *by,
                                           const struct reg_service *s);

/* Returns true if the current @change of @log deregistered an instance whose client agent has not
 * kept its definition for an undo. Afterward, @rd shows the state before that change. */
bool deregistered_is_final(struct reg *store,
                           struct reg_reader *rd,
                           struct reg_changelog *log,
                           const struct reg_change *change);

/* The next two functions read the change log of @service, and so need the thread of a long read.
 * They ignore instances that are registered again. */

/* Writes the members Gone, GoneTotal, GoneTruncated and Undo for the last hour. */
void deregistered_put(struct api_req *r, struct json *j, struct slice service);
/* Appends sentences about the last deregistration. Returns false if history has none. */
bool deregistered_describe_last(struct api_req *r, struct slice service, struct buf *out);

#endif
