{{/* "true" if the pods follow the backups of another site. The values of an older release lack the key. */}}
{{- define "chronosdb.isStandby" -}}
{{ if (.Values.standby | default dict).enabled }}true{{ end }}
{{- end }}

{{/*
The container that runs chronos restore: once before a broker, or for ever in a standby. The argument has "peers",
"nodeID", which is the source of that variable, and "storage", which is the argument of chronosdb.storageVolumes.
*/}}
{{- define "chronosdb.restoreContainer" -}}
{{- $root := .storage.root }}
{{- $restore := $root.Values.restore }}
{{- $remote := include "chronosdb.remote" $root | fromJson }}
{{- $isStandby := include "chronosdb.isStandby" $root }}
- name: {{ empty $isStandby | ternary "restore" "standby" }}
  args:
    - restore
    - {{ quote $restore.location }}
    {{- if $isStandby }}
    - --follow
    - --http-addr=0.0.0.0:8080
    {{- range $flag, $key := dict "interval" "interval" "max-lag" "maxLag" }}
    {{- with get $root.Values.standby $key }}
    - {{ printf "--%s=%s" $flag . | quote }}
    {{- end }}
    {{- end }}
    {{- else }}
    - {{ print "--backup=" $restore.backup | quote }}
    {{- end }}
    - --data-dir=/data
    - --node-id=$(NODE_ID)
    - --peers={{ .peers }}
    {{- if not $isStandby }}
    - --skip-if-started
    {{- end }}
    {{- with get $remote.flags "remote-storage" }}
    - {{ print "--remote-storage=" . | quote }}
    {{- end }}
    {{- with $restore.name }}
    - {{ print "--name=" . | quote }}
    {{- end }}
    {{- range concat (include "chronosdb.storageFlags" .storage | fromJsonArray) $restore.flags }}
    - {{ quote . }}
    {{- end }}
  resources: {{ toJson $root.Values.resources }}
  {{- if $isStandby }}
  ports: [{name: http, containerPort: 8080}]
  livenessProbe:
    httpGet: {path: /health/live, port: http, scheme: HTTP}
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  # A pod is ready while it could take over with a recent backup.
  readinessProbe:
    httpGet: {path: /health, port: http, scheme: HTTP}
    periodSeconds: 2
    timeoutSeconds: 2
    failureThreshold: 3
  {{- end }}
  {{- $env := list (dict "name" "NODE_ID" "valueFrom" .nodeID) }}
  {{- $mounts := prepend (concat $remote.mounts ($restore.extraVolumeMounts | default list)) (dict "name" "data" "mountPath" "/data") }}
  {{- include "chronosdb.storageContainer" (dict "storage" .storage "pod" $root.Values "env" $env "mounts" $mounts) | nindent 2 }}
{{- end }}
