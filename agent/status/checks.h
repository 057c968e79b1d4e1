/* The checks of the status monitor, for this folder only. Each function reports every problem that
 * it finds, with the source in its comment. */
#ifndef AGENT_STATUS_CHECKS_H_
#define AGENT_STATUS_CHECKS_H_

#include "agent/status/status_monitor.h"
#include "base/log/problems.h"

/* FROM_CLUSTER_VIEW. */
void status_check_servers(const struct status_options *options,
                          const struct reg_cluster_view *view);
void status_check_connection(const struct status_options *options);

/* FROM_STORE, on a server. @reader has no open transaction. */
void status_check_store(const struct status_options *options,
                        const struct reg_cluster_view *view,
                        struct reg_reader *reader);
/* The part of it for prepared queries. @reader has an open transaction. */
void status_check_queries(const struct stats *stats, struct reg_reader *reader);

/* FROM_HOST. @view is NULL on a client agent. */
void status_check_host(const struct status_options *options, const struct reg_cluster_view *view);
/* The part of it for the names in a server's HTTPS certificate. */
void status_check_certificate_names(const struct status_options *options,
                                    const struct reg_cluster_view *view);

/* FROM_HOST too. @reader has no open transaction, and is NULL on a client agent. */
void status_check_tokens(const struct stats *stats, struct reg_reader *reader);

struct status_text {
    char text[32];
};
/* Returns a rounded duration, such as "3 hours". */
struct status_text status_duration(uint64_t seconds);

#endif
