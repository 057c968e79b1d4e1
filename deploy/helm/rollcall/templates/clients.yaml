{{- /* `helm upgrade --reuse-values` passes the previous release's values, which can lack `client`. */}}
{{- $client := .Values.client | default dict }}
{{- if $client.enabled }}
{{- $fullname := include "rollcall.fullname" . }}
{{- $name := printf "%s-client" $fullname }}
{{- $hasServers := include "rollcall.hasServers" . }}
{{- /* Another name keeps these pods out of the servers' Services. */}}
{{- $labels := include "rollcall.labels" (list . "rollcall-client") | fromYaml }}
{{- $userConfig := $client.config | default dict }}
{{- include "rollcall.checkSettings" (dict "name" "client.config" "config" $userConfig) }}
{{- $settings := dict "root" . "name" $name "labels" $labels "config" $userConfig "configSecret" $client.configSecret }}
{{- $ownZone := or (dig "locality" "zone" "" $userConfig) (dig "node_meta" "zone" "" $userConfig) }}
{{- if not (or $hasServers $userConfig.retry_join $client.configSecret) }}
{{- fail "client.config.retry_join is required with servers.enabled=false; set it to the addresses of the servers" }}
{{- end }}
{{- $config := dict "log_json" true "datacenter" (include "rollcall.datacenter" .) }}
{{- /* A replaced pod can take longer than a restart. Its node then turns critical, but is not removed. */}}
{{- $_ := set $config "leave_on_terminate" false }}
{{- $_ := set $config "advertise_reconnect_timeout" "1h" }}
{{- $tokens := include "rollcall.tokens" . }}
{{- $tls := and .Values.tls.secret (ne (.Values.tls.servers | default "require") "accept") }}
{{- if not $hasServers }}
{{- $tls = $client.caSecret }}
{{- end }}
{{- if $tls }}
{{- $_ := required "client.caSecret is required with tls.secret, because the servers' key must not reach the other nodes" $client.caSecret }}
{{- $rpc := dict "ca_file" "/etc/rollcall/tls/ca.crt" "verify_outgoing" true "verify_server_hostname" true }}
{{- $_ := set $config "tls" (dict "internal_rpc" $rpc) }}
{{- $_ := set $config "auto_encrypt" (dict "tls" true) }}
{{- end }}
{{- $xds := include "rollcall.xdsPorts" $client.xds | fromYaml }}
{{- if and $xds.xds_tls (not $tls) }}
{{- fail "client.xds.tls requires an automatic certificate; enable TLS at the servers and set client.caSecret, or use client.xds.plain" }}
{{- end }}
{{- with $xds }}
{{- $_ := set $config "ports" . }}
{{- end }}
{{- include "rollcall.settingsSecrets" $settings }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- toYaml $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8500"
        prometheus.io/path: /v1/agent/metrics
        prometheus.io/param_format: prometheus
        rollcall/settings: |
          {{- toPrettyJson $config | nindent 10 }}
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext: {{- include "rollcall.podSecurityContext" . | nindent 8 }}
      {{- with $client.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $client.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $client.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      initContainers:
        - name: data-owner # the kubelet creates a host directory for root
          image: {{ include "rollcall.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [chown, "8500:8500", /var/lib/rollcall]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN]}
          resources: {{- toYaml ($client.resources | default dict) | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/rollcall}
      containers:
        - name: rollcall
          image: {{ include "rollcall.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - agent
            - -node=$(NODE_NAME)
            - -advertise=$(HOST_IP)
            - -client=0.0.0.0
            - -data-dir=/var/lib/rollcall
            - -config-dir=/etc/rollcall.d
            {{- if $hasServers }}
            - -retry-join={{ $fullname }}-servers
            {{- end }}
            {{- if $tokens }}
            - -default=acl.tokens.agent=@/etc/rollcall/credentials/agent-token
            - -default=acl.tokens.dns=@/etc/rollcall/credentials/agent-token
            {{- end }}
            {{- if not $ownZone }}
            - -hcl=locality { zone = "$(NODE_ZONE)" }
            {{- end }}
            {{- if $xds.xds_tls }}
            - -hcl=auto_encrypt { ip_san = ["$(HOST_IP)"] } # the address that pods verify
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: NODE_ZONE # Kubernetes 1.35 and later copy this label from the node to the pod
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            {{- include "rollcall.encryptVariable" . | nindent 12 }}
          ports:
            - {name: http, containerPort: 8500, hostPort: 8500}
            - {name: dns, containerPort: 8600, hostPort: 8600, protocol: UDP}
            - {name: dns-tcp, containerPort: 8600, hostPort: 8600}
            {{- range $key, $port := $xds }}
            - {name: {{ kebabcase $key }}, containerPort: {{ $port }}, hostPort: {{ $port }}}
            {{- end }}
          # An agent stays ready while the servers are down, because it serves its cache.
          readinessProbe:
            httpGet: {path: /v1/status/ready, port: http}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /v1/agent/version, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext: {{- include "rollcall.containerSecurityContext" . | nindent 12 }}
          resources: {{- toYaml ($client.resources | default dict) | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/rollcall}
            - {name: config, mountPath: /etc/rollcall.d, readOnly: true}
            {{- if $tokens }}
            - {name: credentials, mountPath: /etc/rollcall/credentials, readOnly: true}
            {{- end }}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/rollcall/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          hostPath:
            path: {{ $client.dataPath | default "/var/lib/rollcall-agent" | quote }}
            type: DirectoryOrCreate
        {{- include "rollcall.settingsVolume" $settings | nindent 8 }}
        {{- with $tokens }}
        {{- include "rollcall.credentialsVolume" (list . (list "agent-token")) | nindent 8 }}
        {{- end }}
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ quote $client.caSecret }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
{{- end }}
