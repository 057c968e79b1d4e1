{{- $labels := include "rollcall.labels" (list . "rollcall") | fromYaml }}
{{- $name := include "rollcall.fullname" . }}
{{- $plain := not (include "rollcall.httpsOnly" .) }}
{{- with .Values.serviceMonitor }}
{{- if and .enabled (include "rollcall.hasServers" $) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml (merge (dict) $labels (.labels | default dict)) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- toYaml $labels | nindent 6 }}
  endpoints:
    {{- $monitor := . }}
    {{- range $services := ternary (list false true) (list false) (.services | default false) }}
    - port: {{ ternary "http" "https" $plain }}
      {{- if $services }}
      path: /v1/x/metrics/services
      {{- else }}
      path: /v1/agent/metrics
      params: {format: [prometheus]}
      {{- end }}
      interval: {{ $monitor.interval }}
      {{- if not $plain }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ quote $.Values.tls.secret }}, key: ca.crt}}
        serverName: server.{{ include "rollcall.datacenter" $ }}.consul
        {{- with ($.Values.api | default dict).clientSecret }}
        cert: {secret: {name: {{ quote . }}, key: tls.crt}}
        keySecret: {name: {{ quote . }}, key: tls.key}
        {{- end }}
      {{- end }}
      {{- with include "rollcall.token" (list $ $monitor.tokenSecret "monitor-token") | fromJson }}
      authorization: {credentials: {name: {{ quote .name }}, key: {{ .key }}}}
      {{- end }}
      relabelings: # a pod's name is stable, but its address is not
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        {{- if $services }}
        # In the servers' job, a failed scrape would look like a failed server.
        - {sourceLabels: [job], targetLabel: job, replacement: "$1-services"}
        - {targetLabel: rollcall_scrape, replacement: services}
        {{- end }}
    {{- end }}
{{- end }}
{{- end }}
{{- if (.Values.alerts | default dict).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml (merge (dict) $labels (.Values.alerts.labels | default dict)) | nindent 4 }}
spec: {{- include "rollcall.alerts" . | nindent 2 }}
{{- end }}
