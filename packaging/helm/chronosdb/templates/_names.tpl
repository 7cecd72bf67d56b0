{{- define "chronosdb.name" -}}
{{ .Release.Name }}{{ if not (contains "chronosdb" .Release.Name) }}-chronosdb{{ end }}
{{- end }}

{{/* The host name at which clients bootstrap. */}}
{{- define "chronosdb.host" -}}
{{ include "chronosdb.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The domain of the pods' host names. */}}
{{- define "chronosdb.podDomain" -}}
{{ include "chronosdb.name" . }}-brokers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The name of a Secret. The argument is (list $ KIND). */}}
{{- define "chronosdb.secret" -}}
{{- $root := first . -}}
{{ get $root.Values.security (print (last .) "Secret") | default (print (include "chronosdb.name" $root) "-" (last .)) }}
{{- end }}

{{/* The address of a broker outside Kubernetes. The argument is (list $ ID). */}}
{{- define "chronosdb.externalAddr" -}}
{{- $external := (first .).Values.external -}}
{{ replace "{id}" (toString (last .)) $external.host }}:
{{- eq $external.type "NodePort" | ternary (add $external.firstNodePort (last .)) (int $external.port) }}
{{- end }}

{{- define "chronosdb.selector" -}}
app.kubernetes.io/name: chronosdb
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "chronosdb.labels" -}}
{{ include "chronosdb.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}
