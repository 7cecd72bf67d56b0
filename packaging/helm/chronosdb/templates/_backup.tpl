{{/*
The fields that the containers of a backup and of a restore share. The argument has the container's own
"env" and "mounts", the settings of its "pod", and "storage", which is the argument of chronosdb.storageVolumes.
*/}}
{{- define "chronosdb.storageContainer" -}}
{{- $root := .storage.root -}}
{{- $storage := $root.Values.backupStorage -}}
image: {{ $root.Values.image | quote }}
imagePullPolicy: {{ $root.Values.imagePullPolicy }}
securityContext: {{ include "chronosdb.containerSecurity" .pod }}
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
{{- if .storage.keySecret }}
  {{- $mounts = append $mounts (dict "name" "backup-key" "mountPath" "/secrets/backup-key" "readOnly" true) }}
{{- end }}
{{- if hasPrefix "/" .storage.location }}
  {{- $mounts = append $mounts (dict "name" "backups" "mountPath" "/backups" "readOnly" .storage.readOnly) }}
{{- end }}
env: {{ toJson $env }}
volumeMounts: {{ toJson $mounts }}
{{- end }}

{{/*
The flags for the storage, as a JSON array. The argument is that of chronosdb.storageVolumes. They are not
variables, because an unknown variable is ignored, and backups would then be stored without encryption.
*/}}
{{- define "chronosdb.storageFlags" -}}
{{- $flags := empty .keySecret | ternary list (list "--key-file=/secrets/backup-key/key") }}
{{- range $flag, $key := dict "s3-sse" "sse" "s3-sse-kms-key" "sseKmsKey" "s3-addressing" "addressing" }}
  {{- with get $.root.Values.backupStorage $key }}
    {{- $flags = append $flags (printf "--%s=%s" $flag .) }}
  {{- end }}
{{- end }}
{{- toJson $flags }}
{{- end }}

{{/*
The volumes of those containers. The argument is (dict "root" $ "location" LOCATION "keySecret" NAME "readOnly" BOOL).
*/}}
{{- define "chronosdb.storageVolumes" -}}
{{- with .keySecret }}
- name: backup-key
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440
    items: [{key: key, path: key}]
{{- end }}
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
