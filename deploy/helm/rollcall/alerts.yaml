# Prometheus alerting rules for Rollcall. Add this file to rule_files.
# The rules identify a cluster by the labels `job` and `namespace`. Give each cluster its own job, with any name, unless it has
# its own Kubernetes namespace. See scrape.yaml for examples.
groups:
  - name: rollcall
    rules:
      # 1 for a server and 0 for a client agent. A target keeps its last value for as long as it is down.
      - record: rollcall:is_server
        expr: |
          0 * group by (job, namespace, instance) (rollcall_client_disconnected_seconds)
          or group by (job, namespace, instance) (rollcall_http_connections)
          or last_over_time(rollcall:is_server[1d]) and on (job, namespace, instance) up == 0
      # Present while a server of the cluster is a target, whether it is up or down.
      - record: rollcall:cluster
        expr: group by (job, namespace) (rollcall:is_server == 1)

      # The conditions after `unless` have an alert of their own. Where that alert misses some cases, this one fires in
      # its place.
      - alert: RollcallProblem
        expr: >-
          max by (job, namespace, condition, severity) (rollcall_condition{severity!="notice"} unless on (job, namespace, instance) rollcall_client_disconnected_seconds) > 0
          unless on (job, namespace, condition) (
            rollcall_condition{condition=~"diverged|disk_full|disk_filling|crl_expired|clock_offset|agent_disconnected|agent_failed|datacenter_unreachable|acl_replication|migration|sync_outdated|sync_errors|task_failing|audit_failing"}
            or rollcall_condition{condition=~"no_leader|voter_unhealthy|too_few_voters|server_failed"}
              and on (job, namespace) ALERTS{alertname=~"Rollcall(ServerDown|ServerMissing|NoLeader|NoFaultTolerance)"}
            or rollcall_condition{condition=~"backup_failed"} and on (job, namespace) ALERTS{alertname="RollcallSnapshotFails"}
            or rollcall_condition{condition=~"gateway_outdated"} and on (job, namespace) ALERTS{alertname="RollcallGatewayBehind"}
            or rollcall_condition{condition=~"certificate_expired|certificate_expiring|cannot_reconnect"} and on (job, namespace) ALERTS{alertname="RollcallCertificateExpires"})
        for: 5m
        annotations:
          summary: The Rollcall cluster has the problem {{ $labels.condition }}
          description: Run "rollcall status" for the cause and the next step.
      - alert: RollcallAgentProblem
        expr: sum by (job, namespace, condition, severity) (rollcall_agents_condition) > 0
        for: 5m
        annotations:
          summary: Rollcall client agents have the problem {{ $labels.condition }}
          description: Run "rollcall status" for the agents, the cause and the next step.
      - alert: RollcallServerDown
        expr: up == 0 and on (job, namespace, instance) rollcall:is_server == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Rollcall server {{ $labels.instance }} is down
          description: Prometheus cannot scrape this server. Restart or replace it before another server fails.
      - alert: RollcallServerMissing
        expr: max by (job, namespace) (consul_members_servers) and max by (job, namespace) (consul_members_servers) % 2 == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The Rollcall cluster has {{ $value }} live servers
          description: An even number usually means that a server has failed or was never added. It tolerates no more failures than one server fewer. Run 1, 3 or 5 servers.
      # Targets also disappear when a cluster is retired, so the alert ends a day after the last target.
      - alert: RollcallAllDown
        expr: |
          last_over_time(rollcall:cluster[1d])
            unless on (job, namespace) (rollcall_http_connections unless on (job, namespace, instance) rollcall_client_disconnected_seconds)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: All Rollcall servers are down
          description: Prometheus cannot scrape any server, so registration and service discovery are probably unavailable. Check that the servers are running and that Prometheus can reach them.
      - alert: RollcallNoLeader
        expr: max by (job, namespace) (consul_server_isLeader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The Rollcall cluster has no leader
          description: Writes fail, and only stale reads work. Check that a quorum of the servers is running and that they can reach each other on port 8300.
      - alert: RollcallTwoClusters
        expr: sum by (job, namespace) (consul_server_isLeader) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The Rollcall servers form {{ $value }} separate clusters
          description: Clients of one cluster cannot see registrations in another. A server has bootstrapped a new cluster, for example after it lost its data. Stop that server, empty its data directory and let it rejoin.
      - alert: RollcallServerDiverged
        expr: |
          sum by (job, namespace) (increase(rollcall_raft_divergences_total[1h])) > 0
          or max by (job, namespace) (rollcall_condition{condition="diverged"}) > 0
        labels: {severity: warning}
        annotations:
          summary: A Rollcall server has different data than the others
          description: This follows a forced recovery, a restored disk or a damaged state. rollcall status names the server, which may have the newer data. Back up its data directory. Then empty it and let the server rejoin, or keep its data with rollcall operator recover.
      - alert: RollcallNoFaultTolerance
        expr: max by (job, namespace) (consul_autopilot_failure_tolerance) == 0 and on (job, namespace) max by (job, namespace) (consul_members_servers) > 1 and on (job, namespace) max by (job, namespace) (consul_server_isLeader) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The Rollcall cluster cannot tolerate another server failure
          description: One more failure will break quorum and stop all writes. Run "rollcall operator autopilot state" to find unhealthy servers and non-voters.
      - alert: RollcallLeaderChanges
        expr: sum by (job, namespace) (increase(consul_raft_state_leader[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: The Rollcall leader changes frequently
          description: A disk or the network between the servers may be stalling for longer than the election timeout. Fix the cause or raise performance.raft_multiplier.
      - alert: RollcallServerBehind
        expr: (max by (job, namespace) (consul_raft_applied_index) - on (job, namespace) group_right () consul_raft_applied_index) > 20000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Rollcall server {{ $labels.instance }} is {{ $value }} log entries behind
          description: Stale reads from this server return outdated data. Check its disk, its CPU load and its connection to the leader.
      - alert: RollcallDiskFull
        expr: rollcall_disk_available_bytes < 400e6
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Rollcall server {{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space
          description: Below 100 to 230 MB, the cluster is not settled. If the quorum depends on this server, writes that enlarge the state then return 507. Free some space or enlarge the disk.
      - alert: RollcallDiskSlow
        expr: rate(rollcall_log_sync_sum[5m]) / rate(rollcall_log_sync_count[5m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Rollcall server {{ $labels.instance }} needs {{ $value | humanize }} ms to sync a write to disk
          description: Every write waits for the disks of a quorum of the servers. Move the data directory to a dedicated or faster disk.
      - alert: RollcallCertificateExpires
        expr: (rollcall_tls_chain_expiry or consul_agent_tls_cert_expiry) < 7 * 86400 and on (job, namespace, instance) rollcall_http_connections
        labels: {severity: critical}
        annotations:
          summary: A certificate or CA of Rollcall server {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: New TLS connections will fail after it expires. The server's log names the certificate. Replace the file; no restart is needed.
      - alert: RollcallRevocationListExpired
        expr: rollcall_tls_crl_expiry < 0
        labels: {severity: warning}
        annotations:
          summary: A CRL of Rollcall server {{ $labels.instance }} has expired
          description: The CRL still applies, but may lack recent revocations. Install a new CRL in ca_file.
      - alert: RollcallChecksFlap
        expr: sum by (job, namespace) (increase(rollcall_check_status_changes[15m])) > 60
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Health checks are flapping ({{ $value | humanize }} status changes in 15 minutes)
          description: Instances repeatedly enter and leave query results. Search the server logs for "Check status changed", then fix those services or raise the timeout or failures_before_critical of their checks.
      - alert: RollcallGatewayBehind
        expr: max by (job, namespace) (rollcall_gateways_refused + rollcall_gateways_silent + (rollcall_gateways_outdated or 0 * rollcall_gateways_silent)) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} gateways are not running the latest routes"
          description: These gateways have rejected or missed a route change, or stopped reporting. Run "rollcall routes gateways" for their names and the reasons.
      - alert: RollcallKubernetesSyncOutdated
        expr: max by (job, namespace, kubernetes_cluster) (rollcall_kubernetes_sync_outdated) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The sync of Kubernetes cluster {{ $labels.kubernetes_cluster }} is outdated
          description: New pods are not registered, and deleted pods may still be returned. Run "rollcall explain" for the reason, and read the log of the sync.
      - alert: RollcallKubernetesSyncErrors
        expr: max by (job, namespace, kubernetes_cluster) (rollcall_kubernetes_sync_errors) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The sync of Kubernetes cluster {{ $labels.kubernetes_cluster }} reports errors for {{ $value }} Services
          description: Instances, ports or routes of these Services may be missing. Run "rollcall kubernetes status" for their names and the errors.
      - alert: RollcallMigration
        expr: max by (job, namespace) (rollcall_migration_failing) > 0 or max by (job, namespace) (rollcall_migration_lag_seconds) > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The migration from Consul needs attention
          description: The mirror is out of date, or Consul accepts writes after the take-over. Run "rollcall follow status" for the cause.
      - alert: RollcallDatacenterUnreachable
        expr: rollcall_wan_unreachable_datacenters > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Rollcall server {{ $labels.instance }} cannot reach another datacenter
          description: Requests for that datacenter fail, and local requests are not affected. Run "rollcall members -wan", and check the server port between the datacenters.
      - alert: RollcallAclReplication
        expr: max by (job, namespace) (rollcall_acl_replication_failing) > 0 or max by (job, namespace) (rollcall_acl_replication_lag_seconds) > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: ACL replication from the primary datacenter has stopped
          description: New global tokens do not work in this datacenter, and deleted ones still do. GET /v1/acl/replication returns the cause.
      - alert: RollcallDnsOverload
        expr: rate(rollcall_dns_shed[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Rollcall server {{ $labels.instance }} is dropping DNS queries
          description: Queries arrive faster than the server can respond. Set dns_config.service_ttl so that resolvers cache responses, or add servers.
      - alert: RollcallClockOffset
        expr: abs(rollcall_clock_offset_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of Rollcall server {{ $labels.instance }} differs from the other servers
          description: The server can reject valid tokens and certificates, or accept expired ones. Check NTP on all servers.
      - alert: RollcallTaskFails
        expr: rollcall_task_failing{task!="snapshot"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The background task {{ $labels.task }} is failing on {{ $labels.instance }}
          description: The other tasks continue. The log has the error.
      - alert: RollcallSnapshotFails
        expr: max without (task) (rollcall_task_failing{task="snapshot"}) == 1
        labels: {severity: warning}
        annotations:
          summary: Rollcall server {{ $labels.instance }} failed to save a scheduled snapshot
          description: The latest backup is older than planned. The server's log has the error.
      # This rule needs kube-state-metrics. The chart replaces the pattern with the name of its CronJob.
      - alert: RollcallBackupJobFails
        expr: >-
          max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time{cronjob=~".*rollcall.*-backup"})
          unless max by (namespace, cronjob) (kube_cronjob_status_last_successful_time)
            >= max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time)
        for: 45m
        labels: {severity: warning}
        annotations:
          summary: The last Job of the CronJob {{ $labels.namespace }}/{{ $labels.cronjob }} has not uploaded a backup
          description: The latest backup is older than planned. The log of the container "snapshot" or "upload" has the error.
      - alert: RollcallAuditTrail
        expr: increase(rollcall_audit_failed[5m]) > 0 or increase(rollcall_audit_lost[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Rollcall server {{ $labels.instance }} cannot write its audit log
          description: The server buffers up to 4 MiB of audit log lines in memory and drops further lines. The server's log has the error.
      - alert: RollcallFileDescriptors
        # The server reserves 4352 descriptors, or half of a small limit, for the Raft log, the state and probes.
        expr: process_open_fds / (process_max_fds - clamp_max(process_max_fds / 2, 4352)) > 0.8 and on (job, namespace, instance) rollcall_http_connections
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Rollcall server {{ $labels.instance }} is running out of file descriptors
          description: Each connection and each running probe uses one descriptor. New clients get 429 when the limit is reached. Raise LimitNOFILE.
      - alert: RollcallClientsFailed
        expr: max by (job, namespace) (rollcall_members_failed_clients) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} Rollcall client agents are unreachable"
          description: Their instances are critical. Run "rollcall members -status=failed". Restart each agent, or remove it with "rollcall force-leave".
      - alert: RollcallClientDisconnected
        expr: rollcall_client_disconnected_seconds > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Rollcall client agent {{ $labels.instance }} is not connected to a cluster with a leader
          description: It serves cached results, which may be out of date. Its log has the reason.
      - alert: RollcallClientUnsynced
        expr: rollcall_client_unsynced > 0 and on (job, namespace, instance) rollcall_client_disconnected_seconds == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The servers reject registrations of Rollcall client agent {{ $labels.instance }}
          description: These services or checks are missing from the catalog, usually because their token lacks permission. The agent's log names them.

  # The health of the registered services. It needs the `-services` job of scrape.yaml.
  #
  # Each service alert has two parts. The first keeps a firing alert, with its labels, until a scrape shows that the problem
  # has ended. An election, an outage of the servers or a new owner therefore does not resolve it. The second part starts an
  # alert, unless another alert describes the outage better. The rules depend on their order.
  - name: rollcall-services
    rules:
      # No server can be scraped, so nothing is known about the services.
      - record: rollcall:service_scrape_failing
        expr: |
          max by (job, namespace) (up{rollcall_scrape="services"}) == 0
          or label_replace(max by (job, namespace) (ALERTS{alertname="RollcallAllDown"}), "job", "$1-services", "job", "(.+)")
      - record: rollcall:service_instances
        expr: max by (job, namespace, datacenter, service_name, state) (rollcall_service_instances)
      - record: rollcall:service_instances:all
        expr: sum without (state) (rollcall:service_instances)
      - record: rollcall:service_instances:failing
        expr: sum without (state) (rollcall:service_instances{state=~"critical|away"})
      - record: rollcall:service_routes
        expr: max by (job, namespace, datacenter, service_name) (rollcall_service_routes)
      # The most recent owner that is not empty. It outlives the instances of a service by an hour.
      - record: rollcall:service_owner:seen
        expr: max by (job, namespace, datacenter, service_name, owner) (timestamp(rollcall_service_info{owner!=""}) or rollcall_service_info)
      - record: rollcall:service_owner
        expr: topk by (job, namespace, service_name) (1, last_over_time(rollcall:service_owner:seen[1h]))
      - record: rollcall:service_unavailable
        expr: max by (job, namespace, datacenter, service_name) (rollcall_service_unavailable) == 1
      # These three are 0 or 1 while the service has instances, and are absent otherwise.
      - record: rollcall:service_down
        expr: |
          rollcall:service_unavailable and rollcall:service_instances:all > 0
          or (sum without (state) (rollcall:service_instances{state=~"passing|warning"}) == bool 0)
            * (rollcall:service_instances:failing > bool 0) and rollcall:service_instances:all > 0
      - record: rollcall:service_degraded
        expr: 2 * rollcall:service_instances:failing >= bool (rollcall:service_instances:all > 0)
      - record: rollcall:service_last_resort
        expr: max by (job, namespace, datacenter, service_name) (rollcall_service_last_resort) and rollcall:service_instances:all > 0
      # A service that was down only briefly, such as a job that starts as critical, is not expected to stay.
      - record: rollcall:service_expected
        expr: |
          rollcall:service_routes > 0
          or rollcall:service_unavailable unless rollcall:service_instances:all > 0
          or rollcall:service_down == 1 and on (job, namespace, service_name) ALERTS{alertname="RollcallServiceDown", alertstate="firing"}
      # No instance is known. This is also true while no server can be scraped.
      - record: rollcall:service_missing
        expr: |
          (max_over_time(rollcall:service_expected[1h]) or last_over_time(rollcall:service_down[1h]) == 1)
            unless rollcall:service_instances:all > 0
      # A server has been scraped without a failure, so an absent service has been deregistered.
      - record: rollcall:service_scrape_stable
        expr: max by (job, namespace) (min_over_time(up{rollcall_scrape="services"}[2m]) and up == 1) == 1

      # This alert comes first, so that it resolves before the alert that inhibits it.
      - alert: RollcallServiceGone
        expr: |
          max by (job, namespace, datacenter, service_name, owner) (ALERTS{alertname="RollcallServiceGone", alertstate="firing"})
            and on (job, namespace, service_name) (rollcall:service_down == 1 or rollcall:service_missing)
          or max by (job, namespace, datacenter, service_name, owner) (ALERTS{alertname="RollcallServiceGone", alertstate="firing"})
            and on (job, namespace) rollcall:service_scrape_failing
          or on (job, namespace, service_name) rollcall:service_owner
            and on (job, namespace, service_name) rollcall:service_missing
            and on (job, namespace) up{rollcall_scrape="services"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Service {{ $labels.service_name }} has lost all its instances in {{ $labels.datacenter }}
          description: The service was down, has crashed or had callers, and its last instance was deregistered. Run "rollcall explain {{ $labels.service_name }}" for the cause.
      - alert: RollcallServiceDown
        expr: |
          max by (job, namespace, datacenter, service_name, owner) (ALERTS{alertname="RollcallServiceDown", alertstate="firing"})
            and on (job, namespace, service_name) (rollcall:service_down == 1 or rollcall:service_missing)
          or max by (job, namespace, datacenter, service_name, owner) (ALERTS{alertname="RollcallServiceDown", alertstate="firing"})
            and on (job, namespace) rollcall:service_scrape_failing
          or on (job, namespace, service_name) rollcall:service_owner
            and on (job, namespace, service_name) rollcall:service_down == 1
            unless on (job, namespace, service_name) ALERTS{alertname="RollcallServiceGone", alertstate="firing"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Service {{ $labels.service_name }} has no usable instance in {{ $labels.datacenter }}
          description: Lookups of healthy instances return nothing. Run "rollcall explain {{ $labels.service_name }}" for the cause.
      - alert: RollcallServiceLastResort
        expr: |
          max by (job, namespace, datacenter, service_name, owner) (ALERTS{alertname="RollcallServiceLastResort", alertstate="firing"})
            and on (job, namespace, service_name) (rollcall:service_last_resort == 1
              or last_over_time(rollcall:service_last_resort[1h]) == 1 unless on (job, namespace) rollcall:service_scrape_stable)
          or max by (job, namespace, datacenter, service_name, owner) (ALERTS{alertname="RollcallServiceLastResort", alertstate="firing"})
            and on (job, namespace) rollcall:service_scrape_failing
          or on (job, namespace, service_name) rollcall:service_owner
            and on (job, namespace, service_name) rollcall:service_last_resort == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Service {{ $labels.service_name }} uses its last resort in {{ $labels.datacenter }}
          description: No instance passes, so gateways send requests to instances that fail their checks. Run "rollcall explain {{ $labels.service_name }}" for the cause.
      - alert: RollcallServiceDegraded
        expr: |
          max by (job, namespace, datacenter, service_name, owner) (ALERTS{alertname="RollcallServiceDegraded", alertstate="firing"})
            and on (job, namespace, service_name) (rollcall:service_degraded == 1 or rollcall:service_missing
              or last_over_time(rollcall:service_degraded[1h]) == 1 unless on (job, namespace) rollcall:service_scrape_stable)
          or max by (job, namespace, datacenter, service_name, owner) (ALERTS{alertname="RollcallServiceDegraded", alertstate="firing"})
            and on (job, namespace) rollcall:service_scrape_failing
          or on (job, namespace, service_name) rollcall:service_owner
            and on (job, namespace, service_name) (rollcall:service_degraded == 1
              unless rollcall:service_down == 1 unless rollcall:service_last_resort == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: At least half of the instances of service {{ $labels.service_name }} fail in {{ $labels.datacenter }}
          description: The remaining instances receive all requests. Run "rollcall explain {{ $labels.service_name }}" for the cause.
      - alert: RollcallServiceScrapeFails
        expr: |
          max by (job, namespace) (up{rollcall_scrape="services"}) == 0
            unless on (job, namespace) label_replace(ALERTS{alertname=~"RollcallAllDown|RollcallNoLeader", alertstate="firing"}, "job", "$1-services", "job", "(.+)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape the service metrics of any Rollcall server
          description: New service outages raise no alert. Prometheus's list of targets has the error. After a 403, give the token service:read and node:read.
