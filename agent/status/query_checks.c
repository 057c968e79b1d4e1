/* Finds the prepared queries whose stored token no longer works. A scan finds them before their
 * next use, and keeps the lock of the problems out of lookups. */
#include "agent/status/checks.h"

#include "base/clock.h"
#include "registry/acl/acl_mode.h"
#include "registry/prepared/prepared_access.h"
#include "registry/prepared/prepared_failover.h"
#include "registry/prepared/prepared_run.h"
#include "registry/query/visibility.h"

/* Returns true if @query selects instances, and @acl can read none of them. For a template, whose
 * caller chooses them, it returns true if @acl can read none of the registered nodes.
 *
 * Such a query keeps its empty result. Its token may select nodes on purpose, and an error would
 * reveal the hidden instances to DNS clients and anonymous callers. */
static bool query_token_hides_all(struct reg_reader *reader,
                                  const struct reg_prepared *query,
                                  const struct acl *acl)
{
    struct reg_iter it;
    struct reg_service instance;
    struct reg_node node;
    bool has_hidden = false;
    bool has_visible = reg_instances_are_all_visible(acl);
    if (query->template_type.len > 0) {
        reg_nodes(reader, &it);
        while (!has_visible && reg_nodes_next(&it, &node)) {
            has_visible = acl_may(acl, ACL_NODE, node.name, ACL_READ);
            has_hidden = !has_visible;
        }
    } else {
        reg_instances(reader, &it, query->service);
        while (!has_visible && reg_instances_next(&it, &instance)) {
            if (reg_prepared_takes(reader, query, &instance, &node)) {
                has_visible = reg_instance_is_visible(acl, instance.name, instance.node);
                has_hidden = !has_visible;
            }
        }
    }
    reg_iter_end(&it);
    return has_hidden;
}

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
    if (query_token_hides_all(reader, query, access.acl)) {
        problem_report(FROM_STORE, CONDITION_QUERY_TOKEN, slice_str(name.text),
                       "A query returns %s because " PREPARED_FAULT_PREFIX
                       "\"%s\" lacks node:read for all of its instances in %.*s",
                       fails_over ? "only instances of other datacenters" : "no instances",
                       name.text, SLICE_ARGS(datacenter));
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
