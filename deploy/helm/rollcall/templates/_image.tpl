{{- /* The quoted image reference. */}}
{{- define "rollcall.image" }}
{{- /* A number from a values file is a float, which toString would print as 2.0261225e+07. */}}
{{- $tag := .Values.image.tag }}
{{- if not (or (kindIs "string" $tag) (kindIs "invalid" $tag)) }}
{{- $tag = toJson $tag }}
{{- end }}
{{- printf "%s:%s" .Values.image.repository (default .Chart.AppVersion $tag) | quote }}
{{- end }}
