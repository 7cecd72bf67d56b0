{{/* What remoteStorage adds to a broker, as JSON. The values of an older release lack the key. */}}
{{- define "chronosdb.remote" -}}
{{- $remote := .Values.remoteStorage | default dict }}
{{- $flags := dict }}
{{- $env := list }}
{{- $envFrom := list }}
{{- $mounts := list }}
{{- $volumes := list }}
{{- if $remote.location }}
  {{- range $flag, $key := dict "remote-storage" "location" "s3-endpoint" "endpoint" "s3-region" "region" "s3-addressing" "addressing" "s3-sse" "sse" "s3-sse-kms-key" "sseKmsKey" }}
    {{- with get $remote $key }}
      {{- $_ := set $flags $flag . }}
    {{- end }}
  {{- end }}
  {{- with $remote.credentialsSecret }}
    {{- $envFrom = list (dict "secretRef" (dict "name" .)) }}
  {{- end }}
  {{- if hasPrefix "/" $remote.location }}
    {{- $mounts = list (dict "name" "remote-storage" "mountPath" "/remote") }}
    {{- $volumes = list (dict "name" "remote-storage" "persistentVolumeClaim" (dict "claimName" $remote.claimName)) }}
  {{- else if $remote.caSecret }}
    {{- $env = list (dict "name" "AWS_CA_BUNDLE" "value" "/secrets/remote-ca/ca.crt") }}
    {{- $mounts = list (dict "name" "remote-storage" "mountPath" "/secrets/remote-ca" "readOnly" true) }}
    {{- $volumes = list (dict "name" "remote-storage" "secret" (dict "secretName" $remote.caSecret "defaultMode" 288 "items" (list (dict "key" "ca.crt" "path" "ca.crt")))) }}
  {{- end }}
{{- end }}
{{- toJson (dict "flags" $flags "env" $env "envFrom" $envFrom "mounts" $mounts "volumes" $volumes) }}
{{- end }}
