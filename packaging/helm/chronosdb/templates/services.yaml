{{- $name := include "chronosdb.name" . -}}
# Clients bootstrap here, and then connect to the pods' own names.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronosdb.labels" . | nindent 4 }}
spec:
  selector: {{- include "chronosdb.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: http, port: 8080, targetPort: http}
    {{- with .Values.metricsPort }}
    - {name: metrics, port: {{ int . }}, targetPort: metrics}
    {{- end }}
---
# This Service gives each pod its name. Brokers must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-brokers
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronosdb.labels" . | nindent 4 }}
    app.kubernetes.io/component: brokers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "chronosdb.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: peer, port: 9093, targetPort: peer}
    - {name: http, port: 8080, targetPort: http}
    {{- with .Values.metricsPort }}
    - {name: metrics, port: {{ int . }}, targetPort: metrics}
    {{- end }}
{{- $external := .Values.external }}
{{- range $id := until (eq $external.type "None" | ternary 0 (int .Values.replicas)) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "chronosdb.labels" $ | nindent 4 }}
  {{- with $external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ replace "{id}" (toString $id) $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  # A broker that lags in one replica group may still lead others.
  publishNotReadyAddresses: true
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "chronosdb.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: external
      port: {{ int $external.port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
