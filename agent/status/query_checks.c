/* Finds the prepared queries whose stored token no longer works. A scan finds them before their
 * next use, and keeps the lock of the problems out of lookups. */
#include "agent/status/checks.h"

#include "base/clock.h"
#include "registry/acl/acl_mode.h"
#include "registry/prepared/prepared_access.h"
#include "registry/prepared/prepared_failover.h"

/* Returns true if it has reported a problem. */
static bool status_check_query(const struct stats *stats,
                               struct reg_reader *reader,
                               const struct reg_prepared *query)
{
    const struct slice datacenter = slice_str(stats->config->datacenter);
    const struct prepared_access access =
        prepared_access_check(reader, stats->acl, query, datacenter, false, clock_wall_ns());
    const struct prepared_text name = prepared_access_name(query, query->name);
    const bool fails_over = prepared_fails_over(query) && reg_federation_is_used(stats->federation);
    if (access.fault != PREPARED_TOKEN_WORKS) {
        problem_report(FROM_STORE, CONDITION_QUERY_TOKEN, slice_str(name.text), "%s because %s",
                       access.fault == PREPARED_TOKEN_DENIED && fails_over
                           ? "A query returns only instances of other datacenters"
                           : "A query fails",
                       prepared_access_describe(query, query->name, access.fault, datacenter).text);
        return true;
    }
    if (access.is_local && fails_over) {
        problem_report(FROM_STORE, CONDITION_QUERY_TOKEN, slice_str(name.text),
                       "A failover fails because " PREPARED_FAULT_PREFIX "\"%s\" is local",
                       name.text);
        return true;
    }
    return false;
}

void status_check_queries(const struct stats *stats, struct reg_reader *reader)
{
    if (stats->acl == NULL || !acl_mode(reader, stats->acl).on) {
        return;
    }
    struct reg_iter it;
    struct reg_prepared query;
    reg_prepareds(reader, &it);
    for (unsigned found = 0; found <= PROBLEMS_PER_CONDITION && reg_prepareds_next(&it, &query);) {
        found += query.token.len > 0 && status_check_query(stats, reader, &query);
    }
    reg_iter_end(&it);
}
