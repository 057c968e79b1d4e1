{{- /* `helm upgrade --reuse-values` passes the previous release's values, which can lack `sync`. */}}
{{- $sync := .Values.sync | default dict }}
{{- if $sync.enabled }}
{{- $cluster := required "sync.cluster is required with sync.enabled; set it to a name that no other Kubernetes cluster uses" $sync.cluster }}
{{- $name := printf "%s-sync" (include "rollcall.fullname" .) }}
{{- $role := printf "%s:%s" $name .Release.Namespace }}
{{- $labels := include "rollcall.labels" (list . "rollcall-sync") }}
{{- $token := include "rollcall.token" (list . $sync.tokenSecret "sync-token") | fromJson }}
{{- $resources := dict "requests" (dict "cpu" "10m" "memory" "32Mi") "limits" (dict "memory" "256Mi") }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
{{- $nodePorts := dig "nodePorts" true $sync }}
{{- if and $sync.namespaceRoles (not $sync.namespaces) }}
{{- fail "sync.namespaces is required with sync.namespaceRoles; set it to the namespaces that get a Role" }}
{{- end }}
{{- /* Each scope gets a role and a binding. The empty scope is the cluster. */}}
{{- $scopes := list "" }}
{{- if $sync.namespaceRoles }}
{{- $scopes = concat (ternary $scopes list $nodePorts) (uniq $sync.namespaces) }}
{{- end }}
{{- range $namespace := $scopes }}
{{- $kind := ternary "ClusterRole" "Role" (empty $namespace) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $role }}
  {{- with $namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- $labels | nindent 4 }}
rules:
  {{- if or $namespace (not $sync.namespaceRoles) }}
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  {{- end }}
  {{- if not $namespace }}
  {{- if $nodePorts }}
  - {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
  {{- end }}
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $role }}
  {{- with $namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ quote $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: 2 # one active process and one standby
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      securityContext: {{- include "rollcall.podSecurityContext" . | nindent 8 }}
      {{- with $sync.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $sync.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $sync.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints: # a node failure should affect only one process
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
      containers:
        - name: sync
          image: {{ include "rollcall.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - kubernetes
            - sync
            - -cluster={{ $cluster }}
            {{- if $sync.all }}
            - -all
            {{- end }}
            {{- range $sync.namespaces }}
            - -namespace={{ . }}
            {{- end }}
            {{- if $sync.omitNamespace }}
            - -omit-namespace
            {{- end }}
            {{- with $sync.tag }}
            - {{ print "-tag=" . | quote }}
            {{- end }}
            {{- with $sync.expireAfter }}
            - -expire-after={{ . }}
            {{- end }}
          env: {{- include "rollcall.apiEnv" (list . $token) | nindent 12 }}
          # A later outage of Kubernetes or Rollcall must not restart the pod, so there is no other probe.
          startupProbe:
            exec: {command: [rollcall, kubernetes, status, -cluster={{ $cluster }}, -ready]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 900
          securityContext: {{- include "rollcall.containerSecurityContext" . | nindent 12 }}
          resources: {{- toYaml ($sync.resources | default $resources) | nindent 12 }}
          {{- with include "rollcall.apiVolume" (list . $token) }}
          volumeMounts: [{name: api, mountPath: /etc/rollcall/api, readOnly: true}]
      volumes: {{- . | nindent 8 }}
          {{- end }}
{{- end }}
