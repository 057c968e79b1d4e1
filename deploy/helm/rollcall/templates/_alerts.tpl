{{- /* Adds label matchers to every metric in a PromQL expression. Arguments: the expression and the matchers. */}}
{{- define "rollcall.restrictExpression" }}
{{- $metric := `\b(up|ALERTS|(?:rollcall|consul|process|kube)[_:][\w:]+)` }}
{{- /* Give each metric braces first. A name before "=" is a label. */}}
{{- $braced := regexReplaceAll (print $metric `([^\w:={]|$)`) (index . 0) "${1}{}${2}" }}
{{- regexReplaceAll (print $metric `\{`) $braced (print "${1}{" (index . 1) ",") | replace ",}" "}" }}
{{- end }}

{{- /* The rules of alerts.yaml, restricted to this release, so that two releases do not evaluate each other's series.
The labels of the servers are known only if the chart's ServiceMonitor scrapes them. */}}
{{- define "rollcall.alerts" }}
{{- $spec := .Files.Get "alerts.yaml" | fromYaml }}
{{- $scraped := and (.Values.serviceMonitor | default dict).enabled (include "rollcall.hasServers" .) }}
{{- $namespace := printf "namespace=%q" .Release.Namespace }}
{{- range $group := $spec.groups }}
{{- range $rule := $group.rules }}
{{- $name := $rule.alert | default $rule.record }}
{{- $expr := trim $rule.expr }}
{{- $matchers := "" }}
{{- if eq $name "RollcallBackupJobFails" }}
{{- $expr = regexReplaceAll `\{cronjob=~"[^"]*"\}` $expr "" }}
{{- $matchers = printf "%s,cronjob=%q" $namespace (include "rollcall.backupName" $) }}
{{- else if and $scraped (has $name (list "RollcallClientDisconnected" "RollcallClientUnsynced")) }}
{{- /* Another job scrapes the client agents, which can also run outside Kubernetes. */}}
{{- $matchers = printf `namespace=~"%s|"` $.Release.Namespace }}
{{- $_ := set $rule.labels "namespace" $.Release.Namespace }}
{{- else if $scraped }}
{{- $matchers = printf `%s,job=~"%s(-services)?"` $namespace (include "rollcall.fullname" $) }}
{{- if eq $name "rollcall:cluster" }}
{{- /* Uninstalling the release removes these rules, so a cluster without pods is down and not retired. */}}
{{- $expr = print $expr " or last_over_time(rollcall:cluster[1d])" }}
{{- end }}
{{- end }}
{{- if $matchers }}
{{- $_ := set $rule "expr" (include "rollcall.restrictExpression" (list $expr $matchers)) }}
{{- end }}
{{- end }}
{{- end }}
{{- toYaml $spec }}
{{- end }}
