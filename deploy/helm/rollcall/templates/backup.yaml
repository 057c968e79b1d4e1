{{- /* `helm upgrade --reuse-values` passes the previous release's values, which can lack `backup` and its defaults. */}}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
{{- $upload := $backup.upload | default dict }}
{{- /* Without arguments, an image can print its help and succeed. */}}
{{- if not (and $upload.image (or $upload.args $upload.command)) }}
{{- fail "backup.upload needs an image, and args or a command; see \"Schedule backups\" in docs/guides/kubernetes.md" }}
{{- end }}
{{- $labels := include "rollcall.labels" (list . "rollcall-backup") | fromYaml }}
{{- $resources := $backup.resources | default (dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "memory" "512Mi")) }}
{{- /* A snapshot needs acl:write, so no narrower token exists. */}}
{{- $token := include "rollcall.token" (list . $backup.tokenSecret "management-token") | fromJson }}
{{- $apiVolume := include "rollcall.apiVolume" (list . $token) }}
{{- /* The AWS CLI writes a cache below HOME. */}}
{{- $env := list (dict "name" "HOME" "value" "/tmp") }}
{{- range $upload.env }}
{{- if eq (toString .name) "HOME" }}{{ $env = list }}{{ end }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "rollcall.backupName" . }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | default "0 * * * *" | quote }}
  suspend: {{ $backup.suspend | default false }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ $backup.timeoutSeconds | default 1800 | int64 }} # a stalled Job would block all later ones
      template:
        metadata:
          labels: {{- toYaml (merge (dict) $labels ($backup.podLabels | default dict)) | nindent 12 }}
          {{- with $backup.podAnnotations }}
          annotations: {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never # each attempt is a new pod with an empty directory
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {{- include "rollcall.podSecurityContext" . | nindent 12 }}
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          {{- with $backup.priorityClassName }}
          priorityClassName: {{ quote . }}
          {{- end }}
          {{- with .Values.image.pullSecrets }}
          imagePullSecrets: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $backup.nodeSelector }}
          nodeSelector: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $backup.tolerations }}
          tolerations: {{- toYaml . | nindent 12 }}
          {{- end }}
          # The upload starts only after this container has verified the snapshot and exited with 0.
          initContainers:
            - name: snapshot
              image: {{ include "rollcall.image" . }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              args:
                - snapshot
                - save
                {{- if $backup.history }}
                - -history
                {{- end }}
                - /backup/$(POD_NAME).snap # a unique name that needs no shell, which the minimal image lacks
              env:
                - name: POD_NAME
                  valueFrom: {fieldRef: {fieldPath: metadata.name}}
                {{- include "rollcall.apiEnv" (list . $token) | nindent 16 }}
              securityContext: {{- include "rollcall.containerSecurityContext" . | nindent 16 }}
              resources: {{- toYaml $resources | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                {{- if $apiVolume }}
                - {name: api, mountPath: /etc/rollcall/api, readOnly: true}
                {{- end }}
          containers:
            - name: upload
              {{- toYaml (omit $upload "env" "resources" "volumeMounts") | nindent 14 }}
              env: {{- toYaml (concat $env ($upload.env | default list)) | nindent 16 }}
              securityContext: {{- include "rollcall.containerSecurityContext" . | nindent 16 }}
              resources: {{- toYaml ($upload.resources | default $resources) | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup, readOnly: true}
                - {name: tmp, mountPath: /tmp}
                {{- with $upload.volumeMounts }}
                {{- toYaml . | nindent 16 }}
                {{- end }}
          volumes:
            - {name: backup, emptyDir: {}}
            - {name: tmp, emptyDir: {}}
            {{- with $apiVolume }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with $backup.volumes }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
{{- end }}
