/* Consul's counters of the requests that a client agent sends to its servers. Any thread. */
#ifndef BASE_LOG_RPC_METRIC_H_
#define BASE_LOG_RPC_METRIC_H_

/* Declares the counters. A server does not call it, and its calls below have no effect. */
void rpc_metric_declare(void);
void rpc_metric_count_request(void);
void rpc_metric_count_failure(void);

#endif
