{{- if include "rollcall.hasServers" . }}
{{- include "rollcall.checkVolumes" . }}
{{- include "rollcall.checkSettings" (dict "name" "config" "config" .Values.config "replicas" .Values.replicas) }}
{{- $labels := include "rollcall.labels" (list . "rollcall") | fromYaml }}
{{- $name := include "rollcall.fullname" . }}
{{- $settings := dict "root" . "name" $name "labels" $labels "config" .Values.config "configSecret" .Values.configSecret }}
{{- $mutualTLS := include "rollcall.requiresClientCertificate" . }}
{{- $http := dict "name" "http" "port" 8500 "scheme" "HTTP" }}
{{- $config := dict "log_json" true "datacenter" .Values.datacenter }}
{{- /* A stopping pod serves requests until the Service has removed it. A pod that does not return was scaled down. */}}
{{- $_ := set $config "performance" (dict "leave_drain_time" "5s") }}
{{- $_ := set $config "leave_after_terminate" true }}
{{- $credentials := include "rollcall.credentials" . }}
{{- if and $credentials (include "rollcall.hasOldImage" .) }}
{{- fail (printf "image.tag is %v, but the credentials need 0.5.0 or later; use a newer image, or set credentials.enabled=false" .Values.image.tag) }}
{{- end }}
{{- if not (or $credentials (include "rollcall.hasOldImage" .)) }}
{{- /* Servers with ACLs and no key would refuse new pods. An old image admits them, and rejects this setting. */}}
{{- $_ := set $config "allow_unauthenticated_peers" true }}
{{- end }}
{{- /* The settings that are read from the credentials, with their keys. */}}
{{- $secretSettings := ternary dict (dict "encrypt_servers" "encrypt-servers") (empty $credentials) }}
{{- if include "rollcall.tokens" . }}
{{- $_ := set $config "acl" (dict "enabled" true "default_policy" "deny") }}
{{- $_ := set $secretSettings "acl.tokens.initial_management" "management-token" }}
{{- /* DNS only reads names, so this token grants it no more than builtin/dns. */}}
{{- $_ := set $secretSettings "acl.tokens.dns" "management-token" }}
{{- end }}
{{- /* `helm upgrade --reuse-values` passes the previous release's values, which can lack newer keys. */}}
{{- $tls := merge (dict) .Values.tls (dict "servers" "require" "http" false) }}
{{- $service := .Values.service | default dict }}
{{- $budget := .Values.podDisruptionBudget | default (dict "enabled" true "maxUnavailable" 1) }}
{{- if .Values.tls.secret }}
{{- if not $tls.http }}
{{- $http = dict "name" "https" "port" 8501 "scheme" "HTTPS" }}
{{- end }}
{{- $files := dict "ca_file" "/etc/rollcall/tls/ca.crt" "cert_file" "/etc/rollcall/tls/tls.crt" "key_file" "/etc/rollcall/tls/tls.key" }}
{{- $all := eq $tls.servers "require" }}
{{- $servers := dict "verify_incoming" $all "verify_outgoing" (ne $tls.servers "accept") "verify_server_hostname" $all }}
{{- $_ := set $config "ports" (dict "http" (ternary 8500 -1 $tls.http) "https" 8501) }}
{{- $_ := set $config "tls" (dict "defaults" $files "internal_rpc" $servers) }}
{{- if (.Values.client | default dict).enabled }}
{{- $_ := set $config "auto_encrypt" (dict "allow_tls" true) }}
{{- end }}
{{- end }}
{{- $xds := include "rollcall.xdsPorts" .Values.xds | fromYaml }}
{{- if and $xds.xds_tls (not .Values.tls.secret) }}
{{- fail "xds.tls requires a certificate; set tls.secret, or use xds.plain" }}
{{- end }}
{{- with $xds }}
{{- $_ := merge $config (dict "ports" .) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
  {{- with $credentials | default (include "rollcall.lastCredentials" .) }}
  annotations:
    rollcall/credentials: {{ quote . }}
  {{- end }}
data:
  # The number of servers that bootstrap the cluster. It is kept here so that scaling does not restart the pods.
  servers: {{ .Values.replicas | quote }}
{{- include "rollcall.settingsSecrets" $settings }}
---
# The Service for clients: HTTP, and DNS on the standard port.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with omit $service "annotations" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector: {{- toYaml $labels | nindent 4 }}
  ports:
    - {name: {{ $http.name }}, port: {{ $http.port }}, targetPort: {{ $http.name }}}
    {{- if and $tls.secret $tls.http }}
    - {name: https, port: 8501, targetPort: https}
    {{- end }}
    - {name: dns, port: 53, targetPort: dns, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
    {{- /* The fallback Service lacks these ports, because a server without a leader serves no xDS. */}}
    {{- range $key, $port := $xds }}
    - {name: {{ kebabcase $key }}, port: {{ $port }}, targetPort: {{ kebabcase $key }}}
    {{- end }}
---
# All pods, ready or not: a second address for DNS and stale reads when quorum is lost.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-fallback
  # Another name keeps the ServiceMonitor from scraping each pod twice.
  labels: {{- include "rollcall.labels" (list . "rollcall-fallback") | nindent 4 }}
spec:
  {{- with (.Values.fallbackService | default dict).clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  publishNotReadyAddresses: true
  {{- with pick $service "ipFamilyPolicy" "ipFamilies" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector: {{- toYaml $labels | nindent 4 }}
  ports:
    - {name: {{ $http.name }}, port: {{ $http.port }}, targetPort: {{ $http.name }}}
    {{- if and $tls.secret $tls.http }}
    - {name: https, port: 8501, targetPort: https}
    {{- end }}
    - {name: dns, port: 53, targetPort: dns, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
---
# The servers find each other through this headless Service, even before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-servers
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  {{- with pick $service "ipFamilyPolicy" "ipFamilies" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector: {{- toYaml $labels | nindent 4 }}
  ports:
    - {name: server, port: 8300, targetPort: server}
{{- if $budget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  maxUnavailable: {{ $budget.maxUnavailable }}
  selector:
    matchLabels: {{- toYaml $labels | nindent 6 }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-servers
  podManagementPolicy: Parallel # the pods must start together to form a quorum
  selector:
    matchLabels: {{- toYaml $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml (merge (dict) $labels (.Values.podLabels | default dict)) | nindent 8 }}
      {{- $annotations := dict "prometheus.io/scrape" "true" "prometheus.io/port" (toString $http.port) }}
      {{- $_ := set $annotations "prometheus.io/path" "/v1/agent/metrics" }}
      {{- $_ := set $annotations "prometheus.io/param_format" "prometheus" }}
      {{- if eq $http.scheme "HTTPS" }}
      {{- $_ := set $annotations "prometheus.io/scheme" "https" }}
      {{- end }}
      {{- range $key, $value := .Values.podAnnotations }}
      {{- $_ := set $annotations $key $value }}
      {{- end }}
      annotations: {{- toYaml (omit $annotations "rollcall/settings") | nindent 8 }}
        # The server's settings. See "Settings for clients" in docs/guides/kubernetes.md.
        rollcall/settings: |
          {{- toPrettyJson $config | nindent 10 }}
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext: {{- include "rollcall.podSecurityContext" . | nindent 8 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- else }}
      affinity:
        podAntiAffinity: # a node failure should affect only one server
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- toYaml $labels | nindent 20 }}
      {{- end }}
      {{- with .Values.topologySpread }}
      topologySpreadConstraints: # a zone failure should not cause a loss of quorum
        {{- range . }}
        - topologyKey: {{ quote .topologyKey }}
          maxSkew: {{ .maxSkew | default 1 }}
          whenUnsatisfiable: {{ .whenUnsatisfiable | default "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{- toYaml $labels | nindent 14 }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: rollcall
          image: {{ include "rollcall.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - agent
            - -server
            - -bootstrap-expect=$(SERVERS)
            {{- if include "rollcall.hasOldImage" . }}
            - -bootstrap-strict # a new pod never starts a second cluster
            {{- end }}
            - -node=$(POD_NAME)
            - -advertise=$(POD_IP)
            {{- if contains "DualStack" ($service.ipFamilyPolicy | default "") }}
            - "-client=::" # IPv4 and IPv6
            {{- else }}
            - -client=0.0.0.0 # in an IPv6 pod, this also listens on ::
            {{- end }}
            - -data-dir=/var/lib/rollcall
            - -config-dir=/etc/rollcall.d
            - -retry-join={{ $name }}-0.{{ $name }}-servers
            - -retry-join={{ $name }}-servers # resolves to all pods
            {{- range $setting, $key := $secretSettings }}
            - -default={{ $setting }}=@/etc/rollcall/credentials/{{ $key }}
            {{- end }}
          env:
            {{- /* A variable in the value `env` replaces the chart's, because server-side apply rejects a repeated name. */}}
            {{- $replaced := dict }}
            {{- range .Values.env }}
            {{- $_ := set $replaced (toString .name) true }}
            {{- end }}
            {{- if not $replaced.POD_NAME }}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- end }}
            {{- if not $replaced.POD_IP }}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- end }}
            {{- if not $replaced.SERVERS }}
            - name: SERVERS
              valueFrom: {configMapKeyRef: {name: {{ quote $name }}, key: servers}}
            {{- end }}
            {{- if not $replaced.ROLLCALL_ENCRYPT }}
            {{- include "rollcall.encryptVariable" . | nindent 12 }}
            {{- end }}
            {{- if eq $http.scheme "HTTPS" }}
            # These variables configure the `rollcall` command inside the container.
            {{- if not $replaced.ROLLCALL_HTTP_ADDR }}
            - {name: ROLLCALL_HTTP_ADDR, value: "https://127.0.0.1:8501"}
            {{- end }}
            {{- if not $replaced.CONSUL_CACERT }}
            - {name: CONSUL_CACERT, value: /etc/rollcall/tls/ca.crt}
            {{- end }}
            {{- if not $replaced.CONSUL_TLS_SERVER_NAME }}
            - {name: CONSUL_TLS_SERVER_NAME, value: server.{{ include "rollcall.datacenter" . }}.consul}
            {{- end }}
            {{- end }}
            {{- if and $mutualTLS (not $replaced.CONSUL_CLIENT_CERT) }}
            - {name: CONSUL_CLIENT_CERT, value: /etc/rollcall/tls/tls.crt}
            {{- end }}
            {{- if and $mutualTLS (not $replaced.CONSUL_CLIENT_KEY) }}
            - {name: CONSUL_CLIENT_KEY, value: /etc/rollcall/tls/tls.key}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: {{ $http.name }}, containerPort: {{ $http.port }}}
            {{- if and $tls.secret $tls.http }}
            - {name: https, containerPort: 8501}
            {{- end }}
            - {name: dns, containerPort: 8600, protocol: UDP}
            - {name: dns-tcp, containerPort: 8600}
            - {name: server, containerPort: 8300}
            {{- range $key, $port := $xds }}
            - {name: {{ kebabcase $key }}, containerPort: {{ $port }}}
            {{- end }}
          {{- $ready := printf `httpGet: {path: "/v1/status/ready?prefer-leader", port: %s, scheme: %s}` $http.name $http.scheme }}
          {{- $alive := printf "httpGet: {path: /v1/status/leader, port: %s, scheme: %s}" $http.name $http.scheme }}
          {{- if $mutualTLS }}
          {{- /* The kubelet cannot present a client certificate. */}}
          {{- $ready = "exec: {command: [rollcall, ready, -prefer-leader]}" }}
          {{- $alive = "exec: {command: [rollcall, catalog, datacenters]}" }}
          {{- end }}
          # A pod becomes ready when it has joined and the cluster can tolerate the next restart, so a bad
          # update stops at the first pod. A partitioned pod is not ready. A pod that knows that no server
          # has a leader stays ready, because it still serves stale reads.
          readinessProbe:
            {{ $ready }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # The port stays closed while a restored state is verified. This allows an hour for it.
          startupProbe:
            {{ $alive }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            {{ $alive }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext: {{- include "rollcall.containerSecurityContext" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/rollcall}
            - {name: config, mountPath: /etc/rollcall.d, readOnly: true}
            {{- if $credentials }}
            - {name: credentials, mountPath: /etc/rollcall/credentials, readOnly: true}
            {{- end }}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /etc/rollcall/tls, readOnly: true}
            {{- end }}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- include "rollcall.settingsVolume" $settings | nindent 8 }}
        {{- with $credentials }}
        {{- include "rollcall.credentialsVolume" (list . (values $secretSettings | uniq | sortAlpha)) | nindent 8 }}
        {{- end }}
        {{- if .Values.tls.secret }}
        - name: tls
          secret: {secretName: {{ quote .Values.tls.secret }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
{{- end }}
