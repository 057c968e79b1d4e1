/* The problems that every server finds in the replicated state, and in its links to other
 * datacenters. Each scan ends after one more problem than a condition can hold. */
#include "agent/status/checks.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/gateways/claims/claim_list.h"
#include "api/gateways/reports/gateway_record.h"
#include "api/gateways/split_state.h"
#include "api/kubernetes/sync_report.h"
#include "api/snapshot/agent_report.h"
#include "base/clock.h"
#include "base/duration.h"
#include "registry/catalog/restore_pending.h"
#include "registry/core/capacity.h"
#include "registry/feature.h"
#include "registry/operator/migration.h"
#include "registry/routes/due_instances.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_message.h"

enum {
    FILLING_PERCENT = 80,
    ACL_LAG_MAX_S = 60,
    GATEWAY_WAITING_MAX_S = 3600 /* a canary's delay is minutes */
};

/* ---- the size of the state ---- */

static void status_check_limit(const char *setting, uint64_t used, uint64_t limit)
{
    if (limit != 0 && used > limit) {
        problem_report(FROM_STORE, CONDITION_STATE_FULL, slice_str(setting),
                       "The state is full, so new registrations fail: it exceeds %s = %" PRIu64,
                       setting, limit);
    } else if (limit != 0 && (double)used * 100 >= (double)limit * (double)FILLING_PERCENT) {
        problem_report(FROM_STORE, CONDITION_STATE_FILLING, slice_str(setting),
                       "The state has reached %.0f%% of %s = %" PRIu64,
                       (double)used * 100 / (double)limit, setting, limit);
    }
}

/* ---- servers ---- */

static bool status_view_has_name(const struct reg_cluster_view *view, struct slice name)
{
    for (unsigned i = 0; i < view->n; i++) {
        if (slice_ieq(name, slice_str(reg_server_label(&view->servers[i])))) {
            return true;
        }
    }
    return false;
}

/* A restart forgets the failed servers that are no voters, but their nodes stay in the catalog. */
static void status_check_forgotten_servers(const struct reg_cluster_view *view,
                                           struct reg_reader *reader)
{
    struct reg_iter it;
    struct reg_service service;
    struct reg_check health;
    reg_instances(reader, &it, SLICE_LIT("consul"));
    for (unsigned i = 0; i <= PROBLEMS_PER_CONDITION && reg_instances_next(&it, &service); i++) {
        if (service.origin == REG_ORIGIN_SYSTEM && !status_view_has_name(view, service.node) &&
            reg_check_find(reader, service.node, SLICE_LIT(REG_SERF_HEALTH), &health) &&
            slice_is(health.status, "critical") && !reg_check_is_pending(&health)) {
            problem_report(FROM_STORE, CONDITION_SERVER_FAILED, service.node,
                           "A server has failed: %.*s", SLICE_ARGS(service.node));
        }
    }
    reg_iter_end(&it);
}

/* ---- client agents ---- */

static void status_check_agents(struct reg_members *members, struct reg_reader *reader)
{
    uint32_t all = 0;
    uint32_t failed = 0;
    if (members != NULL) {
        members->count(members, &all, &failed);
    }
    if (failed == 0) {
        return;
    }
    unsigned found = 0;
    struct reg_iter it;
    struct reg_check check;
    reg_state_checks(reader, &it, SLICE_LIT("critical"));
    while (found <= PROBLEMS_PER_CONDITION && reg_checks_next(&it, &check)) {
        if (slice_is(check.check_id, REG_SERF_HEALTH) &&
            reg_node_is_client_agent(reader, check.node)) {
            found++;
            problem_report(FROM_STORE, CONDITION_AGENT_FAILED, check.node,
                           "The client agent %.*s is unreachable, so its instances are critical",
                           SLICE_ARGS(check.node));
        }
    }
    reg_iter_end(&it);
}

/* ---- gateways and routes ---- */

static void status_check_gateways(struct reg_reader *reader, bool imports)
{
    const int64_t now_ns = clock_wall_ns();
    struct buf text = BUF_INIT;
    struct gateway_record gateway;
    struct job_reports reports;
    job_reports_begin(&reports, reader, &gateway_jobs, now_ns);
    const bool has_gateways = gateway_record_next(&reports, &gateway);
    job_reports_end(&reports);
    if (!has_gateways) {
        return; /* the scan of the routes is not needed */
    }
    due_instances_sample(reader, imports, clock_mono_ms(), GATEWAY_OUTDATED_S * 1000);
    const struct gateway_due due = gateway_due_of(reader, now_ns);
    job_reports_begin(&reports, reader, &gateway_jobs, now_ns);
    while (gateway_record_next(&reports, &gateway)) {
        const enum gateway_state state = gateway_record_state(&gateway, due);
        if (state == GATEWAY_WAITING
                ? gateway_record_waiting_ms(reader, &gateway, now_ns) / 1000 > GATEWAY_WAITING_MAX_S
                : state != GATEWAY_CURRENT) {
            buf_reset(&text);
            gateway_record_explain(&text, &gateway, state);
            problem_report(FROM_STORE, CONDITION_GATEWAY_OUTDATED, gateway.name,
                           "The gateway %.*s %.*s", SLICE_ARGS(gateway.name),
                           SLICE_ARGS(buf_slice(&text)));
        }
    }
    job_reports_end(&reports);
    buf_fini(&text);
}

/* The errors of one service. Its problem shows only one of them. */
struct route_errors {
    struct reg_route_error shown;
    unsigned count;
};

/* Returns true if @error concerns a route that is served. */
static bool route_error_is_warning(const struct reg_route_error *error)
{
    return slice_starts(error->where, SLICE_LIT("route "));
}

static void status_report_routes(const struct route_errors *errors)
{
    const struct reg_route_error *error = &errors->shown;
    char count[48] = "";
    if (errors->count > 1) {
        (void)snprintf(count, sizeof count, ", 1 of %u errors", errors->count); /* it fits */
    }
    problem_report(FROM_STORE, CONDITION_ROUTE_REJECTED, error->service,
                   "A route%s%.*s %s (%.*s%s): %s", error->service.len > 0 ? " of " : "",
                   SLICE_ARGS(error->service),
                   route_error_is_warning(error) ? "needs attention" : "was rejected",
                   SLICE_ARGS(error->where), count, route_message(error->text).text);
}

/* Reports one problem for each service. A gateway reports an invalid policy itself. */
static void status_check_routes(struct reg_reader *reader, bool imports)
{
    struct route_errors errors = {.count = 0};
    unsigned reported = 0;
    struct reg_iter it;
    struct reg_route_error error;
    reg_route_errors(reader, &it);
    while (reported < PROBLEMS_PER_CONDITION && reg_route_errors_next(&it, &error)) {
        if ((!imports && route_where_is_import(error.where)) ||
            (error.service.len == 0 && slice_is(error.where, ROUTE_POLICY_KEY))) {
            continue;
        }
        if (errors.count > 0 && !slice_eq(error.service, errors.shown.service)) {
            status_report_routes(&errors);
            reported++;
            errors.count = 0;
        }
        if (errors.count++ == 0 ||
            (route_error_is_warning(&errors.shown) && !route_error_is_warning(&error))) {
            errors.shown = error;
        }
    }
    if (errors.count > 0) {
        status_report_routes(&errors);
    }
    reg_iter_end(&it);
}

/* Reports the first waiting route of each service. */
static void status_check_claims(struct reg_reader *reader, bool imports)
{
    struct claim_list claims;
    struct buf text = BUF_INIT;
    struct slice service = {NULL, 0};
    (void)claim_list_read(&claims, reader, imports); /* without memory, it is empty */
    for (unsigned i = 0, reported = 0; i < claims.n && reported <= PROBLEMS_PER_CONDITION; i++) {
        if (claims.verdicts[i].state == CLAIM_WAITING &&
            !slice_eq(claims.routes[i].service, service)) {
            service = claims.routes[i].service;
            buf_reset(&text);
            claim_list_describe(&text, &claims, i, NULL);
            problem_report(FROM_STORE, CONDITION_ROUTE_WAITING, service,
                           "A route of %.*s is not served: %.*s", SLICE_ARGS(service),
                           SLICE_ARGS(buf_slice(&text)));
            reported++;
        }
    }
    buf_fini(&text);
    claim_list_fini(&claims);
}

struct split_check {
    struct reg_reader *reader;
    bool imports;
};

static void status_check_split(void *arg, struct slice service, const struct reg_kv *entry)
{
    const struct split_check *check = arg;
    struct route_split split;
    struct split_state state;
    struct buf text = BUF_INIT;
    if (route_split_parse(entry->value, &split, NULL) != 0) {
        (void)split_describe_invalid(&text, service, entry); /* it is invalid */
        problem_report(FROM_STORE, CONDITION_SPLIT_UNMET, service, "%.*s",
                       SLICE_ARGS(buf_slice(&text)));
    } else if (split_describe_outage(&text, check->reader, &split, service, check->imports)) {
        problem_report(FROM_STORE, CONDITION_SPLIT_OUTAGE, service, "%.*s",
                       SLICE_ARGS(buf_slice(&text)));
    } else {
        if (split_state_of_service(check->reader, &split, service, check->imports, false, &state)) {
            (void)split_state_describe_problem(&text, &split, &state); /* else it adds nothing */
        }
        split_add_lookups_problem(&text, check->reader, &split, service);
        if (text.len > 0) {
            problem_report(FROM_STORE, CONDITION_SPLIT_UNMET, service,
                           "The split of %.*s is not met. %.*s", SLICE_ARGS(service),
                           SLICE_ARGS(buf_slice(&text)));
        }
    }
    buf_fini(&text);
}

/* ---- other systems ---- */

static void status_check_sync(void *arg, const struct sync_report *sync)
{
    (void)arg;
    if (sync->is_outdated) {
        problem_report(FROM_STORE, CONDITION_SYNC_OUTDATED, slice_str(sync->cluster),
                       "The instances of Kubernetes cluster %s are out of date: %s", sync->cluster,
                       sync->reason);
    } else if (sync->errors > 0) {
        problem_report(FROM_STORE, CONDITION_SYNC_ERRORS, slice_str(sync->cluster),
                       "The sync of Kubernetes cluster %s reports errors for %" PRIu64 " Service%s",
                       sync->cluster, sync->errors, sync->errors == 1 ? "" : "s");
    }
}

static void status_check_snapshot_agent(void *arg, const struct snapshot_agent_report *agent)
{
    (void)arg;
    struct problem problem = {.source = FROM_STORE};
    struct buf cause = BUF_INIT;
    buf_printf(&cause, "The snapshot agent for %s on %s ", agent->path, agent->host);
    if (agent->error[0] != '\0') {
        problem.condition = CONDITION_BACKUP_FAILED;
        buf_printf(&cause, "has failed to save a snapshot: %s", agent->error);
    } else if (snapshot_agent_is_overdue(agent)) {
        problem.condition = CONDITION_BACKUP_OLD;
        buf_add_str(&cause, "has missed a snapshot of its interval of ");
        duration_format(&cause, agent->interval_ms * 1000000);
        buf_add_str(&cause,
                    ". It has stopped, hangs or reaches no server, or its token is rejected");
    } else {
        buf_fini(&cause);
        return;
    }
    problem_copy_text(problem.subject, sizeof problem.subject, agent->name);
    problem_copy_text(problem.cause, sizeof problem.cause, buf_slice(&cause));
    (void)snprintf(problem.next_step, sizeof problem.next_step,
                   "Read the log of `rollcall snapshot agent` on that host. If the agent or its "
                   "directory is retired, run `rollcall kv delete %.*s`.",
                   SLICE_ARGS(agent->key)); /* it fits */
    problem_add(&problem);
    buf_fini(&cause);
}

static void status_check_migration(struct reg_reader *reader)
{
    struct reg_migration state;
    struct reg_migration_report report;
    reg_migration_get(reader, &state);
    reg_migration_get_report(reader, &report);
    if (state.phase != MIGRATION_OFF && report.error.len > 0) {
        problem_report(FROM_STORE, CONDITION_MIGRATION, SLICE_LIT(""),
                       "The migration from Consul has an error: %.*s", SLICE_ARGS(report.error));
    } else if (migration_has_mirror(&state, &report) &&
               migration_lag_ms(&report, clock_wall_ns() / 1000000) > MIGRATION_LAG_MAX_MS) {
        problem_report(FROM_STORE, CONDITION_MIGRATION, SLICE_LIT(""),
                       "The mirror of Consul is more than %d s behind",
                       MIGRATION_LAG_MAX_MS / 1000);
    }
}

static void status_check_federation(struct reg_federation *federation)
{
    struct reg_datacenter others[REG_DATACENTERS_MAX];
    const unsigned count = federation->datacenters(federation, others);
    for (const struct reg_datacenter *other = others; other < others + count; other++) {
        /* A server that has just started has a generation while it dials the datacenter. */
        if (other->n_reachable == 0 && other->generation == 0) {
            problem_report(FROM_STORE, CONDITION_DATACENTER_UNREACHABLE, slice_str(other->name),
                           "The datacenter %s is unreachable: %s", other->name, other->why);
        }
    }
    const struct reg_acl_replication acls = federation->acl_replication(federation);
    if (acls.last_error_ns > acls.last_success_ns) {
        problem_report(FROM_STORE, CONDITION_ACL_REPLICATION, SLICE_LIT(""),
                       "ACL replication fails, so deleted global tokens still work here: %s",
                       acls.last_error);
    } else if (acls.lag_ms / 1000 > ACL_LAG_MAX_S) {
        problem_report(FROM_STORE, CONDITION_ACL_REPLICATION, SLICE_LIT(""),
                       "ACL replication is more than %d s behind", ACL_LAG_MAX_S);
    }
}

void status_check_store(const struct status_options *options,
                        const struct reg_cluster_view *view,
                        struct reg_reader *reader)
{
    const bool imports = options->stats->config->api.route_imports;
    struct reg_capacity capacity;
    reg_capacity(reader, &capacity);
    status_check_limit("limits.state_max_size", capacity.state, options->limits->state_max);
    status_check_limit("limits.state_max_live", capacity.live, options->limits->live_max);

    reg_read_begin(reader);
    status_check_forgotten_servers(view, reader);
    status_check_agents(options->members, reader);
    status_check_gateways(reader, imports);
    status_check_routes(reader, imports);
    status_check_claims(reader, imports);
    route_splits_each(reader, status_check_split, &(struct split_check){reader, imports});
    const struct sync_view syncs = sync_view_of_reader(reader, options->proposer);
    (void)sync_reports_each(&syncs, status_check_sync, NULL); /* nothing is hidden */
    snapshot_agent_reports_each(reader, status_check_snapshot_agent, NULL);
    status_check_migration(reader);
    status_check_queries(options->stats, reader);
    reg_read_end(reader);

    if (options->stats->federation != NULL) {
        status_check_federation(options->stats->federation);
    }
}
