# Two alternative Prometheus scrape configurations for Rollcall. Keep one, and give each cluster its own `job_name`.
scrape_configs:
  # A static list of servers. A lost server is reported as down until you remove it from the list.
  - job_name: registry
    metrics_path: /v1/agent/metrics
    params: {format: [prometheus]}
    static_configs:
      - targets: ["10.0.0.1:8500", "10.0.0.2:8500", "10.0.0.3:8500"]
    # With ACLs enabled, send a token that has agent:read:
    # authorization: {credentials_file: /etc/prometheus/rollcall-token}

  # The pods of the Helm chart. With the Prometheus Operator, enable the chart's serviceMonitor instead.
  - job_name: registry-pods
    metrics_path: /v1/agent/metrics
    params: {format: [prometheus]}
    kubernetes_sd_configs: [{role: pod}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], regex: rollcall, action: keep}
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: http, action: keep} # with TLS: https
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
