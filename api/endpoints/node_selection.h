/* The nodes that ?node-meta= selects, for reads that then visit only the records of these nodes. */
#ifndef API_ENDPOINTS_NODE_SELECTION_H_
#define API_ENDPOINTS_NODE_SELECTION_H_

#include "api/endpoints/common.h"

/* Reads the next selected node from @it, which reg_nodes() has started. It also returns nodes that
 * the caller may not read, so that the ACL filter applies to their records and reports them. */
static inline bool node_selection_next(struct api_req *r, struct reg_iter *it, struct reg_node *out)
{
    const struct acl *caller = reg_read_as(r->reader, NULL);
    bool found = false;
    while (!found && reg_nodes_next(it, out)) {
        found = handler_node_meta(r, out->meta);
    }
    (void)reg_read_as(r->reader, caller); /* restores the filter */
    return found;
}

#endif
