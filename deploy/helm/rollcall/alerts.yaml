# Alerts for Prometheus (rule_files). Servers of one cluster have a `job` of their own, whatever its name:
# deploy/monitoring/scrape.yaml has examples.
groups:
  - name: rollcall
    rules:
      - alert: RollcallServerDown
        expr: up == 0 and on (job, instance) max_over_time(rollcall_http_connections[1d]) >= 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Registry server {{ $labels.instance }} does not answer
          description: The others go on without it. Replace it before another one fails.
      - alert: RollcallServerMissing
        expr: max by (job) (consul_members_servers) % 2 == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The registry has {{ $value }} servers
          description: One has been lost, or was never added. Clusters have 1, 3 or 5, as one more than these makes them no safer.
      - alert: RollcallAllDown
        expr: count by (job) (max_over_time(rollcall_http_connections[1h])) unless on (job) count by (job) (rollcall_http_connections)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No registry server answers
          description: Nobody can register, and nobody finds services. Do the servers run, and can Prometheus reach them?
      - alert: RollcallNoLeader
        expr: max by (job) (consul_server_isLeader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The registry has no leader
          description: Nothing can be written, and reads must take an old state. Are a majority of the servers up, and does port 8300 connect them?
      - alert: RollcallTwoClusters
        expr: sum by (job) (consul_server_isLeader) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The registry has become {{ $value }} clusters
          description: Clients of one do not find what is registered at another. A server has begun anew, after it lost its data for example. Stop it, empty its data directory, and let it join the others.
      - alert: RollcallNoFaultTolerance
        expr: max by (job) (consul_autopilot_failure_tolerance) == 0 and on (job) max by (job) (consul_members_servers) > 1 and on (job) max by (job) (consul_server_isLeader) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The next failure of a registry server stops all writes
          description: Fewer servers vote and are healthy than there should be; see "rollcall operator autopilot state".
      - alert: RollcallLeaderChanges
        expr: sum by (job) (increase(consul_raft_state_leader[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: The registry's leader changes again and again
          description: Disks or the network between the servers stall for longer than an election timeout. See performance.raft_multiplier.
      - alert: RollcallServerBehind
        expr: (max by (job) (consul_raft_applied_index) - on (job) group_right () consul_raft_applied_index) > 20000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Registry server {{ $labels.instance }} is {{ $value }} log entries behind
          description: It answers reads that take an old state with a very old one. Its disk or processor is too slow, or it cannot reach the leader.
      - alert: RollcallDiskFull
        expr: rollcall_disk_available_bytes < 400e6
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of registry server {{ $labels.instance }} has {{ $value | humanize1024 }}B left
          description: Below 100 to 230 MB the cluster is not settled, and rejects growth if its quorum depends on this server. Make the disk larger, or delete something.
      - alert: RollcallDiskSlow
        expr: rate(rollcall_log_sync_sum[5m]) / rate(rollcall_log_sync_count[5m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of registry server {{ $labels.instance }} takes {{ $value | humanize }} ms to store a write
          description: Each write waits for the disks of a majority of the servers. Give the data directory a disk of its own, or a faster one.
      - alert: RollcallCertificateExpires
        expr: (rollcall_tls_chain_expiry or consul_agent_tls_cert_expiry) < 7 * 86400 and on (job, instance) rollcall_http_connections
        labels: {severity: critical}
        annotations:
          summary: A certificate or CA of registry server {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: New connections fail from then on. The server's log names the certificate. Replace it; no restart is needed.
      - alert: RollcallRevocationListExpired
        expr: rollcall_tls_crl_expiry < 0
        labels: {severity: warning}
        annotations:
          summary: A certificate revocation list of registry server {{ $labels.instance }} has expired
          description: The list still applies, but may lack recent revocations. Install a new one in ca_file.
      - alert: RollcallChecksFlap
        expr: sum by (job) (increase(rollcall_check_status_changes[15m])) > 60
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Checks changed their status {{ $value | humanize }} times in 15 minutes
          description: Services come and go for clients. The servers' logs name the checks ("Check status changed"); a longer timeout or failures_before_critical calms them.
      - alert: RollcallGatewayBehind
        expr: max by (job) (rollcall_gateways_refused + rollcall_gateways_silent) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} gateways do not run the newest routes"
          description: They have refused them, or ceased to report. "rollcall routes gateways" says which, and why.
      - alert: RollcallDnsOverload
        expr: rate(rollcall_dns_shed[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Registry server {{ $labels.instance }} drops DNS queries
          description: More come than it can answer in time. Let resolvers cache (dns_config.service_ttl), or add servers.
      - alert: RollcallSnapshotFails
        expr: increase(rollcall_snapshot_failures[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Registry server {{ $labels.instance }} could not save its scheduled snapshot
          description: Its log says why. Without snapshots there is no backup.
      - alert: RollcallAuditTrail
        expr: increase(rollcall_audit_failed[5m]) > 0 or increase(rollcall_audit_lost[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Registry server {{ $labels.instance }} cannot write its audit trail
          description: Lines wait in memory, and are lost when 4 MiB do. Its log says why.
      - alert: RollcallFileDescriptors
        # What the log, the state and the probes need is kept for them: 4352, or half of a small limit.
        expr: process_open_fds / (process_max_fds - clamp_max(process_max_fds / 2, 4352)) > 0.8 and on (job, instance) rollcall_http_connections
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Registry server {{ $labels.instance }} runs out of file descriptors
          description: Each connection, parked query and running probe takes one. Raise LimitNOFILE.
