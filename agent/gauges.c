/* One table says what there is; setting declares once more, which finds the series by its name:
 * this happens only when somebody reads. Figures of the process come from /proc, in the names that
 * Prometheus' own clients use. */
#include "agent/gauges.h"

#include <dirent.h>
#include <malloc.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "api/gateways/reports/gateway_report.h"
#include "base/clock.h"
#include "base/log/metrics.h"
#include "base/version.h"
#include "registry/core/capacity.h"
#include "registry/disk/disk.h"
#include "registry/federation.h"
#include "registry/operator/migration.h"
#include "registry/query/query.h"

/* name, help, label or NULL. */
#define GAUGES(X)                                                                                  \
    X(NODES, "consul.state.nodes", "Nodes in the catalog.", "datacenter")                          \
    X(SERVICES, "consul.state.services", "Distinct service names in the catalog.", "datacenter")   \
    X(INSTANCES, "consul.state.service_instances", "Service instances in the catalog.",            \
      "datacenter")                                                                                \
    X(KEYS, "consul.state.kv_entries", "Keys in the KV store.", "datacenter")                      \
    X(CHECKS, "rollcall.state.checks", "Checks in the catalog.", "datacenter")                     \
    X(GW_CURRENT, "rollcall.gateways.current", "Gateways that run the latest routes.", NULL)       \
    X(GW_REFUSED, "rollcall.gateways.refused", "Gateways that rejected newer routes.", NULL)       \
    X(GW_WAITING, "rollcall.gateways.waiting", "Gateways that are delaying newer routes.", NULL)   \
    X(GW_SILENT, "rollcall.gateways.silent", "Gateways that have stopped reporting.", NULL)        \
    X(GW_OUTDATED, "rollcall.gateways.outdated", "Gateways that have missed a route change.",      \
      NULL)                                                                                        \
    X(MIRROR_LAG, "rollcall.migration.lag_seconds",                                                \
      "Lag of the mirror while the cluster follows Consul, otherwise 0.", NULL)                    \
    X(MIGRATION_FAILING, "rollcall.migration.failing",                                             \
      "1 if the leader reports an error in the migration from Consul, otherwise 0.", NULL)         \
    X(DATACENTERS, "rollcall.wan.datacenters", "Other datacenters that are known.", NULL)          \
    X(UNREACHABLE, "rollcall.wan.unreachable_datacenters",                                         \
      "Other datacenters in which this server reaches no server.", NULL)                           \
    X(WAN_FAILED, "rollcall.wan.unreachable_servers",                                              \
      "Servers of other datacenters that this server does not reach.", NULL)                       \
    X(ACL_FAILING, "rollcall.acl_replication.failing",                                             \
      "1 if the last round of ACL replication has failed, otherwise 0.", NULL)                     \
    X(ACL_LAG, "rollcall.acl_replication.lag_seconds",                                             \
      "Time since the ACLs last matched those of the primary datacenter, otherwise 0.", NULL)      \
    X(USED, "rollcall.state.used_bytes", "Size of the stored data in bytes.", NULL)                \
    X(DISK, "rollcall.state.disk_bytes", "Disk space used by the state files in bytes.", NULL)     \
    X(FREE, "rollcall.state.free_bytes",                                                           \
      "Free space in the state file in bytes, including space released to the file system.", NULL) \
    X(GIVEN, "rollcall.state.given_back_bytes",                                                    \
      "Bytes of the state file that were released to the file system.", NULL)                      \
    X(AVAILABLE, "rollcall.disk.available_bytes",                                                  \
      "Available bytes on the file system that holds the state.", NULL)                            \
    X(SERVERS, "consul.members.servers", "Servers of the cluster that are alive.", "datacenter")   \
    X(APPLIED, "consul.raft.applied_index",                                                        \
      "Index of the last Raft log entry applied to the state.", NULL)                              \
    X(LAST, "consul.raft.last_index", "Index of the last Raft log entry.", NULL)                   \
    X(LEADER, "consul.server.isLeader", "1 if this server is the leader, otherwise 0.", NULL)      \
    X(HEALTHY, "consul.autopilot.healthy",                                                         \
      "1 if all servers of the cluster are healthy, otherwise 0.", NULL)                           \
    X(TOLERANCE, "consul.autopilot.failure_tolerance",                                             \
      "Number of servers that can fail without loss of quorum.", NULL)                             \
    X(FEATURES, "rollcall.upgrade.active_feature_version",                                         \
      "The feature version that the cluster uses.", NULL)                                          \
    X(UNFINALIZED, "rollcall.upgrade.pending",                                                     \
      "1 while this server's release waits for the upgrade to be finalized, otherwise 0.", NULL)   \
    /* Both roles have the gauges from here on. */                                                 \
    X(VERSION, "consul.version", "Always 1. The label holds the version.", "version")              \
    X(ALLOC, "consul.runtime.alloc_bytes", "Bytes in use by the allocator.", NULL)                 \
    X(SYSTEM, "consul.runtime.sys_bytes",                                                          \
      "Bytes that the allocator has obtained from the operating system.", NULL)                    \
    X(RESIDENT, "process.resident_memory_bytes",                                                   \
      "Resident memory in bytes, including the memory-mapped store.", NULL)                        \
    X(VIRTUAL, "process.virtual_memory_bytes",                                                     \
      "Virtual memory in bytes, including the memory-mapped store.", NULL)                         \
    X(OPEN, "process.open_fds", "Open file descriptors.", NULL)                                    \
    X(OPEN_MAX, "process.max_fds", "Maximum number of open file descriptors.", NULL)               \
    X(CPU, "process.cpu_seconds_total", "User and system CPU time in seconds.", NULL)

#define ENUM_ROW(id, name, help, label) GAUGE_##id,
#define SPEC_ROW(id, name, help, label) {METRIC_GAUGE, name, help, {{label, NULL}, {NULL, NULL}}},
enum gauge { GAUGES(ENUM_ROW) GAUGE_COUNT };
static const struct metric_spec gauge_specs[] = {GAUGES(SPEC_ROW)};

static void gauges_set_one(const struct stats *s, enum gauge g, double value)
{
    struct metric_spec spec = gauge_specs[g];
    if (spec.labels[0].key != NULL) {
        spec.labels[0].value = g == GAUGE_VERSION ? ROLLCALL_VERSION : s->config->datacenter;
    }
    metrics_gauge_set(metrics_declare(&spec), value);
}

static void set_connection(const struct stats *s)
{
    static const struct metric_spec spec = {
        .kind = METRIC_GAUGE,
        .name = "rollcall.client.disconnected_seconds",
        .help =
            "Seconds since this client agent was last connected to a server with a leader; 0 "
            "while it is connected."};
    const uint64_t disconnected_ms = cluster_client_info(s->client).disconnected_ms;
    metrics_gauge_set(metrics_declare(&spec), (double)disconnected_ms / 1000);
}

void gauges_declare(const struct stats *s)
{
    for (int g = s->client != NULL ? GAUGE_VERSION : 0; g < GAUGE_COUNT; g++) {
        gauges_set_one(s, (enum gauge)g, 0);
    }
    if (s->client != NULL) {
        set_connection(s);
    }
}

static void set_state(const struct stats *s, struct reg_reader *reader)
{
    struct reg_counts n;
    unsigned gateways[GATEWAY_STATES];
    reg_read_begin(reader);
    reg_count(reader, &n);
    gateway_reports_count(reader, clock_wall_ns(), gateways);
    reg_read_end(reader);
    gauges_set_one(s, GAUGE_NODES, (double)n.nodes);
    gauges_set_one(s, GAUGE_SERVICES, (double)n.services);
    gauges_set_one(s, GAUGE_INSTANCES, (double)n.instances);
    gauges_set_one(s, GAUGE_KEYS, (double)n.kvs);
    gauges_set_one(s, GAUGE_CHECKS, (double)n.checks);
    gauges_set_one(s, GAUGE_GW_CURRENT, gateways[GATEWAY_CURRENT]);
    gauges_set_one(s, GAUGE_GW_REFUSED, gateways[GATEWAY_REFUSED]);
    gauges_set_one(s, GAUGE_GW_WAITING, gateways[GATEWAY_WAITING]);
    gauges_set_one(s, GAUGE_GW_SILENT, gateways[GATEWAY_SILENT]);
    gauges_set_one(s, GAUGE_GW_OUTDATED, gateways[GATEWAY_OUTDATED]);
}

static void set_migration(const struct stats *s, struct reg_reader *reader)
{
    struct reg_migration state;
    struct reg_migration_report report;
    reg_read_begin(reader);
    reg_migration_get(reader, &state);
    reg_migration_get_report(reader, &report);
    reg_read_end(reader);
    const uint64_t lag_ms = migration_has_mirror(&state, &report)
                                ? migration_lag_ms(&report, clock_wall_ns() / 1000000)
                                : 0;
    gauges_set_one(s, GAUGE_MIRROR_LAG, (double)lag_ms / 1000);
    gauges_set_one(s, GAUGE_MIGRATION_FAILING,
                   state.phase != MIGRATION_OFF && report.error.len > 0);
}

static void set_federation(const struct stats *s)
{
    struct reg_datacenter others[REG_DATACENTERS_MAX];
    struct reg_acl_replication acls = {.running = false};
    unsigned count = 0;
    unsigned n_datacenters = 0;
    unsigned n_servers = 0;
    if (s->federation != NULL) {
        count = s->federation->datacenters(s->federation, others);
        acls = s->federation->acl_replication(s->federation);
    }
    for (unsigned i = 0; i < count; i++) {
        n_datacenters += others[i].n_reachable == 0;
        n_servers += others[i].n_servers - others[i].n_reachable;
    }
    gauges_set_one(s, GAUGE_DATACENTERS, count);
    gauges_set_one(s, GAUGE_UNREACHABLE, n_datacenters);
    gauges_set_one(s, GAUGE_WAN_FAILED, n_servers);
    gauges_set_one(s, GAUGE_ACL_FAILING, acls.last_error_ns > acls.last_success_ns);
    gauges_set_one(s, GAUGE_ACL_LAG, (double)acls.lag_ms / 1000);
}

static void set_space(const struct stats *s, struct reg_reader *reader)
{
    struct reg_capacity capacity;
    reg_capacity(reader, &capacity);
    gauges_set_one(s, GAUGE_AVAILABLE, (double)capacity.disk);
    struct reg_space space;
    reg_space(s->store, &space);
    gauges_set_one(s, GAUGE_USED, (double)space.used);
    gauges_set_one(s, GAUGE_DISK, (double)space.disk);
    gauges_set_one(s, GAUGE_FREE, (double)(space.file - space.used - space.aside));
    gauges_set_one(s, GAUGE_GIVEN, (double)space.given);
}

static void set_raft(const struct stats *s)
{
    struct repl_info info;
    struct reg_cluster_view view;
    repl_info(s->repl, &info);
    s->cluster->view(s->cluster, &view);
    gauges_set_one(s, GAUGE_SERVERS, stats_count(&view, REG_SERVER_ALIVE));
    gauges_set_one(s, GAUGE_APPLIED, (double)info.applied_index);
    gauges_set_one(s, GAUGE_LAST, (double)info.last_index);
    gauges_set_one(s, GAUGE_LEADER, info.leader ? 1 : 0);
    gauges_set_one(s, GAUGE_HEALTHY, view.healthy ? 1 : 0);
    gauges_set_one(s, GAUGE_TOLERANCE, view.failure_tolerance);
    const uint8_t active = reg_feature_version(s->store);
    gauges_set_one(s, GAUGE_FEATURES, active);
    gauges_set_one(s, GAUGE_UNFINALIZED, feature_upgrade_is_pending(active));
}

/* Descriptors listed below /proc; their number is bounded by the limit of the process. */
static double count_descriptors(void)
{
    DIR *d = opendir("/proc/self/fd");
    double n = 0;
    if (d == NULL) {
        return 0;
    }
    for (const struct dirent *e; (e = readdir(d)) != NULL;) {
        n += e->d_name[0] != '.' ? 1 : 0;
    }
    (void)closedir(d); /* only read from */
    return n - 1;      /* the one that was open for this */
}

static void set_process(const struct stats *s)
{
    struct mallinfo2 m = mallinfo2();
    struct rusage use;
    struct rlimit files;
    unsigned long long pages = 0;
    unsigned long long resident = 0;
    FILE *f = fopen("/proc/self/statm", "re");
    if (f != NULL) {
        if (fscanf(f, "%llu %llu", &pages, &resident) != 2) {
            pages = resident = 0;
        }
        (void)fclose(f); /* only read from */
    }
    double page = (double)sysconf(_SC_PAGESIZE);
    gauges_set_one(s, GAUGE_ALLOC, (double)(m.uordblks + m.hblkhd));
    gauges_set_one(s, GAUGE_SYSTEM, (double)(m.arena + m.hblkhd));
    gauges_set_one(s, GAUGE_RESIDENT, (double)resident * page);
    gauges_set_one(s, GAUGE_VIRTUAL, (double)pages * page);
    gauges_set_one(s, GAUGE_OPEN, count_descriptors());
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
        gauges_set_one(s, GAUGE_OPEN_MAX, (double)files.rlim_cur);
    }
    if (getrusage(RUSAGE_SELF, &use) == 0) {
        gauges_set_one(s, GAUGE_CPU,
                       (double)(use.ru_utime.tv_sec + use.ru_stime.tv_sec) +
                           (double)(use.ru_utime.tv_usec + use.ru_stime.tv_usec) / 1e6);
    }
}

void gauges_set(void *arg, struct reg_reader *reader)
{
    const struct stats *s = arg;
    if (s->client != NULL) {
        set_connection(s);
    } else {
        set_state(s, reader);
        set_migration(s, reader);
        set_federation(s);
        set_space(s, reader);
        set_raft(s);
    }
    gauges_set_one(s, GAUGE_VERSION, 1);
    set_process(s);
}
