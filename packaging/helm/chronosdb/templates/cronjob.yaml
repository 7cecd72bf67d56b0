{{- if .Values.backup.enabled -}}
{{- $name := include "chronosdb.name" . }}
{{- $backup := .Values.backup }}
{{- $storage := dict "root" . "location" $backup.location "readOnly" false }}
{{- $mounts := list (dict "name" "config" "mountPath" "/config/chronos" "readOnly" true) }}
{{- range .Values.security.enabled | ternary (list "tls" "backup") list }}
  {{- $mounts = append $mounts (dict "name" . "mountPath" (print "/secrets/" .) "readOnly" true) }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronosdb.labels" . | nindent 4 }}
data:
  profiles.yaml: |
    current: backup
    profiles:
      backup:
        bootstrap:
          {{- range $id := until (int (min 3 .Values.replicas)) }}
          - {{ $name }}-{{ $id }}.{{ include "chronosdb.podDomain" $ }}:9092
          {{- end }}
        {{- if .Values.security.enabled }}
        ca: /secrets/tls/ca.crt
        user: {{ quote $backup.user }}
        password-file: /secrets/backup/password
        {{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "chronosdb.backupName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronosdb.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would block all later jobs. The next job continues an interrupted backup.
      activeDeadlineSeconds: 86400
      template:
        metadata:
          # With the brokers' labels, the Services and the disruption budget would count this pod.
          labels:
            app.kubernetes.io/name: chronosdb-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          {{- with .Values.backupStorage.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          securityContext: {{- toYaml .Values.podSecurityContext | nindent 12 }}
          {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
          {{- with get $.Values $key }}
          {{ $key }}: {{ toJson . }}
          {{- end }}
          {{- end }}
          containers:
            - name: create
              args: {{ concat (list "backup" "create" $backup.location (print "--keep-for=" $backup.keepFor)) $backup.flags | toJson }}
              resources: {{ toJson $backup.resources }}
              {{- $env := list (dict "name" "XDG_CONFIG_HOME" "value" "/config") }}
              {{- include "chronosdb.storageContainer" (dict "storage" $storage "env" $env "mounts" $mounts) | nindent 14 }}
          volumes:
            - name: config
              configMap: {name: {{ $name }}-backup}
            {{- if .Values.security.enabled }}
            - name: tls
              secret:
                secretName: {{ include "chronosdb.secret" (list . "tls") | quote }}
                defaultMode: 288 # 0440
                items: [{key: ca.crt, path: ca.crt}] # The job must not get the brokers' private key.
            - name: backup
              secret:
                secretName: {{ include "chronosdb.backupSecret" . | quote }}
                defaultMode: 288
            {{- end }}
            {{- include "chronosdb.storageVolumes" $storage | nindent 12 }}
{{- end }}
