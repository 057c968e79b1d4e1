/* Classifies the deregistration of an instance. Call these functions inside a read transaction. */
#ifndef API_CONSOLE_HEALTH_DEREGISTRATION_H_
#define API_CONSOLE_HEALTH_DEREGISTRATION_H_

#include "registry/history/changelog.h"

enum deregistration_cause {
    DEREGISTERED_BY_OPERATOR,
    DEREGISTERED_BY_ITSELF,     /* as an application does when it shuts down */
    DEREGISTERED_AS_CRITICAL,   /* by DeregisterCriticalServiceAfter */
    DEREGISTERED_WITH_AGENT,    /* the node of its client agent was removed */
    DEREGISTERED_AS_SUPERSEDED, /* its ID was registered at another address */
    DEREGISTERED_AFTER_FAILURE, /* by `rollcall run`, whose program has failed */
    DEREGISTERED_AFTER_EXIT     /* by `rollcall run`, whose program has exited with status 0 */
};
extern const char *const deregistration_cause_texts[]; /* each starts with "deregistered" */

/* Returns true and sets @other if the instance @s is on another node in the state
 * that @rd shows. Such a move is no deregistration (registry/catalog/owned.h and handover.h). */
bool deregistration_is_move(struct reg_reader *rd,
                            const struct reg_service *s,
                            struct reg_service *other);

/* Returns why the current change of @log deregistered @s. Afterward, @rd shows the state before
 * that change. */
enum deregistration_cause deregistration_cause(struct reg_reader *rd,
                                               struct reg_changelog *log,
                                               const struct reg_author *by,
                                               const struct reg_service *s);

/* Returns true if the current @change of @log deregistered an instance whose client agent has not
 * kept its definition for an undo. Afterward, @rd shows the state before that change. */
bool deregistration_is_final(struct reg_reader *rd,
                             struct reg_changelog *log,
                             const struct reg_change *change);

#endif
