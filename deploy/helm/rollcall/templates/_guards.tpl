{{- /* A quantity such as 1Gi, in bytes. The API server rewrites 1.5Gi as 1536Mi. */}}
{{- define "rollcall.bytes" }}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 }}
{{- $_ := merge $units (dict "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 "Pi" 0x4000000000000) }}
{{- mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[a-zA-Z]*$" .)) | ceil | int64 }}
{{- end }}

{{- /* Stops an upgrade that would abandon the servers' volumes, or that the API server would reject halfway. */}}
{{- define "rollcall.checkVolumes" }}
{{- $name := include "rollcall.fullname" . }}
{{- $labels := include "rollcall.labels" (list . "rollcall") }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if eq $labels (toYaml .spec.selector.matchLabels) }}
{{- if ne .metadata.name $name }}
{{- fail (printf "fullnameOverride would rename the servers from %s to %s, and they would start with empty volumes; keep the name, or install a new release and restore a snapshot" .metadata.name $name) }}
{{- end }}
{{- $size := (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- if ne (include "rollcall.bytes" $size) (include "rollcall.bytes" $.Values.storage.size) }}
{{- fail (printf "storage.size is %s, but the StatefulSet %s has %s and cannot change it; follow \"Grow the volumes\" in docs/guides/kubernetes.md" $.Values.storage.size $name $size) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Rejects a setting that a flag of the pod would override. It takes "name", "config" and, for servers, "replicas". */}}
{{- define "rollcall.checkSettings" }}
{{- $fixed := dict "node_name" list "advertise_addr" list "client_addr" (list "0.0.0.0" "::") "data_dir" (list "/var/lib/rollcall") }}
{{- with .replicas }}
{{- $_ := merge $fixed (dict "server" (list "true") "bootstrap_expect" (list (toString .))) }}
{{- end }}
{{- range $key, $value := .config }}
{{- if and (hasKey $fixed $key) (not (kindIs "invalid" $value)) (not (has (toString $value) (get $fixed $key))) }}
{{- fail (printf "%s.%s is %v, but the chart's pods set it with a flag; remove the setting" $.name $key $value) }}
{{- end }}
{{- end }}
{{- end }}
