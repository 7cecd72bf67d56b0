{{- $name := include "chronosdb.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronosdb.labels" . | nindent 4 }}
data:
  {{- if ne .Values.external.type "None" }}
  {{- /* Kubernetes cannot add a pod's index to a port, so each pod has a file with its address. */}}
  {{- range $id := until (int .Values.replicas) }}
  {{ $name }}-{{ $id }}.yaml: |
    advertised-listeners: external={{ include "chronosdb.externalAddr" (list $ $id) }}
  {{- end }}
  {{- end }}
  {{- if .Values.security.enabled }}
  # Commands that kubectl exec runs in a pod log in as admin.
  profiles.yaml: |
    current: admin
    profiles:
      admin:
        bootstrap:
          {{- range $id := until (int (min 3 .Values.replicas)) }}
          - {{ $name }}-{{ $id }}.{{ include "chronosdb.podDomain" $ }}:9092
          {{- end }}
        ca: /secrets/tls/ca.crt
        user: admin
        password-file: /secrets/admin/password
  {{- end }}
