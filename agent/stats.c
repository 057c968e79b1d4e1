/* Sections and keys are Consul's, so that scripts find them; "rollcall" holds our own. */
#include "agent/stats.h"

#include <inttypes.h>
#include <raft.h>
#include <stdio.h>
#include <string.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "agent/machine.h"
#include "base/version.h"
#include "registry/disk/disk.h"
#include "registry/query/query.h"

/* Where the pairs go, with room for one number. */
struct sink {
    void (*each)(void *to, const char *section, const char *key, const char *value);
    void *to;
};

static void stats_number(const struct sink *s, const char *section, const char *key, uint64_t v)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%" PRIu64, v); /* 20 digits at most */
    s->each(s->to, section, key, text);
}

static void stats_text(const struct sink *s, const char *section, const char *key, const char *v)
{
    s->each(s->to, section, key, v);
}

void stats_leadership(void *arg, bool *known, char address[128], uint64_t *last_contact_ms)
{
    const struct stats *s = arg;
    if (s->client != NULL) {
        memcpy(address, cluster_client_info(s->client).leader, SERVER_ADDRESS_SIZE);
        struct reg_read_barrier *barrier = cluster_client_read_barrier(s->client);
        const struct reg_freshness freshness = barrier->freshness(barrier);
        *known = freshness.has_leader;
        *last_contact_ms = freshness.age_ms;
        return;
    }
    struct repl_info info;
    repl_info(s->repl, &info);
    *known = info.leader_address[0] != '\0';
    memcpy(address, info.leader_address, sizeof info.leader_address);
    *last_contact_ms = info.last_contact_ms;
}

void stats_raft(void *arg, struct api_raft *out)
{
    const struct stats *s = arg;
    struct repl_info info = {.leader = false};
    if (s->repl != NULL) {
        repl_info(s->repl, &info);
    }
    *out = (struct api_raft){
        .leader = info.leader,
        .term = info.term,
        .last_index = info.last_index,
        .stable_since_ns = s->stable_since_ns,
    };
}

static bool acls_count(const struct stats *s)
{
    struct reg_reader *rd;
    if (s->acl == NULL || reg_reader_open(s->store, NULL, NULL, &rd) != 0) {
        return s->acl != NULL && s->config->acl_enabled == CONFIG_ON; /* too many readers now */
    }
    reg_read_begin(rd);
    const bool on = acl_mode(rd, s->acl).on;
    reg_read_end(rd);
    reg_reader_close(rd);
    return on;
}

static const char *yes(bool b)
{
    return b ? "true" : "false";
}

/* "ip:port" of the leader; "" while there is none. */
static const char *leader_address(const struct reg_cluster_view *v)
{
    for (unsigned i = 0; i < v->n; i++) {
        if (v->leader_id != 0 && v->servers[i].raft_id == v->leader_id) {
            return v->servers[i].address;
        }
    }
    return "";
}

static void add_build(const struct sink *out, const struct config *c, bool acls)
{
    stats_text(out, "build", "prerelease", "");
    stats_text(out, "build", "revision", ROLLCALL_REVISION);
    stats_text(out, "build", "version", c->consul_version);
    stats_text(out, "build", "version_metadata", "");
    stats_text(out, "consul", "acl", acls ? "enabled" : "disabled");
}

static void add_server_role(const struct sink *out,
                            const struct config *c,
                            const struct repl_info *info,
                            const struct reg_cluster_view *v)
{
    stats_text(out, "consul", "bootstrap", yes(c->bootstrap));
    stats_text(out, "consul", "known_datacenters", "1");
    stats_text(out, "consul", "leader", yes(info->leader));
    stats_text(out, "consul", "leader_addr", leader_address(v));
    stats_text(out, "consul", "server", "true");
}

static const char *state_name(int state)
{
    return state == RAFT_LEADER      ? "Leader"
           : state == RAFT_CANDIDATE ? "Candidate"
           : state == RAFT_FOLLOWER  ? "Follower"
                                     : "Shutdown";
}

/* Other servers that vote, as Consul counts peers. */
static unsigned count_peers(const struct reg_cluster_view *v)
{
    unsigned n = 0;
    for (unsigned i = 0; i < v->n; i++) {
        n += v->servers[i].configured && v->servers[i].voter && !v->servers[i].self;
    }
    return n;
}

static void add_raft(const struct sink *out,
                     const struct repl_info *info,
                     const struct reg_cluster_view *v)
{
    uint64_t pending =
        info->commit_index > info->applied_index ? info->commit_index - info->applied_index : 0;
    char contact[32] = "0";
    if (!info->leader && info->leader_address[0] != '\0') {
        (void)snprintf(contact, sizeof contact, "%" PRIu64 "ms", info->last_contact_ms);
    } else if (!info->leader) {
        memcpy(contact, "never", sizeof "never");
    }
    stats_number(out, "raft", "applied_index", info->applied_index);
    stats_number(out, "raft", "commit_index", info->commit_index);
    stats_number(out, "raft", "fsm_pending", pending);
    stats_text(out, "raft", "last_contact", contact);
    stats_number(out, "raft", "last_log_index", info->last_index);
    stats_number(out, "raft", "last_log_term", info->term);
    stats_number(out, "raft", "last_snapshot_index", info->snapshot_index);
    stats_number(out, "raft", "num_peers", count_peers(v));
    stats_number(out, "raft", "protocol_version", 3);
    stats_number(out, "raft", "protocol_version_max", 3);
    stats_number(out, "raft", "protocol_version_min", 0);
    stats_text(out, "raft", "state", state_name(info->state));
    stats_number(out, "raft", "term", info->term);
}

static void add_runtime(const struct sink *out)
{
    struct utsname u;
    struct machine m;
    machine_read(&m, "/proc/self");
    const char *arch = uname(&u) != 0 ? "unknown" : u.machine;
    arch = strcmp(arch, "x86_64") == 0 ? "amd64" : strcmp(arch, "aarch64") == 0 ? "arm64" : arch;
    stats_text(out, "runtime", "arch", arch);
    stats_number(out, "runtime", "cpu_count", m.cores);
    stats_number(out, "runtime", "max_procs", m.cores);
    stats_text(out, "runtime", "os", "linux");
    stats_text(out, "runtime", "version", "C11");
}

unsigned stats_count(const struct reg_cluster_view *v, enum reg_server_status status)
{
    unsigned n = 0;
    for (unsigned i = 0; i < v->n; i++) {
        n += v->servers[i].status == status;
    }
    return n;
}

/* There is no gossip: the members are the servers, and @agents client agents. */
static void add_serf(const struct sink *out,
                     const char *section,
                     const struct reg_cluster_view *v,
                     uint32_t agents,
                     bool secret)
{
    stats_text(out, section, "encrypted", yes(secret)); /* Consul's word for the key `encrypt` */
    stats_number(out, section, "event_queue", 0);
    stats_number(out, section, "event_time", 1);
    stats_number(out, section, "failed", stats_count(v, REG_SERVER_FAILED));
    stats_number(out, section, "health_score", 0);
    stats_number(out, section, "intent_queue", 0);
    stats_number(out, section, "left", stats_count(v, REG_SERVER_LEFT));
    stats_number(out, section, "member_time", 1);
    stats_number(out, section, "members", (uint64_t)v->n + agents);
    stats_number(out, section, "query_queue", 0);
    stats_number(out, section, "query_time", 1);
}

static void add_client_agent(const struct sink *out,
                             const struct stats *s,
                             const struct reg_cluster_view *v,
                             bool secret)
{
    const struct client_info info = cluster_client_info(s->client);
    stats_number(out, "consul", "known_servers", stats_count(v, REG_SERVER_ALIVE));
    stats_text(out, "consul", "server", "false");
    stats_text(out, "rollcall", "version", ROLLCALL_VERSION);
    stats_text(out, "rollcall", "connected", yes(v->healthy));
    stats_text(out, "rollcall", "connected_server", info.server);
    stats_number(out, "rollcall", "disconnected_seconds", info.disconnected_ms / 1000);
    add_runtime(out);
    add_serf(out, "serf_lan", v, MAX(info.agents, 1U), secret);
}

void stats_each(void *arg,
                void (*each)(void *to, const char *section, const char *key, const char *value),
                void *to)
{
    const struct stats *s = arg;
    const struct sink out = {each, to};
    struct repl_info info;
    struct reg_cluster_view view;
    s->cluster->view(s->cluster, &view);
    const bool secret = s->config->encrypt != NULL && s->config->encrypt[0] != '\0';
    add_build(&out, s->config, acls_count(s));
    if (s->client != NULL) {
        add_client_agent(&out, s, &view, secret);
        return;
    }
    repl_info(s->repl, &info);
    add_server_role(&out, s->config, &info, &view);
    add_raft(&out, &info, &view);
    stats_text(&out, "rollcall", "version", ROLLCALL_VERSION);
    stats_number(&out, "rollcall", "log_commands", info.commands);
    stats_number(&out, "rollcall", "log_entries", info.entries);
    stats_number(&out, "rollcall", "log_syncs", info.syncs);
    stats_number(&out, "rollcall", "state_changed_bytes", reg_changed(s->store));
    stats_number(&out, "rollcall", "registry_index", reg_published_index(s->store));
    add_runtime(&out);
    add_serf(&out, "serf_lan", &view, 0, secret);
    if (s->config->port_serf_wan >= 0) {
        add_serf(&out, "serf_wan", &view, 0, secret);
    }
}
