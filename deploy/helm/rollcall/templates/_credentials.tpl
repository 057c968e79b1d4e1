{{- /*
The servers' keys and tokens are in one Secret, which the chart generates unless credentials.secret names one. A
release that was installed without that Secret keeps running without it, because its pods would reject new keys.
*/}}

{{- define "rollcall.generatedSecretName" }}
{{- include "rollcall.fullname" . }}-credentials
{{- end }}

{{- /*
The name of the Secret that the servers used last, or empty. Their ConfigMap records it, because the StatefulSet is
deleted to grow the volumes.
*/}}
{{- define "rollcall.lastCredentials" }}
{{- dig "metadata" "annotations" "rollcall/credentials" "" (lookup "v1" "ConfigMap" .Release.Namespace (include "rollcall.fullname" .)) }}
{{- end }}

{{- /* "true" if the servers exist, and have never had credentials. It fails if they may have other than the generated ones. */}}
{{- define "rollcall.predatesCredentials" }}
{{- $name := include "rollcall.fullname" . }}
{{- $generatedName := include "rollcall.generatedSecretName" . }}
{{- $generated := lookup "v1" "Secret" .Release.Namespace $generatedName }}
{{- $used := include "rollcall.lastCredentials" . }}
{{- if $used }}
{{- if ne $used $generatedName }}
{{- fail (printf "the servers use the Secret %s, but credentials.secret is empty; set credentials.secret=%s" $used $used) }}
{{- else if not $generated }}
{{- fail (printf "the servers use the Secret %s, and would reject newly generated keys; restore that Secret, or set credentials.secret" $used) }}
{{- end }}
{{- else if lookup "v1" "ConfigMap" .Release.Namespace $name }}true
{{- else if and (not $generated) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)) }}
{{- fail (printf "the volume claim data-%s-0 exists, but the Secret %s does not; set credentials.secret to a Secret with the credentials of that data, or set credentials.enabled=false if it has none" $name $generatedName) }}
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
