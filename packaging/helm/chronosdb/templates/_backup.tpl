{{/*
The fields that the containers of a backup and of a restore share. The argument has the container's own
"env" and "mounts", and "storage", which is the argument of chronosdb.storageVolumes.
*/}}
{{- define "chronosdb.storageContainer" -}}
{{- $root := .storage.root -}}
{{- $storage := $root.Values.backupStorage -}}
image: {{ $root.Values.image | quote }}
imagePullPolicy: {{ $root.Values.imagePullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- with $storage.credentialsSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
{{- $env := concat .env $storage.env }}
{{- $mounts := .mounts }}
{{- if $storage.caSecret }}
  {{- $env = append $env (dict "name" "SSL_CERT_FILE" "value" "/secrets/storage-ca/ca.crt") }}
  {{- $mounts = append $mounts (dict "name" "storage-ca" "mountPath" "/secrets/storage-ca" "readOnly" true) }}
{{- end }}
{{- if hasPrefix "/" .storage.location }}
  {{- $mounts = append $mounts (dict "name" "backups" "mountPath" "/backups" "readOnly" .storage.readOnly) }}
{{- end }}
env: {{ toJson $env }}
volumeMounts: {{ toJson $mounts }}
{{- end }}

{{/* The volumes of those containers. The argument is (dict "root" $ "location" LOCATION "readOnly" BOOL). */}}
{{- define "chronosdb.storageVolumes" -}}
{{- with .root.Values.backupStorage.caSecret }}
- name: storage-ca
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- if hasPrefix "/" .location }}
- name: backups
  persistentVolumeClaim: {claimName: {{ quote .root.Values.backupStorage.claimName }}, readOnly: {{ .readOnly }}}
{{- end }}
{{- end }}

{{- define "chronosdb.backupName" -}}
{{- /* Kubernetes limits the name of a CronJob to 52 characters. */ -}}
{{ include "chronosdb.name" . | trunc 45 | trimSuffix "-" }}-backup
{{- end }}

{{- define "chronosdb.backupSecret" -}}
{{ .Values.backup.passwordSecret | default (print (include "chronosdb.name" .) "-backup") }}
{{- end }}
