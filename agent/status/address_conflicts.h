/* Finds services whose address and port have passed to another program. For this folder only.
 *
 * The instance of a killed program passes its checks again when another program listens there. One
 * program can also have several service names, so a shared address and port alone are no problem.
 * docs/reference/conditions.md has the rule that separates the two cases. */
#ifndef AGENT_STATUS_ADDRESS_CONFLICTS_H_
#define AGENT_STATUS_ADDRESS_CONFLICTS_H_

#include "registry/query/query.h"

/* The caller keeps it between the rounds. It starts as zeros. */
struct address_conflicts {
    /* The indexes of the last catalog in which no change of health could cause a conflict. */
    uint64_t instances_index, nodes_index;
};

/* Reports one problem FROM_CATALOG for each address and port with a conflict. It needs an open read
 * transaction. Its time and memory grow linearly with the number of instances. */
void address_conflicts_check(struct address_conflicts *state, struct reg_reader *reader);

#endif
