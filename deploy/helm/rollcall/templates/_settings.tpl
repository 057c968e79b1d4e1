{{- /*
Each revision of a pod template has its own settings, so a container that restarts during a faulty update reads the
settings that its pod started with. The chart's settings are the pod's annotation rollcall/settings. The user's
settings can include tokens, so they are in a Secret whose name has their hash. The name +defaults.json sorts before
every key that a Secret can have, so the user's files take precedence.

These templates take a dictionary: the context as "root", and the workload's "name", "labels", "config" and
"configSecret".
*/}}

{{- define "rollcall.settingsSecretName" }}
{{- printf "%s-config-%s" .name (toJson .config | sha256sum | trunc 10) }}
{{- end }}

{{- define "rollcall.settingsVolume" -}}
- name: config
  projected:
    defaultMode: 0440
    sources:
      - downwardAPI:
          items:
            - {path: +defaults.json, fieldRef: {fieldPath: "metadata.annotations['rollcall/settings']"}}
      {{- if .config }}
      - secret: {name: {{ include "rollcall.settingsSecretName" . }}}
      {{- end }}
      {{- with .configSecret }}
      - secret: {name: {{ quote . }}}
      {{- end }}
{{- end }}

{{- /* A JSON object whose keys are the names of the Secrets that running pods mount as their settings. */}}
{{- define "rollcall.mountedSettings" }}
{{- $mounted := dict }}
{{- range (lookup "v1" "Pod" .root.Release.Namespace "").items }}
{{- if eq (toJson $.labels) (toJson (pick (.metadata.labels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance")) }}
{{- range .spec.volumes }}
{{- if eq .name "config" }}
{{- range (dig "projected" "sources" list .) }}
{{- with .secret }}{{ $_ := set $mounted .name true }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $mounted }}
{{- end }}

{{- /* The Secret of this revision, and the release's earlier ones that pods still mount. The next upgrade deletes those. */}}
{{- define "rollcall.settingsSecrets" }}
{{- $secrets := dict }}
{{- range $name, $_ := include "rollcall.mountedSettings" . | fromJson }}
{{- $secret := lookup "v1" "Secret" $.root.Release.Namespace $name | default dict }}
{{- /* A Secret of configSecret lacks the workload's labels. It can belong to a parent chart. */}}
{{- $labels := pick (dig "metadata" "labels" dict $secret) "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
{{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" "" $secret }}
{{- if and (eq (toJson $.labels) (toJson $labels)) (eq $owner $.root.Release.Name) }}
{{- $files := dict }}
{{- range $file, $content := $secret.data }}
{{- $_ := set $files $file (b64dec $content) }}
{{- end }}
{{- $_ := set $secrets $name $files }}
{{- end }}
{{- end }}
{{- if .config }}
{{- $_ := set $secrets (include "rollcall.settingsSecretName" .) (dict "values.json" (print (toPrettyJson .config) "\n")) }}
{{- end }}
{{- range $name, $files := $secrets }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- toYaml $.labels | nindent 4 }}
stringData: {{- toYaml $files | nindent 2 }}
{{- end }}
{{- end }}
