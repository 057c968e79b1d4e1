/* Decides whether the host of a check is lost, after its watched connection has fallen silent.
 *
 * The host is lost if it responds to no connection attempt of this agent, and, for a check whose
 * failures are confirmed, to none of the other servers. In every other case, the silence counts as
 * an ordinary close of the connection. Probe thread only; for this folder only. */
#ifndef HEALTHCHECK_LOST_HOST_H_
#define HEALTHCHECK_LOST_HOST_H_

#include <stdint.h>

#include "base/list.h"
#include "healthcheck/probes/resolve_uv.h"

struct hc;
struct hc_check;

/* The state of all host tests of an agent. */
struct hc_host_tests {
    struct list waiting;
    struct list running;
    unsigned n_running;
    uint64_t counted_ns;         /* when the silent hosts were last counted */
    uint64_t suspended_until_ns; /* most hosts were silent, so no host counts as lost until then */
    unsigned silent_metric;
    unsigned lost_metric;
};

void hc_host_tests_init(struct hc_host_tests *tests);

/* Tests the host of @check at @address. It has been silent for the host timeout at @due_ns. */
void hc_host_test_start(struct hc_check *check, const union hc_addr *address, uint64_t due_ns);
/* Discards the test of @check, if there is one. */
void hc_host_test_cancel(struct hc_check *check);
/* Starts as many waiting tests as the limit allows. Call it outside any read transaction. */
void hc_host_tests_next(struct hc *hc);

#endif
