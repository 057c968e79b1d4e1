{{- $name := include "rollcall.fullname" . }}
{{- $generatedName := include "rollcall.generatedSecretName" . }}
{{- if and (include "rollcall.credentials" .) (not (.Values.credentials | default dict).secret) }}
{{- $data := dig "data" dict (lookup "v1" "Secret" .Release.Namespace $generatedName) }}
{{- if not $data }}
{{- $config := .Values.config | default dict }}
{{- $primary := $config.primary_datacenter | default $config.acl_datacenter }}
{{- $isSecondary := and $primary (ne (lower $primary) (lower (include "rollcall.datacenter" .))) }}
{{- if or $isSecondary $config.retry_join $config.retry_join_wan $config.start_join $config.start_join_wan }}
{{- fail "config names other servers or another primary datacenter, which would reject newly generated keys; set credentials.secret to a Secret with their credentials, or set credentials.enabled=false" }}
{{- end }}
{{- $key := dig "data" "encrypt" "" (lookup "v1" "Secret" .Release.Namespace $name) | b64dec }}
{{- $_ := set $data "encrypt" ($config.encrypt | default $key | default (randBytes 32) | b64enc) }}
{{- $_ := set $data "encrypt-servers" (randBytes 32 | b64enc) }}
{{- $management := dig "acl" "tokens" "initial_management" "" $config | default (dig "acl" "tokens" "master" "" $config) | default $config.acl_master_token }}
{{- $_ := set $data "management-token" ($management | default uuidv4 | b64enc) }}
{{- range list "agent-token" "sync-token" "monitor-token" }}
{{- $_ := set $data . (uuidv4 | b64enc) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $generatedName }}
  labels: {{- include "rollcall.labels" (list . "rollcall-credentials") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep # the volumes also outlast the release, and need these keys
immutable: true # `helm template` cannot read the present keys, and must not replace them
data: {{- toYaml $data | nindent 2 }}
{{- end }}
