# Two alternative pairs of Prometheus jobs for Rollcall. Keep one pair, and give each cluster its own `job_name`.
# The second job of a pair scrapes the health of the services. The alerts and the dashboard need its label
# `rollcall_scrape`, and its name must be that of the first job followed by `-services`.
scrape_configs:
  # A static list of servers. A lost server is reported as down until you remove it from the list.
  - job_name: registry
    metrics_path: /v1/agent/metrics
    params: {format: [prometheus]}
    static_configs:
      - targets: ["10.0.0.1:8500", "10.0.0.2:8500", "10.0.0.3:8500"]
    # With ACLs enabled, send a token that has agent:read:
    # authorization: {credentials_file: /etc/prometheus/rollcall-token}
  - job_name: registry-services
    metrics_path: /v1/x/metrics/services
    static_configs:
      - targets: ["10.0.0.1:8500", "10.0.0.2:8500", "10.0.0.3:8500"]
        labels: {rollcall_scrape: services}
    # With ACLs enabled, send a token that has service:read and node:read:
    # authorization: {credentials_file: /etc/prometheus/rollcall-token}

  # The pods of the Helm chart. With the Prometheus Operator, enable the chart's serviceMonitor instead.
  # The label `namespace` separates the releases. For several releases in one namespace, copy the pair with
  # other names, and keep one value of __meta_kubernetes_pod_label_app_kubernetes_io_instance in each pair.
  - job_name: registry-pods
    metrics_path: /v1/agent/metrics
    params: {format: [prometheus]}
    kubernetes_sd_configs: [{role: pod}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], regex: rollcall, action: keep}
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: http, action: keep} # with TLS: https
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
  - job_name: registry-pods-services
    metrics_path: /v1/x/metrics/services
    kubernetes_sd_configs: [{role: pod}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], regex: rollcall, action: keep}
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: http, action: keep} # with TLS: https
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {target_label: rollcall_scrape, replacement: services}
