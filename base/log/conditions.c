/* A new row also needs a line in docs/reference/conditions.md. Names are part of the API and of the
 * metrics, so they never change. */
#include "base/log/conditions.h"

const char *const severity_names[SEVERITY_COUNT] = {"critical", "warning", "notice"};

#define ROW(id, name, severity, access, flags, log_after_s, next_step) \
    [CONDITION_##id] = {name, SEVERITY_##severity, NEEDS_##access, flags, log_after_s, next_step}

#define RENEWAL_STEP                                                                          \
    "Replace the certificate files on that host. With the CA's key in /etc/rollcall/ca, run " \
    "`rollcall tls cert renew`, and check that rollcall-renew.timer is enabled and succeeds."

/* clang-format off */
const struct condition_row conditions[CONDITION_COUNT] = {
    ROW(ADDRESS_LOST, "address_lost", CRITICAL, OPERATOR, UNSAFE_RESTART | SOURCE_LOGS, 0,
        "Restore the address, or correct bind_addr and advertise_addr and restart the server."),
    ROW(DIVERGED, "diverged", CRITICAL, OPERATOR, UNSAFE_RESTART, 10,
        "Keep a copy of the data directory of every server, because either side may have the newer "
        "data. To keep the data of the running cluster, empty the diverged server's data directory "
        "and let it rejoin, or run `rollcall force-leave NAME`. To keep the diverged server's data "
        "instead, stop all servers, run `rollcall operator recover` on it, empty the other data "
        "directories and let those servers rejoin."),
    ROW(SERVER_STOPPING, "server_stopping", NOTICE, OPERATOR, UNSAFE_RESTART, 60,
        "Wait until the server is back before you stop another one."),
    ROW(NO_LEADER, "no_leader", CRITICAL, OPERATOR, UNSAFE_RESTART | SOURCE_LOGS, 0,
        "Check that a quorum of the servers is running, and that they reach each other on "
        "ports.server."),
    ROW(SERVER_JOINING, "server_joining", WARNING, OPERATOR, UNSAFE_RESTART, 120,
        "Wait for the server to catch up. If it does not, read its log and the leader's."),
    ROW(DUPLICATE_NAME, "duplicate_name", CRITICAL, OPERATOR, UNSAFE_RESTART, 10,
        "Give the server that came last its own node_name, and start it again. To discard it "
        "instead, stop it and run `rollcall operator raft remove-peer -address=ADDRESS`."),
    ROW(SERVER_REJECTED, "server_rejected", WARNING, OPERATOR, SOURCE_LOGS, 0,
        "Correct the certificate, clock, key, release or setting that the cause names. For a "
        "`remote error`, such as for another datacenter or CA, `rollcall status` on the other "
        "server has the reason. Keep a copy of any data directory that you empty."),
    ROW(VOTER_UNHEALTHY, "voter_unhealthy", WARNING, OPERATOR, UNSAFE_RESTART, 30,
        "Correct the error in the cause. Start the server if it is stopped, or else check its log, "
        "disk, CPU and network. If you replace it, keep a copy of its data directory, which can "
        "have newer data."),
    ROW(TOO_FEW_VOTERS, "too_few_voters", WARNING, OPERATOR, UNSAFE_RESTART, 60,
        "Start the missing server, or keep a copy of its data directory and replace it. To shrink "
        "the cluster instead, run `rollcall force-leave NAME`, and lower bootstrap_expect and "
        "autopilot.min_quorum."),
    ROW(DISK_FULL, "disk_full", CRITICAL, OPERATOR, UNSAFE_RESTART, 0,
        "Free some space or enlarge the disk. The server exits when the disk is full."),
    ROW(CANNOT_RECONNECT, "cannot_reconnect", CRITICAL, OPERATOR, UNSAFE_RESTART | ON_AGENTS, 0,
        "Correct the certificate, CA file or key that the cause names before you restart any "
        "server."),
    ROW(LINK_FAILED, "link_failed", WARNING, OPERATOR, UNSAFE_RESTART, 10,
        "Check the firewall for ports.server, and bind_addr and advertise_addr of that server."),
    ROW(DUPLICATE_NODE_ID, "duplicate_node_id", WARNING, OPERATOR, UNSAFE_RESTART, 0,
        "Stop the rejected server. Before it starts again, give it its own node_id, and move a "
        "copied data directory aside."),
    ROW(KEYRING_DIFFERS, "keyring_differs", WARNING, OPERATOR, UNSAFE_RESTART, 0,
        "Compare serf/local.keyring in the data directories. A server is outdated if the first key "
        "there is not that of the last rotation, which client agents have in the same file. The "
        "majority can be outdated. Stop each outdated server, set encrypt to the current key, "
        "delete that file and start it."),
    ROW(SERVER_FAILED, "server_failed", WARNING, OPERATOR, 0, 60,
        "Read the server's log and start it. If you replace it, keep a copy of its data directory, "
        "which can have newer data. If it is gone for good, run `rollcall force-leave NAME`."),
    ROW(SETTING_DIFFERS, "setting_differs", WARNING, OPERATOR, SOURCE_LOGS, 0,
        "Set the same value on all servers, and restart the changed ones."),
    ROW(CLOCK_OFFSET, "clock_offset", WARNING, OPERATOR, 0, 0,
        "Synchronize the clocks of the servers with NTP."),
    ROW(MIXED_RELEASES, "mixed_releases", NOTICE, OPERATOR, 0, 600,
        "Complete the upgrade or the rollback. `rollcall operator upgrade status` lists the "
        "releases."),
    ROW(UPGRADE_PENDING, "upgrade_pending", NOTICE, OPERATOR, SOURCE_LOGS, 0,
        "Run `rollcall operator upgrade finalize` if you will not roll back. Otherwise roll "
        "back before the finalization."),
    ROW(CERTIFICATE_EXPIRED, "certificate_expired", CRITICAL, OPERATOR, ON_AGENTS, 0,
        RENEWAL_STEP),
    ROW(CERTIFICATE_EXPIRING, "certificate_expiring", CRITICAL, OPERATOR, ON_AGENTS, 0,
        RENEWAL_STEP),
    ROW(CERTIFICATE_RENEWAL_DUE, "certificate_renewal_due", WARNING, OPERATOR, ON_AGENTS, 0,
        RENEWAL_STEP),
    ROW(CERTIFICATE_UNREADABLE, "certificate_unreadable", WARNING, OPERATOR,
        UNSAFE_ON_SERVER | ON_AGENTS, 0,
        "Correct the files. The agent cannot start with them."),
    ROW(CERTIFICATE_MISMATCH, "certificate_mismatch", WARNING, OPERATOR, ON_AGENTS, 0,
        "Install the right certificate and key on that host. If its address has changed, run "
        "`rollcall tls cert renew -force -additional-ipaddress=IP` there. If the CA has changed, "
        "install the new CA in /etc/rollcall/ca, and run `rollcall tls cert renew -old-ca=FILE`."),
    ROW(CRL_EXPIRED, "crl_expired", WARNING, OPERATOR, ON_AGENTS, 0,
        "Install a new CRL in ca_file."),
    ROW(CALLER_CERTIFICATE_REJECTED, "caller_certificate_rejected", WARNING, OPERATOR, ON_AGENTS, 0,
        "Issue a new certificate for that caller."),
    ROW(CALLER_CERTIFICATE_EXPIRING, "caller_certificate_expiring", WARNING, OPERATOR, ON_AGENTS, 0,
        "Issue a new certificate for that caller."),
    ROW(STATE_FULL, "state_full", CRITICAL, OPERATOR, 0, 0,
        "Delete data, or raise the limit on all servers and reload them."),
    ROW(STATE_FILLING, "state_filling", WARNING, OPERATOR, 0, 0,
        "Delete data, or raise the limit on all servers and reload them."),
    ROW(DISK_FILLING, "disk_filling", WARNING, OPERATOR, ON_AGENTS, 0,
        "Free some space or enlarge the disk."),
    ROW(BACKUP_FAILED, "backup_failed", WARNING, OPERATOR, SOURCE_LOGS, 0,
        "Check the snapshot directory on that server. `rollcall snapshot save` makes a backup "
        "now."),
    ROW(BACKUP_OLD, "backup_old", WARNING, OPERATOR, 0, 60,
        "Check that every server has the same schedule, and can write to its directory. "
        "`rollcall snapshot save` makes a backup now."),
    ROW(AGENT_DISCONNECTED, "agent_disconnected", CRITICAL, OPERATOR, 0, 60,
        "Run `rollcall status` on a server, and check that this host reaches ports.server."),
    ROW(AGENT_REJECTED, "agent_rejected", WARNING, OPERATOR, 0, 60,
        "Correct the agent's certificate, key, token, name or release, as the cause says."),
    ROW(AGENT_FAILED, "agent_failed", WARNING, NODE, 0, 120,
        "Start the agent, or remove its node with `rollcall force-leave NAME`."),
    ROW(DATACENTER_UNREACHABLE, "datacenter_unreachable", CRITICAL, OPERATOR, 0, 60,
        "Run `rollcall members -wan`, and check ports.server between the datacenters."),
    ROW(ACL_REPLICATION, "acl_replication", CRITICAL, OPERATOR, 0, 60,
        "Check the replication token and the connection to the primary datacenter."),
    ROW(MIGRATION, "migration", CRITICAL, OPERATOR, 0, 60,
        "Run `rollcall follow status`."),
    ROW(SYNC_OUTDATED, "sync_outdated", CRITICAL, SYNC_KEYS, 0, 0,
        "Read the log of the sync. For a retired cluster, run `rollcall kubernetes sync "
        "-cluster=NAME -purge`."),
    ROW(SYNC_ERRORS, "sync_errors", WARNING, SYNC_KEYS, 0, 60,
        "Run `rollcall kubernetes status` for the Services and their errors."),
    ROW(GATEWAY_OUTDATED, "gateway_outdated", WARNING, SERVICE, 0, 30,
        "Run `rollcall routes gateways`, and read the log of the gateway's updater. For a "
        "retired gateway, run `rollcall kv delete rollcall/gateways/NAME`."),
    ROW(ROUTE_REJECTED, "route_rejected", WARNING, INSTANCES, 0, 30,
        "Correct the route. If the cause names another version of the service, give both versions "
        "the same protection, or roll back the release. Completing the release removes protection "
        "that the new version lacks. GET /v1/routes/errors lists all errors."),
    ROW(ROUTE_WAITING, "route_waiting", WARNING, SERVICE, 0, 30,
        "Change or remove the waiting route, or ask the owner of the other route to release it. "
        "`rollcall routes conflicts` lists all waiting routes."),
    ROW(SPLIT_OUTAGE, "split_outage", CRITICAL, INSTANCES, 0, 0,
        "Start or repair the instances that have a share, or change or delete the split with "
        "`rollcall routes split`."),
    ROW(SPLIT_UNMET, "split_unmet", WARNING, INSTANCES, 0, 30,
        "Repair the instances, or change or delete the split with `rollcall routes split`."),
    ROW(XDS_REJECTED, "xds_rejected", WARNING, OPERATOR, ON_AGENTS, 0,
        "That client keeps its previous instances. Check that it is running, and upgrade its gRPC "
        "library. `rollcall xds clients` at that agent shows its version."),
    ROW(XDS_REFUSED, "xds_refused", WARNING, OPERATOR, ON_AGENTS | SLOW_RETRIES, 0,
        "Correct the cause. A running client keeps its last instances, and gets no changes. It "
        "reads a new token from its bootstrap file only when it restarts."),
    ROW(XDS_UNCACHED, "xds_uncached", WARNING, SERVICE, ON_AGENTS | SLOW_RETRIES, 0,
        "Remove the cause, which is usually that acl.tokens.agent of that agent cannot read all "
        "services and nodes. Until then, use a server for xDS."),
    ROW(XDS_OMITTED, "xds_omitted", WARNING, INSTANCES, ON_AGENTS, 0,
        "Register the instances with an IP address and a port."),
    ROW(REGISTRATION_REJECTED, "registration_rejected", WARNING, ALL_SERVICES, ON_AGENTS, 60,
        "Correct the registration or its token, and register again."),
    ROW(REGISTRATION_TOKEN, "registration_token", WARNING, ALL_SERVICES, ON_AGENTS, 0,
        "Register it again on that host with the new token, before the agent restarts. For a "
        "definition file, replace the token and reload."),
    ROW(DNS_TOKEN, "dns_token", CRITICAL, OPERATOR, ON_AGENTS, 0,
        "Set a token with `rollcall acl set-agent-token dns` on that host, and replace "
        "acl.tokens.agent too if it is the same token. The problem ends with the next DNS query."),
    ROW(QUERY_TOKEN, "query_token", WARNING, QUERY, 0, 0,
        "Find the query with GET /v1/query. Store a working token in it with PUT /v1/query/ID, or "
        "delete it."),
    ROW(TOKEN_REFUSED, "token_refused", WARNING, OPERATOR, ON_AGENTS, 0,
        "Give that client a valid token. Until then, a gateway or a library keeps its last "
        "instances."),
    /* Anyone can send an invented token, so this must not raise an alert. */
    ROW(TOKEN_UNKNOWN, "token_unknown", NOTICE, OPERATOR, ON_AGENTS, 0,
        "If the client is yours, give it a valid token."),
    ROW(TOKEN_EXPIRING, "token_expiring", WARNING, OPERATOR, ON_AGENTS, 0,
        "Create a new token, and give it to the clients that use this one. `rollcall acl token "
        "read -accessor-id=ID` shows its permissions."),
    ROW(RELOAD_FAILED, "reload_failed", WARNING, OPERATOR,
        UNSAFE_ON_SERVER | ON_AGENTS | SOURCE_LOGS, 0,
        "Correct the files, check them with `rollcall validate`, and reload. The agent may not "
        "start with them."),
    ROW(CONFIG_INVALID, "config_invalid", WARNING, OPERATOR, UNSAFE_ON_SERVER | ON_AGENTS, 0,
        "Correct the files before you restart that agent. If a start would reject them, "
        "`rollcall validate` on its host prints the full error."),
    ROW(TASK_FAILING, "task_failing", WARNING, OPERATOR, ON_AGENTS | SOURCE_LOGS, 0,
        "Read the log of that agent. The other tasks continue."),
    ROW(AUDIT_FAILING, "audit_failing", WARNING, OPERATOR, ON_AGENTS | SOURCE_LOGS, 0,
        "Check the audit log's file and disk. Lines are dropped when 4 MiB are waiting."),
};
/* clang-format on */

bool condition_find(struct slice name, enum condition *out)
{
    for (int condition = 0; condition < CONDITION_COUNT; condition++) {
        if (slice_is(name, conditions[condition].name)) {
            *out = (enum condition)condition;
            return true;
        }
    }
    return false;
}
