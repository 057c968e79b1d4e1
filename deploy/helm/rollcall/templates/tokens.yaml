{{- /* The rules of each token that a workload reads from the credentials, by its key without "-token". */}}
{{- $rules := dict }}
{{- $lookups := `service_prefix "" { policy = "read" }` }}
{{- if (.Values.client | default dict).enabled }}
{{- $_ := set $rules "agent" (list $lookups `node_prefix "" { policy = "write" }` `query_prefix "" { policy = "read" }`) }}
{{- end }}
{{- $sync := .Values.sync | default dict }}
{{- if and $sync.enabled (not $sync.tokenSecret) }}
{{- $node := printf `node "k8s-%s" { policy = "write" }` $sync.cluster }}
{{- $keys := printf `key_prefix "rollcall/kubernetes/%s/" { policy = "write" }` $sync.cluster }}
{{- $_ := set $rules "sync" (list $node $keys `service_prefix "" { policy = "write" }` `session_prefix "" { policy = "write" }`) }}
{{- end }}
{{- $monitor := .Values.serviceMonitor | default dict }}
{{- if and $monitor.enabled (not $monitor.tokenSecret) }}
{{- $_ := set $rules "monitor" (list $lookups `node_prefix "" { policy = "read" }` `agent_prefix "" { policy = "read" }`) }}
{{- end }}
{{- $secret := include "rollcall.tokens" . }}
{{- if and $secret $rules }}
{{- $labels := include "rollcall.labels" (list . "rollcall-tokens") }}
{{- $pod := include "rollcall.tokensPod" (dict "root" . "secret" $secret "rules" $rules) }}
# Creates the workloads' tokens. It is no hook, because `helm --wait` would first wait for those workloads.
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A Job cannot be changed, so each version has its own name. */}}
  name: {{ include "rollcall.fullname" . | trunc 45 | trimSuffix "-" }}-tokens-{{ sha256sum $pod | trunc 10 }}
  labels: {{- $labels | nindent 4 }}
spec:
  activeDeadlineSeconds: 86400
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec: {{- $pod | nindent 6 }}
{{- end }}

{{- /* The Job's pod. It takes a dictionary with the context as "root", "secret" and "rules". */}}
{{- define "rollcall.tokensPod" }}
{{- $root := .root }}
{{- $management := dict "name" .secret "key" "management-token" }}
{{- $keys := list -}}
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- include "rollcall.podSecurityContext" $root | nindent 2 }}
{{- range $field, $value := pick $root.Values "nodeSelector" "tolerations" }}
{{- with $value }}
{{ $field }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- with $root.Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
containers:
  - name: tokens
    image: {{ include "rollcall.image" $root }}
    imagePullPolicy: {{ $root.Values.image.pullPolicy }}
    command:
      - sh
      - -ec
      - |
        exec >/dev/null # the commands print secrets
        status=0
        # Each secret has its own policy, whose description records that the token was created.
        create() {
            file=/etc/rollcall/credentials/$1-token mark="Its token was created"
            policy={{ include "rollcall.fullname" $root }}-$1-`tr -d '\r\n' <"$file" | sha256sum | cut -c1-10`
            current=`rollcall acl policy update -name="$policy" -rules="$2" 2>/dev/null ||
                rollcall acl policy create -name="$policy" -rules="$2"`
            if ! rollcall acl token read -self -token-file="$file" 2>&1; then
                if echo "$current" | grep -q "$mark"; then
                    echo "$1-token was deleted, and is not created again; replace it in the Secret {{ .secret }}" >&2
                    status=1
                    return
                fi
                rollcall acl token create -description="$policy" -policy-name="$policy" -secret="`cat "$file"`"
            fi
            rollcall acl policy update -name="$policy" -description="$mark"
        }
        until rollcall acl token read -self; do sleep 2; done
        {{- range $name, $rules := .rules }}
        {{- $keys = append $keys (print $name "-token") }}
        create {{ $name }} '{{ join " " $rules }}'
        {{- end }}
        exit $status
    env: {{- include "rollcall.apiEnv" (list $root $management) | nindent 6 }}
    securityContext: {{- include "rollcall.containerSecurityContext" $root | nindent 6 }}
    resources:
      requests: {cpu: 10m, memory: 32Mi}
      limits: {memory: 128Mi}
    volumeMounts:
      - {name: api, mountPath: /etc/rollcall/api, readOnly: true}
      - {name: credentials, mountPath: /etc/rollcall/credentials, readOnly: true}
volumes:
  {{- include "rollcall.apiVolume" (list $root $management) | nindent 2 }}
  {{- include "rollcall.credentialsVolume" (list .secret $keys) | nindent 2 }}
{{- end }}
