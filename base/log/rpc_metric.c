/* The connection thread and the serving threads count in the same two series. */
#include "base/log/rpc_metric.h"

#include <stdatomic.h>

#include "base/log/metrics.h"

static atomic_uint rpc_metric_requests, rpc_metric_failures;

void rpc_metric_declare(void)
{
    rpc_metric_requests = metrics_declare(
        &(struct metric_spec){.kind = METRIC_COUNTER,
                              .name = "consul.client.rpc",
                              .help = "Requests that this client agent has made to the servers."});
    rpc_metric_failures =
        metrics_declare(&(struct metric_spec){.kind = METRIC_COUNTER,
                                              .name = "consul.client.rpc.failed",
                                              .help = "Requests to the servers that have failed."});
}

void rpc_metric_count_request(void)
{
    metrics_count(rpc_metric_requests, 1);
}

void rpc_metric_count_failure(void)
{
    metrics_count(rpc_metric_failures, 1);
}
