{{- /*
The servers' keys and tokens are in one Secret, which the chart generates unless credentials.secret names one. A
release that was installed without that Secret keeps running without it, because its pods would reject new keys.
*/}}

{{- define "rollcall.generatedSecretName" }}
{{- include "rollcall.fullname" . }}-credentials
{{- end }}

{{- /* "true" if the servers or their volumes exist, and have never used a Secret with credentials. */}}
{{- define "rollcall.predatesCredentials" }}
{{- $name := include "rollcall.fullname" . }}
{{- $generatedName := include "rollcall.generatedSecretName" . }}
{{- $generated := lookup "v1" "Secret" .Release.Namespace $generatedName }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $used := dig "metadata" "annotations" "rollcall/credentials" "" . }}
{{- if not $used }}true
{{- else if not $generated }}
{{- fail (printf "the servers use the Secret %s, and would reject newly generated keys; restore the Secret %s, or set credentials.secret" $used $generatedName) }}
{{- end }}
{{- else }}
{{- if and (not $generated) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)) }}true{{ end }}
{{- end }}
{{- end }}

{{- /* The name of the Secret with the credentials, or empty if the release has none. */}}
{{- define "rollcall.credentials" }}
{{- if and (include "rollcall.hasServers" .) (dig "enabled" true (.Values.credentials | default dict)) }}
{{- if (.Values.credentials | default dict).secret }}
{{- .Values.credentials.secret }}
{{- else if not (include "rollcall.predatesCredentials" .) }}
{{- include "rollcall.generatedSecretName" . }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The same name if the chart enables ACLs, and otherwise empty. */}}
{{- define "rollcall.tokens" }}
{{- if ne (toString (dig "acl" "enabled" true (.Values.config | default dict))) "false" }}
{{- include "rollcall.credentials" . }}
{{- end }}
{{- end }}

{{- /*
The Secret and key of a workload's token as JSON with "name" and "key", or {}. Arguments: the context, the workload's
value tokenSecret, and its key in the credentials.
*/}}
{{- define "rollcall.token" }}
{{- $tokens := include "rollcall.tokens" (index . 0) }}
{{- if index . 1 }}
{{- toJson (dict "name" (index . 1) "key" "token") }}
{{- else if $tokens }}
{{- toJson (dict "name" $tokens "key" (index . 2)) }}
{{- else }}{}
{{- end }}
{{- end }}

{{- /* The variable with the cluster encryption key. */}}
{{- define "rollcall.encryptVariable" -}}
- name: ROLLCALL_ENCRYPT
  {{- with include "rollcall.credentials" . }}
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: encrypt}}
  {{- else }}
  valueFrom: {secretKeyRef: {name: {{ include "rollcall.fullname" . | quote }}, key: encrypt, optional: true}}
  {{- end }}
{{- end }}

{{- /* The volume for /etc/rollcall/credentials. Arguments: the name of the Secret, and a list of its keys. */}}
{{- define "rollcall.credentialsVolume" -}}
- name: credentials
  secret:
    secretName: {{ index . 0 | quote }}
    defaultMode: 0440
    items:
      {{- range index . 1 }}
      - {key: {{ . }}, path: {{ . }}}
      {{- end }}
{{- end }}
