/* GET /v1/operator/migration: the phase, the leader's last report and the progress of the hosts. */
#include <inttypes.h>

#include "api/migration/consul_hosts.h"
#include "api/migration/handlers.h"
#include "base/clock.h"
#include "base/text/json_emit.h"
#include "base/vector.h"
#include "registry/acl/acl_mode.h"
#include "registry/operator/migration_timing.h"

static void status_render_hosts(struct api_req *r,
                                const struct reg_migration *state,
                                struct json *j)
{
    struct consul_hosts hosts = {.moved = 0};
    struct migration_host moving;
    if (state->phase != MIGRATION_OFF) {
        consul_hosts_count(r->reader, &hosts);
    }
    json_emit(j, "Hosts:{Moved:?,Remaining:?", J(hosts.moved), J(hosts.remaining));
    json_put_strs(j, "RemainingNames", hosts.examples, MIN(hosts.remaining, CONSUL_HOSTS_LISTED));
    json_put_u64(j, "WithoutServices", hosts.without_services);
    json_put_strs(j, "WithoutServicesNames", hosts.examples_without_services,
                  MIN(hosts.without_services, CONSUL_HOSTS_LISTED));
    json_emit(j, "RemainingServer:?,Moving:[", J(hosts.server));
    for (struct rd all = rd_of(state->moving); migration_moving_next(&all, &moving);) {
        json_str(j, moving.node);
    }
    json_emit(j, "]}");
}

static void status_render_mirror(const struct reg_migration *state,
                                 const struct reg_migration_report *report,
                                 struct json *j)
{
    json_key(j, "Mirror");
    if (!migration_has_mirror(state, report)) {
        json_nil(j);
        return;
    }
    json_emit(j, "{LastSync:?,Version:?,LagMs:?,Differences:?,ConsulIndexAhead:?}",
              J_TIME_MS(report->synced_ms), J(report->synced_version),
              J(migration_lag_ms(report, clock_wall_ns() / 1000000)), J(report->differences),
              J_BOOL(report->consul_index_ahead));
}

/* Without ACLs, no datacenter is the primary. */
static void status_render_federation(const struct api_req *r,
                                     const struct reg_migration_report *report,
                                     struct json *j)
{
    const struct api_server *server = r->server;
    const struct migration_topology consul = migration_topology_of(report);
    const bool has_acls = server->acl != NULL && acl_mode(r->reader, server->acl).on;
    const char *primary =
        server->primary_datacenter != NULL ? server->primary_datacenter : server->datacenter;
    struct slice name;
    json_emit(j, "Federation:{Datacenter:?,Primary:?,ConsulPrimary:?,OtherConsulDatacenters:[",
              J(server->datacenter), J(has_acls ? primary : ""), J(consul.primary));
    for (struct rd all = reg_list_iter(consul.datacenters); reg_list_next(&all, &name);) {
        json_str(j, name);
    }
    json_emit(j, "]}");
}

/* A leader that is stuck or absent reports no error, so the lag is an error by itself. */
static void status_render_error(const struct reg_migration *state,
                                const struct reg_migration_report *report,
                                struct json *j)
{
    const int64_t now_ms = clock_wall_ns() / 1000000;
    const uint64_t lag_ms = migration_has_mirror(state, report)
                                ? migration_lag_ms(report, now_ms)
                                : (uint64_t)migration_phase_age_ms(state);
    struct errmsg late = {""};
    if (migration_rules_of(state->phase)->reads_from_consul && lag_ms > MIGRATION_LAG_MAX_MS) {
        (void)err_set(&late, 0,
                      "The clusters were last equal %" PRIu64
                      " s ago. Check the load and the "
                      "rate limits of Consul's servers, and the log of Rollcall's leader",
                      lag_ms / 1000);
    }
    json_put_str(j, "Error",
                 state->phase != MIGRATION_OFF && report->error.len > 0 ? report->error
                                                                        : slice_str(late.text));
}

static const char *status_writer(uint8_t phase)
{
    const struct migration_rules *rules = migration_rules_of(phase);
    if (rules->holds_writes) {
        return "paused";
    }
    return rules->reads_from_consul ? "consul" : "rollcall";
}

/* The caller has operator:read, which also shows the names of all nodes here. */
static void status_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_migration state;
    struct reg_migration_report report;
    const struct acl *filter = reg_read_as(r->reader, NULL);
    reg_migration_get(r->reader, &state);
    reg_migration_get_report(r->reader, &report);
    json_emit(&j, "{Phase:?,Version:?,Since:?", J(migration_rules_of(state.phase)->name),
              J(state.version), J_TIME_MS(state.since_ms));
    json_emit(&j, "Writer:?,Consul:?,Failure:?", J(status_writer(state.phase)),
              J(state.consul.addresses), J(state.failure));
    status_render_error(&state, &report, &j);
    json_put_u64(&j, "PauseMs", state.pause_ms);
    status_render_mirror(&state, &report, &j);
    status_render_hosts(r, &state, &j);
    if (state.phase == MIGRATION_OFF) {
        report.topology.len = report.omitted.len = 0;
    }
    json_put_str(&j, "Omitted", report.omitted);
    status_render_federation(r, &report, &j);
    json_obj_end(&j);
    (void)reg_read_as(r->reader, filter);
}

static void status_reply(struct api_req *r)
{
    api_reply_render(r, status_render);
}

void migration_status_get(struct api_req *r)
{
    api_await_read(r, status_reply);
}
