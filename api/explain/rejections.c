/* Names the client agents whose registration of a service the servers reject. The catalog lacks
 * such an instance, or has an earlier definition of it, so no stage can show it. */
#include <strings.h>

#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "base/log/problems.h"

struct rejections {
    const struct acl *acl;
    const char *prefix; /* of the causes that concern the service */
    unsigned count;
    char node[PROBLEM_NAME_SIZE]; /* of the first one */
};

static void rejections_add(void *arg, const struct problem *problem)
{
    struct rejections *found = arg;
    if (problem->condition == CONDITION_REGISTRATION_REJECTED && problem->is_of_agent &&
        strncasecmp(problem->cause, found->prefix, strlen(found->prefix)) == 0 &&
        acl_may(found->acl, ACL_NODE, slice_str(problem->node), ACL_READ) && found->count++ == 0) {
        memcpy(found->node, problem->node, sizeof found->node);
    }
}

void explain_add_rejection_note(struct api_req *r, struct slice service, struct buf *note)
{
    if (api_value(r, "at").len > 0 || !acl_may(r->acl, ACL_SERVICE, service, ACL_READ)) {
        return;
    }
    struct rejections found = {
        .acl = r->acl, .prefix = handler_printf(r, PROBLEM_REJECTED_SERVICE, SLICE_ARGS(service))};
    bool is_cut[CONDITION_COUNT];
    problems_each(rejections_add, &found, is_cut);
    if (found.count > 0) {
        /* The cause can name tokens and other services, so it needs further permissions. */
        buf_printf(note,
                   "%sThe servers reject a registration of this service by the client agent %s%s. "
                   "Run `rollcall status` for the reason.",
                   note->len > 0 && note->p[note->len - 1] != ' ' ? " " : "", found.node,
                   found.count > 1 ? handler_printf(r, ", and %u more", found.count - 1) : "");
    }
}
