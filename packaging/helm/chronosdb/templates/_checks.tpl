{{/* Refuses the values that values.schema.json cannot judge, or cannot explain. */}}
{{- define "chronosdb.check" -}}
{{- $name := include "chronosdb.name" . }}
{{- $replicas := int .Values.replicas }}
{{- if not .Values.image }}
  {{- fail "image is required: build the Dockerfile, push the image, and pass --set image=REGISTRY/chronosdb:TAG" }}
{{- end }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,49}$" $name) }}
  {{- fail (printf "%s cannot name the Services: choose a release name that starts with a letter, has no dot, and has at most 40 characters" $name) }}
{{- end }}
{{- if eq $replicas 2 }}
  {{- fail "replicas is 2, but two brokers lose their majority when either fails: set 3 or more, or 1 for a trial" }}
{{- end }}

{{- $owned := list "config" "dev" "data-dir" "node-id" "rack" "peers" "join" "peer-addr" "advertised-peer-addr" "peer-cert" "peer-key" "peer-ca" "peer-allow-plaintext" "kafka-addr" "kafka-protocol" "advertised-addr" "http-addr" "http-protocol" "tls-cert" "tls-key" "admin-password-file" }}
{{- if ne .Values.external.type "None" }}
  {{- $owned = concat $owned (list "listeners" "advertised-listeners") }}
{{- end }}
{{- if .Values.metricsPort }}
  {{- $owned = append $owned "metrics-addr" }}
{{- end }}
{{- $remote := include "chronosdb.remote" . | fromJson }}
{{- $owned = concat $owned (keys $remote.flags) }}
{{- range $flag, $value := .Values.config }}
  {{- if not (regexMatch "^[a-z][-a-z]*$" $flag) }}
    {{- fail (printf "config has the key %q: name a flag without its leading hyphens, as in num-partitions" $flag) }}
  {{- else if has (kindOf $value) (list "map" "slice" "invalid") }}
    {{- fail (printf "config.%s must be one value: write it as on the command line, as chronos serve --help shows" $flag) }}
  {{- end }}
{{- end }}
{{- $given := keys .Values.config }}
{{- range .Values.env }}
  {{- if hasPrefix "CHRONOS_" .name }}
    {{- $given = append $given (trimPrefix "CHRONOS_" .name | lower | replace "_" "-") }}
  {{- end }}
{{- end }}
{{- range $given }}
  {{- if has . $owned }}
    {{- fail (printf "the chart controls the flag --%s: remove it from config and env, and see values.yaml for the chart's own settings" .) }}
  {{- end }}
{{- end }}
{{- range concat (keys .Values.podLabels) (keys (.Values.backup.podLabels | default dict)) }}
  {{- if hasKey (include "chronosdb.selector" $ | fromYaml) . }}
    {{- fail (printf "the chart finds its pods by the label %s: remove it from podLabels" .) }}
  {{- end }}
{{- end }}
{{- with (.Values.updateStrategy | default dict).rollingUpdate }}
  {{- if ne (toString (.maxUnavailable | default 1)) "1" }}
    {{- fail "a replica group of three stops without two of its brokers: remove updateStrategy.rollingUpdate.maxUnavailable, or set it to 1" }}
  {{- end }}
{{- end }}
{{- range concat (.Values.extraVolumes | default list) (.Values.backup.extraVolumes | default list) }}
  {{- if or (has .name (list "data" "config" "tls" "peer" "admin" "backup" "backups" "backup-key" "storage-ca")) (and $remote.volumes (eq .name "remote-storage")) }}
    {{- fail (printf "the chart has a volume named %s: give the one in extraVolumes another name" .name) }}
  {{- end }}
{{- end }}

{{- with .Values.external }}
  {{- if eq .type "None" }}
    {{- if .host }}
      {{- fail "external.host has no effect: set external.type to NodePort or LoadBalancer, or remove the host" }}
    {{- end }}
  {{- else if not $.Values.security.enabled }}
    {{- fail "external access without security would open all data to the outside: set security.enabled=true, or external.type=None" }}
  {{- else if not (regexMatch "^([-.A-Za-z0-9]|\\{id\\})+$" .host) }}
    {{- fail (printf "external.host is %q: set it to the host name at which outside clients reach a broker, without a scheme or a port" .host) }}
  {{- else if and (eq .type "LoadBalancer") (not (contains "{id}" .host)) }}
    {{- fail "each broker has its own load balancer, so external.host must contain {id}, as in broker-{id}.example.com" }}
  {{- else if and (eq .type "NodePort") (gt (add .firstNodePort $replicas) 65536) }}
    {{- fail "the last broker's node port is above 65535: lower external.firstNodePort" }}
  {{- end }}
  {{- if and .sourceRanges (ne .type "LoadBalancer") }}
    {{- fail "external.sourceRanges protects only load balancers: remove it, or set external.type=LoadBalancer" }}
  {{- end }}
{{- end }}

{{- if and .Values.security.enabled (eq (include "chronosdb.secret" (list . "tls")) (include "chronosdb.secret" (list . "peer"))) }}
  {{- fail "security.tlsSecret and security.peerSecret are the same, so a client's certificate could pass as a broker's: give the brokers a CA and a Secret of their own" }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled .Values.security.enabled (not .Values.serviceMonitor.userSecret) }}
  {{- fail "Prometheus needs a login: run chronos user create prometheus --monitor, put username and password into a Secret, and name it in serviceMonitor.userSecret" }}
{{- end }}

{{- with get $remote.flags "remote-storage" }}
  {{- if not (regexMatch "^(?i:s3)://[^/]|^/remote(/|$)" .) }}
    {{- fail (printf "remoteStorage.location is %q: set it to s3://BUCKET/PREFIX, or to a directory below /remote" .) }}
  {{- else if and (hasPrefix "/" .) (not $.Values.remoteStorage.claimName) }}
    {{- fail "remoteStorage.location is a directory, which needs a volume: name a ReadWriteMany claim in remoteStorage.claimName" }}
  {{- end }}
{{- end }}

{{- $locations := dict }}
{{- if .Values.backup.enabled }}
  {{- $_ := set $locations "backup" .Values.backup.location }}
{{- end }}
{{- $isStandby := include "chronosdb.isStandby" . }}
{{- with .Values.restore }}
  {{- if and $isStandby (or .backup (not .location)) }}
    {{- fail "a standby follows the newest backup in restore.location: set that to the primary's backups, and clear restore.backup; to take over, set standby.enabled=false" }}
  {{- else if .location }}
    {{- $_ := set $locations "restore" .location }}
    {{- if not (or .backup $isStandby) }}
      {{- fail "restore.backup is required, so that all pods restore the same backup: set it to an ID from chronos backup list" }}
    {{- else if and $.Values.backup.enabled (eq (trimSuffix "/" .location) (trimSuffix "/" $.Values.backup.location)) }}
      {{- fail "a restored cluster has a new cluster ID, and a location holds the backups of one cluster: set backup.location to another prefix or directory than restore.location" }}
    {{- end }}
  {{- else if and .backup $.Release.IsInstall }}
    {{- fail "restore.backup has no effect, and the brokers would start empty: set restore.location, or remove the ID" }}
  {{- end }}
{{- end }}
{{- range $key, $location := $locations }}
  {{- if not (regexMatch "^(?i:s3)://[^/]|^/backups(/|$)" $location) }}
    {{- fail (printf "%s.location is %q: set it to s3://BUCKET/PREFIX, or to a directory below /backups" $key $location) }}
  {{- else if and (hasPrefix "/" $location) (not $.Values.backupStorage.claimName) }}
    {{- fail (printf "%s.location is a directory, which needs a volume: name a PersistentVolumeClaim in backupStorage.claimName" $key) }}
  {{- end }}
{{- end }}

{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range dig "spec" "template" "spec" "containers" list $running }}
  {{- if and $isStandby (eq .name "chronosdb") }}
    {{- fail "this release runs brokers, and a standby would stop them: set standby.enabled=false, or uninstall the release and delete its volume claims first" }}
  {{- end }}
{{- end }}
{{- if $isStandby }}
  {{- $running = dict }}{{/* The pods are no brokers yet, so their number may change. */}}
{{- end }}
{{- if and .Values.restore.location (ne $replicas (dig "spec" "replicas" $replicas $running | int)) }}
  {{- fail "replicas cannot change while restore.location is set, because a new pod would restore another cluster: clear restore.location first" }}
{{- end }}
{{- /* A broker that has been removed exits, so a ready pod still holds replicas. */}}
{{- range $id := untilStep $replicas (dig "spec" "replicas" 0 $running | int) 1 }}
  {{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $id) | dig "status" "conditions" list }}
    {{- if and (eq .type "Ready") (eq .status "True") }}
      {{- fail (printf "replicas is %d, but broker %d is still in the cluster: run chronos cluster remove %d first, or set replicas to %v" $replicas $id $id $running.spec.replicas) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
