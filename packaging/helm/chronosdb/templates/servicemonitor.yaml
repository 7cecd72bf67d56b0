{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "chronosdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- toYaml (merge (include "chronosdb.labels" . | fromYaml) .Values.serviceMonitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "chronosdb.selector" . | nindent 6 }}
      app.kubernetes.io/component: brokers
  endpoints:
    - port: {{ if and .Values.metricsPort (not (include "chronosdb.isStandby" .)) }}metrics{{ else }}http{{ end }}
      interval: {{ .Values.serviceMonitor.interval }}
      # The alert rules need one job for each cluster, with a name that begins with chronosdb.
      relabelings:
        - action: replace
          targetLabel: job
          replacement: chronosdb/{{ .Release.Namespace }}/{{ .Release.Name }}
        {{- if .Values.backup.enabled }}
        # With this label, the alert rules also report a cluster that has never had a backup.
        - action: replace
          targetLabel: backups
          replacement: required
        {{- end }}
      {{- if and .Values.security.enabled (not (include "chronosdb.isStandby" .)) }}
      scheme: https
      tlsConfig:
        serverName: {{ include "chronosdb.host" . }}
        ca:
          secret: {name: {{ include "chronosdb.secret" (list . "tls") | quote }}, key: ca.crt}
      basicAuth:
        username: {name: {{ quote .Values.serviceMonitor.userSecret }}, key: username}
        password: {name: {{ quote .Values.serviceMonitor.userSecret }}, key: password}
      {{- end }}
{{- end }}
