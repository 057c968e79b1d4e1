/* For api/console/ only: instances of a service that somebody, or the cluster, took off the list of
 * late. */
#ifndef API_CONSOLE_GONE_H_
#define API_CONSOLE_GONE_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "registry/history/changelog.h"

enum { GONE_SHOWN = 5 };
/* Why an instance went: somebody took it off; it did that by itself, as programs do that end; or
 * the cluster did, as its check failed for too long (DeregisterCriticalServiceAfter).
 * SUPERSEDED: the cluster did, because its ID was registered at another address. */
enum gone_way { GONE_TAKEN, GONE_ENDED, GONE_REAPED, GONE_SUPERSEDED };
extern const char *const gone_ways[]; /* "it is deregistered" */

struct gone {
    unsigned n, total; /* that are told, that there are as far as was looked */
    struct gone_instance {
        struct slice id, node;
        struct slice by, server; /* who_did(), who_machine() */
        int64_t ms;
        enum gone_way way;
    } instances[GONE_SHOWN]; /* newest first */
};

/* Is the cluster-owned @s, on another node, in what @rd shows? Its host died, or it registered
 * elsewhere: it did not go, and did not come (registry/catalog/owned.h). @other: there. */
bool gone_elsewhere(struct reg_reader *rd, const struct reg_service *s, struct reg_service *other);

/* How did @s go, by the change that @story told last? The reader shows what was before it then. */
enum gone_way gone_way(struct reg_reader *rd,
                       struct reg_story *story,
                       const struct reg_author *by,
                       const struct reg_service *s);

/* Those that went since @since_ms and are not back. Texts live as long as @r. It looks at many
 * changes: only on the thread of a long read, in its bracket. */
void gone_find(struct api_req *r, struct slice service, int64_t since_ms, struct gone *out);
/* Append the command that brings those back that were taken off; nothing, if none was. */
void gone_undo(const struct gone *g, struct slice service, struct buf *out);
void gone_write(const struct gone *g, struct json *j);

#endif
