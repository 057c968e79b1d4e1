{{- /*
Templates that the workloads share. Each takes the chart's context, unless its comment names other arguments.
`helm upgrade --reuse-values` passes only the previous release's values, so every newer value needs a default here.
*/}}

{{- /* The name of the StatefulSet and the Service, and the prefix of all other names. */}}
{{- define "rollcall.fullname" }}
{{- $name := .Values.fullnameOverride | default .Release.Name }}
{{- /* A pod's revision label has the StatefulSet's name, 11 further characters, and at most 63 in all. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "the name %q must start with a letter and have at most 52 lowercase letters, digits and dashes; set fullnameOverride" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{- /* The name of the backup CronJob, which may have at most 52 characters. */}}
{{- define "rollcall.backupName" }}
{{- include "rollcall.fullname" . | trunc 45 | trimSuffix "-" }}-backup
{{- end }}

{{- /* The servers' datacenter. Their settings take precedence over the chart's value. */}}
{{- define "rollcall.datacenter" }}
{{- (.Values.config | default dict).datacenter | default .Values.datacenter }}
{{- end }}

{{- /* The labels and selector of a workload. Arguments: the context and a name, such as "rollcall-client". */}}
{{- define "rollcall.labels" }}
{{- toYaml (dict "app.kubernetes.io/name" (index . 1) "app.kubernetes.io/instance" (index . 0).Release.Name) }}
{{- end }}

{{- /* The quoted image reference. */}}
{{- define "rollcall.image" }}
{{- /* A number from a values file is a float, which toString would print as 2.0261225e+07. */}}
{{- $tag := .Values.image.tag }}
{{- if not (or (kindIs "string" $tag) (kindIs "invalid" $tag)) }}
{{- $tag = toJson $tag }}
{{- end }}
{{- printf "%s:%s" .Values.image.repository (default .Chart.AppVersion $tag) | quote }}
{{- end }}

{{- /* "true" if image.tag names a release before 0.5.0. Any other tag is assumed to have the chart's version. */}}
{{- define "rollcall.hasOldImage" }}
{{- if regexMatch `^v?0\.[0-4]($|[^0-9])` (toString .Values.image.tag) }}true{{ end }}
{{- end }}

{{- define "rollcall.podSecurityContext" -}}
runAsNonRoot: true
runAsUser: 8500
runAsGroup: 8500
fsGroup: 8500
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "rollcall.containerSecurityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{- /* "true" if the chart installs servers, and otherwise empty. */}}
{{- define "rollcall.hasServers" }}
{{- if dig "enabled" true (.Values.servers | default dict) }}true{{ end }}
{{- end }}

{{- /* "true" if the chart's servers serve HTTPS and no plain HTTP. */}}
{{- define "rollcall.httpsOnly" }}
{{- if and (include "rollcall.hasServers" .) .Values.tls.secret (not .Values.tls.http) }}true{{ end }}
{{- end }}

{{- /* "true" if the chart's servers accept only clients that present a certificate. */}}
{{- define "rollcall.requiresClientCertificate" }}
{{- $config := .Values.config | default dict }}
{{- $default := dig "tls" "defaults" "verify_incoming" $config.verify_incoming $config }}
{{- $required := dig "tls" "https" "verify_incoming" (or $config.verify_incoming_https $default) $config }}
{{- if and (include "rollcall.httpsOnly" .) $required }}true{{ end }}
{{- end }}

{{- /* The enabled xDS ports, as YAML, by their keys in the setting `ports`. The argument is a value `xds`, or nil. */}}
{{- define "rollcall.xdsPorts" }}
{{- $xds := . | default dict }}
{{- if $xds.plain }}
xds: 8504
{{- end }}
{{- if $xds.tls }}
xds_tls: 8505
{{- end }}
{{- end }}

{{- /* The URL of the servers' HTTP API. */}}
{{- define "rollcall.apiAddress" }}
{{- $address := (.Values.api | default dict).address }}
{{- $host := printf "%s.%s" (include "rollcall.fullname" .) .Release.Namespace }}
{{- if or $address (not (include "rollcall.hasServers" .)) }}
{{- required "api.address is required with servers.enabled=false; set it to the URL of the servers" $address }}
{{- else if include "rollcall.httpsOnly" . }}
{{- printf "https://%s:8501" $host }}
{{- else }}
{{- printf "http://%s:8500" $host }}
{{- end }}
{{- end }}

{{- /*
The URLs that a command tries in turn. The first is the headless Service, which resolves to every server, so that the
command stays with one that responds. After a node is lost, the Service for clients keeps sending connections to its
server for most of a minute.
*/}}
{{- define "rollcall.apiAddresses" }}
{{- $address := include "rollcall.apiAddress" . }}
{{- if not (.Values.api | default dict).address }}
{{- $host := print "://" (include "rollcall.fullname" .) }}
{{- replace $host (print $host "-servers") $address }},
{{- end }}
{{- $address }}
{{- end }}

{{- /* The name of the Secret whose ca.crt verifies the HTTP API, or empty. */}}
{{- define "rollcall.apiCASecret" }}
{{- $own := ternary .Values.tls.secret "" (not (empty (include "rollcall.httpsOnly" .))) }}
{{- (.Values.api | default dict).caSecret | default $own }}
{{- end }}

{{- /*
The variables with which a `rollcall` command in another pod reaches the servers. Arguments: the context, and the
decoded result of rollcall.token.
*/}}
{{- define "rollcall.apiEnv" }}
{{- $token := index . 1 }}
{{- with index . 0 }}
{{- $api := .Values.api | default dict -}}
- {name: ROLLCALL_HTTP_ADDR, value: {{ include "rollcall.apiAddresses" . | quote }}}
{{- if include "rollcall.apiCASecret" . }}
- {name: CONSUL_CACERT, value: /etc/rollcall/api/ca.crt}
{{- end }}
{{- if $api.serverName }}
- {name: CONSUL_TLS_SERVER_NAME, value: {{ quote $api.serverName }}}
{{- else if and (include "rollcall.httpsOnly" .) (not $api.address) }}
- {name: CONSUL_TLS_SERVER_NAME, value: server.{{ include "rollcall.datacenter" . }}.consul}
{{- end }}
{{- if $api.clientSecret }}
- {name: CONSUL_CLIENT_CERT, value: /etc/rollcall/api/tls.crt}
- {name: CONSUL_CLIENT_KEY, value: /etc/rollcall/api/tls.key}
{{- else if include "rollcall.requiresClientCertificate" . }}
{{- fail "api.clientSecret is required, because the servers verify client certificates; set it to a Secret with tls.crt and tls.key" }}
{{- end }}
{{- end }}
{{- if $token }}
- {name: ROLLCALL_HTTP_TOKEN_FILE, value: /etc/rollcall/api/token}
{{- end }}
{{- end }}

{{- /*
The volume with the files of rollcall.apiEnv, or empty. It has the same arguments, and omits the servers' key. Mount
"api" at /etc/rollcall/api without subPath, because the kubelet updates only the mount of a whole volume.
*/}}
{{- define "rollcall.apiVolume" }}
{{- $root := index . 0 }}
{{- $sources := list }}
{{- with include "rollcall.apiCASecret" $root }}
{{- $sources = append $sources (dict "secret" (dict "name" . "items" (list (dict "key" "ca.crt" "path" "ca.crt")))) }}
{{- end }}
{{- with ($root.Values.api | default dict).clientSecret }}
{{- $items := list (dict "key" "tls.crt" "path" "tls.crt") (dict "key" "tls.key" "path" "tls.key") }}
{{- $sources = append $sources (dict "secret" (dict "name" . "items" $items)) }}
{{- end }}
{{- with index . 1 }}
{{- $sources = append $sources (dict "secret" (dict "name" .name "items" (list (dict "key" .key "path" "token")))) }}
{{- end }}
{{- with $sources -}}
- name: api
  projected:
    defaultMode: 0440
    sources: {{- toYaml . | nindent 6 }}
{{- end }}
{{- end }}
