/* For api/console/ only: instances of a service that somebody, or the cluster, took off the list of
 * late. */
#ifndef API_EXPLAIN_DEREGISTERED_H_
#define API_EXPLAIN_DEREGISTERED_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "registry/history/changelog.h"

enum { DEREGISTERED_SHOWN = 5 };
/* Why an instance went: somebody took it off; it did that by itself, as programs do that end; or
 * the cluster did, as its check failed for too long (DeregisterCriticalServiceAfter).
 * SUPERSEDED: the cluster did, because its ID was registered at another address. */
enum deregistered_cause {
    DEREGISTERED_BY_OPERATOR,
    DEREGISTERED_BY_ITSELF,
    DEREGISTERED_AS_CRITICAL,
    DEREGISTERED_AS_SUPERSEDED
};
extern const char *const deregistered_cause_texts[]; /* "it is deregistered" */

struct deregistered {
    unsigned n, total; /* that are told, that there are as far as was looked */
    struct deregistered_instance {
        struct slice id, node;
        struct slice by, server; /* author_name(), author_server() */
        int64_t ms;
        enum deregistered_cause way;
    } instances[DEREGISTERED_SHOWN]; /* newest first */
};

/* Is the cluster-owned @s, on another node, in what @rd shows? Its host died, or it registered
 * elsewhere: it did not go, and did not come (registry/catalog/owned.h). @other: there. */
bool deregistered_has_moved(struct reg_reader *rd,
                            const struct reg_service *s,
                            struct reg_service *other);

/* How did @s go, by the change that @story told last? The reader shows what was before it then. */
enum deregistered_cause deregistered_cause(struct reg_reader *rd,
                                           struct reg_changelog *story,
                                           const struct reg_author *by,
                                           const struct reg_service *s);

/* Those that went since @since_ms and are not back. Texts live as long as @r. It looks at many
 * changes: only on the thread of a long read, in its bracket. */
void deregistered_find(struct api_req *r,
                       struct slice service,
                       int64_t since_ms,
                       struct deregistered *out);
/* Append the command that brings those back that were taken off; nothing, if none was. */
void deregistered_undo_command(const struct deregistered *g, struct slice service, struct buf *out);
void deregistered_write(const struct deregistered *g, struct json *j);

#endif
